"""The quorum's status: the leader's report on its followers, and each voter's own response.

Only the leader knows the lag of the others. But it may not have noticed yet that a voter is down, and there may be no
leader. So every voter is asked too, and every one is listed, with the reason if it does not respond. A voter that
rejects this client is running: its status is the leader's report. Every given server is also asked for its quorum,
since they may belong to several (`reported_quorums`).
"""

import uuid
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.cli.command import Session
from quorate.admin.cli.errors import Refused
from quorate.admin.cli.node_client import ACCEPTED_CONNECTION, RequestOptions, call_node, failure_text
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import QUORATE_TOPIC_ID, ZERO_UUID, NodeId, ReplicaKey, uuid_to_text
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import CONTROLLERS, NoResponse
from quorate.metadata.network.connection import Failure, FailureKind
from quorate.metadata.protocol.cluster import DescribeClusterRequest, MetadataRequest
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResponse,
)
from quorate.metadata.protocol.raft import (
    DescribeQuorumReplicaState,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    FetchPartition,
    FetchReplicaState,
    FetchRequest,
    FetchTopic,
)
from quorate.metadata.raft.disk.disk_speed import (
    OBSERVED_FLUSH,
    OBSERVED_OVERDUE,
    SLOW_FLUSH,
    is_slow,
    verdict,
)
from quorate.metadata.server.reported_quorums import (
    DESCRIBE_QUORUM,
    SEVERAL_QUORUMS_REMEDY,
    ReportedQuorum,
    describe_conflict,
    group_by_quorum,
)

NO_REPLICA: Final = ReplicaKey(NodeId(-1))
"""The key of readers that are not replicas."""
LAGGING_MS: Final = 5_000
"""A voter that has not caught up for this time is lagging, and would be a poor leader."""
SHOWN_WORDS: Final = {
    "in step": "in sync",
    "answers": "reachable",
    "silent": "not fetching",
    "asked": "unknown",
}
"""The roles and states that people see, where the JSON document keeps an older word."""
_PER_NODE_MS: Final = 3_000
IDENTITY_REQUEST: Final = MetadataRequest(topics=(), allow_auto_topic_creation=False)
"""A request that every node responds to in any state, except Kafka's controllers."""


@attrs.frozen(kw_only=True)
class Replica:
    """One node of the quorum. Times are measured by the leader's clock; None: never."""

    id: int | None
    role: str
    address: str | None
    directory_id: uuid.UUID | None = None
    leads: bool = False
    log_end_offset: int | None = None
    lag: int | None = None
    fetched_ms_ago: int | None = None
    caught_up_ms_ago: int | None = None
    flush_median_ms: int | None = None
    """The median flush time that the node reports; None: not reported."""
    flush_slow_ms: int | None = None
    """From this time on the node considers its disk slow."""
    disk_stalled: bool = False
    """It reports a flush that is overdue. Its remark says for how long."""
    error: str | None = None
    not_asked: str | None = None
    """Why it could not be asked, although it is probably running."""
    leaderless: bool = False
    """There is no leader that reports its lag."""

    @property
    def state(self) -> str:
        """The state in one word. A node that does not respond is unreachable, whatever the leader reports."""
        if self.error is not None:
            return "unreachable"
        if self.disk_stalled:
            return "disk stalled"
        if self.leaderless:
            return "answers"
        if self.fetched_ms_ago is not None and self.fetched_ms_ago > LAGGING_MS:
            return "silent"
        if self.caught_up_ms_ago is None:
            return "catching up"
        return "lagging" if self.caught_up_ms_ago > LAGGING_MS else "in step"

    def document(self) -> dict[str, Any]:
        directory = None if self.directory_id is None else uuid_to_text(self.directory_id)
        return {
            "id": self.id,
            "role": self.role,
            "address": self.address,
            "directory_id": directory,
            "leader": self.leads,
            "state": self.state,
            "log_end_offset": self.log_end_offset,
            "lag": self.lag,
            "last_fetch_ms_ago": self.fetched_ms_ago,
            "last_caught_up_ms_ago": self.caught_up_ms_ago,
            "flush_median_ms": self.flush_median_ms,
            "error": self.error,
            "not_asked": self.not_asked,
        }


