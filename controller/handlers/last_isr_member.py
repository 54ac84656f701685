"""Keeps the last ISR member from leading after it may have lost data, in partitions that a replacement has changed.

Kafka would have left the replaced broker alone in the ISR, and the partition would wait for that broker. After a
replacement, any follower can become the last member, and would be elected even after a power loss. Eligible leader
replicas (KIP-966) prevent that. While they are disabled, the controller remembers the members that left last
(`isr_shrinks`), and waits for one that has shut down cleanly.

Safety rule: only a replica whose registration proves a clean shutdown takes the last member's place. Any other may have
a hung disk, or may have lost power too, while the last member was only killed. Until then the ISR stays as it is, so a
controller that forgets the wait elects the last member, as Kafka's would.

Safety rule: the last member must have committed nothing alone. A topic's own min.insync.replicas proves that. An
inherited one does not, because a restarting broker can reject all dynamic defaults. The last member then yields only if
it has never reported the offset of the shrink.
"""

from collections.abc import Callable, Iterable

from quorate.controller.handlers import recovery
from quorate.controller.handlers.complete_replicas import Shrink
from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.partition_change import UNCHANGED_TARGET, Target, ranked
from quorate.controller.handlers.replaced_leaders import PartitionKey
from quorate.controller.handlers.scans import partitions_in
from quorate.controller.wording import listed
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.records import NO_LEADER


def restrict(
    context: Context,
    key: PartitionKey,
    partition: PartitionRegistration,
    target: Target,
    may_lead: Callable[[int], bool],
) -> tuple[Target, Callable[[int], bool]]:
    """Returns the target and the possible leaders of a clean election, so that it spares the committed messages."""
    shrink = context.sessions.complete_replicas.get(key)
    if shrink is None or not (awaited := _awaited(context, shrink, partition)):
        return target, may_lead
    returned = [id for id in awaited if shrink.members[id].process.exit is not None and may_lead(id)]
    if returned and target == UNCHANGED_TARGET:
        return Target(isr=(ranked(returned, context.leads_last)[0],)), may_lead
    return target, lambda replica: replica != shrink.last_member and may_lead(replica)


def _awaited(context: Context, shrink: Shrink, partition: PartitionRegistration) -> list[int]:
    """Returns the replicas that are safer than the last ISR member, or may turn out to be when they register."""
    exit = shrink.members[shrink.last_member].process.exit
    if partition.leader != NO_LEADER or exit is None or exit.loaded_offset is None:
        return []
    if _is_flushed(context, shrink, shrink.last_member, partition):
        return []
    if not shrink.has_own_min_isr and _may_have_committed(context, shrink, exit.loaded_offset):
        return []
    flushed = [id for id in partition.replicas if _is_flushed(context, shrink, id, partition)]
    return [id for id in flushed if not _has_failed_to_rejoin(context, shrink, id, exit.loaded_offset)]


def _may_have_committed(context: Context, shrink: Shrink, loaded_offset: int) -> bool:
    """Tells whether a last member that inherits min.insync.replicas may have committed messages alone."""
    own_default = context.image.configs.of(ResourceType.BROKER, str(shrink.last_member)).get(MIN_ISR)
    return loaded_offset >= shrink.offset or parse_min_isr(own_default, default=2) < 2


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
        shrink = complete.get((topic_id.bytes, index))
        if shrink is None or not context.is_active(shrink.last_member):
            continue
        name, awaited = context.image.topics.by_key[topic_id.bytes].name, _awaited(context, shrink, partition)
        if awaited and not context.unclean_election_allowed(name):
            names.append(f"{name}-{index}")
            last_members.add(shrink.last_member)
            brokers.update(awaited)
    if not names:
        return None
    return (
        f"At least {len(names)} partition(s), such as {names[0]}, stay offline after the replacement of an "
        "unreachable leader, because their last ISR member has stopped uncleanly or lost a disk: broker "
        f"{listed(sorted(last_members))}. Start the stopped brokers that were in sync until writes stopped, with all "
        f"their data: {listed(sorted(brokers))}. If they cannot return, unregister them, or run an unclean election "
        "for these partitions. Either elects the last member, which may lack messages."
    )
