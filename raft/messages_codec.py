"""Converts the Raft core's requests and responses to and from Kafka's protocol messages (pure; KIP-595, 630, 853).

Kafka's requests have several topics and partitions; here exactly one exists, and all others are rejected. Only the
structure of requests is checked here; the core validates their content. A log that was recovered without a majority has
its recovery id as topic id in Fetch responses: in Kafka, too, the topic id distinguishes a recreated topic.
"""

import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import Final, assert_never

from quorate.metadata.errors import ErrorCode, InvariantViolated, RemoteProtocolError, RequestRejected
from quorate.metadata.ids import (
    METADATA_TOPIC,
    QUORATE_TOPIC,
    QUORATE_TOPIC_ID,
    ZERO_UUID,
    Endpoint,
    Epoch,
    NodeId,
    Offset,
    OffsetAndEpoch,
    ReplicaKey,
)
from quorate.metadata.protocol import raft as wire
from quorate.metadata.records.batch import CorruptBatch, RecordBatch, decode_batches
from quorate.raft.core import messages as raft

WireRequest = (
    wire.VoteRequest
    | wire.BeginQuorumEpochRequest
    | wire.EndQuorumEpochRequest
    | wire.FetchRequest
    | wire.FetchSnapshotRequest
    | wire.AddRaftVoterRequest
    | wire.RemoveRaftVoterRequest
    | wire.UpdateRaftVoterRequest
)
WireResponse = (
    wire.VoteResponse
    | wire.BeginQuorumEpochResponse
    | wire.EndQuorumEpochResponse
    | wire.FetchResponse
    | wire.FetchSnapshotResponse
    | wire.AddRaftVoterResponse
    | wire.RemoveRaftVoterResponse
    | wire.UpdateRaftVoterResponse
)

_NONE: Final = -1
_EMPTY_PARTITION: Final = wire.FetchPartitionData(partition_index=0)
"""An empty partition response. Its fields are the defaults for "none", which the encoder omits."""


# ---- requests ----------------------------------------------------------------------------------------


def request_to_wire(request: raft.Request, cluster_id: str) -> WireRequest:
    """Converts a request to Kafka's format. VersionsRequest has none: the connection knows the peer's versions."""
    match request:
        case raft.VoteRequest():
            return _vote_to_wire(request, cluster_id)
        case raft.BeginQuorumEpochRequest():
            return _begin_to_wire(request, cluster_id)
        case raft.EndQuorumEpochRequest():
            return _end_to_wire(request, cluster_id)
        case raft.FetchRequest():
            return _fetch_to_wire(request, cluster_id)
        case raft.FetchSnapshotRequest():
            return _fetch_snapshot_to_wire(request, cluster_id)
        case raft.AddVoterRequest():
            return wire.AddRaftVoterRequest(
                cluster_id=cluster_id,
                timeout_ms=request.timeout_ms,
                voter_id=request.voter.id,
                voter_directory_id=request.voter.directory_id or ZERO_UUID,
                listeners=_listeners(request.endpoints),
                ack_when_committed=request.ack_when_committed,
            )
        case raft.RemoveVoterRequest():
            return wire.RemoveRaftVoterRequest(
                cluster_id=cluster_id,
                voter_id=request.voter.id,
                voter_directory_id=request.voter.directory_id or ZERO_UUID,
            )
        case raft.UpdateVoterRequest():
            return _update_voter_to_wire(request, cluster_id)
        case raft.VersionsRequest():
            raise InvariantViolated("VersionsRequest has no wire format")
        case _:
            assert_never(request)


def request_from_wire(request: WireRequest) -> raft.Request:
    """Converts a peer's request.

    Raises:
        RequestRejected: not exactly the one existing topic and partition. INVALID_REQUEST, or
            UNKNOWN_TOPIC_ID for a Fetch of an unknown topic.
    """
    match request:
        case wire.VoteRequest():
            return _vote_from_wire(request)
        case wire.BeginQuorumEpochRequest():
            return _begin_from_wire(request)
        case wire.EndQuorumEpochRequest():
            return _end_from_wire(request)
        case wire.FetchRequest():
            return fetch_from_wire(request)
        case wire.FetchSnapshotRequest():
            return _fetch_snapshot_from_wire(request)
        case wire.AddRaftVoterRequest():
            return raft.AddVoterRequest(
                voter=_key(request.voter_id, request.voter_directory_id),
                endpoints=_endpoints(request.listeners),
                timeout_ms=request.timeout_ms,
                ack_when_committed=request.ack_when_committed,
            )
        case wire.RemoveRaftVoterRequest():
            return raft.RemoveVoterRequest(voter=_key(request.voter_id, request.voter_directory_id))
        case wire.UpdateRaftVoterRequest():
            return _update_voter_from_wire(request)
        case _:
            assert_never(request)