@attrs.frozen(kw_only=True)
class QuorumView:
    """The status of the quorum at one moment."""

    cluster_id: str | None
    leader_id: int | None
    leader_epoch: int | None
    high_watermark: int | None
    recovery_id: uuid.UUID | None = None
    """The id of the last recovery without a majority; None: there was none."""
    replicas: tuple[Replica, ...]
    quorums: Mapping[ReportedQuorum, tuple[Address, ...]] = attrs.field(factory=dict)
    """The quorum of each given server."""
    remarks: tuple[str, ...] = ()
    """Problems that the leader or a given server reports."""
    warnings: tuple[str, ...] = ()
    """What they report that does not make the quorum unhealthy."""

    @property
    def voters(self) -> list[Replica]:
        return [one for one in self.replicas if one.role == "voter"]

    @property
    def is_reachable(self) -> bool:
        return self.leader_id is not None or any(one.error is None for one in self.replicas)

    def problems(self) -> list[str]:
        """Problems for the operator; empty: the quorum is healthy."""
        found = [] if (several := describe_conflict(self.quorums)) is None else [several]
        if self.leader_id is None and self.is_reachable:
            found += ["there is no active controller", *self._votes()]
        found += self.remarks
        for one in self.replicas:
            role = "controller" if one.role == "asked" else one.role
            name = f"{role} {one.id}" if one.id is not None else f"{one.address}"
            if one.error is not None:
                found.append(f"{name} does not respond: {one.error}")
            elif one.role == "voter" and one.caught_up_ms_ago is None and not one.leaderless:
                found.append(f"{name} has not caught up since this leader was elected")
            elif one.role == "voter" and (one.caught_up_ms_ago or 0) > LAGGING_MS:
                found.append(
                    f"{name} lags by {one.lag} records, for {(one.caught_up_ms_ago or 0) / 1000:.1f} s"
                )
            taken, slow_ms = one.flush_median_ms, one.flush_slow_ms
            if taken is not None and slow_ms is not None and is_slow(taken, slow_ms):
                found.append(f"{name} has a slow disk: {verdict(taken, slow_ms)}")
        return found

    def _votes(self) -> list[str]:
        """How many voters are needed, and how many are reachable."""
        total, reachable = len(self.voters), sum(one.error is None for one in self.voters)
        if total == 0:
            return []
        needed = total // 2 + 1
        outcome = "a leader should be elected soon" if reachable >= needed else "there is no majority"
        return [f"{reachable} of {total} voters are reachable, {needed} are needed: {outcome}"]

    @property
    def remedy(self) -> str | None:
        """The remedy, if there is one for the whole quorum."""
        if len(self.quorums) > 1:
            return SEVERAL_QUORUMS_REMEDY
        unreachable = [one for one in self.voters if one.error is not None]
        if self.leader_id is None and 2 * len(unreachable) >= len(self.voters) > 0:
            return "start the voters that do not respond, or repair the network to them"
        return None

    def document(self) -> dict[str, Any]:
        problems = self.problems()
        return {
            "cluster_id": self.cluster_id,
            "leader_id": self.leader_id,
            "leader_epoch": self.leader_epoch,
            "high_watermark": self.high_watermark,
            "recovery_id": None if self.recovery_id is None else uuid_to_text(self.recovery_id),
            "healthy": not problems,
            "problems": problems,
            "warnings": list(self.warnings),
            "nodes": [one.document() for one in self.replicas],
            "quorums": [
                {
                    "leader_id": quorum.leader_id,
                    "leader_epoch": quorum.epoch,
                    "voters": [
                        {"id": key.id, "directory_id": uuid_to_text(key.directory_id or ZERO_UUID)}
                        for key in sorted(quorum.voters, key=lambda key: key.id)
                    ],
                    "servers": [str(address) for address in servers],
                }
                for quorum, servers in self.quorums.items()
            ],
        }


