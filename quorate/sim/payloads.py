"""Provides request helpers for the simulator: a store for the payloads of Envelope requests that brokers forward, a
simulator-only request that reads a topic, and a function that extracts a response's error code.

An envelope carries only its payload's index. Encoding would dominate the run time, and
`tests/metadata/protocol` covers it.
"""

from typing import Any

import attrs

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import configs, topics
from quorate.metadata.protocol.table import APIS, decode_request, encode_request
from quorate.sim.history import TopicState
from quorate.sim.images import UNIQUE_KEY


class EnvelopePayloads:
    """The payloads of one run, by index."""

    def __init__(self) -> None:
        self._content: list[Any] = []

    def wrap(self, content: Any) -> bytes:
        self._content.append(content)
        return b"%d" % (len(self._content) - 1)

    def open(self, data: bytes) -> Any:
        return self._content[int(data)]


@attrs.frozen
class ReadTopic:
    """Reads a topic from the receiving node's image."""

    topic: str


@attrs.frozen
class TopicRead:
    state: TopicState
    offset: int
    """The offset of the image that was read."""
    confirmed: bool = False
    """Whether a majority confirmed the node's leadership after the request, making it linearizable."""


def read_topic(image: MetadataImage, request: ReadTopic, *, confirmed: bool = False) -> TopicRead:
    topic = image.topics.by_name(request.topic)
    if topic is None:
        return TopicRead(None, image.offset, confirmed)
    value = image.configs.of(ResourceType.TOPIC, request.topic).get(UNIQUE_KEY, "")
    return TopicRead((topic.partition_count, value), image.offset, confirmed)


def code_of(response: Any) -> ErrorCode:
    """Returns the error code of the response's only item."""
    match response:
        case topics.CreateTopicsResponse(topics=items):
            return items[0].error_code
        case topics.CreatePartitionsResponse(results=items):
            return items[0].error_code
        case (
            topics.DeleteTopicsResponse(responses=items)
            | configs.IncrementalAlterConfigsResponse(responses=items)
        ):
            return items[0].error_code
        case _:
            raise InvariantViolated(f"a client got {response}")


@attrs.frozen
class Pipelined:
    """Requests that arrive in one TCP segment, and so are queued before the next turn. The sender awaits the last."""

    requests: tuple[Any, ...]


def as_received(request: Any, max_version: int) -> tuple[Any, int]:
    """Returns a request as a listener would decode it, with the size of its frame."""
    frame = encode_request(request, min(max_version, APIS[request.api_key].last), 0, None)[4:]
    return decode_request(frame).body, len(frame)