def _vote_to_wire(request: raft.VoteRequest, cluster_id: str) -> wire.VoteRequest:
    partition = wire.VoteRequestPartitionData(
        partition_index=0,
        replica_epoch=request.epoch,
        replica_id=request.candidate.id,
        replica_directory_id=request.candidate.directory_id or ZERO_UUID,
        voter_directory_id=request.voter.directory_id or ZERO_UUID,
        last_offset_epoch=request.last.epoch,
        last_offset=request.last.offset,
        pre_vote=request.pre_vote,
    )
    topic = wire.VoteRequestTopicData(topic_name=METADATA_TOPIC, partitions=(partition,))
    return wire.VoteRequest(
        cluster_id=cluster_id,
        voter_id=request.voter.id,
        topics=(topic,),
        candidate_endpoint=_endpoint_to_wire(request.endpoint),
        participants=_uuids_to_wire(request.participants),
        history_id=_time_to_wire(request.history_id),
    )


def _vote_from_wire(request: wire.VoteRequest) -> raft.VoteRequest:
    topic = only(request.topics)
    check_name(topic.topic_name, METADATA_TOPIC)
    partition = only(topic.partitions)
    check_index(partition.partition_index)
    return raft.VoteRequest(
        epoch=Epoch(partition.replica_epoch),
        candidate=_key(partition.replica_id, partition.replica_directory_id),
        voter=_key(request.voter_id, partition.voter_directory_id),
        last=OffsetAndEpoch(Offset(partition.last_offset), Epoch(partition.last_offset_epoch)),
        pre_vote=partition.pre_vote,
        endpoint=_endpoint_from_wire(request.candidate_endpoint),
        participants=_uuids_from_wire(request.participants),
        history_id=_time_from_wire(request.history_id),
    )


def _begin_to_wire(request: raft.BeginQuorumEpochRequest, cluster_id: str) -> wire.BeginQuorumEpochRequest:
    partition = wire.BeginQuorumEpochRequestPartitionData(
        partition_index=0,
        voter_directory_id=request.voter.directory_id or ZERO_UUID,
        leader_id=request.leader_id,
        leader_epoch=request.epoch,
    )
    topic = wire.BeginQuorumEpochRequestTopicData(topic_name=METADATA_TOPIC, partitions=(partition,))
    return wire.BeginQuorumEpochRequest(
        cluster_id=cluster_id,
        voter_id=request.voter.id,
        topics=(topic,),
        leader_endpoints=_listeners(request.endpoints),
        leader_directory_id=request.leader_directory_id or ZERO_UUID,
        new_endpoint=_endpoint_to_wire(request.new_endpoint),
        participants=_uuids_to_wire(request.participants),
        history_id=_time_to_wire(request.history_id),
    )


def _begin_from_wire(request: wire.BeginQuorumEpochRequest) -> raft.BeginQuorumEpochRequest:
    topic = only(request.topics)
    check_name(topic.topic_name, METADATA_TOPIC)
    partition = only(topic.partitions)
    check_index(partition.partition_index)
    return raft.BeginQuorumEpochRequest(
        epoch=Epoch(partition.leader_epoch),
        leader_id=NodeId(partition.leader_id),
        voter=_key(request.voter_id, partition.voter_directory_id),
        endpoints=_endpoints(request.leader_endpoints),
        leader_directory_id=_none_if_zero(request.leader_directory_id),
        new_endpoint=_endpoint_from_wire(request.new_endpoint),
        participants=_uuids_from_wire(request.participants),
        history_id=_time_from_wire(request.history_id),
    )