async def describe_quorum(
    session: Session, timeout_ms: int
) -> tuple[DescribeQuorumResponse, DescribeQuorumResponsePartitionData]:
    """The leader's response. If the controller has just lost its leadership, looks for the next one.

    Raises:
        NoResponse: no leader in time.
        RequestRejected: the leader rejected the request.
        Refused: the cluster has no quorum.
    """
    deadline = trio.current_time() + timeout_ms / 1000
    while True:
        left_ms = max(1, int((deadline - trio.current_time()) * 1000))
        try:
            response = await session.client.call_controller(DESCRIBE_QUORUM, left_ms)
        except RequestRejected as error:
            if error.code is ErrorCode.unsupported_version:
                raise await _without_quorum(session) from None
            raise
        code, message, partition = response.error_code, response.error_message, None
        if code is ErrorCode.none:
            partition = response.topics[0].partitions[0]
            code, message = partition.error_code, partition.error_message
        if partition is not None and code is ErrorCode.none and partition.leader_id >= 0:
            return response, partition
        if code not in (ErrorCode.none, ErrorCode.not_leader_or_follower, ErrorCode.not_controller):
            raise RequestRejected(code, message or "DescribeQuorum was rejected")
        if trio.current_time() >= deadline:
            raise NoResponse(f"DescribeQuorum: no leader within {timeout_ms} ms", {})
        await trio.sleep(0.1)


async def _without_quorum(session: Session) -> Refused:
    """Only brokers in ZooKeeper mode do not support this request."""
    seen = await session.client.describe(session.timeout_ms)
    controller = (
        "there is none at the moment" if seen.controller is None else f"it is broker {seen.controller.id}"
    )
    return Refused(
        "This cluster has no quorum: its metadata is in ZooKeeper.",
        where=", ".join(map(str, session.servers)),
        why=f"in ZooKeeper mode one of the brokers is the controller; {controller}",
        remedy="see `quorate brokers list`. For the quorum of a migration, name one of its controllers with "
        "--bootstrap",
    )


