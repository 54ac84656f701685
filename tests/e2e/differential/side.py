"""One of the two controllers as its clients see it: the connections to it, and the image that its log gives."""

import contextlib
from collections.abc import AsyncIterator, Iterable
from typing import Any, Final, NamedTuple
from uuid import UUID

import trio

from quorate.admin.client.session import Session
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.protocol import topics
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.network.connection import Plaintext
from quorate.network.ports import LOOPBACK
from tests.e2e.differential.controllers import PATIENCE_S, KafkaController, OurController
from tests.e2e.differential.plan import CONTROLLER_ID
from tests.e2e.differential.wire import CLIENT_ID, Route, Wire
from tests.rigs.waiting import until

MISSING: Final = "missing"
"""No topic has this name."""
_MISSING_ID: Final = UUID(int=2**100)
_EMPTY_WRITE: Final = topics.ElectLeadersRequest(
    topic_partitions=(topics.TopicPartitions(topic=MISSING, partitions=(0,)),), timeout_ms=PATIENCE_S * 1000
)


class Key(NamedTuple):
    topic: str
    partition: int


def by_topic(keys: Iterable[Key]) -> list[tuple[str, list[Key]]]:
    grouped: dict[str, list[Key]] = {}
    for key in keys:
        grouped.setdefault(key.topic, []).append(key)
    return list(grouped.items())


class Side:
    def __init__(self, controller: OurController | KafkaController, session: Session) -> None:
        self.controller = controller
        self._log, self._builder = LiveLog(session), ImageBuilder()
        self._wires: dict[int | None, Wire] = {}
        self.image = self._builder.image()
        self.partitions: dict[Key, PartitionRegistration] = {}
        self.versions: dict[int, range] = {}
        """By the key of the API."""
        self.tokens: list[Any] = []
        """The responses that created delegation tokens. Ids and secrets differ between the sides, but not positions."""

    def epoch_of(self, broker_id: int) -> int:
        broker = self.image.cluster.broker(broker_id)
        return -1 if broker is None else broker.epoch

    def topic_id(self, name: str) -> UUID:
        topic = self.image.topics.by_name(name)
        return _MISSING_ID if topic is None else topic.id

    def topic_name(self, id: UUID) -> str:
        topic = self.image.topics.by_id(id)
        return MISSING if topic is None else topic.name

    async def call(self, request: Any, route: Route) -> Any:
        if route.broker not in self._wires:
            self._wires[route.broker] = Wire(await trio.open_tcp_stream(LOOPBACK, self.controller.port))
        return await self._wires[route.broker].call(request, route)

    async def hang_up(self, broker_id: int | None) -> None:
        if broker_id in self._wires:
            await self._wires.pop(broker_id).hang_up()

    async def hang_up_all(self) -> None:
        for broker_id in list(self._wires):
            await self.hang_up(broker_id)

    async def catch_up(self) -> None:
        await self.controller.finish_work()
        while (piece := await self._log.next(wait=False)) is not None:
            if isinstance(piece, LoadedSnapshot):
                self._builder.load_snapshot(piece.id, piece.batches)
            else:
                self._builder.add(piece)
        before, self.image = self.image, self._builder.image()
        if self.image.topics is not before.topics:
            self.partitions = {
                Key(name, index): partition
                for name in self.image.topics.names()
                for index, partition in self.image.topics.by_name(name).partitions()
            }
        if any(getattr(self.image, part) != getattr(before, part) for part in ("acls", "quotas", "tokens")):
            await self.controller.publish(self.image.offset)

    async def tick(self) -> None:
        for ms in self.controller.jumps_of_tick():
            await self.controller.jump(ms)
            assert await self._accepts_writes()  # Kafka looks at its timers before it takes a request

    async def restart(self) -> None:
        await self.hang_up_all()
        await self.controller.stop()
        await self.controller.start()
        await self.await_start()

    async def await_start(self) -> None:
        former = self.image.cluster.controllers.get(CONTROLLER_ID)

        async def has_registered() -> bool:
            await self.catch_up()
            return self.image.cluster.controllers.get(CONTROLLER_ID) != former

        for condition in (self._accepts_writes, has_registered):
            await until(condition, within_s=PATIENCE_S, every_s=0.05)
        await self.controller.publish(self.image.offset)
        offered = await self.call(ApiVersionsRequest(), Route(version=0))
        self.versions = {one.api_key: range(one.min_version, one.max_version + 1) for one in offered.api_keys}

    async def _accepts_writes(self) -> bool:
        return (await self.call(_EMPTY_WRITE, Route(version=2))).error_code is ErrorCode.none


@contextlib.asynccontextmanager
async def side_of(controller: OurController | KafkaController) -> AsyncIterator[Side]:
    servers = (Address(LOOPBACK, controller.port),)
    async with open_client(servers) as client:
        session = Session(
            servers=servers,
            timeout_ms=PATIENCE_S * 1000,
            client_id=CLIENT_ID,
            security=Plaintext(),
            client=client,
            reporter=Printer(form=OutputFormat.TABLE),
        )
        side = Side(controller, session)
        try:
            await side.await_start()
            yield side
        finally:
            await side.hang_up_all()
