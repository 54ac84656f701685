"""Decides whether stopping some nodes would cost a partition its writes, or the quorum its majority (pure).

Only what the stop makes worse counts. So a node that is already down may always stop, and damage elsewhere in the
cluster does not block a repair.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from typing import Final, NamedTuple

import attrs

from quorate.admin.client.impact import partition_names
from quorate.admin.client.node_state import NodeState
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.text.wording import node_names
from quorate.metadata.isr_conditions import is_under_min_isr

_FETCHING: Final = ("in step", "lagging", "catching up")
_ACCEPT: Final = "accept the outage with --accept-outage TOPIC"

MinIsr = Callable[[str, int], int | None]
"""Returns a topic's min.insync.replicas under a leader, or None if it is unknown."""


@attrs.frozen
class Obstacle:
    """A reason not to stop the nodes, with the partitions or the voters that it is about."""

    text: str
    remedy: str
    is_certain: bool = True
    """False if the stop may be harmless, but that could not be checked."""
    is_lasting: bool = False
    """Whether waiting cannot remove it."""
    partitions: Set[TopicPartition] = frozenset()
    voters: Set[int] = frozenset()


class Partition(NamedTuple):
    """A partition's replicas. Without a leader it has nothing to lose, so `isr` is empty then."""

    topic: str
    id: int
    leader: int
    replicas: Sequence[int]
    isr: Sequence[int]


def partition_obstacles(
    partitions: Iterable[Partition], stopping: Set[int], states: Mapping[int, NodeState], min_isr: MinIsr
) -> Iterator[Obstacle]:
    """Yields what the stop of these brokers would do to the partitions. `states` may lack brokers."""
    down = {id for id, state in states.items() if state is NodeState.DOWN}
    responding = {id for id, state in states.items() if state is NodeState.RESPONDS}
    running = stopping - down
    outages = defaultdict[tuple[str, bool], set[TopicPartition]](set)
    missing, silent, doubtful = set[int](), set[int](), set[TopicPartition]()
    for part in partitions:
        if running.isdisjoint(part.isr):
            continue
        staying = [id for id in part.replicas if id not in stopping]
        in_sync = [id for id in staying if id in part.isr and id not in down]
        if _is_writable(part, in_sync, min_isr) is False:
            is_lasting = _is_writable(part, staying, min_isr) is False
            outage = "fall below min.insync.replicas" if in_sync else "lose the last in-sync replica"
            outages[outage, is_lasting].add((part.topic, part.id))
            missing.update(() if is_lasting else {*staying} - {*in_sync})
        elif not _is_writable(part, [id for id in in_sync if id in responding], min_isr):
            doubtful.add((part.topic, part.id))
            silent.update({*in_sync} - responding)
    for (outage, is_lasting), keys in sorted(outages.items()):
        text = f"{partition_names(keys)} would {outage}"
        if is_lasting:
            text += ", even with all replicas in sync"
            remedy = f"stop fewer brokers, add replicas (docs/moving-replicas.md), or {_ACCEPT}"
        else:
            remedy = f"wait until the replicas on {node_names('broker', missing)} are in sync, or {_ACCEPT}"
        yield Obstacle(text, remedy, is_lasting=is_lasting, partitions=keys)
    if doubtful:
        why = f"no response from {node_names('broker', silent)}" if silent else "unknown min.insync.replicas"
        yield Obstacle(
            f"{partition_names(doubtful)} could not be checked: {why}",
            "name a broker with --bootstrap, and use the brokers' client settings with DESCRIBE_CONFIGS",
            is_certain=False,
            partitions=doubtful,
        )


def _is_writable(part: Partition, isr: Sequence[int], min_isr: MinIsr) -> bool | None:
    """Tells whether the partition would accept writes with acks=all with this ISR, which is in the replicas' order."""
    if not isr:
        return False
    required = min_isr(part.topic, part.leader if part.leader in isr else isr[0])
    if required is None:
        return None
    return not is_under_min_isr(in_sync=len(isr), replicas=len(part.replicas), min_isr=required)


def voter_obstacles(quorum: QuorumView, stopping: Set[int], heard: Set[int]) -> Iterator[Obstacle]:
    """Yields what the stop of these voters would do to a quorum that has a leader.

    Of the other voters, only those count that the leader has just `heard` from. Its report alone shows a restarted
    voter as in sync for seconds, even if the new process cannot fetch.
    """
    states = {voter.id: voter.state for voter in quorum.voters if voter.id is not None}
    staying, majority = states.keys() - stopping, len(states) // 2 + 1
    fetching = {id for id in states.keys() & (stopping | heard) if states[id] in _FETCHING}
    in_sync = {id for id in fetching if states[id] == "in step"}
    # A lagging voter may stop, unless the leader depends on its fetches.
    if any(voters & stopping and len(voters & staying) < majority for voters in (in_sync, fetching)):
        text = f"{len(in_sync & staying)} of {len(states)} voters would be in sync, and {majority} are needed"
        if len(staying) < majority:
            remedy = "stop fewer voters. A quorum needs three voters to survive the stop of one"
            yield Obstacle(text, remedy, is_lasting=True, voters=fetching & stopping)
        else:
            behind = staying - in_sync
            text += f"; not in sync: {node_names('voter', behind)}"
            yield Obstacle(text, "start the voters that are down, and wait for them", voters=behind)
    unfit = quorum.locking_out | quorum.refusing_to_lead
    serving = fetching - unfit
    if unfit & staying and serving and serving <= stopping:
        names = node_names("voter", unfit & staying)
        yield Obstacle(
            f"only {names} would be left, which cannot serve the brokers",
            f"first correct and restart {names}. `quorate cluster health` has the cause",
            is_lasting=staying <= unfit,
            voters=unfit & staying,
        )
