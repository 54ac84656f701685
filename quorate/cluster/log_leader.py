"""Implements a client for the metadata quorum's leader, Quorate's or Kafka's. It finds the leader, fetches
committed batches and snapshots, and asks the voters whether a majority is still in the leader's epoch.

Kafka's log has another topic name, topic id and batch format. Its leader also sends uncommitted records.
"""

from typing import Any, Final, cast

import attrs
import trio

from quorate.cluster.access import Access
from quorate.cluster.leader_search import NO_REPLICA, ask_leader
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.cluster.node_client import API_VERSIONS
from quorate.cluster.refusals import LeaderAddressUnknown, LogRefused, NotAuthorized
from quorate.metadata.errors import ErrorCode, RemoteProtocolError, RequestRejected
from quorate.metadata.ids import LOG_START, METADATA_TOPIC, METADATA_TOPIC_ID, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.packed import RECORDS_FORMAT, WRAPPED_FORMAT
from quorate.metadata.protocol import raft as wire
from quorate.metadata.protocol.ensemble import ForwardRequest
from quorate.metadata.records import kafka_format
from quorate.metadata.records.batch import MAX_BATCH_BYTES, RecordBatch, decode_batches
from quorate.metadata.records.codec import MalformedRecord
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import CallFailed
from quorate.raft.core import messages as raft
from quorate.raft.log.snapshot_format import SnapshotChecker
from quorate.raft.messages_codec import request_to_wire, response_from_wire

_VOTER_TIMEOUT_S: Final = 5.0
_MOVED: Final = frozenset({
    ErrorCode.not_leader_or_follower,
    ErrorCode.fenced_leader_epoch,
    ErrorCode.unknown_leader_epoch,
    ErrorCode.broker_not_available,  # it has restarted, or cannot authorize the request at present
})  # fmt: skip


class LeaderMoved(NoResponse):
    """The node does not respond, is not the leader, or leads another epoch."""


@attrs.frozen(kw_only=True)
class Leader:
    """A client for the leader of one epoch. Its methods raise `LeaderMoved`, `LogRefused` and `RequestRejected`."""

    session: Access
    address: Address
    epoch: Epoch
    cluster_id: str
    is_kafka: bool
    node_id: int = -1
    is_member: bool = False
    """Whether the leader is a member of a ZooKeeper ensemble."""
    high_watermark: int
    """The high watermark that the leader reported when it was found."""
    voters: tuple[Address | None, ...]
    """The address of each voter, or None where it is unknown."""

    async def has_majority(self) -> bool:
        """Whether most voters are still in this epoch. If so, no later leader was elected before this call."""
        majority = len(self.voters) // 2 + 1
        agreed: set[Address] = set()
        possible = set(filter(None, self.voters))

        async def ask(address: Address) -> None:
            if await self._is_in_epoch(address):
                agreed.add(address)
            else:
                possible.discard(address)
            if len(agreed) >= majority or len(possible) < majority:
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.cancel_scope.deadline = trio.current_time() + _VOTER_TIMEOUT_S
            for address in filter(None, self.voters):
                nursery.start_soon(ask, address)
        return len(agreed) >= majority

    async def _is_in_epoch(self, voter: Address) -> bool:
        """Whether a voter is in this epoch.

        Followers can answer too, because every replica checks a Fetch's epoch before it checks that it leads. In a
        mixed quorum a voter may run another product than its leader, and Kafka knows only its own metadata topic.
        """
        try:
            versions = await _call(self.session, voter, API_VERSIONS)
            target = attrs.evolve(self, address=voter, is_kafka=versions.is_from_kafka_controller)
            response = await target._fetch(LOG_START, max_bytes=1)
        except NoResponse, CallFailed, RequestRejected, LogRefused, RemoteProtocolError:
            return False
        is_accepted = response.error in (ErrorCode.none, ErrorCode.not_leader_or_follower)
        return is_accepted and response.leader.epoch == self.epoch

    async def fetch(self, start: OffsetAndEpoch, max_bytes: int = MAX_BATCH_BYTES) -> raft.FetchResponse:
        """Fetches the committed batches that follow `start`."""
        result = await self._fetch(start, max_bytes)
        self._check(result.error)
        return result

    async def _fetch(self, start: OffsetAndEpoch, max_bytes: int) -> raft.FetchResponse:
        request = raft.FetchRequest(
            replica=NO_REPLICA,
            epoch=self.epoch,
            offset=start.offset,
            last_fetched_epoch=start.epoch,
            max_wait_ms=0,
            max_bytes=max_bytes,
            high_watermark=Offset(wire.NOT_TRACKED),
        )
        response = await self._send(request, kafka_topic={"topic_id": METADATA_TOPIC_ID})
        return (
            _from_kafka(response)
            if self.is_kafka
            else cast(raft.FetchResponse, response_from_wire(response, ""))
        )

    async def snapshot(self, id: OffsetAndEpoch) -> LoadedSnapshot:
        """Downloads and verifies a snapshot."""
        data = bytearray()
        kafka_batches: list[RecordBatch] = []
        position = 0
        size = 1
        with self.session.reporter.progress(f"Fetching snapshot {id}") as progress:
            while position < size:
                chunk = await self._snapshot_chunk(id, position)
                data += chunk.data
                position += len(chunk.data)
                size = chunk.size
                if self.is_kafka:
                    # Kafka's snapshots are several times as large as Quorate's, so they must not be in memory
                    # twice.
                    kafka_batches += _take_whole_batches(data)
                progress(position)
        if not self.is_kafka:
            return await trio.to_thread.run_sync(_decode_snapshot, id, data, abandon_on_cancel=True)
        kafka_batches += kafka_format.read_batches(bytes(data))
        return LoadedSnapshot(id, tuple(kafka_format.checked_snapshot(kafka_batches)))

    async def _snapshot_chunk(self, id: OffsetAndEpoch, position: int) -> raft.FetchSnapshotResponse:
        request = raft.FetchSnapshotRequest(
            replica=NO_REPLICA,
            epoch=self.epoch,
            snapshot_id=id,
            position=position,
            max_bytes=MAX_BATCH_BYTES,
            snapshot_format=RECORDS_FORMAT if self.is_kafka else WRAPPED_FORMAT,
        )
        response = await self._send(request, kafka_topic={"name": METADATA_TOPIC})
        chunk = cast(raft.FetchSnapshotResponse, response_from_wire(response, ""))
        self._check(chunk.error)
        if not chunk.data:
            raise RemoteProtocolError("a FetchSnapshot response has no data")
        return chunk

    async def _send(self, request: raft.Request, kafka_topic: dict[str, Any]) -> Any:
        message: Any = request_to_wire(request, self.cluster_id)
        if self.is_kafka:  # it does not report its cluster id below metadata.version 3.7-IV0
            topics = (attrs.evolve(message.topics[0], **kafka_topic),)
            message = attrs.evolve(message, topics=topics, cluster_id=self.cluster_id or None)
        response = await _call(self.session, self.address, message)
        self._check(response.error_code)
        return response

    def _check(self, error: ErrorCode) -> None:
        if error in _MOVED:
            raise LeaderMoved("The leader has changed", {self.address: f"it returned {error.name.upper()}"})
        if error is ErrorCode.cluster_authorization_failed:
            raise NotAuthorized(str(self.address))
        if error is not ErrorCode.none:
            raise RequestRejected(error, "the leader rejected the request for the log")