async def quorum_view(session: Session) -> QuorumView:
    """Asks the leader, then every voter. Without a leader, all known nodes."""
    try:
        # Half of the time is reserved for the other nodes, in case there is no leader.
        response, partition = await describe_quorum(session, session.timeout_ms // 2)
    except NoResponse:
        return await _leaderless(session)
    addresses = _addresses(response)
    voters = [one.replica_id for one in partition.current_voters]
    requests = {id: (addresses[id], flush_times_request(id)) for id in voters if id in addresses}
    quorum_requests = {address: (address, DESCRIBE_QUORUM) for address, _ in requests.values()}
    responses = await call_nodes(
        {**requests, **quorum_requests, **_of_servers(session)}, session.request_options
    )
    unreachable = {id: unreachable_reason(responses[id], has_leader=True) for id in requests}
    return QuorumView(
        cluster_id=await session.cluster_id(),
        leader_id=partition.leader_id,
        leader_epoch=partition.leader_epoch,
        high_watermark=partition.high_watermark,
        recovery_id=await recovery_id(session, partition, addresses.get(partition.leader_id)),
        replicas=tuple(
            with_flushes(one, responses[one.id]) if one.role == "voter" and one.id in responses else one
            for one in replicas_of(partition, addresses, unreachable)
        ),
        quorums=_quorums(session, responses),
        remarks=remarks([response, *responses.values()]),
        warnings=warnings([response, *responses.values()]),
    )


def _of_servers(session: Session) -> dict[Any, tuple[Address, Any]]:
    """The request for the quorum of each given server."""
    return {address: (address, DESCRIBE_QUORUM) for address in session.servers}


def _quorums(session: Session, responses: Mapping[Any, Any]) -> dict[ReportedQuorum, tuple[Address, ...]]:
    return group_by_quorum({
        address: responses[address] for address in session.servers if failure_text(responses[address]) is None
    })  # fmt: skip


def remarks(responses: Iterable[Any]) -> tuple[str, ...]:
    """The problems that these responses report, each once. Failures are skipped."""
    return _distinct_lines(one.remarks for one in responses if isinstance(one, DescribeQuorumResponse))


def warnings(responses: Iterable[Any]) -> tuple[str, ...]:
    """The same for their warnings."""
    return _distinct_lines(one.warnings for one in responses if isinstance(one, DescribeQuorumResponse))


def _distinct_lines(texts: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(line for text in texts for line in text.splitlines()))


def unreachable_reason(response: Any, *, has_leader: bool) -> str | None:
    """Why a node counts as unreachable; None: it is running, though it may reject this client.

    `has_leader`: the leader gets its fetches, which counts more than a failed connection from here.
    """
    if not isinstance(response, Failure) or response.kind in ACCEPTED_CONNECTION:
        return None
    return None if has_leader and response.kind is FailureKind.UNREACHABLE else response.text


async def recovery_id(
    session: Session, partition: DescribeQuorumResponsePartitionData, leader: Address | None
) -> uuid.UUID | None:
    """The recovery id of the leader's log: the response to an empty Fetch contains it."""
    if leader is None:
        return None
    empty_fetch = FetchPartition(
        partition=0,
        current_leader_epoch=partition.leader_epoch,
        fetch_offset=max(0, partition.high_watermark),
        last_fetched_epoch=partition.leader_epoch,
        partition_max_bytes=1,
    )
    request = FetchRequest(
        cluster_id=await session.cluster_id(),
        replica_state=FetchReplicaState(replica_id=NO_REPLICA.id),
        max_wait_ms=0,
        min_bytes=0,
        max_bytes=1,
        topics=(FetchTopic(topic_id=QUORATE_TOPIC_ID, partitions=(empty_fetch,)),),
    )
    response = await call_node(leader, request, session.request_options)
    if isinstance(response, Failure) or not response.responses:
        return None
    topic_id: uuid.UUID = response.responses[0].topic_id
    return None if topic_id == QUORATE_TOPIC_ID else topic_id


def replicas_of(
    partition: DescribeQuorumResponsePartitionData,
    addresses: Mapping[int, Address],
    unreachable: Mapping[int, str | None],
) -> tuple[Replica, ...]:
    """The leader's report, with addresses and the errors of the nodes that were asked."""
    states = [*partition.current_voters, *partition.observers]
    leader = next((one for one in states if one.replica_id == partition.leader_id), None)
    # The leader's own entry has its clock and log end. The others are compared with these, not with our clock.
    now_ms = leader.last_caught_up_timestamp if leader else -1
    end = leader.log_end_offset if leader else partition.high_watermark
    return tuple(
        Replica(
            id=one.replica_id,
            role=role,
            address=str(addresses[one.replica_id]) if one.replica_id in addresses else None,
            directory_id=one.replica_directory_id if one.replica_directory_id != ZERO_UUID else None,
            leads=one.replica_id == partition.leader_id,
            log_end_offset=one.log_end_offset if one.log_end_offset >= 0 else None,
            lag=max(0, end - one.log_end_offset) if one.log_end_offset >= 0 else None,
            fetched_ms_ago=_ago(now_ms, one.last_fetch_timestamp),
            caught_up_ms_ago=_ago(now_ms, one.last_caught_up_timestamp),
            error=unreachable.get(one.replica_id),
        )
        for role, group in (("voter", partition.current_voters), ("observer", partition.observers))
        for one in _by_id(group)
    )


def _by_id(states: Sequence[DescribeQuorumReplicaState]) -> list[DescribeQuorumReplicaState]:
    return sorted(states, key=lambda one: one.replica_id)


def _ago(now_ms: int, then_ms: int) -> int | None:
    return max(0, now_ms - then_ms) if now_ms >= 0 and then_ms >= 0 else None


async def _leaderless(session: Session) -> QuorumView:
    """Without a known leader: the status of each given address, and of each voter that one of them knows."""
    requests = {str(address): (address, IDENTITY_REQUEST) for address in session.servers}
    responses = await call_nodes({**requests, **_of_servers(session)}, session.request_options)
    voters = voters_known(
        [responses[address] for address in session.servers if failure_text(responses[address]) is None]
    )
    others = {one.address: (where, DESCRIBE_QUORUM) for one, where in voters if one.address not in requests}
    responses |= await call_nodes(others, session.request_options)
    controllers, of_kafka = await _kafka_controllers(session, responses)
    responses |= of_kafka
    received = [responses[address] for address in requests if failure_text(responses[address]) is None]
    of_voters = {one.address for one, _ in voters}
    return QuorumView(
        cluster_id=received[0].cluster_id if received else None,
        leader_id=None,
        leader_epoch=None,
        high_watermark=None,
        replicas=(
            *(
                attrs.evolve(one, error=unreachable_reason(responses[one.address], has_leader=False))
                for one, _ in voters
            ),
            *(
                Replica(
                    id=controllers.get(address),
                    role="asked",
                    address=address,
                    leaderless=True,
                    error=failure_text(responses[address]),
                )
                for address in requests | controllers
                if address not in of_voters
            ),
        ),
        quorums=_quorums(session, responses),
        remarks=remarks(responses.values()),
        warnings=warnings(responses.values()),
    )


async def _kafka_controllers(
    session: Session, responses: Mapping[Any, Any]
) -> tuple[dict[str, int], dict[str, Any]]:
    """The ids and responses of Kafka's registered controllers, by address. Only Kafka's leader names the voters."""
    request = DescribeClusterRequest(endpoint_type=CONTROLLERS)
    given = {
        str(address): (address, request)
        for address in session.servers
        if isinstance(response := responses[str(address)], Failure)
        and response.kind is FailureKind.UNSUPPORTED_VERSION
    }
    found = await call_nodes(given, session.request_options)
    registered = {
        Address(node.host, node.port): node.broker_id
        for response in found.values()
        if failure_text(response) is None
        for node in response.brokers
    }
    others = {str(address): (address, request) for address in registered if address not in session.servers}
    found |= await call_nodes(others, session.request_options)
    return {str(address): id for address, id in registered.items()}, found


def voters_known(responses: Sequence[DescribeQuorumResponse]) -> list[tuple[Replica, Address]]:
    """The voters and their addresses, from the replica with the highest epoch; empty from older releases."""
    reports = [
        response
        for response in responses
        if response.topics and response.topics[0].partitions[0].current_voters
    ]
    if not reports:
        return []
    newest = max(reports, key=lambda response: response.topics[0].partitions[0].leader_epoch)
    addresses = _addresses(newest)
    replicas = replicas_of(newest.topics[0].partitions[0], addresses, {})
    return [
        (attrs.evolve(one, leaderless=True), addresses[one.id]) for one in replicas if one.id in addresses
    ]


def _addresses(response: DescribeQuorumResponse) -> dict[int, Address]:
    return {
        node.node_id: Address(node.listeners[0].host, node.listeners[0].port)
        for node in response.nodes
        if node.listeners
    }


def flush_times_request(node_id: int) -> DescribeConfigsRequest:
    """Whether the node is running, and its flush time."""
    resource = DescribeConfigsResource(
        resource_type=ResourceType.BROKER,
        resource_name=str(node_id),
        configuration_keys=(SLOW_FLUSH, OBSERVED_FLUSH, OBSERVED_OVERDUE),
    )
    return DescribeConfigsRequest(resources=(resource,))


def with_flushes(replica: Replica, response: DescribeConfigsResponse | Failure) -> Replica:
    """With the flush time that it reports. Nodes with few flushes so far, and older releases, report none."""
    if isinstance(response, Failure):
        return replica if replica.error else attrs.evolve(replica, not_asked=response.text)
    values = {one.name: one.value for result in response.results for one in result.configs}
    taken, slow = values.get(OBSERVED_FLUSH), values.get(SLOW_FLUSH)
    return attrs.evolve(
        replica,
        flush_median_ms=int(taken) if taken else None,
        flush_slow_ms=int(slow) if slow else None,
        disk_stalled=OBSERVED_OVERDUE in values,
    )


async def call_nodes(
    requests: Mapping[Any, tuple[Address, Any]], request_options: RequestOptions | None = None
) -> dict[Any, Any]:
    """Each node's response or failure, in the order of the requests."""
    request_options = request_options or RequestOptions(timeout_ms=_PER_NODE_MS)
    request_options = attrs.evolve(request_options, timeout_ms=min(_PER_NODE_MS, request_options.timeout_ms))
    responses: dict[Any, Any] = dict.fromkeys(requests)

    async def call_one(key: Any, address: Address, request: Any) -> None:
        responses[key] = await call_node(address, request, request_options)

    async with trio.open_nursery() as nursery:
        for key, (address, request) in requests.items():
            nursery.start_soon(call_one, key, address, request)
    return responses
