"""Keeps the last ISR member from leading after it may have lost data, in partitions that a replacement has changed.

Kafka would have left the replaced broker alone in the ISR, and the partition would wait for that broker. After a
replacement, any follower can become the last member, and would be elected even after a power loss. Eligible leader
replicas (KIP-966) prevent that. While they are disabled, the controller remembers the members that left last
(`isr_shrinks`), and elects one of them instead, as soon as it runs.

Safety rule: the log names no replica whose data is in doubt in place of the last member. The wait is only in memory, so
forgetting it elects the last member, as a Kafka controller would. And a replica that has not shown a clean shutdown may
have a hung disk, so the last member stays in the ISR beside it.

Safety rule: the last member must have committed nothing alone. A topic's own min.insync.replicas proves that. An
inherited one does not, because a restarting broker can reject all dynamic defaults. The last member then yields only if
it has never applied the shrink.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from quorate.controller.handlers.complete_replicas import Shrink
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.partition_change import UNCHANGED_TARGET, Target, ranked
from quorate.controller.handlers.replaced_leaders import PartitionKey
from quorate.controller.handlers.scans import partitions_in
from quorate.controller.wording import listed
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import NO_LEADER


class _Wait(NamedTuple):
    """A partition whose last ISR member must not lead."""

    shrink: Shrink
    intact: list[int]
    """The replicas that still have all committed messages, as far as the controller knows."""

    def election(self, context: Context, may_lead: Callable[[int], bool]) -> Target | None:
        """Returns the election of an intact replica, or None if the partition has to wait."""
        last_member, members = self.shrink.last_member, self.shrink.members
        running = ranked([*filter(may_lead, self.intact)], context.leads_last)
        flushed = [id for id in running if members[id].process.exit is not None]
        if flushed or (running and not _has_directories(context, self.shrink, last_member)):
            leader = (flushed or running)[0]
            return Target(leader=leader, isr=(leader,))
        if running and may_lead(last_member):
            return Target(leader=running[0], isr=(running[0], last_member))
        return None


def restrict(
    context: Context,
    key: PartitionKey,
    partition: PartitionRegistration,
    target: Target,
    may_lead: Callable[[int], bool],
) -> tuple[Target, Callable[[int], bool]]:
    """Returns the target and the possible leaders of a clean election, so that it spares the committed messages."""
    wait = _wait_of(context, key, partition)
    if wait is None:
        return target, may_lead
    if target == UNCHANGED_TARGET and (election := wait.election(context, may_lead)) is not None:
        return election, may_lead
    return target, lambda replica: replica != wait.shrink.last_member and may_lead(replica)


def _wait_of(context: Context, key: PartitionKey, partition: PartitionRegistration) -> _Wait | None:
    """Returns what a partition waits for, or None if its last ISR member may lead."""
    shrink = context.sessions.complete_replicas.get(key)
    if shrink is None or partition.leader != NO_LEADER:
        return None
    exit = shrink.members[shrink.last_member].process.exit
    if exit is None or _is_intact(context, shrink, shrink.last_member, partition):
        return None
    if not shrink.has_own_min_isr and exit.loaded_offset >= shrink.offset:
        return None
    intact = [id for id in partition.replicas if _is_intact(context, shrink, id, partition)]
    return _Wait(shrink, intact) if intact else None


def _is_intact(context: Context, shrink: Shrink, broker_id: int, partition: PartitionRegistration) -> bool:
    member, directory = shrink.members.get(broker_id), partition.directory(broker_id)
    if member is None or directory is None or not _has_directories(context, shrink, broker_id):
        return False
    exit = member.process.exit
    return (exit is None or exit.is_clean) and context.is_online(broker_id, directory)


def _has_directories(context: Context, shrink: Shrink, broker_id: int) -> bool:
    """Tells whether the broker still has all its directories. The replica may have moved between them."""
    broker = context.broker(broker_id)
    return broker is not None and set(shrink.members[broker_id].log_dirs) <= set(broker.log_dirs)


def wait_warning(context: Context, rows: Iterable[int]) -> str | None:
    """Explains which of these partitions are offline although their last ISR member runs."""
    if not context.sessions.complete_replicas.by_topic:
        return None
    waits: dict[str, _Wait] = {}
    for topic_id, index, partition in partitions_in(context.image, rows):
        wait = _wait_of(context, (topic_id.bytes, index), partition)
        if wait is None or any(map(context.is_active, wait.intact)):
            continue
        if context.is_active(wait.shrink.last_member):
            name = context.image.topics.by_key[topic_id.bytes].name
            if not context.unclean_election_allowed(name):
                waits[f"{name}-{index}"] = wait
    if not waits:
        return None
    last_members = sorted({wait.shrink.last_member for wait in waits.values()})
    awaited = sorted({id for wait in waits.values() for id in wait.intact})
    return (
        f"{len(waits)} partition(s), such as {next(iter(waits))}, stay offline after the replacement of an unreachable "
        f"leader, because their last ISR member has stopped uncleanly or lost a disk: broker {listed(last_members)}. "
        f"Start the brokers that were in sync until writes stopped: {listed(awaited)}. If they cannot return, "
        "`quorate partitions elect-leaders --election-type unclean` elects the last member, which may lack "
        "messages."
    )