def _end_to_wire(request: raft.EndQuorumEpochRequest, cluster_id: str) -> wire.EndQuorumEpochRequest:
    candidates = tuple(
        wire.ReplicaInfo(candidate_id=key.id, candidate_directory_id=key.directory_id or ZERO_UUID)
        for key in request.preferred
    )
    partition = wire.EndQuorumEpochRequestPartitionData(
        partition_index=0,
        leader_id=request.leader_id,
        leader_epoch=request.epoch,
        preferred_candidates=candidates,
    )
    topic = wire.EndQuorumEpochRequestTopicData(topic_name=METADATA_TOPIC, partitions=(partition,))
    return wire.EndQuorumEpochRequest(
        cluster_id=cluster_id,
        topics=(topic,),
        leader_endpoints=_listeners(request.endpoints),
        history_id=_time_to_wire(request.history_id),
        is_handover=request.is_handover,
        is_inconclusive=request.is_inconclusive,
    )


def _end_from_wire(request: wire.EndQuorumEpochRequest) -> raft.EndQuorumEpochRequest:
    topic = only(request.topics)
    check_name(topic.topic_name, METADATA_TOPIC)
    partition = only(topic.partitions)
    check_index(partition.partition_index)
    return raft.EndQuorumEpochRequest(
        epoch=Epoch(partition.leader_epoch),
        leader_id=NodeId(partition.leader_id),
        preferred=tuple(
            _key(candidate.candidate_id, candidate.candidate_directory_id)
            for candidate in partition.preferred_candidates
        ),
        endpoints=_endpoints(request.leader_endpoints),
        history_id=_time_from_wire(request.history_id),
        is_handover=request.is_handover,
        is_inconclusive=request.is_inconclusive,
    )


def _fetch_to_wire(request: raft.FetchRequest, cluster_id: str) -> wire.FetchRequest:
    partition = wire.FetchPartition(
        partition=0,
        current_leader_epoch=request.epoch,
        fetch_offset=request.offset,
        last_fetched_epoch=request.last_fetched_epoch,
        partition_max_bytes=request.max_bytes,
        replica_directory_id=request.replica.directory_id or ZERO_UUID,
        high_watermark=_NONE if request.high_watermark is None else request.high_watermark,
    )
    return wire.FetchRequest(
        cluster_id=cluster_id,
        replica_state=wire.FetchReplicaState(replica_id=request.replica.id),
        max_wait_ms=request.max_wait_ms,
        min_bytes=0,
        history_id=_time_to_wire(request.history_id),
        accepted_by=_time_to_wire(request.accepted_by or None),  # UNKNOWN_TIME is not sent
        last_append_ms=_time_to_wire(request.last_append_ms),
        objects=request.objects,
        read_round=request.read_round,
        is_static_voter=request.is_static_voter,
        max_bytes=request.max_bytes,
        topics=(wire.FetchTopic(topic_id=QUORATE_TOPIC_ID, partitions=(partition,)),),
    )


def fetch_from_wire(request: wire.FetchRequest, topic_id: uuid.UUID = QUORATE_TOPIC_ID) -> raft.FetchRequest:
    """Converts a Fetch request. Raises RequestRejected unless it asks for exactly the one partition of that topic."""
    topic = only(request.topics)
    if topic.topic_id != topic_id:
        raise RequestRejected(
            ErrorCode.unknown_topic_id,
            f"topic {topic.topic_id} is unknown: this node serves the metadata log only",
        )
    partition = only(topic.partitions)
    check_index(partition.partition)
    high_watermark = partition.high_watermark
    return raft.FetchRequest(
        replica=_key(request.replica_state.replica_id, partition.replica_directory_id),
        epoch=Epoch(partition.current_leader_epoch),
        offset=Offset(partition.fetch_offset),
        last_fetched_epoch=Epoch(partition.last_fetched_epoch),
        max_wait_ms=request.max_wait_ms,
        max_bytes=request.max_bytes,
        high_watermark=None if high_watermark == wire.NOT_TRACKED else Offset(high_watermark),
        accepted_by=_time_from_wire(request.accepted_by),
        last_append_ms=_time_from_wire(request.last_append_ms),
        objects=request.objects,
        read_round=request.read_round,
        is_static_voter=request.is_static_voter,
        history_id=_time_from_wire(request.history_id),
    )


