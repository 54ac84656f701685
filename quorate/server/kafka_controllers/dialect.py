"""Translates Fetch and FetchSnapshot for a replica that fetches from a Kafka controller (pure)."""

from collections.abc import Callable
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import METADATA_TOPIC, METADATA_TOPIC_ID, NodeId, ReplicaKey
from quorate.metadata.image.packed import RECORDS_FORMAT
from quorate.metadata.protocol import raft as wire
from quorate.metadata.records import kafka_format
from quorate.metadata.records.batch import CorruptBatch, RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.raft.core.messages import FetchRequest, FetchSnapshotRequest, Response
from quorate.raft.messages_codec import fetched_from_wire, request_to_wire, response_from_wire

_ANONYMOUS_REPLICA: Final = ReplicaKey(NodeId(-1), None)
"""An anonymous replica. Kafka serves its Fetch like any other, but does not count it as an acknowledgement."""


class KafkaDialect:
    """Translates fetches to a Kafka controller, and its responses. Implements `peers.Dialect`.

    Safety rule: a replica sends its id only if Kafka cannot mistake it for another voter. A static quorum
    identifies its voters by node id alone. Otherwise: a standby is given the id of voter B by mistake, and fetches
    x. Leader A counts that as B's acknowledgement, commits x and crashes. B and C elect a leader that lacks x.
    """

    def __init__(self, may_send_node_id: Callable[[], bool]) -> None:
        self._may_name_itself = may_send_node_id

    def fetch_to_wire(self, request: FetchRequest | FetchSnapshotRequest, cluster_id: str) -> Any:
        """Returns the request for Kafka's topic, without Quorate's own fields."""
        replica = request.replica if self._may_name_itself() else _ANONYMOUS_REPLICA
        message: Any
        if isinstance(request, FetchRequest):
            fetch = attrs.evolve(
                request,
                replica=replica,
                history_id=None,
                accepted_by=None,
                last_append_ms=None,
                objects=False,
                is_static_voter=False,
            )
            message = request_to_wire(fetch, cluster_id)
            topic = attrs.evolve(message.topics[0], topic_id=METADATA_TOPIC_ID)
        else:
            message = request_to_wire(
                attrs.evolve(request, replica=replica, snapshot_format=RECORDS_FORMAT), cluster_id
            )
            topic = attrs.evolve(message.topics[0], name=METADATA_TOPIC)
        return attrs.evolve(message, topics=(topic,))

    def response_from_wire(self, response: Any, listener: str) -> Response:
        """Converts a response to the core's message, wrapping each Kafka batch in a Quorate batch.

        Raises:
            RemoteProtocolError: the response is an error as a whole, or has batches that cannot be stored.
        """
        if isinstance(response, wire.FetchResponse) and response.error_code is ErrorCode.none:
            return attrs.evolve(fetched_from_wire(response, listener, wrapped_batches), recovery_id=None)
        return response_from_wire(response, listener)


def wrapped_batches(records: bytes) -> list[RecordBatch]:
    """Wraps the complete batches of a Kafka Fetch response for Quorate's log, without decoding data records.

    Raises:
        RemoteProtocolError: a batch is damaged, or has a control record that is unknown. It might change the voters.
    """
    try:
        batches = [
            RecordBatch.wrap(batch) for batch in kafka_format.read_batches(records, may_be_truncated=True)
        ]
        for batch in batches:
            if batch.is_control:
                batch.records()
    except (MalformedRecord, CorruptBatch) as problem:
        raise RemoteProtocolError(f"a Fetch response has a batch that cannot be stored: {problem}") from None
    return batches
