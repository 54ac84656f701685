"""What the cluster's users notice: whether the broker serves, and whether a write succeeds that must be denied."""

import itertools
from typing import Final

import trio

from quorate.cluster.node_client import RequestOptions, call_node
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import topics
from tests.e2e.kafka.messages import Stream
from tests.e2e.mixed.judge import image_of
from tests.e2e.sweep.cluster import SESSION_S, TOPIC, SweptCluster
from tests.rigs.waiting import until

_TIMEOUT_S: Final = 4
_STEADY_S: Final = SESSION_S * 1.25
"""A new leader fences a broker that it does not hear only after a whole session."""
_RECOVERY_S: Final = SESSION_S * 10


class Users:
    """They judge by the log of a voter whose file is right, because a broker that is locked out learns nothing."""

    def __init__(self, cluster: SweptCluster, stream: Stream) -> None:
        self._cluster = cluster
        self._stream = stream
        self._broker = cluster.brokers[0]
        self._rounds = itertools.count()
        self._denied_prefix = ""
        self._protected = f"{TOPIC}-protected"
        self.saw_fencing = False

    async def begin_round(self) -> None:
        """Waits until the broker serves, and forgets what earlier mistakes have done."""
        self._denied_prefix = f"denied-{next(self._rounds)}-"
        self.saw_fencing = False

        async def has_protected_topic() -> bool:
            await self._cluster.ask(self._broker, _creation(self._protected), _TIMEOUT_S)
            return not await self.wrongly_allowed() and await self._forwards()

        await self._cluster.until(has_protected_topic, "the broker serves")

    async def keep_trying_denied_writes(self) -> None:
        """Runs until cancelled. The requests go through the broker, and straight to the swept voter."""
        cluster = self._cluster
        while True:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.sleep, 2.0)
                nursery.start_soon(self._try_through_broker)
                for name, login in cluster.denied_logins.items():
                    options = RequestOptions(timeout_ms=_TIMEOUT_S * 1000, security=login)
                    request = _creation(self._denied_prefix + name)
                    nursery.start_soon(call_node, cluster.swept.place.address, request, options)

    async def _try_through_broker(self) -> None:
        """A former leader of Kafka goes on denying requests. Only an allowed one makes the broker look for the new."""
        deletion = topics.DeleteTopicsRequest(
            topics=(topics.DeleteTopicState(name=self._protected),), timeout_ms=_TIMEOUT_S * 1000
        )
        if await self._forwards():
            for request in (_creation(f"{self._denied_prefix}forwarded"), deletion):
                await self._cluster.ask(self._broker, request, _TIMEOUT_S)

    async def wrongly_allowed(self) -> list[str]:
        image = await image_of(self._cluster.others[0])
        names = image.topics.names()
        created = sorted(name for name in names if name.startswith(self._denied_prefix))
        return created if self._protected in names else [*created, "the deletion of a topic"]

    async def until_served(self) -> None:
        """Waits until one leader has left the broker unfenced for over a session, and requests and messages pass."""
        since_s, state, acknowledged = trio.current_time(), None, 0
        complaint = ""

        async def is_steady() -> bool:
            nonlocal since_s, state, acknowledged, complaint
            self._cluster.check_alive()
            image = await image_of(self._cluster.others[0])
            is_fenced = image.cluster.brokers[self._broker.id].fenced
            # A fencing between two looks shows in the partition's epoch.
            present = (image.provenance.epoch, image.topics.by_name(TOPIC).partition(0).leader_epoch)
            self.saw_fencing |= is_fenced
            if is_fenced or present != state:
                complaint = "the broker stays fenced" if is_fenced else "elections or fencings do not end"
                since_s, state, acknowledged = trio.current_time(), present, len(self._stream.acknowledged)
            if trio.current_time() < since_s + _STEADY_S:
                return False
            complaint = "the broker is unfenced, but does not serve"
            return len(self._stream.acknowledged) > acknowledged and await self._forwards()

        await until(is_steady, lambda: complaint, within_s=_RECOVERY_S, every_s=2.0)

    async def _forwards(self) -> bool:
        """Only an active controller that has an unfenced broker accepts this request."""
        response = await self._cluster.ask(
            self._broker, _creation(f"{TOPIC}-trial", is_trial=True), _TIMEOUT_S
        )
        return response is not None and response.topics[0].error_code is ErrorCode.none


def _creation(name: str, *, is_trial: bool = False) -> topics.CreateTopicsRequest:
    topic = topics.CreatableTopic(name=name, num_partitions=1, replication_factor=1)
    return topics.CreateTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_S * 1000, validate_only=is_trial)
