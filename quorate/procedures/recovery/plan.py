"""Plans the initial metadata for `storage recover` and `storage restore`, from the chosen log or backup and any
earlier recovery attempts. It decides whether Kafka brokers are blocked until their disks are inspected, and
collects the risks for the operator's report.
"""

import itertools
from collections.abc import Iterator, Sequence
from typing import Final

import attrs

from quorate.controller.handlers.absence import holds_absent_brokers
from quorate.controller.handlers.recovery import holds_kafka_brokers
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import is_sensitive
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import RecoveryStateRecord
from quorate.network.addresses import Address, parse_server
from quorate.procedures.recovery import outdated
from quorate.procedures.recovery.attempts import HighestCounters, is_later
from quorate.procedures.recovery.broker_files import config_file_remarks, unknown_addresses
from quorate.procedures.recovery.disks import Disks, kafka_brokers
from quorate.procedures.recovery.disks_configs import suspend_removals
from quorate.procedures.recovery.incomplete_partitions import incomplete_partitions
from quorate.procedures.recovery.initial_metadata import InitialMetadata, NoInventoryPolicy, begin
from quorate.procedures.recovery.live_plan import Running
from quorate.procedures.recovery.old_voters import voter_addresses
from quorate.procedures.recovery.recover import Choice
from quorate.procedures.recovery.remarks import (
    ACCEPTED_MESSAGE_LOSS,
    RecoveryRisk,
    RemarkKind,
    accepted_risks,
    is_accepted,
)
from quorate.procedures.recovery.sources import RecoverySource
from quorate.procedures.recovery.throttles import throttle_remarks
from quorate.raft.core.safeguards.recovery_ids import EPOCHS_SKIPPED

_MAX_RISKS: Final = 20
_MAX_HOST_LENGTH: Final = 255


def without_inventories(
    choice: Choice, *, accepts_loss: bool = False, new_cluster_id: str | None = None
) -> NoInventoryPolicy:
    """Decides whether Kafka brokers are blocked or served when there are no inventories.

    A recovery from a log blocks them only if that log comes from a restore that blocked them.
    """
    backup = choice.chosen.backup
    if backup is not None and (backup.is_converted or new_cluster_id not in (None, backup.cluster_id)):
        return NoInventoryPolicy.NEW
    if accepts_loss:
        return NoInventoryPolicy.LOSS_ACCEPTED
    if backup is None:
        return NoInventoryPolicy.HELD if holds_kafka_brokers(choice.image) else NoInventoryPolicy.SERVED
    brokers = backup.image.cluster.brokers.values()
    has_only_lightweight = len(brokers) > 0 and all(broker.is_lightweight for broker in brokers)
    if has_only_lightweight and not backup.image.awaited_brokers:
        return NoInventoryPolicy.SERVED
    return NoInventoryPolicy.HELD


def plan_initial_metadata(
    choice: Choice,
    disks: Disks | Running | NoInventoryPolicy | None,
    now_ms: int,
    *,
    servers: Sequence[str] = (),
    set_aside: Sequence[RecoverySource] = (),
    is_one_of_several: bool = False,
) -> InitialMetadata:
    """Builds the new quorum's initial metadata and the report's remarks.

    `servers` has the addresses of the new controllers, beginning with the first voter.

    The logs that were `set_aside` on this host are not chosen, but they show what earlier attempts have done. Voters
    that are restored as `one of several` need the same bytes, so there they can only lead to a refusal or a remark.

    Raises:
        Refused: an inventory is outdated; and as `initial_metadata.begin`.
    """
    source_paths = {source.directory.resolve() for source in choice.sources}
    unnamed = [
        source
        for source in set_aside
        if source.directory.resolve() not in source_paths and _is_of_cluster(source, choice)
    ]
    if isinstance(disks, Disks):
        outdated.check_inventories(disks.inventories, [*choice.sources, *unnamed])
    counters, earlier = _earlier_attempts(choice, () if is_one_of_several else unnamed)
    voter_count = len(choice.info.voters) or len(choice.static_voters)
    initial_metadata = begin(
        choice.image,
        choice.chosen.history_end,
        disks=disks or without_inventories(choice),
        former_voters=max([voter_count, *(attempt.former_voters for attempt in earlier)]),
        known_epochs=[choice.epoch - EPOCHS_SKIPPED],
        reached=counters,
        now_ms=now_ms,
    )
    initial_metadata = _keeping_messages(choice, initial_metadata, None if is_one_of_several else now_ms)
    state = initial_metadata.image.recovery_state
    if state is None or state.first_offset != initial_metadata.snapshot_id.offset:
        return initial_metadata  # this recovery raises no counter, and awaits no broker
    remarks = [
        *dict.fromkeys(_remarks(choice, initial_metadata, servers)),
        *_newer_set_aside_logs(choice, unnamed),
    ]
    addresses = {
        f"{node_id}@{address}"
        for node_id, address in voter_addresses(choice).items()
        if _is_well_formed(address)
    }
    addresses.update(
        *(attempt.former_addresses for attempt in earlier if attempt.former_voters > voter_count)
    )
    risks = _risks(choice, initial_metadata, remarks, accepts_loss=disks is NoInventoryPolicy.LOSS_ACCEPTED)
    state = attrs.evolve(state, former_addresses=tuple(sorted(addresses)), accepted_risks=risks)
    image = attrs.evolve(initial_metadata.image, recovery_state=state)
    return attrs.evolve(initial_metadata, image=image, remarks=tuple(remarks))


