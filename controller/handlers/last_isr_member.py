"""Keeps the last ISR member from leading after it may have lost data, in partitions that a replacement has changed.

Kafka would have left the replaced broker alone in the ISR, and the partition would wait for that broker. After a
replacement, any replica can become the last member, and would be elected even after a power loss. So the controller
remembers such ISRs (`isr_shrinks`), and has two reasons to keep the partition offline:

- A former member has shut down cleanly, and leads when it returns. Eligible leader replicas (KIP-966) do that too.
- The last member has stopped uncleanly or lost a disk. The controller cannot read the logs, so an operator has to
  compare them. Even a quick restart proves nothing: a broker whose only disk fails halts without a report.

Safety rule: only a replica whose registration proves a clean shutdown takes the last member's place. Any other may have
a hung disk, or may have lost power too. Until then the ISR stays as it is, so a controller that forgets the wait elects
the last member, as Kafka's would.

Safety rule: so does an unclean election, unless the operator has put another replica first. Otherwise it would
usually choose the replaced broker, which lacks everything since it left the ISR.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

import attrs

from quorate.controller.handlers import recovery
from quorate.controller.handlers.complete_replicas import Exit, Shrink
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.partition_change import UNCHANGED_TARGET, Target, ranked
from quorate.controller.handlers.replaced_leaders import PartitionKey
from quorate.controller.handlers.scans import partitions_in
from quorate.controller.wording import listed
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import NO_LEADER


class _Wait(NamedTuple):
    """Why a partition stays offline."""

    shrink: Shrink
    awaited: Sequence[int]
    """The former members that would end the wait. Without any, only an operator can."""

    @property
    def returned(self) -> list[int]:
        """The awaited members whose registration has proven a clean shutdown."""
        return [id for id in self.awaited if self.shrink.members[id].process.exit is not None]


def restrict(
    context: Context,
    key: PartitionKey,
    partition: PartitionRegistration,
    target: Target,
    may_lead: Callable[[int], bool],
) -> tuple[Target, Callable[[int], bool]]:
    """Returns the target and the possible leaders of a clean election, so that it spares the committed messages."""
    shrink = context.sessions.complete_replicas.get(key)
    if shrink and target.last_known is not None and shrink.last_member not in target.last_known[:1]:
        # `missing_disks` would end the wait, and may elect a doubtful replica. The replaced broker may have more.
        target = attrs.evolve(target, last_known=None)
    if (wait := _wait_of(context, key, partition)) is None:
        return target, may_lead
    returned = [*filter(may_lead, wait.returned)]
    if returned and target == UNCHANGED_TARGET:
        return Target(isr=(ranked(returned, context.leads_last)[0],)), may_lead
    return target, lambda replica: replica != wait.shrink.last_member and may_lead(replica)


def restrict_unclean(
    context: Context, key: PartitionKey, partition: PartitionRegistration, may_lead: Callable[[int], bool]
) -> Callable[[int], bool]:
    """Returns the possible leaders of an unclean election. It follows an order that the operator has set.

    A complete replica comes first. It may have been unfenced while its elections, which run in slices, are not done.
    """
    if (wait := _wait_of(context, key, partition)) is None:
        return may_lead
    complete = (*wait.returned, *partition.eligible_leader_replicas)
    ordered = partition.replicas if wait.shrink.is_ordered else ()
    chosen = next(filter(may_lead, (*complete, *ordered)), None)
    return may_lead if chosen is None else lambda replica: replica == chosen


def is_waiting(context: Context, key: PartitionKey, partition: PartitionRegistration) -> bool:
    """Tells whether the partition's last ISR member must not lead."""
    return _wait_of(context, key, partition) is not None


