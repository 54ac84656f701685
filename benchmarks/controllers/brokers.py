"""Stand-in brokers: they register with a log directory and send heartbeats, as Kafka's do, and store nothing."""

import uuid
from collections.abc import Callable
from typing import Final

import attrs
import trio

from benchmarks.controllers.channel import Controllers, back_off, prepare
from benchmarks.controllers.fetcher import Fetcher
from benchmarks.load import LoadFailed
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    Feature,
    Listener,
    UnregisterBrokerRequest,
)
from quorate.metadata.records.features import NEW_CLUSTER_METADATA_VERSION, kafka_levels
from quorate.network.ports import LOOPBACK

HEARTBEAT_INTERVAL_S: Final = 2.0
_FIRST_PORT: Final = 19_000
"""For brokers that do not listen. Any user must be able to bind a registered port."""
_FEATURES: Final = tuple(
    Feature(name=name, min_supported_version=0, max_supported_version=level)
    for name, level in kafka_levels(NEW_CLUSTER_METADATA_VERSION).items()
)


def registration(
    id: int, rack: str | None, cluster_id: str, directory: uuid.UUID, listener: Listener | None = None
) -> BrokerRegistrationRequest:
    """Returns the request of a new process."""
    return BrokerRegistrationRequest(
        broker_id=id,
        cluster_id=cluster_id,
        incarnation_id=uuid.uuid4(),
        listeners=(
            listener or Listener(name="PLAINTEXT", host=LOOPBACK, port=_FIRST_PORT + id, security_protocol=0),
        ),
        features=_FEATURES,
        rack=rack,
        log_dirs=(directory,),
    )


class Broker:
    """It reports the offset of a fetcher, which several brokers may share."""

    def __init__(
        self,
        id: int,
        rack: str | None,
        cluster_id: str,
        controllers: Controllers,
        fetcher: Fetcher,
        listener: Listener | None = None,
    ) -> None:
        self.id, self.rack, self._listener = id, rack, listener
        self.epoch = -1
        self.clean_shutdown_epoch = -1
        """The epoch of an earlier process that has shut down cleanly. The broker then stays an eligible replica."""
        self._cluster_id, self._fetcher = cluster_id, fetcher
        self._channel = controllers.channel()
        self.isr_channel = controllers.channel()
        """AlterPartition has a connection of its own."""
        self._directory = uuid.uuid5(uuid.NAMESPACE_OID, str(id))
        """A broker with the same id has the same disk."""
        self._running = False
        self._want_fence = True
        self._want_shut_down = False

    async def register(self) -> None:
        """Registers a new process. It stays fenced until `unfence`."""
        if self.epoch >= 0:
            # Kafka rejects a new process until the previous session expires, even after a controlled shutdown.
            await self._channel.call(UnregisterBrokerRequest(broker_id=self.id))
        request = registration(self.id, self.rack, self._cluster_id, self._directory, self._listener)
        response = await self._channel.call(
            attrs.evolve(request, previous_broker_epoch=self.clean_shutdown_epoch)
        )
        if response.error_code is not ErrorCode.none:
            raise LoadFailed(f"the registration of broker {self.id} was rejected: {response.error_code.name}")
        self.epoch = response.broker_epoch
        self._running, self._want_fence, self._want_shut_down = True, True, False
        await self._fetcher.until(lambda: self._fetcher.offset >= self.epoch)

    async def unfence(self) -> None:
        self._want_fence = False
        await self._heartbeats_until(lambda response: not response.is_fenced)

    async def fence(self) -> None:
        self._want_fence = True
        await self._heartbeats_until(lambda response: response.is_fenced)

    async def begin_shutdown(self) -> None:
        self._want_shut_down = True
        await self.heartbeat()

    async def stop_if_permitted(self) -> bool:
        self._running = not (await self.heartbeat()).should_shut_down
        return not self._running

    async def run(self, delay_s: float) -> None:
        """Sends the periodic heartbeats. They are not repeated, so that a failover is not slowed by retries."""
        await trio.sleep(delay_s)
        while True:
            if self._running:
                await self._channel.attempt(prepare(self._heartbeat_request()))
            await trio.sleep(HEARTBEAT_INTERVAL_S)

    async def heartbeat(self) -> BrokerHeartbeatResponse:
        """As a real broker, it repeats one that an overloaded controller has failed."""
        began = trio.current_time()
        response: BrokerHeartbeatResponse = await self._channel.call(self._heartbeat_request())
        while response.error_code is ErrorCode.unknown_server_error:
            await back_off(began)
            response = await self._channel.call(self._heartbeat_request())
        if response.error_code is not ErrorCode.none:
            raise LoadFailed(f"a heartbeat of broker {self.id} was rejected: {response.error_code.name}")
        return response

    def _heartbeat_request(self) -> BrokerHeartbeatRequest:
        return BrokerHeartbeatRequest(
            broker_id=self.id,
            broker_epoch=self.epoch,
            current_metadata_offset=self._fetcher.offset,
            want_fence=self._want_fence,
            want_shut_down=self._want_shut_down,
        )

    async def _heartbeats_until(self, condition: Callable[[BrokerHeartbeatResponse], bool]) -> None:
        began = trio.current_time()
        while not condition(await self.heartbeat()):
            await back_off(began)