def _keeping_messages(choice: Choice, planned: InitialMetadata, now_ms: int | None) -> InitialMetadata:
    """Suspends retention and compaction, unless the brokers certainly get the configs that they had.

    Voters that are restored separately must get the same result. For them `now_ms` is None, and the age of messages is
    measured at the time of the newest inventory.
    """
    keeps_configs = (
        _is_current(choice, planned)
        and not (holds_kafka_brokers(choice.image) or holds_absent_brokers(choice.image))
        and all(remark.kind is not RemarkKind.REJECTED_CONFIGS for remark in planned.remarks)
    )
    if planned.disks is None or keeps_configs:
        return planned
    at_ms = max(now_ms or 0, *(inventory.taken_at_ms for inventory in planned.disks.inventories))
    image, remarks = suspend_removals(planned.image, planned.disks, at_ms)
    return attrs.evolve(planned, image=image, remarks=(*planned.remarks, *remarks))


def _is_well_formed(address: Address) -> bool:
    """Returns whether an address is well-formed. A controller may have registered any text as its host."""
    try:
        return len(parse_server(str(address)).host) <= _MAX_HOST_LENGTH
    except ValueError:
        return False


def _is_of_cluster(source: RecoverySource, choice: Choice) -> bool:
    return source.info is not None and source.info.meta.cluster_id == choice.info.meta.cluster_id


def _earlier_attempts(
    choice: Choice, unnamed: Sequence[RecoverySource]
) -> tuple[HighestCounters, list[RecoveryStateRecord]]:
    """Returns the counters of all recent histories, and the states of their recoveries. Kafka's logs lack those."""
    chosen = choice.chosen
    counters, states = [HighestCounters.of(choice.image, chosen.end)], [choice.image.recovery_state]
    for source in (*choice.sources, *unnamed):
        is_recent_attempt = (
            source.is_recovered and source.end.epoch + EPOCHS_SKIPPED > chosen.history_end.epoch
        )
        if source is not chosen and (is_recent_attempt or is_later(source.end, chosen.history_end)):
            image = source.readable_image()
            counters.append(HighestCounters.of(image, source.end))
            states.append(image.recovery_state)
    return HighestCounters.highest(counters), [attempt for attempt in states if attempt is not None]


def _remarks(
    choice: Choice, initial_metadata: InitialMetadata, servers: Sequence[str]
) -> Iterator[RecoveryRisk]:
    yield from initial_metadata.remarks
    if initial_metadata.disks is None:
        yield from _inferred_config_changes(choice, servers)
        if initial_metadata.running is not None:
            yield from _changed_addresses(choice, servers)
    else:
        is_current = _is_current(choice, initial_metadata)
        yield from incomplete_partitions(choice.image, initial_metadata.disks, is_current=is_current)
        yield from config_file_remarks(initial_metadata.disks.inventories, servers)
    for comparison in choice.comparisons:
        if comparison.problem is None and (
            comparison.lost_after is not None or _may_have_corrections(comparison.other, choice)
        ):
            yield from _config_differences(initial_metadata.image, comparison.other)
    if initial_metadata.has_kafka_brokers:
        yield from throttle_remarks(initial_metadata.image)
    for risk in _earlier_risks(choice):
        yield RecoveryRisk(RemarkKind.EARLIER_RISK, "accepted" if is_accepted(risk) else "warning", risk)


def _is_current(choice: Choice, initial_metadata: InitialMetadata) -> bool:
    """Tells whether the inventories prove that no broker has known later metadata than the chosen copy."""
    disks = initial_metadata.disks
    if disks is None or any(remark.kind is RemarkKind.NEWER_LOG for remark in initial_metadata.remarks):
        return False
    if disks.lost_brokers or any(comparison.lost_after is not None for comparison in choice.comparisons):
        return False
    with_logs = {
        source.info.meta.node_id for source in choice.sources if source.info is not None and source.is_kafka
    }
    return all(inventory.metadata_end or inventory.broker_id in with_logs for inventory in disks.inventories)