def _wait_of(context: Context, key: PartitionKey, partition: PartitionRegistration) -> _Wait | None:
    shrink = context.sessions.complete_replicas.get(key)
    if shrink is None or partition.leader != NO_LEADER:
        return None
    last_member, exit = shrink.last_member, shrink.members[shrink.last_member].process.exit
    if exit is None or last_member not in (partition.isr or partition.last_known_elr[:1]):
        return None  # a recovery, for example, has its own rules
    if last_member in partition.eligible_leader_replicas:
        return None  # `missing_disks` has found this replica intact
    awaited = _awaited(context, shrink, exit, partition)
    if awaited or _may_have_lost_data(context, shrink, exit):
        return _Wait(shrink, awaited)
    return None


def _may_have_lost_data(context: Context, shrink: Shrink, exit: Exit) -> bool:
    if (broker := context.broker(shrink.last_member)) is None:
        return False
    has_all_disks = set(shrink.members[broker.id].log_dirs) <= set(broker.log_dirs)
    return not (exit.is_clean and has_all_disks)


def _awaited(context: Context, shrink: Shrink, exit: Exit, partition: PartitionRegistration) -> list[int]:
    """Returns the replicas that are safer than the last ISR member, or may turn out to be when they register."""
    if exit.loaded_offset is None or _is_flushed(context, shrink, shrink.last_member, partition):
        return []
    flushed = [id for id in partition.replicas if _is_flushed(context, shrink, id, partition)]
    return [id for id in flushed if not _has_failed_to_rejoin(context, shrink, id, exit.loaded_offset)]


def _has_failed_to_rejoin(context: Context, shrink: Shrink, broker_id: int, loaded_offset: int) -> bool:
    """Tells whether a broker has restarted while the last member still worked. It may be the sick one then."""
    broker = context.broker(broker_id)
    if broker is None or shrink.members[broker_id].process.exit is None:
        return False
    return recovery.registration_offset(context, broker) <= loaded_offset


def _is_flushed(context: Context, shrink: Shrink, broker_id: int, partition: PartitionRegistration) -> bool:
    """Tells whether a member has shut down cleanly, or has begun to, and still has all its directories."""
    member, broker = shrink.members.get(broker_id), context.broker(broker_id)
    directory = partition.directory(broker_id)
    if member is None or broker is None or directory is None:
        return False
    # The replica may have moved between the directories.
    if not set(member.log_dirs) <= set(broker.log_dirs) or not broker.has_online_directory(directory):
        return False
    if (exit := member.process.exit) is None:
        return context.sessions.shutdown_requested_ms(broker_id) is not None
    return exit.is_clean and exit.next_epoch == broker.epoch  # a further restart may have followed any loss


def wait_warning(context: Context, rows: Iterable[int]) -> str | None:
    """Explains which of these partitions are offline although their last ISR member runs."""
    complete = context.sessions.complete_replicas
    names, last_members, brokers = list[str](), set[int](), set[int]()
    for topic_id, index, partition in partitions_in(context.image, rows if complete.by_topic else ()):
        wait = _wait_of(context, (topic_id.bytes, index), partition)
        if (
            wait is None
            or not context.is_active(wait.shrink.last_member)
            or partition.eligible_leader_replicas
        ):
            continue
        name = context.image.topics.by_key[topic_id.bytes].name
        if not context.unclean_election_allowed(name):
            names.append(f"{name}-{index}")
            last_members.add(wait.shrink.last_member)
            brokers.update(wait.awaited)
    if not names:
        return None
    first_step = "Start all their replicas, and run"
    if brokers:
        first_step = (
            "Start the stopped brokers that were in sync until writes stopped, with all their data: "
            f"{listed(sorted(brokers))}. If they cannot return, or partitions stay offline, run"
        )
    return (
        f"At least {len(names)} partition(s), such as {names[0]}, stay offline after the replacement of an "
        "unreachable leader, or an attempt at one, because their last ISR member has stopped uncleanly or lost a disk: "
        f"broker {listed(sorted(last_members))}. {first_step} `quorate partitions elect-leaders --election-type "
        "unclean --longest-log --all-topic-partitions --dry-run`. Any other unclean election, and a new active "
        "controller, may choose a replica that lacks messages."
    )
