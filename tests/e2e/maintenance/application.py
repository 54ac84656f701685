"""An application that keeps creating topics and adding partitions, with librdkafka's admin client."""

import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from concurrent.futures import Future
from typing import Final

import trio
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from tests.rigs.nodes import WITHIN_S
from tests.rigs.waiting import until

REPLICAS: Final = 3
PARTITIONS: Final = 3
_PAUSE_S: Final = 2.0
_REQUEST_TIMEOUT_S: Final = 15.0
_UNKNOWN_OUTCOME: Final = (
    KafkaError._TIMED_OUT,
    KafkaError._TRANSPORT,
    KafkaError._DESTROY_BROKER,
    KafkaError.REQUEST_TIMED_OUT,
    KafkaError.NOT_CONTROLLER,
)


class Application:
    """It repeats a request whose outcome is unknown. A refusal fails the test, with one exception.

    Neither Kafka's controller nor Quorate's places replicas on a broker during its controlled shutdown. So the requests
    of `running`, which can meet that moment, are also repeated if there are too few brokers.
    """

    def __init__(self, bootstrap: str, *, may_be_forwarded_twice: bool = False) -> None:
        """A Kafka controller that shuts down can commit a request without responding, and the broker repeats it."""
        self._may_be_forwarded_twice = may_be_forwarded_twice
        self._settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        self._started = 0
        self.topics: list[str] = []
        self.refusals = 0

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        stop = trio.Event()

        async def work() -> None:
            while not stop.is_set():
                await self.add_topic(may_meet_shutdown=True)
                with trio.move_on_after(_PAUSE_S):
                    await stop.wait()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(work)
            yield
            stop.set()

    async def add_topic(self, *, may_meet_shutdown: bool = False) -> str:
        """Creates a topic with one partition, adds the others, and returns its name."""
        self._started += 1
        name = f"topic-{self._started}"
        topic = NewTopic(name, 1, REPLICAS, config={"min.insync.replicas": "2"})
        await self._send(AdminClient.create_topics, topic, KafkaError.TOPIC_ALREADY_EXISTS, may_meet_shutdown)
        more = NewPartitions(name, PARTITIONS)
        await self._send(
            AdminClient.create_partitions, more, KafkaError.INVALID_PARTITIONS, may_meet_shutdown
        )
        self.topics.append(name)
        return name

    async def _send(
        self,
        call: Callable[..., Mapping[str, Future[None]]],
        item: object,
        if_done: int,
        may_meet_shutdown: bool,
    ) -> None:
        """`if_done` is the error that a repeated request gets if an earlier one has succeeded."""
        is_repeated = self._may_be_forwarded_twice

        def attempt() -> bool:
            nonlocal is_repeated
            client = AdminClient(self._settings)
            (result,) = call(client, [item], request_timeout=_REQUEST_TIMEOUT_S).values()
            try:
                result.result()
            except KafkaException as error:
                code = error.args[0].code()
                if code in _UNKNOWN_OUTCOME:
                    is_repeated = True
                    return False
                if may_meet_shutdown and code == KafkaError.INVALID_REPLICATION_FACTOR:
                    self.refusals += 1
                    return False
                if not (is_repeated and code == if_done):
                    raise
            return True

        await until(
            lambda: trio.to_thread.run_sync(attempt), f"no response to {item}", within_s=WITHIN_S, every_s=0.2
        )
