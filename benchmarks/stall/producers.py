"""Producer processes, the times of their acknowledgements, and the check that every message is stored once."""

import functools
import itertools
import pathlib
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import confluent_kafka
import trio

from benchmarks.load import LoadFailed
from benchmarks.stall.cluster import REPLICA_ORDERS, TOPIC, WITHIN_S, Cluster

_HERE: Final = pathlib.Path(__file__).resolve().parent
_MAX_WRITTEN_PARTITIONS: Final = 12


class Client(NamedTuple):
    """A client library with its settings. All clients are idempotent, and use acks=all."""

    name: str
    is_java: bool
    settings: Mapping[str, int]


DEFAULT_CLIENTS: Final = (Client("java", True, {}), Client("librdkafka", False, {}))
TUNED_CLIENTS: Final = (
    Client(
        "java-tuned",
        True,
        {
            "request.timeout.ms": 5000,
            "socket.connection.setup.timeout.ms": 2000,
            "socket.connection.setup.timeout.max.ms": 2000,
        },
    ),
    Client(
        "librdkafka-tuned", False, {"socket.timeout.ms": 5000, "socket.connection.setup.timeout.ms": 2000}
    ),
)
"""The settings that the manual recommends for a host that stops responding."""


class Message(NamedTuple):
    client: str
    partition: int
    number: int


def written_partitions(partitions: int) -> list[int]:
    """Returns the partitions that get messages: spread over the topic, and equally many of each replica order."""
    count = min(partitions, _MAX_WRITTEN_PARTITIONS)
    orders = len(REPLICA_ORDERS)
    return [index * partitions // count // orders * orders + index % orders for index in range(count)]


def longest_gap(times: Iterable[float], since: float) -> float:
    """Returns the longest wait for the next of these ascending times, from `since` on."""
    later_times = [moment for moment in times if moment > since]
    return max(later - earlier for earlier, later in itertools.pairwise([since, *later_times]))


class Producer:
    """A process that sends numbered messages on request.

    Each partition has at most one message in flight. Otherwise the time to work off a backlog would count as a stall.
    """

    _process: trio.Process

    def __init__(self, client: Client, partitions: Sequence[int]) -> None:
        self.client = client
        self.acknowledged: list[Message] = []
        self._times: dict[int, list[float]] = {partition: [] for partition in partitions}
        self._sent = dict.fromkeys(partitions, 0)

    async def run(self, cluster: Cluster, task_status: trio.TaskStatus[None]) -> None:
        """Runs the process until it is cancelled. Raises LoadFailed if it exits, as it does after a failed send."""
        log = cluster.quorum.directory / f"{self.client.name}.log"
        command = self._configure(cluster, log.with_suffix(".properties"))
        with log.open("w") as errors:
            streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": errors}
            async with trio.open_nursery() as nursery:
                launch = functools.partial(trio.run_process, command, check=False, **streams)
                self._process = await nursery.start(launch)
                task_status.started()
                await self._read_acknowledgements()
        raise LoadFailed(f"the producer {self.client.name} has exited:\n{log.read_text()[-2000:]}")

    def _configure(self, cluster: Cluster, properties: pathlib.Path) -> list[str]:
        """Writes the producer's configuration, and returns its command."""
        settings = {
            "bootstrap.servers": cluster.bootstrap_servers,
            "client.id": self.client.name,
            "enable.idempotence": "true",
            **self.client.settings,
        }
        properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        if self.client.is_java:
            program = [*cluster.java, str(_HERE / "NumberProducer.java")]
        else:
            program = [sys.executable, "-P", str(_HERE / "number_producer.py")]
        return [*program, str(properties), TOPIC]

    async def _read_acknowledgements(self) -> None:
        assert self._process.stdout is not None
        incomplete = b""
        async for data in self._process.stdout:
            *lines, incomplete = (incomplete + data).split(b"\n")
            for line in lines:
                partition, number = map(int, line.split())
                self.acknowledged.append(Message(self.client.name, partition, number))
                self._times[partition].append(trio.current_time())

    async def send(self) -> None:
        """Sends the next message to each partition that has acknowledged the previous one."""
        assert self._process.stdin is not None
        lines = b""
        for partition, times in self._times.items():
            if len(times) == self._sent[partition]:
                lines += b"%d %d\n" % (partition, len(times))
                self._sent[partition] += 1
        with trio.CancelScope(shield=True):  # the messages already count as sent
            await self._process.stdin.send_all(lines)

    async def wait_for_progress(self) -> None:
        """Waits until each partition has acknowledged a message that was sent after this call."""
        sent = dict(self._sent)
        with trio.fail_after(WITHIN_S):
            for partition, times in self._times.items():
                while len(times) <= sent[partition]:  # noqa: ASYNC110
                    await trio.sleep(0.05)

    def stall_s(self, since: float) -> float:
        """Returns the longest time for which any partition acknowledged nothing."""
        return max(longest_gap(times, since) for times in self._times.values())


def read_messages(bootstrap_servers: str, partitions: Sequence[int]) -> list[Message]:
    """Returns all messages of these partitions. It blocks."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap_servers, "log_level": 0, **settings})
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, partition, 0) for partition in partitions])
    unfinished = set(partitions)
    messages = []
    deadline = time.monotonic() + WITHIN_S
    try:
        while unfinished:
            if time.monotonic() > deadline:
                raise LoadFailed(f"the partitions {sorted(unfinished)} could not be read to their ends")
            for event in consumer.consume(10_000, 0.2):
                partition, error = event.partition() or 0, event.error()
                if error is None:
                    messages.append(
                        Message((event.key() or b"").decode(), partition, int(event.value() or b""))
                    )
                elif error.code() == confluent_kafka.KafkaError._PARTITION_EOF:
                    unfinished.discard(partition)
    finally:
        consumer.close()
    return messages


def check_stored_once(acknowledged: Iterable[Message], stored: Iterable[Message]) -> None:
    """Raises LoadFailed if an acknowledged message is lost or duplicated."""
    copies = Counter(stored)
    wrong = [message for message in acknowledged if copies[message] != 1]
    if wrong:
        lost = sum(message not in copies for message in wrong)
        raise LoadFailed(
            f"acknowledged messages: {lost} lost, {len(wrong) - lost} duplicated; the first is {wrong[0]}"
        )
