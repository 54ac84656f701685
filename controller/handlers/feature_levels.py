"""UpdateFeatures (KIP-584, KIP-778, KIP-1022): sets the finalized feature levels of the cluster.

A level is finalized only if every controller and every registered broker, fenced ones too, support it: a node that
cannot read the new records would stop, or worse, continue with incomplete metadata. All updates of a request are
carried out together or not at all.

INVALID_UPDATE_VERSION is the error for an unknown feature, for a level below 0 or one that a node does not support, and
for a downgrade of metadata.version that would lose metadata; its message says which.

kraft.version is in control records of the quorum; it is validated here, and does not change.

Kafka's controller differs: it writes a record for a level that is already finalized, lowers metadata.version below what
another finalized feature needs, takes the last of two updates of one feature, and can raise kraft.version from 0 to 1.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final, NoReturn

from quorate.controller.handlers import eligible_leaders, guardrails
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.migration_guard import is_migrating
from quorate.controller.handlers.result import ControllerResult, reject
from quorate.metadata.configs.releases import KAFKA_4
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.configs import CLUSTER
from quorate.metadata.protocol.features import (
    FeatureUpdateKey,
    UpdatableFeatureResult,
    UpdateFeaturesRequest,
    UpdateFeaturesResponse,
)
from quorate.metadata.records import AnyDataRecord, FeatureLevelRecord, VersionRange
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import (
    METADATA_VERSION,
    METADATA_VERSIONS,
    NEEDED_METADATA_VERSION,
    SUPPORTED,
    describe_level,
    metadata_changed_between,
)

UPGRADE: Final = 1
SAFE_DOWNGRADE: Final = 2
UNSAFE_DOWNGRADE: Final = 3
LAST_VERSION_WITH_RESULTS: Final = 1
"""The UpdateFeatures response has a result for each feature up to this version, and a single one after it
(KIP-1022)."""
_UNSUPPORTED: Final = VersionRange(min_supported_version=0, max_supported_version=0)


def update_features(
    context: Context, request: UpdateFeaturesRequest
) -> ControllerResult[UpdateFeaturesResponse]:
    """Finalizes new levels; `validate_only`: only returns the results.

    If any update is invalid the response has INVALID_UPDATE_VERSION or INVALID_REQUEST, and nothing is changed.
    """
    proposed = {update.feature: update.max_version_level for update in request.feature_updates}
    counts = Counter(update.feature for update in request.feature_updates)
    records: list[AnyDataRecord] = []
    for update in request.feature_updates:
        try:
            if counts[update.feature] > 1:
                reject(ErrorCode.invalid_request, f"Feature {update.feature} is named more than once.")
            _check(context, update, proposed)
        except RequestRejected as rejection:
            return ControllerResult((), _error_response(context, request, update.feature, rejection))
        if update.feature != KRAFT_VERSION and update.max_version_level != current_level(
            context, update.feature
        ):
            records.append(FeatureLevelRecord(name=update.feature, feature_level=update.max_version_level))
    enables_elr, decrease = eligible_leaders.is_enabled_by(records), eligible_leaders.NO_DECREASE
    if enables_elr:
        configs = [*eligible_leaders.enablement_records(context.image, context.config)]
        for config in configs:
            guardrails.check_min_isr(context, CLUSTER, config.value)
        records[:0] = configs
        decrease = eligible_leaders.min_isr_decrease(context)
    named = request.feature_updates if context.api_version <= LAST_VERSION_WITH_RESULTS else ()
    results = tuple(UpdatableFeatureResult(feature=update.feature) for update in named)
    response = UpdateFeaturesResponse(
        results=results, min_isr_compared=enables_elr, warning=decrease.warning or ""
    )
    if request.validate_only:
        return ControllerResult((), response)
    return ControllerResult(records, response, warning=decrease.warning, lowers_min_isr=decrease.counts)


def _error_response(
    context: Context, request: UpdateFeaturesRequest, failed: str, rejection: RequestRejected
) -> UpdateFeaturesResponse:
    """Builds the error response. Kafka 4 reports a top-level error in every version, and Kafka 3.9 one per feature."""
    overall_message = (
        f"The update failed for all features since the following feature had an error: {rejection.message}"
    )
    if context.api_version > LAST_VERSION_WITH_RESULTS:
        return UpdateFeaturesResponse(error_code=rejection.code, error_message=overall_message)
    if context.image.cluster.kafka_release is KAFKA_4:
        return UpdateFeaturesResponse(error_code=rejection.code, error_message=rejection.message)
    names = dict.fromkeys(update.feature for update in request.feature_updates)
    return UpdateFeaturesResponse(
        results=tuple(
            UpdatableFeatureResult(
                feature=name,
                error_code=rejection.code,
                error_message=rejection.message if name == failed else overall_message,
            )
            for name in names
        )
    )


def current_level(context: Context, feature: str) -> int:
    """The finalized level of any feature; 0: it is disabled."""
    if feature == KRAFT_VERSION:
        return context.voters.kraft_version
    if feature == METADATA_VERSION:
        return context.metadata_version
    return context.image.features.level(feature)


def _check(context: Context, update: FeatureUpdateKey, proposed: Mapping[str, int]) -> None:
    """Validates one feature update, with the checks in Kafka's order."""
    name, level, current = (
        update.feature,
        update.max_version_level,
        current_level(context, update.feature),
    )
    if update.upgrade_type not in (UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE):
        _reject(update, "The controller does not support the given upgrade type.")
    if level < 0:
        _reject(update, "A feature version cannot be less than 0.")
    reason = next(_unsupported_level_reasons(context, name, level), None)
    if reason is not None:
        _reject(update, reason)
    if level < current and update.upgrade_type == UPGRADE:
        _reject(
            update,
            f"Can't downgrade the version of this feature, which is {current}, without setting the upgrade type to "
            "either safe or unsafe downgrade.",
        )
    if level > current and update.upgrade_type != UPGRADE:
        _reject(update, f"Can't downgrade to a newer version: it is at {current}.")
    if name == METADATA_VERSION and level != current and is_migrating(context.image):
        _reject(
            update,
            "The level cannot be changed during a migration from ZooKeeper: finalize the migration first.",
        )
    if name == METADATA_VERSION and level < current:
        _check_downgrade(update, current)
    if name == KRAFT_VERSION and level > current:
        _reject(
            update,
            "Only a Kafka controller of release 4.1 or newer can upgrade a static quorum, and the leader runs Quorate. "
            "If no voter runs Kafka, return one with `quorate storage hand-back`. Let it lead with "
            "`quorate quorum move-leader`, and repeat this request "
            "(docs/static-quorums.md#upgrade-to-a-dynamic-quorum).",
        )
    if name == KRAFT_VERSION and level < current:
        _reject(
            update,
            f"The quorum is at {current}. Formatting sets this level permanently: 1 keeps the voters in the log, 0 in "
            "the configuration files.",
        )
    _check_dependencies(context, update, proposed)