def _fetch_snapshot_to_wire(request: raft.FetchSnapshotRequest, cluster_id: str) -> wire.FetchSnapshotRequest:
    partition = wire.FetchSnapshotRequestPartitionSnapshot(
        partition=0,
        current_leader_epoch=request.epoch,
        snapshot_id=_snapshot_id(request.snapshot_id),
        position=request.position,
        replica_directory_id=request.replica.directory_id or ZERO_UUID,
    )
    topic = wire.FetchSnapshotRequestTopicSnapshot(name=QUORATE_TOPIC, partitions=(partition,))
    return wire.FetchSnapshotRequest(
        cluster_id=cluster_id,
        replica_id=request.replica.id,
        max_bytes=request.max_bytes,
        topics=(topic,),
        snapshot_format=request.snapshot_format,
    )


def _fetch_snapshot_from_wire(request: wire.FetchSnapshotRequest) -> raft.FetchSnapshotRequest:
    topic = only(request.topics)
    check_name(topic.name, QUORATE_TOPIC)
    partition = only(topic.partitions)
    check_index(partition.partition)
    return raft.FetchSnapshotRequest(
        replica=_key(request.replica_id, partition.replica_directory_id),
        epoch=Epoch(partition.current_leader_epoch),
        snapshot_id=OffsetAndEpoch(
            Offset(partition.snapshot_id.end_offset), Epoch(partition.snapshot_id.epoch)
        ),
        position=partition.position,
        max_bytes=request.max_bytes,
        snapshot_format=request.snapshot_format,
    )


def _update_voter_to_wire(request: raft.UpdateVoterRequest, cluster_id: str) -> wire.UpdateRaftVoterRequest:
    lowest, highest = request.kraft_versions
    return wire.UpdateRaftVoterRequest(
        cluster_id=cluster_id,
        current_leader_epoch=request.epoch,
        voter_id=request.voter.id,
        history_id=_time_to_wire(request.history_id),
        voter_directory_id=request.voter.directory_id or ZERO_UUID,
        listeners=_listeners(request.endpoints),
        k_raft_version_feature=wire.KRaftVersionFeature(
            min_supported_version=lowest, max_supported_version=highest
        ),
    )


def _update_voter_from_wire(request: wire.UpdateRaftVoterRequest) -> raft.UpdateVoterRequest:
    supported = request.k_raft_version_feature
    return raft.UpdateVoterRequest(
        epoch=Epoch(request.current_leader_epoch),
        voter=_key(request.voter_id, request.voter_directory_id),
        endpoints=_endpoints(request.listeners),
        kraft_versions=(supported.min_supported_version, supported.max_supported_version),
        history_id=_time_from_wire(request.history_id),
    )


# ---- responses ----------------------------------------------------------------------------------------


def response_to_wire(response: raft.Response) -> WireResponse:
    """Converts a response to Kafka's format. Its data must have been read already (`effects_executor`)."""
    leader = response.leader
    nodes = _nodes(leader)
    leader_id = _NONE if leader.leader_id is None else leader.leader_id
    match response:
        case raft.VoteResponse():
            vote = wire.VoteResponsePartitionData(
                partition_index=0,
                error_code=response.error,
                leader_id=leader_id,
                leader_epoch=leader.epoch,
                vote_granted=response.granted,
            )
            topic = wire.VoteResponseTopicData(topic_name=METADATA_TOPIC, partitions=(vote,))
            return wire.VoteResponse(topics=(topic,), node_endpoints=nodes)
        case raft.BeginQuorumEpochResponse() | raft.EndQuorumEpochResponse():
            part = wire.QuorumEpochResponsePartitionData(
                partition_index=0, error_code=response.error, leader_id=leader_id, leader_epoch=leader.epoch
            )
            epoch_topic = wire.QuorumEpochResponseTopicData(topic_name=METADATA_TOPIC, partitions=(part,))
            if isinstance(response, raft.EndQuorumEpochResponse):
                return wire.EndQuorumEpochResponse(topics=(epoch_topic,), node_endpoints=nodes)
            return wire.BeginQuorumEpochResponse(
                topics=(epoch_topic,),
                node_endpoints=nodes,
                new_endpoint_works=response.new_endpoint_works,
                replaying=response.replaying,
                receiving=response.receiving,
                short_of_space=response.short_of_space,
                unfit=response.unfit,
                recently_stalled=response.recently_stalled,
            )
        case raft.FetchResponse():
            records = b"".join(batch.data for batch in response.batches)
            return fetched_to_wire(response, response.recovery_id or QUORATE_TOPIC_ID, records)
        case raft.FetchSnapshotResponse():
            return _snapshot_to_wire(response, leader_id, nodes)
        case raft.AddVoterResponse():
            return wire.AddRaftVoterResponse(error_code=response.error, error_message=response.message)
        case raft.RemoveVoterResponse():
            return wire.RemoveRaftVoterResponse(error_code=response.error, error_message=response.message)
        case raft.UpdateVoterResponse():
            endpoint = leader.endpoint
            current = wire.CurrentLeader(
                leader_id=leader_id,
                leader_epoch=leader.epoch,
                host="" if endpoint is None else endpoint.host,
                port=0 if endpoint is None else endpoint.port,
            )
            return wire.UpdateRaftVoterResponse(error_code=response.error, current_leader=current)
        case raft.VersionsResponse():
            raise InvariantViolated("VersionsResponse has no wire format: ApiVersions replaces it")
        case _:
            assert_never(response)


