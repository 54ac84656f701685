"""Waits during a rolling restart until a broker has recovered.

The cluster metadata is not enough to tell. A dead broker may stay in its ISRs until its session expires, so each
broker must also respond to a request. A broker serves requests only after it has replayed its new registration, so
its own metadata never shows the ISRs of its previous process. A broker that was just told to stop still responds,
so the result must stay the same for a while.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.adding_replicas import AddingReplicas, adding_replicas
from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.impact import hidden_topic_warnings, partition_names
from quorate.admin.client.min_isr import read_at_broker
from quorate.admin.client.partitions import ALL_TOPICS, NO_TOPICS
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.errors import ErrorCode
from quorate.metadata.explained import ErrorKind
from quorate.metadata.protocol.cluster import MetadataResponse, MetadataResponsePartition
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import Failure, FailureKind

DEFAULT_WAIT_S: Final = 3600
POLL_S: Final = 1.0

_Partitions = Mapping[TopicPartition, MetadataResponsePartition]


@attrs.frozen
class Observation:
    """One observation of the cluster: the reasons to keep waiting or, without any, the broker's address and
    metadata.
    """

    obstacles: Sequence[str]
    partitions: _Partitions = attrs.Factory(dict)
    address: Address | None = None


async def wait_until_stable(
    observe: Callable[[], Awaitable[Observation]],
    report: Callable[[str], None],
    *,
    wait_s: float,
    stable_s: float,
) -> Observation:
    """Returns when there has been no obstacle for `stable_s`, or with the first obstacles after `wait_s`."""
    deadline = trio.current_time() + wait_s
    clear_since: float | None = None
    reported: Sequence[str] = ()
    while True:
        began = trio.current_time()
        observation = await observe()
        if observation.obstacles:
            clear_since = None
            if trio.current_time() >= deadline:
                return observation
            if observation.obstacles != reported:
                report(f"Waiting: {'; '.join(observation.obstacles)}.")
        else:
            clear_since = began if clear_since is None else clear_since
            if began - clear_since >= stable_s:
                return observation
        reported = observation.obstacles
        await trio.sleep(POLL_S)


async def observe_broker(session: Session, broker: int, *, ignores_others: bool = False) -> Observation:
    """Checks once whether the broker is back and all replicas, or at least its own, are in sync.

    A missing response is an obstacle instead of an error, because the bootstrap server may be the restarting
    broker.
    """
    try:
        return await _observe_broker(session, broker, broker if ignores_others else None)
    except (NoResponse, TimedOut, Refused) as error:
        if isinstance(error, NoResponse) and error.kind is ErrorKind.REFUSED:
            raise
        return Observation([" ".join(str(error).split())])


async def _observe_broker(session: Session, broker: int, only: int | None) -> Observation:
    cluster = await session.write(ALL_TOPICS)
    addresses = {node.node_id: Address(node.host, node.port) for node in cluster.brokers}
    if broker not in addresses:
        # The metadata of a controller also lists that controller.
        running = addresses.keys() & (await read_brokers(session)).running.keys()
        unfenced = ", ".join(map(str, sorted(running))) or "none"
        return Observation([f"broker {broker} is fenced or not registered (unfenced brokers: {unfenced})"])
    partitions = _partitions(cluster)
    adding = await _adding_replicas(session)
    required_brokers = {broker}
    if only is None:
        required_brokers.update(*(partition.isr_nodes for partition in partitions.values()))
    obstacles = [*replica_obstacles(partitions, adding, only)]
    if obstacles:
        assigned = {replica for partition in partitions.values() for replica in partition.replica_nodes}
        obstacles += [
            f"broker {id} is fenced or not registered" for id in sorted(assigned - addresses.keys())
        ]
    obstacles += await _unresponsive_brokers(
        session, {id: addresses[id] for id in required_brokers & addresses.keys()}
    )
    if obstacles:
        return Observation(obstacles)
    broker_metadata = await session.client.call_at(addresses[broker], ALL_TOPICS, session.timeout_ms)
    if broker_metadata.cluster_id != cluster.cluster_id or all(
        node.node_id != broker for node in broker_metadata.brokers
    ):
        return Observation([f"the process at {addresses[broker]} does not serve as broker {broker} yet"])
    partitions = _partitions(broker_metadata)
    return Observation([*replica_obstacles(partitions, adding, only)], partitions, addresses[broker])


async def _unresponsive_brokers(session: Session, addresses: Mapping[int, Address]) -> list[str]:
    """Returns an obstacle for each broker that does not respond.

    Raises:
        NoResponse: authentication fails at all of them. Waiting cannot help then.
    """
    responses = await session.call_each(dict(sorted(addresses.items())), lambda _: NO_TOPICS)
    failures = {id: response for id, response in responses.items() if isinstance(response, Failure)}
    kinds = [failure.kind for failure in failures.values()]
    if kinds.count(FailureKind.AUTHENTICATION_FAILED) == len(addresses):
        reasons = {addresses[id]: failure.text for id, failure in failures.items()}
        raise NoResponse("Authentication failed at the brokers", reasons, ErrorKind.REFUSED)
    return [
        f"broker {id} does not respond at {addresses[id]}: {failure.text}" for id, failure in failures.items()
    ]


def replica_obstacles(
    partitions: _Partitions, adding: Mapping[TopicPartition, Collection[int]], only: int | None = None
) -> Iterator[str]:
    """Yields a message for each broker with out-of-sync replicas, and one for partitions without a leader.

    Replicas that a reassignment is adding are ignored. With `only`, so are the other brokers, and the partitions
    without a leader, in which no broker can catch up.
    """
    if only is not None:
        partitions = {key: partition for key, partition in partitions.items() if partition.leader_id >= 0}
    behind: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for topic_partition, partition in partitions.items():
        for replica in {*partition.replica_nodes} - {*partition.isr_nodes, *adding.get(topic_partition, ())}:
            behind[replica].append(topic_partition)
    for replica, topic_partitions in sorted(behind.items()):
        if only in (None, replica):
            yield f"broker {replica} is not in sync in {partition_names(topic_partitions)}"
    if leaderless := [
        topic_partition for topic_partition, partition in partitions.items() if partition.leader_id < 0
    ]:
        yield f"there is no leader in {partition_names(leaderless)}"


async def min_isr_warnings(session: Session, observation: Observation) -> list[str]:
    """Returns warnings about risks that waiting cannot fix, such as an ISR no larger than min.insync.replicas."""
    if observation.address is None or observation.obstacles:
        return []
    topics = {topic for topic, _ in observation.partitions}
    minimums = await read_at_broker(session, observation.address, topics)
    at_min_isr = [
        topic_partition
        for topic_partition, partition in observation.partitions.items()
        if len(partition.isr_nodes) <= minimums.get(topic_partition[0], 1)
    ]
    warnings = await hidden_topic_warnings(session)
    if len(minimums) < len(topics):
        warnings.append("could not read min.insync.replicas of all topics, and assumed 1 for the others")
    if at_min_isr:
        warnings.append(
            f"there is no replica beyond min.insync.replicas in {partition_names(at_min_isr)}: "
            "writes with acks=all fail there while one of the replicas is stopped"
        )
    return warnings


async def _adding_replicas(session: Session) -> AddingReplicas:
    """Returns the replicas that reassignments are adding, by partition.

    The response also shows that there is an active controller, which the next broker needs for its shutdown.
    """
    response = await session.write(ListPartitionReassignmentsRequest(timeout_ms=session.timeout_ms))
    if response.error_code is not ErrorCode.cluster_authorization_failed:
        check_response("Could not list the reassignments.", response.error_code, response.error_message)
    return adding_replicas(response)


def _partitions(response: MetadataResponse) -> _Partitions:
    return {
        (topic.name or "", partition.partition_index): partition
        for topic in response.topics
        for partition in topic.partitions
    }
