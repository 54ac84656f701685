"""`quorate features`: describe, upgrade and downgrade feature levels; the options are those of kafka-features."""

import re
from collections.abc import Mapping, Sequence
from typing import Annotated, Final

import attrs
import typer

from quorate.admin.client.min_isr import MIN_ISR, read_cluster_wide, read_common_default
from quorate.admin.client.results import ItemError, check_items, check_response, error_document
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.options import command_group
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.features import (
    FeatureUpdateKey,
    UpdateFeaturesRequest,
    UpdateFeaturesResponse,
)
from quorate.metadata.records.features import (
    ELR_VERSION,
    METADATA_VERSION,
    METADATA_VERSIONS,
    parse_metadata_version,
)

app = command_group("Describe, upgrade and downgrade feature levels.")

_UPGRADE: Final = 1
_SAFE_DOWNGRADE: Final = 2
_UNSAFE_DOWNGRADE: Final = 3

LevelsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--feature",
        metavar="NAME=LEVEL",
        help="Feature and level; may be repeated. The level of metadata.version may be a release: 4.0, 4.0-IV3.",
    ),
]
MetadataOption = Annotated[
    str | None,
    typer.Option("--metadata", "--release-version", metavar="RELEASE", help="The level of metadata.version."),
]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Have the controller validate the request; change nothing.")
]
UnsafeOption = Annotated[
    bool, typer.Option("--unsafe", help="Allow loss of metadata. No node supports this yet.")
]


@app.command("describe")
@cluster_command
async def describe_features(session: CommandSession) -> None:
    """Shows each feature's finalized level and supported levels.

    The supported levels are those of the node that responds.
    """
    response = await session.read(API_VERSIONS)
    check_response("Could not describe the features.", response.error_code, None)
    finalized = {feature.name: feature.max_version_level for feature in response.finalized_features}
    supported = {
        feature.name: (feature.min_version, feature.max_version) for feature in response.supported_features
    }
    names = sorted({*finalized, *supported})
    documents = [
        {
            "name": name,
            "finalized_level": finalized.get(name, 0),
            "finalized_name": _level_name(name, finalized.get(name, 0)),
            "supported": dict(zip(("min", "max"), supported[name], strict=True))
            if name in supported
            else None,
        }
        for name in names
    ]
    rows = [
        (
            name,
            _level_text(name, finalized.get(name, 0)),
            *(_level_text(name, level) for level in supported.get(name, ())),
        )
        if name in supported
        else (name, _level_text(name, finalized.get(name, 0)), None, None)
        for name in names
    ]
    session.printer.show(
        {"features": documents, "epoch": response.finalized_features_epoch},
        Table(("FEATURE", "FINALIZED", "SUPPORTED FROM", "TO"), rows),
        f"Epoch (offset of the last change seen): {response.finalized_features_epoch}",
    )


# --- upgrade, downgrade, disable


@app.command("upgrade")
@cluster_command
async def upgrade(
    session: CommandSession,
    feature: LevelsOption = None,
    metadata: MetadataOption = None,
    dry_run: DryRunOption = False,
) -> None:
    """Upgrades features. Every node must support the levels. Either all features change, or none.

    Before it enables eligible leader replicas, it stores the brokers' min.insync.replicas for the whole cluster. It
    refuses if they differ or cannot be asked.
    """
    await _update(session, _levels(feature, metadata), _UPGRADE, "upgraded", dry_run=dry_run)


@app.command("downgrade")
@cluster_command
async def downgrade(
    session: CommandSession,
    feature: LevelsOption = None,
    metadata: MetadataOption = None,
    unsafe: UnsafeOption = False,
    dry_run: DryRunOption = False,
) -> None:
    """Downgrades features, if no metadata is lost."""
    kind = _UNSAFE_DOWNGRADE if unsafe else _SAFE_DOWNGRADE
    await _update(session, _levels(feature, metadata), kind, "downgraded", dry_run=dry_run)


@app.command("disable")
@cluster_command
async def disable(
    session: CommandSession,
    feature: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Feature; comma-separated or repeated.")
    ] = None,
    unsafe: UnsafeOption = False,
    dry_run: DryRunOption = False,
) -> None:
    """Disables features. This is a downgrade to level 0."""
    levels = dict.fromkeys(parsing.names(feature or ()), 0)
    if not levels:
        raise WrongUsage("No feature given.", remedy="add --feature NAME")
    kind = _UNSAFE_DOWNGRADE if unsafe else _SAFE_DOWNGRADE
    await _update(session, levels, kind, "disabled", dry_run=dry_run)


def _levels(features: Sequence[str] | None, metadata: str | None) -> dict[str, int]:
    pairs = parsing.one_pair_each("--feature", features or ())
    if metadata is not None:
        if METADATA_VERSION in pairs:
            raise WrongUsage(f"{METADATA_VERSION} is given twice.", why="with --feature and with --metadata")
        pairs[METADATA_VERSION] = metadata
    if not pairs:
        raise WrongUsage("No feature given.", remedy="add --feature NAME=LEVEL, or --metadata RELEASE")
    return {name: _level(name, text) for name, text in pairs.items()}