def fetched_to_wire(response: raft.FetchResponse, topic_id: uuid.UUID, records: bytes) -> wire.FetchResponse:
    """Converts a Fetch response. `records` are its batches, in the format that the readers of that topic expect."""
    leader_id = _NONE if response.leader.leader_id is None else response.leader.leader_id
    diverging = response.diverging
    watermark = _NONE if response.high_watermark is None else response.high_watermark
    partition = wire.FetchPartitionData(
        partition_index=0,
        error_code=response.error,
        high_watermark=watermark,
        last_stable_offset=watermark,
        log_start_offset=response.log_start,
        diverging_epoch=_EMPTY_PARTITION.diverging_epoch
        if diverging is None
        else wire.EpochEndOffset(epoch=diverging.epoch, end_offset=diverging.offset),
        current_leader=wire.LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=response.leader.epoch),
        snapshot_id=_snapshot_id(response.snapshot_id),
        records=records,
    )
    return wire.FetchResponse(
        responses=(wire.FetchableTopicResponse(topic_id=topic_id, partitions=(partition,)),),
        node_endpoints=_nodes(response.leader),
        history_id=_time_to_wire(response.history_id),
        began_ms=_time_to_wire(response.began_ms),
        read_round=response.read_round,
        is_participant=response.is_participant,
    )


def _snapshot_to_wire(
    response: raft.FetchSnapshotResponse, leader_id: int, nodes: tuple[wire.NodeEndpoint, ...]
) -> wire.FetchSnapshotResponse:
    partition = wire.FetchSnapshotResponsePartitionSnapshot(
        index=0,
        error_code=response.error,
        snapshot_id=_snapshot_id(response.snapshot_id),
        current_leader=wire.LeaderIdAndEpoch(leader_id=leader_id, leader_epoch=response.leader.epoch),
        size=response.size,
        position=response.position,
        unaligned_records=response.data,
    )
    topic = wire.FetchSnapshotResponseTopicSnapshot(name=QUORATE_TOPIC, partitions=(partition,))
    return wire.FetchSnapshotResponse(topics=(topic,), node_endpoints=nodes)


def response_from_wire(response: WireResponse, listener: str) -> raft.Response:
    """Converts a peer's response; the leader's endpoint is that of `listener`.

    Raises:
        RemoteProtocolError: not the requested topic and partition, a top-level error, or corrupt batches.
    """
    if isinstance(
        response, wire.AddRaftVoterResponse | wire.RemoveRaftVoterResponse | wire.UpdateRaftVoterResponse
    ):
        return _change_from_wire(response, listener)
    if response.error_code is not ErrorCode.none:
        raise RemoteProtocolError(f"the peer responded with {response.error_code.name}")
    match response:
        case wire.VoteResponse():
            vote = only_response(only_response(response.topics).partitions)
            return raft.VoteResponse(
                leader=_leader(vote.leader_id, vote.leader_epoch, response.node_endpoints, listener),
                granted=vote.vote_granted,
                error=vote.error_code,
            )
        case wire.BeginQuorumEpochResponse():
            begun = only_response(only_response(response.topics).partitions)
            leader = _leader(begun.leader_id, begun.leader_epoch, response.node_endpoints, listener)
            return raft.BeginQuorumEpochResponse(
                leader=leader,
                error=begun.error_code,
                new_endpoint_works=response.new_endpoint_works,
                replaying=response.replaying,
                receiving=response.receiving,
                short_of_space=response.short_of_space,
                unfit=response.unfit,
                recently_stalled=response.recently_stalled,
            )
        case wire.EndQuorumEpochResponse():
            ended = only_response(only_response(response.topics).partitions)
            leader = _leader(ended.leader_id, ended.leader_epoch, response.node_endpoints, listener)
            return raft.EndQuorumEpochResponse(leader=leader, error=ended.error_code)
        case wire.FetchResponse():
            return fetched_from_wire(response, listener)
        case wire.FetchSnapshotResponse():
            return _snapshot_from_wire(response, listener)
        case _:
            assert_never(response)


