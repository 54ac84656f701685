"""Another client: it writes one config of a topic of its own, and measures how long it waits."""

import time
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from benchmarks import load
from benchmarks.controllers.channel import Controllers, Prepared, back_off, prepare
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import configs, topics

_TOPIC: Final = "other-client"
_KEY: Final = "retention.ms"
_TOPIC_RESOURCE: Final = 2
_PAUSE_S: Final = 0.05


class Writer:
    """Each write has a higher value than the one before."""

    def __init__(self, controllers: Controllers) -> None:
        self._channel = controllers.channel()
        self._direct = {id: controllers.channel() for id in controllers.ports}
        self._value = time.time_ns() // 1_000_000
        """It begins above the values of earlier writers, since a quorum may start from a kept directory."""
        self._writing = trio.Lock()
        self._paused = True
        self.longest_wait_s = 0.0

    async def create_topic(self, broker_id: int) -> None:
        assignment = topics.CreatableReplicaAssignment(partition_index=0, broker_ids=(broker_id,))
        topic = topics.CreatableTopic(name=_TOPIC, assignments=(assignment,))
        (result,) = (await self._channel.call(topics.CreateTopicsRequest(topics=(topic,)))).topics
        if result.error_code not in (ErrorCode.none, ErrorCode.topic_already_exists):
            raise load.LoadFailed(f"the topic of the other client was rejected: {result}")

    async def run(self) -> None:
        """Writes between `resume` and `pause`."""
        while True:
            async with self._writing:
                if not self._paused:
                    began = time.perf_counter()
                    await self.write()
                    self.longest_wait_s = max(self.longest_wait_s, time.perf_counter() - began)
            await trio.sleep(_PAUSE_S)

    def resume(self) -> None:
        self._paused = False

    async def pause(self) -> None:
        """Waits for the outstanding write."""
        self._paused = True
        async with self._writing:
            pass

    async def write(self) -> int:
        """The value that was written."""
        request, value = self._next_write(), self._value
        _check(request, await self._channel.send(request))
        return value

    async def prepare_writes(self, count: int) -> list[Prepared]:
        """One write comes first, so that the others can recognize an acknowledgement by its bytes."""
        first = self._next_write()
        _check(first, acknowledgement := await self._channel.send(first))

        def is_accepted(response: bytes) -> bool:
            return response == acknowledgement

        return [attrs.evolve(self._next_write(), is_accepted=is_accepted) for _ in range(count)]

    async def write_at_any(self, nodes: Sequence[int]) -> None:
        """Tries all these controllers at once, until one acknowledges a write."""
        request = self._next_write()

        async def write_at(node: int) -> None:
            _check(request, await self._direct[node].send(request, node))
            nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for node in nodes:
                nursery.start_soon(write_at, node)

    async def until_shown(self, node: int, value: int) -> None:
        """Waits until a controller has replayed the log up to the write of this value."""
        resource = configs.DescribeConfigsResource(
            resource_type=_TOPIC_RESOURCE, resource_name=_TOPIC, configuration_keys=(_KEY,)
        )
        request, began = prepare(configs.DescribeConfigsRequest(resources=(resource,))), trio.current_time()
        while True:
            (result,) = request.decode(await self._direct[node].send(request, node)).results
            if any(int(config.value) >= value for config in result.configs):
                return
            await back_off(began)

    def _next_write(self) -> Prepared:
        self._value += 1
        change = configs.IncrementalAlterableConfig(name=_KEY, config_operation=0, value=str(self._value))
        resource = configs.IncrementalAlterConfigsResource(
            resource_type=_TOPIC_RESOURCE, resource_name=_TOPIC, configs=(change,)
        )
        return prepare(configs.IncrementalAlterConfigsRequest(resources=(resource,), validate_only=False))


def _check(request: Prepared, response: bytes) -> None:
    if not load.acknowledged(decoded := request.decode(response)):
        raise load.LoadFailed(f"a write of the other client was rejected: {decoded}")