def _check_downgrade(update: FeatureUpdateKey, current: int) -> None:
    if not metadata_changed_between(update.max_version_level, current):
        return
    losing = ", ".join(
        f"{version.name} ({version.brought})"
        for version in METADATA_VERSIONS.values()
        if version.changes_metadata and update.max_version_level < version.level <= current
    )
    if update.upgrade_type == UNSAFE_DOWNGRADE:
        _reject(
            update,
            f"Unsafe metadata downgrade is not supported in this version; it would lose {losing}.",
        )
    _reject(
        update,
        "Refusing to perform the requested downgrade because it might delete metadata information: "
        f"{losing}. The cluster cannot be downgraded below these versions.",
    )


def _check_dependencies(context: Context, update: FeatureUpdateKey, proposed: Mapping[str, int]) -> None:
    """Checks the changed feature only: a downgrade of metadata.version is already rejected for what it would lose."""
    metadata_version = proposed.get(METADATA_VERSION, context.metadata_version)
    for since, needed in NEEDED_METADATA_VERSION.get(update.feature, ()):
        if update.max_version_level >= since and metadata_version < needed:
            _reject(
                update,
                f"{update.feature} {update.max_version_level} depends on metadata.version "
                f"{describe_level(needed)} or newer.",
            )


def _unsupported_level_reasons(context: Context, name: str, level: int) -> Iterator[str]:
    """The nodes that do not support this level, as reasons for the rejection."""
    supported = SUPPORTED.get(name)
    local_range = _UNSUPPORTED
    if supported is not None:
        local_range = VersionRange(
            min_supported_version=supported.lowest, max_supported_version=supported.highest
        )
    elif name not in context.image.features.levels:
        yield f"Local controller {context.config.node_id} does not support this feature."
    yield from _reason(level, f"Local controller {context.config.node_id}", local_range)
    for broker_id, broker in sorted(context.image.cluster.brokers.items()):
        yield from _reason(level, f"Broker {broker_id}", broker.features.get(name, _UNSUPPORTED))
    for awaited_id in context.image.awaited_brokers:
        if context.broker(awaited_id) is None:
            yield f"Broker {awaited_id} has not registered since the recovery, and may not support this feature."
    controllers = context.image.cluster.registered_controllers
    for controller_id, controller in sorted(controllers.items()):
        if controller_id != context.config.node_id:
            yield from _reason(
                level, f"Controller {controller_id}", controller.features.get(name, _UNSUPPORTED)
            )
    unregistered = set(context.voters.last.ids) - {*controllers, context.config.node_id}
    for voter_id in context.kafka_voter_ids():
        # A Quorate registration belongs to the controller that this voter has replaced.
        if voter_id not in controllers or controllers[voter_id].is_quorate:
            unregistered.add(voter_id)
    for controller_id in sorted(unregistered):
        yield f"Controller {controller_id} has not registered, and may not support this feature."


def _reason(level: int, node_name: str, supported: VersionRange) -> Iterator[str]:
    lowest = supported.min_supported_version
    highest = supported.max_supported_version
    if lowest <= level <= highest:
        return
    if highest == 0:
        yield f"{node_name} does not support this feature."
    else:
        yield f"{node_name} only supports versions {lowest}-{highest}"


def _reject(update: FeatureUpdateKey, reason: str) -> NoReturn:
    reject(
        ErrorCode.invalid_update_version,
        f"Invalid update version {update.max_version_level} for feature {update.feature}. {reason}",
    )
