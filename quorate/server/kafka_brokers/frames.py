"""Encodes a Fetch response once for all Kafka brokers that get it (pure).

The Raft core decides each broker's response on its own. Equal responses of one step arrive here as the same object
(`effects_executor`), and only these can share a frame.
"""

from collections.abc import Sequence

from quorate.metadata.errors import ErrorCode
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.messages import FetchRequest, FetchResponse, LeaderAndEpoch
from quorate.raft.fetch_codec import ResponseWriter
from quorate.server.kafka_brokers.fetch import KafkaBatches, response_for_kafka


class SharedFrames:
    """Keeps the frame of the last response."""

    def __init__(self, batches: KafkaBatches) -> None:
        self._batches = batches
        self._writer = ResponseWriter(is_for_kafka=True)
        self._last: tuple[FetchResponse, tuple[object, ...], bytes | None] | None = None

    def frame(
        self,
        response: FetchResponse,
        request: FetchRequest,
        leader: LeaderAndEpoch,
        batches: Sequence[RecordBatch],
        version: int,
    ) -> bytes | None:
        """Returns the frame of `response_for_kafka` with correlation id 0, or None if it needs the general codec.

        `batches` are the first of the response's batches.
        """
        variant = (request.offset, request.replica.id == leader.leader_id, leader, len(batches), version)
        last = self._last
        if last is not None and last[0] is response and last[1] == variant:
            return last[2]
        sent, records = response_for_kafka(response, request, leader, batches, self._batches)
        # An error must not replace the writer's template.
        frame = self._writer.write(sent, version, 0, records) if sent.error is ErrorCode.none else None
        self._last = response, variant, frame
        return frame
