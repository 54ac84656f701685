"""An idempotent librdkafka producer that writes throughout a live recovery.

It keeps several requests in flight and retries differently from the Java client, so it can store a message twice.
"""

import itertools
import logging
import pathlib
from typing import Final

import trio
from confluent_kafka import KafkaError, KafkaException, Message, Producer

TOPIC: Final = "librdkafka"
"""It has min.insync.replicas=2, so the producer is rejected while a leader is alone in its ISR."""
PARTITIONS: Final = (0, 1)
_INTERVAL_S: Final = 0.2
_MAX_PENDING: Final = 2_000
_TIMEOUT_S: Final = 150.0


class LibrdkafkaProducer:
    """Writes a unique value to each partition in every interval, and records the outcomes."""

    def __init__(self, bootstrap: str, directory: pathlib.Path) -> None:
        self._bootstrap, self._log = bootstrap, directory / "librdkafka.log"
        self._pending = 0
        self._is_finishing = False
        self._finished = trio.Event()
        self.acknowledged: set[str] = set()
        self.errors: set[str] = set()

    async def run(self) -> None:
        settings = {
            "bootstrap.servers": self._bootstrap,
            "acks": "all",
            "enable.idempotence": True,
            "message.timeout.ms": 0,
        }
        with self._log.open("a") as log:
            logger = logging.Logger(TOPIC)
            logger.addHandler(logging.StreamHandler(log))
            producer = Producer({**settings, "logger": logger})
            try:
                await self._write(producer)
            except KafkaException as error:
                self.errors.add(str(error))
            finally:
                logger.disabled = True
                self._finished.set()

    async def finish(self) -> None:
        """Stops writing, and waits for the outcomes of the pending messages."""
        self._is_finishing = True
        with trio.move_on_after(_TIMEOUT_S):
            await self._finished.wait()
        if self._pending:
            self.errors.add(f"{self._pending} messages were never acknowledged")

    async def _write(self, producer: Producer) -> None:
        numbers = itertools.count(1)
        while self._pending or not self._is_finishing:
            if self._pending < _MAX_PENDING and not self._is_finishing:
                for partition in PARTITIONS:
                    value = f"<{TOPIC}-{next(numbers)}>".encode()
                    producer.produce(TOPIC, value, partition=partition, on_delivery=self._on_delivery)
                    self._pending += 1
            await trio.sleep(_INTERVAL_S)
            producer.poll(0)

    def _on_delivery(self, error: KafkaError | None, message: Message) -> None:
        self._pending -= 1
        if error is None:
            self.acknowledged.add((message.value() or b"").decode())
        else:
            self.errors.add(str(error))
