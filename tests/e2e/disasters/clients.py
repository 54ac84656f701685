"""Drives Witness.java and the librdkafka producer, and tracks their topics and acknowledged messages."""

import pathlib
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import attrs
import trio

from tests.e2e.disasters import librdkafka
from tests.e2e.disasters.judge import Message, Promises
from tests.e2e.offline.site import ask_clients
from tests.rigs.waiting import until

LEDGER: Final = "ledger"
"""The topic of the transactions."""
TRAFFIC: Final = "traffic"
"""The topic that is written to all through the disaster."""
PAIR: Final = "pair"
"""A topic with one partition on the brokers 1 and 2. Mishaps write to it while only one of them takes part."""
_LIBRDKAFKA_PARTITIONS: Final = [f"{librdkafka.TOPIC}-{index}" for index in librdkafka.PARTITIONS]


class Complaint(Exception):
    """The cluster has refused a client, or kept it waiting."""


@attrs.define(kw_only=True)
class Topic:
    id: str
    replicas: list[Sequence[int]]
    min_isr: int


class Clients:
    def __init__(self, process: trio.Process, directory: pathlib.Path, nursery: trio.Nursery) -> None:
        self._process, self._directory, self._nursery = process, directory, nursery
        self._librdkafka: librdkafka.LibrdkafkaProducer | None = None
        self._live: set[int] = set()
        self._uncommitted: list[Message] = []
        self.topics: dict[str, Topic] = {}
        self.promises = Promises()

    async def ask(self, *words: object, answer: list[Message] | None = None) -> list[str]:
        """Adds the printed messages to `answer`, also if the command ends with a complaint."""
        lines = await ask_clients(self._process, self._directory, *words)
        if answer is not None:
            answer += [_message(line) for line in lines if line.startswith("message ")]
        for line in lines:
            if line.startswith("complaint "):
                raise Complaint(line.removeprefix("complaint "))
        return lines

    def partitions(self, *topics: str) -> list[str]:
        """Those that can be written to with the live brokers; of all topics if none is named."""
        return [
            f"{name}-{index}"
            for name in topics or self.topics
            for index, replicas in enumerate(self.topics[name].replicas)
            if len(self._live.intersection(replicas)) >= self.topics[name].min_isr
        ]

    # The administrator

    async def await_brokers(self, live: Collection[int]) -> None:
        self._live = set(live)
        await self.ask("brokers", _ids(live))
        await self.await_in_sync()

    async def await_in_sync(self) -> None:
        await self.ask("in-sync", *self.partitions())

    async def create(
        self, name: str, replicas: Sequence[Sequence[int]], *configs: str, min_isr: int = 1
    ) -> None:
        assignment = ",".join(map(_ids, replicas))
        (id,) = await self.ask("create", name, assignment, f"min.insync.replicas={min_isr}", *configs)
        self.topics[name] = Topic(id=id, replicas=list(replicas), min_isr=min_isr)

    async def delete(self, name: str) -> None:
        await self.ask("delete", name)
        del self.topics[name]
        self.promises.forget_topic(name)

    async def add_partition(self, name: str, replicas: Sequence[int]) -> None:
        await self.ask("add-partition", f"{name}-{len(self.topics[name].replicas)}", _ids(replicas))
        self.topics[name].replicas.append(replicas)

    async def reassign(self, name: str, index: int, replicas: Sequence[int]) -> None:
        await self.ask("reassign", f"{name}-{index}", _ids(replicas))
        self.topics[name].replicas[index] = replicas

    # Producers

    async def produce(self, *, jobs: int = 1) -> None:
        """Short jobs and a long-lived service write to every partition. All are idempotent."""
        for _ in range(jobs):
            await self._note_acknowledged("job", *self.partitions())
        await self._note_acknowledged("service", *self.partitions())

    async def produce_to_pair(self) -> None:
        await self._note_acknowledged("job", f"{PAIR}-0")

    async def begin_traffic(self) -> None:
        await self.ask("begin-traffic", *self.partitions(TRAFFIC))

    async def start_librdkafka(self, bootstrap: str) -> None:
        """Starts a producer that writes until the verdict. No other client writes to its topic."""
        await self.ask("create", librdkafka.TOPIC, "1:2,2:1", "min.insync.replicas=2")
        await self.ask("in-sync", *_LIBRDKAFKA_PARTITIONS)
        producer = self._librdkafka = librdkafka.LibrdkafkaProducer(bootstrap, self._directory)
        self._nursery.start_soon(producer.run)
        await until(lambda: producer.acknowledged, "librdkafka cannot write", within_s=150, every_s=0.2)

    async def end_traffic(self) -> None:
        await self._note_acknowledged("end-traffic")

    async def _note_acknowledged(self, *words: str) -> None:
        acknowledged: list[Message] = []
        try:
            await self.ask(*words, answer=acknowledged)
        finally:
            self.promises.new.update(acknowledged)

    async def transact(self) -> None:
        await self.begin()
        await self.ask("abort")
        await self.begin()
        await self.commit()

    async def begin(self) -> None:
        self._uncommitted = []
        await self.ask("begin", *self.partitions(LEDGER), answer=self._uncommitted)

    async def commit(self) -> None:
        await self.ask("commit")
        self.promises.new.update(self._uncommitted)

    # Consumers

    async def consume(self) -> None:
        read: list[Message] = []
        await self.ask("consume", *self.partitions(), answer=read)
        self.promises.consumed.update(read)

    async def verdict(self) -> list[str]:
        """Reads all topics, lets the group go on, and returns what is wrong."""
        faults: list[str] = []
        stored: list[Message] = []
        consumed: list[Message] = []
        for command, answer in (("read", stored), ("consume", consumed)):
            try:
                await self.ask(command, *self.partitions(), answer=answer)
            except Complaint as complaint:
                faults.append(str(complaint))
        faults += self.promises.judge_topics(stored) + self.promises.judge_group(consumed)
        self.promises.consumed.update(consumed)
        if self._librdkafka is not None:
            faults += await self._librdkafka_verdict(self._librdkafka)
        return faults

    async def _librdkafka_verdict(self, producer: librdkafka.LibrdkafkaProducer) -> list[str]:
        await producer.finish()
        faults = [f"librdkafka has failed: {error}" for error in sorted(producer.errors)]
        stored: list[Message] = []
        try:
            await self.ask("read", *_LIBRDKAFKA_PARTITIONS, answer=stored)
        except Complaint as complaint:
            faults.append(str(complaint))
        self.promises.librdkafka_values = producer.acknowledged
        return faults + self.promises.judge_librdkafka(stored)


def _ids(brokers: Iterable[int]) -> str:
    return ":".join(map(str, brokers))


def _message(line: str) -> Message:
    _, topic, partition, offset, value = line.split()
    return Message(topic=topic, partition=int(partition), offset=int(offset), value=value)