def _level(name: str, text: str) -> int:
    if text.isascii() and text.isdecimal() and int(text) < 2**15:
        return int(text)
    if name != METADATA_VERSION:
        raise WrongUsage("Invalid --feature.", why=f"{text!r} is not a level of {name}")
    try:
        return parse_metadata_version(text)
    except ValueError as error:
        raise WrongUsage(f"{METADATA_VERSION} cannot be set.", why=str(error)) from error


async def _update(
    session: CommandSession, levels: Mapping[str, int], kind: int, verb: str, *, dry_run: bool
) -> None:
    before = {
        feature.name: feature.max_version_level
        for feature in (await session.write(API_VERSIONS)).finalized_features
    }
    request = UpdateFeaturesRequest(
        timeout_ms=session.timeout_ms,
        feature_updates=tuple(
            FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=kind)
            for name, level in levels.items()
        ),
        validate_only=dry_run,
    )
    enables_elr = levels.get(ELR_VERSION, 0) > 0 and before.get(ELR_VERSION, 0) == 0
    response, lines = (
        await _enable_elr(session, request) if enables_elr else (await session.write(request), [])
    )
    outcomes = dict.fromkeys(levels, (response.error_code, response.error_message))
    if response.error_code is ErrorCode.none:  # Kafka 3.9 decides about each feature separately
        outcomes |= {result.feature: (result.error_code, result.error_message) for result in response.results}
    documents, errors = [], []
    for name, level in levels.items():
        code, message = outcomes[name]
        error = error_document(code, message)
        documents.append(
            {"name": name, "level": level, "level_name": _level_name(name, level), "error": error}
        )
        if error is None:
            lines.append(_outcome_line(name, before.get(name, 0), level, verb, dry_run=dry_run))
        else:
            errors.append(ItemError(item=f"feature {name}", code=code, message=message))
    warnings = [response.warning] if response.warning else []
    session.printer.show({"features": documents, "dry_run": dry_run, "warnings": warnings}, *lines)
    session.printer.warn(warnings)
    check_response(
        "No feature was changed.",
        response.error_code,
        response.error_message,
        _remedy(response.error_message),
    )
    check_items(verb, errors, len(levels))


async def _enable_elr(
    session: CommandSession, request: UpdateFeaturesRequest
) -> tuple[UpdateFeaturesResponse, list[str]]:
    """Enables eligible leader replicas, and returns the response and the lines to print.

    It first stores the brokers' min.insync.replicas as the cluster-wide value. UpdateFeatures alone would store the
    controller's value, which overrides those of the brokers.
    """
    trial = await session.write(attrs.evolve(request, validate_only=True))
    # A guardrail may reject the controller's value, and accept the brokers'.
    if trial.error_code not in (ErrorCode.none, ErrorCode.policy_violation):
        return trial, []
    if any(
        result.feature == ELR_VERSION and result.error_code is not ErrorCode.none for result in trial.results
    ):
        return await session.write(request), []  # Kafka 3.9 rejects this feature, and may accept the others
    lowers_nothing = trial.min_isr_compared and not trial.warning
    if lowers_nothing and await read_cluster_wide(session) is not None:
        return await session.write(request), []
    value = await read_common_default(session)
    change = IncrementalAlterableConfig(name=MIN_ISR, config_operation=AlterOperation.SET, value=str(value))
    cluster = IncrementalAlterConfigsResource(
        resource_type=ResourceType.BROKER, resource_name="", configs=(change,)
    )
    stored = await session.write(
        IncrementalAlterConfigsRequest(resources=(cluster,), validate_only=request.validate_only)
    )
    for result in stored.responses:
        check_response(
            f"Could not store {MIN_ISR}={value}, so no feature was changed.",
            result.error_code,
            result.error_message,
        )
    if request.validate_only:
        return UpdateFeaturesResponse(), [
            f"Would store the brokers' {MIN_ISR}={value} for the whole cluster."
        ]
    return await session.write(request), [f"Stored the brokers' {MIN_ISR}={value} for the whole cluster."]


def _remedy(message: str | None) -> str | None:
    """Returns the remedy for a node that blocks a feature level. Only the error message names that node."""
    match = re.search(
        r"(Broker|Controller) (\d+) (only supports|does not support|has not registered)", message or ""
    )
    if match is None:
        return None
    role, node_id = match[1].lower(), match[2]
    removal = f"`quorate brokers unregister --id {node_id}`"
    if role == "controller":
        removal = f"`quorate quorum remove-controller {node_id}`"
        if match[3] != "has not registered":
            removal += f", then `quorate quorum unregister-controller --id {node_id}`"
    return f"run {role} {node_id} with a release that supports the level. If it is permanently gone, run:\n{removal}"


def _outcome_line(name: str, before: int, level: int, verb: str, *, dry_run: bool) -> str:
    if before == level:
        return (
            f"{name} is already at {_level_text(name, level)}." if level else f"{name} is already disabled."
        )
    outcome = f"can be {verb}" if dry_run else f"was {verb}"
    return f"{name} {outcome}." if verb == "disabled" else f"{name} {outcome} to {_level_text(name, level)}."


def _level_name(feature: str, level: int) -> str | None:
    version = METADATA_VERSIONS.get(level) if feature == METADATA_VERSION else None
    return version.name if version else None


def _level_text(feature: str, level: int) -> str:
    name = _level_name(feature, level)
    return f"{level} ({name})" if name else str(level)