def fetched_from_wire(
    response: wire.FetchResponse,
    listener: str,
    read: Callable[[bytes], Iterable[RecordBatch]] = decode_batches,
) -> raft.FetchResponse:
    """Converts a Fetch response that has no top-level error. `read` splits its records into batches."""
    topic = only_response(response.responses)
    data = only_response(topic.partitions)
    current, diverging, snapshot = data.current_leader, data.diverging_epoch, data.snapshot_id
    try:
        batches = tuple(read(data.records or b""))
    except CorruptBatch as problem:
        raise RemoteProtocolError(f"a Fetch response has damaged batches: {problem}") from None
    return raft.FetchResponse(
        leader=_leader(current.leader_id, current.leader_epoch, response.node_endpoints, listener),
        error=data.error_code,
        high_watermark=None if data.high_watermark < 0 else Offset(data.high_watermark),
        log_start=Offset(max(0, data.log_start_offset)),
        diverging=None
        if diverging.epoch < 0
        else OffsetAndEpoch(Offset(diverging.end_offset), Epoch(diverging.epoch)),
        snapshot_id=None
        if snapshot.epoch < 0
        else OffsetAndEpoch(Offset(snapshot.end_offset), Epoch(snapshot.epoch)),
        batches=batches,
        recovery_id=None if topic.topic_id == QUORATE_TOPIC_ID else topic.topic_id,
        history_id=_time_from_wire(response.history_id),
        began_ms=_time_from_wire(response.began_ms),
        read_round=response.read_round,
        is_participant=response.is_participant,
    )


def _snapshot_from_wire(response: wire.FetchSnapshotResponse, listener: str) -> raft.FetchSnapshotResponse:
    data = only_response(only_response(response.topics).partitions)
    current, snapshot = data.current_leader, data.snapshot_id
    return raft.FetchSnapshotResponse(
        leader=_leader(current.leader_id, current.leader_epoch, response.node_endpoints, listener),
        snapshot_id=OffsetAndEpoch(Offset(snapshot.end_offset), Epoch(snapshot.epoch)),
        position=data.position,
        error=data.error_code,
        size=data.size,
        data=data.unaligned_records,
    )


def _change_from_wire(
    response: wire.AddRaftVoterResponse | wire.RemoveRaftVoterResponse | wire.UpdateRaftVoterResponse,
    listener: str,
) -> raft.Response:
    error, unknown = response.error_code, raft.LeaderAndEpoch(Epoch(0))
    match response:
        case wire.AddRaftVoterResponse(error_message=message):
            return raft.AddVoterResponse(leader=unknown, error=error, message=message)
        case wire.RemoveRaftVoterResponse(error_message=message):
            return raft.RemoveVoterResponse(leader=unknown, error=error, message=message)
        case wire.UpdateRaftVoterResponse(current_leader=current):
            if error is ErrorCode.inconsistent_cluster_id:
                # Kafka names its own leader and epoch even then. A higher epoch would depose this quorum's leader.
                raise RemoteProtocolError(f"the peer responded with {error.name}")
            node = wire.NodeEndpoint(node_id=current.leader_id, host=current.host, port=current.port)
            leader = _leader(
                current.leader_id, current.leader_epoch, (node,) if current.host else (), listener
            )
            return raft.UpdateVoterResponse(leader=leader, error=error)
        case _:
            assert_never(response)


# ---- pieces ------------------------------------------------------------------------------------------


