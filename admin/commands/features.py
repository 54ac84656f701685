"""`quorate features`: describe, upgrade and downgrade feature levels; the options are those of kafka-features."""

import re
from collections.abc import Mapping, Sequence
from typing import Annotated, Final

import typer

from quorate.admin.cli import parsing
from quorate.admin.cli.command import Session, cluster_command
from quorate.admin.cli.errors import WrongUsage
from quorate.admin.cli.node_client import API_VERSIONS
from quorate.admin.cli.options import command_group
from quorate.admin.cli.output import Table
from quorate.admin.cli.results import ItemError, check_items, check_response, error_document
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records.features import METADATA_VERSION, METADATA_VERSIONS, parse_metadata_version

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
async def describe_features(session: Session) -> None:
    """Shows each feature's finalized level and supported levels.

    The supported levels are those of the node that responds.
    """
    found = await session.read(API_VERSIONS)
    check_response("Could not describe the features.", found.error_code, None)
    finalized = {one.name: one.max_version_level for one in found.finalized_features}
    supported = {one.name: (one.min_version, one.max_version) for one in found.supported_features}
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
            _shown(name, finalized.get(name, 0)),
            *(_shown(name, level) for level in supported.get(name, ())),
        )
        if name in supported
        else (name, _shown(name, finalized.get(name, 0)), None, None)
        for name in names
    ]
    session.printer.show(
        {"features": documents, "epoch": found.finalized_features_epoch},
        Table(("FEATURE", "FINALIZED", "SUPPORTED FROM", "TO"), rows),
        f"Epoch (offset of the last change seen): {found.finalized_features_epoch}",
    )


# --- upgrade, downgrade, disable


@app.command("upgrade")
@cluster_command
async def upgrade(
    session: Session,
    feature: LevelsOption = None,
    metadata: MetadataOption = None,
    dry_run: DryRunOption = False,
) -> None:
    """Upgrades features. Every node must support the levels. Either all features change, or none."""
    await _update(session, _levels(feature, metadata), _UPGRADE, "upgraded", dry_run=dry_run)


@app.command("downgrade")
@cluster_command
async def downgrade(
    session: Session,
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
    session: Session,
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
    session: Session, levels: Mapping[str, int], kind: int, verb: str, *, dry_run: bool
) -> None:
    before = {
        one.name: one.max_version_level for one in (await session.write(API_VERSIONS)).finalized_features
    }
    response = await session.write(
        UpdateFeaturesRequest(
            timeout_ms=session.timeout_ms,
            feature_updates=tuple(
                FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=kind)
                for name, level in levels.items()
            ),
            validate_only=dry_run,
        )
    )
    outcomes = dict.fromkeys(levels, (response.error_code, response.error_message))
    if response.error_code is ErrorCode.none:  # Kafka 3.9 decides about each feature separately
        outcomes |= {one.feature: (one.error_code, one.error_message) for one in response.results}
    documents, lines, errors = [], [], []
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
    session.printer.show({"features": documents, "dry_run": dry_run}, *lines)
    check_response(
        "No feature was changed.",
        response.error_code,
        response.error_message,
        _remedy(response.error_message),
    )
    check_items(verb, errors, len(levels))


def _remedy(message: str | None) -> str | None:
    """What to do about a node that blocks a level. The response names it only in its message, in Kafka's words."""
    found = re.search(
        r"(Broker|Controller) (\d+) (only supports|does not support|has not registered)", message or ""
    )
    if found is None:
        return None
    role, node_id = found[1].lower(), found[2]
    removal = f"`quorate brokers unregister --id {node_id}`"
    if role == "controller":
        removal = f"`quorate quorum remove-controller {node_id}`"
        if found[3] != "has not registered":
            removal += f", then `quorate quorum unregister-controller --id {node_id}`"
    return f"run {role} {node_id} with a release that supports the level. If it is permanently gone, run:\n{removal}"


def _outcome_line(name: str, before: int, level: int, verb: str, *, dry_run: bool) -> str:
    if before == level:
        return f"{name} is already at {_shown(name, level)}." if level else f"{name} is already disabled."
    done = f"can be {verb}" if dry_run else f"was {verb}"
    return f"{name} {done}." if verb == "disabled" else f"{name} {done} to {_shown(name, level)}."


def _level_name(feature: str, level: int) -> str | None:
    known = METADATA_VERSIONS.get(level) if feature == METADATA_VERSION else None
    return known.name if known else None


def _shown(feature: str, level: int) -> str:
    name = _level_name(feature, level)
    return f"{level} ({name})" if name else str(level)
