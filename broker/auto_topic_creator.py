"""Automatic topic creation: `auto.create.topics.enable` (shell).

A client's Metadata request for an unknown topic gets UNKNOWN_TOPIC_OR_PARTITION at once. The broker also sends a
CreateTopics with that client's principal to the controller, and the client's retry finds the topic. Each topic has at
most one request in flight. The controllers' defaults give the numbers of partitions and replicas, unless this broker's
configuration file has them (KAFKA-19655).
"""

from typing import Any, Final

import structlog

from quorate.broker.config import BrokerConfig
from quorate.broker.forwarder import Forwarder
from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.protocol.table import decode_response, encode_request
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.call import Call

MAX_IN_FLIGHT_TOPICS: Final = 100
"""Further topics are not created now; their clients retry."""
_TIMEOUT_MS: Final = 30_000
_VERSION: Final = 5
"""The CreateTopics version to send. Every controller that supports Envelope supports it."""
_LENGTH_BYTES: Final = 4
_CONTROLLER_DEFAULT: Final = -1
_SUCCESS: Final = frozenset({ErrorCode.none, ErrorCode.topic_already_exists})

_log = structlog.get_logger("broker")


class AutoTopicCreator:
    """Creates topics on demand, through the forwarder."""

    def __init__(self, config: BrokerConfig, forwarder: Forwarder) -> None:
        static = config.static
        self._partitions = config.num_partitions if "num.partitions" in static else _CONTROLLER_DEFAULT
        self._replication_factor = (
            config.default_replication_factor
            if "default.replication.factor" in static
            else _CONTROLLER_DEFAULT
        )
        self._forwarder = forwarder
        self._in_flight: set[str] = set()

    def create(self, name: str, trigger: Call) -> None:
        """Sends CreateTopics for the topic, unless one is in flight or `MAX_IN_FLIGHT_TOPICS` is reached."""
        if name in self._in_flight or len(self._in_flight) >= MAX_IN_FLIGHT_TOPICS:
            return
        self._in_flight.add(name)
        topic = CreatableTopic(
            name=name, num_partitions=self._partitions, replication_factor=self._replication_factor
        )
        request = CreateTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS)
        frame = encode_request(request, _VERSION, 0, trigger.client_id)[_LENGTH_BYTES:]
        self._forwarder.forward(
            Call(
                _ResultLogger(name, self._in_flight),
                frame,
                principal=trigger.principal,
                client_host=trigger.client_host,
                listener_name=trigger.listener_name,
                connection_id=trigger.connection_id,
                received_ms=trigger.received_ms,
            )
        )


class _ResultLogger:
    """Receives the response to an automatic CreateTopics request and logs its errors."""

    def __init__(self, name: str, in_flight: set[str]) -> None:
        self._name = name
        self._in_flight = in_flight

    def abandon(self, call: Call) -> None:
        self._in_flight.discard(self._name)

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        self._in_flight.discard(self._name)
        try:
            decoded = response or decode_response(call.api_key, call.api_version, data[_LENGTH_BYTES:])
        except RemoteProtocolError as error:
            _log.warning("auto-creation of a topic failed", topic=self._name, why=str(error))
            return
        for topic in decoded.topics:
            if topic.error_code not in _SUCCESS:
                _log.warning(
                    "auto-creation of a topic failed",
                    topic=topic.name,
                    error=topic.error_code.name.upper(),
                    why=topic.error_message,
                    client=call.client_host,
                )