def only[Item](items: Sequence[Item]) -> Item:
    if len(items) != 1:
        raise RequestRejected(
            ErrorCode.invalid_request,
            f"exactly one topic with one partition is served here, {len(items)} were asked for",
        )
    return items[0]


def only_response[Item](items: Sequence[Item]) -> Item:
    if len(items) != 1:
        raise RemoteProtocolError(
            f"the request named one topic and partition, but the response has {len(items)}"
        )
    return items[0]


def check_name(name: str, expected: str) -> None:
    if name != expected:
        raise RequestRejected(ErrorCode.invalid_request, f"topic {name!r} is not {expected}")


def check_index(index: int) -> None:
    if index != 0:
        raise RequestRejected(
            ErrorCode.invalid_request, f"the metadata log has partition 0 only, not {index}"
        )


def _listeners(endpoints: Sequence[Endpoint]) -> tuple[wire.Listener, ...]:
    return tuple(
        wire.Listener(name=endpoint.name, host=endpoint.host, port=endpoint.port) for endpoint in endpoints
    )


def _endpoints(listeners: Sequence[wire.Listener]) -> tuple[Endpoint, ...]:
    return tuple(Endpoint(listener.name, listener.host, listener.port) for listener in listeners)


def _key(node_id: int, directory_id: uuid.UUID) -> ReplicaKey:
    return ReplicaKey(NodeId(node_id), _none_if_zero(directory_id))


def _none_if_zero(directory_id: uuid.UUID) -> uuid.UUID | None:
    return None if directory_id == ZERO_UUID else directory_id


def _uuids_to_wire(directory_ids: frozenset[uuid.UUID]) -> bytes:
    return b"".join(sorted(directory_id.bytes for directory_id in directory_ids))


def _uuids_from_wire(data: bytes) -> frozenset[uuid.UUID]:
    """Parses concatenated UUIDs. It ignores an incomplete id, and more ids than any quorum has voters."""
    count = min(len(data) // 16, 1024)
    return frozenset(uuid.UUID(bytes=data[start : start + 16]) for start in range(0, 16 * count, 16))


def _time_to_wire(time_ms: int | None) -> int:
    return _NONE if time_ms is None else time_ms


def _time_from_wire(time_ms: int) -> int | None:
    return None if time_ms < 0 else time_ms


def _endpoint_to_wire(endpoint: Endpoint | None) -> str:
    return "" if endpoint is None else str(endpoint)


def _endpoint_from_wire(text: str) -> Endpoint | None:
    """Parses NAME://host:port. Returns None if the text is empty or invalid."""
    name, _, address = text.partition("://")
    host, _, port = address.rpartition(":")
    is_port = port.isascii() and port.isdigit() and len(port) <= 5 and int(port) <= 0xFFFF
    return Endpoint(name, host, int(port)) if host and is_port else None


def _snapshot_id(snapshot_id: OffsetAndEpoch | None) -> wire.SnapshotId:
    if snapshot_id is None:
        return _EMPTY_PARTITION.snapshot_id
    return wire.SnapshotId(end_offset=snapshot_id.offset, epoch=snapshot_id.epoch)


def _nodes(leader: raft.LeaderAndEpoch) -> tuple[wire.NodeEndpoint, ...]:
    """Returns the endpoint of the reported leader, if any. Kafka brokers exit without it (KIP-853)."""
    if leader.leader_id is None or leader.endpoint is None:
        return ()
    return (
        wire.NodeEndpoint(
            node_id=leader.leader_id,
            host=leader.endpoint.host,
            port=leader.endpoint.port,
            directory_id=leader.directory_id or ZERO_UUID,
        ),
    )


def _leader(
    leader_id: int, epoch: int, nodes: Sequence[wire.NodeEndpoint], listener: str
) -> raft.LeaderAndEpoch:
    if epoch < 0:
        return raft.LeaderAndEpoch(Epoch(0))
    if leader_id < 0:
        return raft.LeaderAndEpoch(Epoch(epoch))
    node = next((candidate for candidate in nodes if candidate.node_id == leader_id), None)
    if node is None:
        return raft.LeaderAndEpoch(Epoch(epoch), NodeId(leader_id))
    endpoint = Endpoint(listener, node.host, node.port)
    return raft.LeaderAndEpoch(Epoch(epoch), NodeId(leader_id), endpoint, _none_if_zero(node.directory_id))