def _inferred_config_changes(choice: Choice, servers: Sequence[str]) -> Iterator[RecoveryRisk]:
    """Infers the brokers' configuration changes from the old quorum, when there are no inventories."""
    brokers, old = kafka_brokers(choice.image), voter_addresses(choice)
    setting = f"controller.quorum.bootstrap.servers={','.join(servers) or 'NEW_CONTROLLERS'}"
    new = ", ".join(unknown_addresses(servers, map(str, old.values())))
    for broker_id in sorted(brokers):
        if broker_id in old:
            text = f"it was combined. Set process.roles=broker and {setting}, and remove its controller's listener"
        elif choice.static_voters:
            text = f"the old quorum was static. Replace controller.quorum.voters by {setting}"
        elif old and new:
            text = (
                f"no old voter had the address {new}. Unless a configured name resolves to it, set {setting}"
            )
        else:
            continue
        yield RecoveryRisk(RemarkKind.BROKER_FILE, f"broker {broker_id}", text)


def _changed_addresses(choice: Choice, servers: Sequence[str]) -> Iterator[RecoveryRisk]:
    """Yields remarks about new and abandoned controller addresses. Running brokers know only the old ones."""
    old = [str(address) for address in voter_addresses(choice).values()]
    for address in unknown_addresses(servers, old) if old else ():
        if address == servers[0]:
            text = "RESTART NO BROKER. Point an old name or address at this host, or recover with stopped brokers"
        else:
            text = "add it to the brokers' configuration with a rolling restart, after the recovery"
        yield RecoveryRisk(RemarkKind.CONTROLLER_ADDRESS, address, text)
    for address in unknown_addresses(old, servers[:1]):
        yield RecoveryRisk(
            RemarkKind.SILENT_HOST, address, "if its host is down, make this address reset connections"
        )


def _may_have_corrections(other: RecoverySource, choice: Choice) -> bool:
    """Returns whether `other` is an attempt from the same source that has run, so its configs may have been
    corrected.
    """
    has_run = other.attempt is not None and other.end.epoch > other.attempt.epoch
    return has_run and other.history_end == choice.chosen.history_end


def _config_differences(image: MetadataImage, newer: RecoverySource) -> Iterator[RecoveryRisk]:
    other = newer.readable_image()
    resources = itertools.chain(image.configs.resources(), other.configs.resources())
    for kind, name in sorted({resource for resource, _ in resources}):
        if kind != ResourceType.TOPIC:
            subject = f"{ResourceType(kind).name.lower()} {name or 'defaults'}"
        elif image.topics.by_name(name) is None or other.topics.by_name(name) is None:
            continue
        else:
            subject = name
        current, later = image.configs.of(kind, name), other.configs.of(kind, name)
        differences = [
            f"{key} differs"
            if is_sensitive(kind, key)
            else f"{key} is {current.get(key, 'unset')}, and was {later.get(key, 'unset')}"
            for key in sorted({*current, *later})
            if current.get(key) != later.get(key)
        ]
        if differences:
            yield RecoveryRisk(RemarkKind.NEWER_CONFIG, subject, "; ".join(differences))


def _newer_set_aside_logs(choice: Choice, unnamed: Sequence[RecoverySource]) -> Iterator[RecoveryRisk]:
    for source in unnamed:
        if is_later(source.history_end, choice.chosen.history_end):
            text = f"it was set aside, and ends at {source.history_end}. This copy ends at {choice.chosen.history_end}"
            yield RecoveryRisk(RemarkKind.NEWER_LOG, str(source.directory), text)


def _earlier_risks(choice: Choice) -> tuple[str, ...]:
    """Returns the risks that a chosen earlier attempt recorded. It replaced the ISRs, so they cannot be found
    again.
    """
    state = choice.image.recovery_state
    return () if state is None or choice.chosen.attempt is None else state.accepted_risks


def _risks(
    choice: Choice, initial_metadata: InitialMetadata, remarks: Sequence[RecoveryRisk], *, accepts_loss: bool
) -> tuple[str, ...]:
    risks = [*accepted_risks(remarks), *_earlier_risks(choice)]
    if choice.is_from_backup or any(comparison.lost_after is not None for comparison in choice.comparisons):
        risks.append(f"Changes of configs, credentials and ACLs after {choice.chosen.history_end} are lost.")
    if accepts_loss and initial_metadata.has_kafka_brokers:
        risks.append(ACCEPTED_MESSAGE_LOSS)
    return tuple(dict.fromkeys(risks))[:_MAX_RISKS]