async def find_leader(session: Access) -> Leader:
    """Finds the quorum's leader, and asks what kind of node it is.

    Raises `NoResponse` if there is no leader, `LeaderMoved` if it does not respond, and `LogRefused` or
    `RequestRejected` if the request is refused.
    """
    try:
        response, partition = await ask_leader(session, session.timeout_ms)
    except RequestRejected as error:
        if error.code is ErrorCode.cluster_authorization_failed:
            raise NotAuthorized(", ".join(map(str, session.servers))) from None
        raise
    address = _address_of(session, response, partition.leader_id)
    if address is None:
        raise LeaderAddressUnknown(partition.leader_id)
    versions = await _call(session, address, API_VERSIONS)
    voters = tuple(_address_of(session, response, voter.replica_id) for voter in partition.current_voters)
    session.client.set_fallback_addresses(filter(None, voters))
    return Leader(
        session=session,
        address=address,
        node_id=partition.leader_id,
        epoch=Epoch(partition.leader_epoch),
        cluster_id=await session.cluster_id() or "",
        is_kafka=versions.is_from_kafka_controller,
        is_member=any(api.api_key == ForwardRequest.api_key for api in versions.api_keys),
        high_watermark=partition.high_watermark,
        voters=voters,
    )


def _address_of(session: Access, quorum: wire.DescribeQuorumResponse, node_id: int) -> Address | None:
    """Returns a node's address, preferably on a listener of the bootstrap servers, which the client's settings fit."""
    listeners = [listener for node in quorum.nodes for listener in node.listeners]
    bootstrap_names = {
        listener.name for listener in listeners if Address(listener.host, listener.port) in session.servers
    }
    node_listeners = [
        listener for node in quorum.nodes if node.node_id == node_id for listener in node.listeners
    ]
    if not node_listeners:
        return None
    chosen = next(
        (listener for listener in node_listeners if listener.name in bootstrap_names), node_listeners[0]
    )
    return Address(chosen.host, chosen.port)


async def _call(session: Access, address: Address, request: Any) -> Any:
    try:
        return await session.client.call_at(address, request, session.timeout_ms)
    except NoResponse as error:
        raise LeaderMoved(error.summary, error.reasons, error.kind) from None


def _decode_snapshot(id: OffsetAndEpoch, data: bytearray) -> LoadedSnapshot:
    batches = tuple(decode_batches(memoryview(data)))
    checker = SnapshotChecker(id)
    for batch in batches:
        checker.add(batch)
    checker.finish()
    return LoadedSnapshot(id, batches)


def _take_whole_batches(data: bytearray) -> list[RecordBatch]:
    """Removes the complete Kafka batches from the beginning of `data`, and returns them."""
    batches: list[RecordBatch] = []
    while True:
        try:
            size = kafka_format.batch_size(bytes(data[: kafka_format.HEADER_BYTES]), len(data))
        except MalformedRecord:  # if it is damaged instead, it is reported when all bytes have arrived
            return batches
        batches.append(kafka_format.read_batch(bytes(data[:size])))
        del data[:size]


def _from_kafka(response: wire.FetchResponse) -> raft.FetchResponse:
    if [len(topic.partitions) for topic in response.responses] != [1]:
        raise RemoteProtocolError("a Fetch response does not have exactly one partition")
    partition = response.responses[0].partitions[0]
    topic = attrs.evolve(response.responses[0], partitions=(attrs.evolve(partition, records=b""),))
    result = cast(raft.FetchResponse, response_from_wire(attrs.evolve(response, responses=(topic,)), ""))
    batches = kafka_format.read_batches(partition.records or b"", may_be_truncated=True)
    committed = tuple(batch for batch in batches if batch.end_offset <= partition.high_watermark)
    return attrs.evolve(result, batches=committed, recovery_id=None)
