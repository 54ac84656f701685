"""Helpers of `quorate demo`: a writing client, a watch for the new leader, log readers and the final checks."""

import contextlib
import datetime
import itertools
import json
import statistics
import time
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from typing import Any, Final, Self

import attrs
import trio

from quorate.admin.client.configs import describe_request
from quorate.admin.client.partitions import ALL_TOPICS, NO_TOPICS
from quorate.admin.client.quorum_view import describe_quorum
from quorate.admin.client.session import Session, open_session
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.cluster.node_client import RequestOptions, call_node, connected_node, failure_text
from quorate.local.cluster_files import ClusterFiles, NodeFiles
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.metadata.records import ConfigRecord
from quorate.network.addresses import Address, parse_servers
from quorate.network.background import background_tasks
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.network.ports import LOOPBACK
from quorate.raft.core.transitions import Why

TOPIC: Final = "orders"
TOPICS: Final = {TOPIC: 6, "payments": 3, "clicks": 12}
KEY: Final = "retention.ms"
_FIRST_VALUE: Final = 1_000_000
_TIMEOUT_MS: Final = 30_000
"""The request timeout, which is long enough for a slow machine to restart all nodes."""
_POLL_INTERVAL_S: Final = 0.005
_RETRIABLE: Final = (ErrorCode.request_timed_out, ErrorCode.not_controller, ErrorCode.kafka_storage_error)
"""The errors that the writer retries. A timeout leaves the outcome unknown, and the others change nothing."""


# --- the client


@attrs.frozen
class Acknowledged:
    """An acknowledged change. Times are monotonic seconds."""

    value: str
    sent: float
    at: float


class Writer:
    """Continuously changes one config, and records the acknowledged changes."""

    def __init__(
        self, client: ClusterClient, retriable: Collection[ErrorCode], pause_s: float, reads_topics: bool
    ) -> None:
        self.acknowledged: list[Acknowledged] = []
        self.retries = 0
        self.reads = 0
        self._client = client
        self._retriable = retriable
        self._pause_s = pause_s
        self._reads_topics = reads_topics
        self._started = trio.Event()
        self._writing = trio.Lock()
        self._stopping = False
        self._stopped = trio.Event()
        self._progress = trio.Event()

    @classmethod
    @contextlib.asynccontextmanager
    async def writing(
        cls,
        files: ClusterFiles,
        *,
        retriable: Collection[ErrorCode] = _RETRIABLE,
        pause_s: float = 0,
        reads_topics: bool = False,
    ) -> AsyncIterator[Self]:
        """Yields a writer, which runs from `go` until `stop`.

        It waits `pause_s` after each change and before it retries a rejected one. With `reads_topics`, it also
        lists the topics after each change.
        """
        async with open_client(
            parse_servers(files.bootstrap.split(",")), security=files.client_security()
        ) as client:
            writer = cls(client, retriable, pause_s, reads_topics)
            async with background_tasks() as nursery:
                nursery.start_soon(writer._run)
                yield writer

    def paused(self) -> trio.Lock:
        """Returns a lock that pauses the writer while it is held."""
        return self._writing

    def go(self) -> None:
        self._started.set()

    async def stop(self) -> None:
        """Stops after the current change."""
        self._stopping = True
        await self._stopped.wait()

    async def acknowledged_after(self, moment: float) -> None:
        """Waits until a change has been acknowledged after this monotonic time."""
        while not self.acknowledged or self.acknowledged[-1].at <= moment:
            await self._progress.wait()

    async def more_changes(self, count: int = 10) -> None:
        """Waits until this many more changes are acknowledged."""
        for _ in range(count):
            await self._progress.wait()

    @property
    def longest_latency_s(self) -> float:
        """The longest time from sending a change to its acknowledgement, including retries."""
        return max((change.at - change.sent for change in self.acknowledged), default=0.0)

    def longest_wait_since(self, moment: float, earlier_count: int) -> float:
        """Returns the longest gap between acknowledgements after `moment`. Skips the first `earlier_count` changes."""
        times = [moment, *(change.at for change in self.acknowledged[earlier_count:])]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def latencies_ms(self) -> tuple[float, float]:
        """p50 and p99 latency so far."""
        latencies = sorted((change.at - change.sent) * 1000 for change in self.acknowledged)
        if not latencies:
            raise TimedOut("No change was acknowledged.")
        return statistics.median(latencies), latencies[int(len(latencies) * 0.99)]

    async def _run(self) -> None:
        await self._started.wait()
        value = _FIRST_VALUE
        while not self._stopping:
            value += 1
            async with self._writing:
                await self._write(str(value))
            if self._reads_topics:
                await self._read_topics()
            await trio.sleep(self._pause_s)
        self._stopped.set()

    async def _read_topics(self) -> None:
        request = ALL_TOPICS
        with contextlib.suppress(NoResponse):
            if (await self._client.call_any(request, _TIMEOUT_MS)).topics:
                self.reads += 1

    async def _write(self, value: str) -> None:
        request = config_request(TOPIC, KEY, value)
        sent = time.monotonic()
        while True:
            try:
                response = await self._client.call_controller(request, _TIMEOUT_MS)
            except NoResponse:
                self.retries += 1  # setting the same value again is harmless
                continue
            error = response.responses[0]
            if error.error_code is ErrorCode.none:
                break
            if error.error_code not in self._retriable:
                raise Refused(
                    "A change was rejected.", why=f"{error.error_code.name.upper()}: {error.error_message}"
                )
            self.retries += 1
            await trio.sleep(self._pause_s)
        self.acknowledged.append(Acknowledged(value, sent, time.monotonic()))
        progress, self._progress = self._progress, trio.Event()
        progress.set()


def config_request(topic: str, key: str, value: str) -> IncrementalAlterConfigsRequest:
    change = IncrementalAlterableConfig(name=key, config_operation=AlterOperation.SET, value=value)
    resource = IncrementalAlterConfigsResource(
        resource_type=ResourceType.TOPIC, resource_name=topic, configs=(change,)
    )
    return IncrementalAlterConfigsRequest(resources=(resource,))


async def create_topics(files: ClusterFiles) -> list[tuple[str, int]]:
    """Creates the demo's topics in one request, and returns the name and partition count of each.

    Raises:
        Refused: one was not created.
    """
    new_topics = tuple(
        CreatableTopic(name=name, num_partitions=partitions, replication_factor=2)
        for name, partitions in TOPICS.items()
    )
    async with open_client(
        parse_servers(files.bootstrap.split(",")), security=files.client_security()
    ) as client:
        response = await client.call_controller(CreateTopicsRequest(topics=new_topics), _TIMEOUT_MS)
    for topic in response.topics:
        if topic.error_code is not ErrorCode.none:
            why = f"{topic.error_code.name.upper()}: {topic.error_message}"
            raise Refused(f"Topic {topic.name} was not created.", why=why)
    return [(topic.name, topic.num_partitions) for topic in response.topics]


# --- the election


class LeaderWatch:
    """Polls the other controllers for the active controller."""

    def __init__(self, dead: NodeId) -> None:
        self.elected = trio.Event()
        self.found_at = 0.0
        self._dead = dead
        self._leader: int | None = None

    @classmethod
    @contextlib.asynccontextmanager
    async def watching(cls, survivors: Sequence[NodeFiles], dead: NodeId) -> AsyncIterator[Self]:
        watch = cls(dead)
        async with background_tasks() as nursery:
            for node in survivors:
                nursery.start_soon(watch._poll, node)
            yield watch

    def new_leader_text(self) -> str:
        return f"clients see controller {self._leader} as the active one"

    async def _poll(self, node: NodeFiles) -> None:
        """Polls a controller until a new leader is known. It keeps one connection open, so that polling is fast."""
        request = NO_TOPICS
        async with connected_node(
            Address(LOOPBACK, node.port), RequestOptions(timeout_ms=_TIMEOUT_MS)
        ) as connection:
            while not self.elected.is_set():
                response = await connection.call(request, _TIMEOUT_MS)
                if response.controller_id not in (-1, self._dead):
                    self._leader = response.controller_id
                    self.found_at = time.monotonic()
                    self.elected.set()
                await trio.sleep(_POLL_INTERVAL_S)


class NodeLogs:
    """The new lines of the nodes' logs (one JSON object per line)."""

    def __init__(self, nodes: Iterable[NodeFiles]) -> None:
        self._start_positions = {node: node.log.stat().st_size for node in nodes}

    def since(self, wall_s: float) -> list[tuple[float, str]]:
        """Returns the nodes' new log events as (seconds after `wall_s`, "controller-2: the event")."""
        events: list[tuple[float, str]] = []
        for node, start in self._start_positions.items():
            with node.log.open("rb") as file:
                file.seek(start)
                for line in file:
                    entry = _entry(line)
                    if entry is not None and entry["node"] == node.id and not _repeats_vote(entry["event"]):
                        events.append(
                            (_seconds(entry["timestamp"]) - wall_s, f"{node.name}: {entry['event']}")
                        )
        return events


def _entry(line: bytes) -> dict[str, Any] | None:
    try:
        entry = json.loads(line)
    except ValueError:
        return None
    return entry if isinstance(entry, dict) and {"node", "timestamp", "event"} <= entry.keys() else None


def _repeats_vote(event: str) -> bool:
    """Tells whether this is the change of role that a vote causes. The node's next line says who got the vote."""
    return event.endswith(Why.VOTE_GIVEN.value)


def _seconds(timestamp: str) -> float:
    return datetime.datetime.fromisoformat(timestamp).timestamp()


# --- the check


@contextlib.asynccontextmanager
async def controller_session(files: ClusterFiles, timeout_ms: int = _TIMEOUT_MS) -> AsyncIterator[Session]:
    servers = parse_servers(files.bootstrap_controllers.split(","))
    async with open_session(
        servers, reporter=Printer(OutputFormat.JSON), timeout_ms=timeout_ms, security=files.client_security()
    ) as session:
        yield session


async def replicated_to(files: ClusterFiles, ids: Sequence[NodeId], *, within_s: float) -> int:
    """Waits until these nodes have everything that is committed now. Returns the offset.

    Raises:
        TimedOut: timeout.
    """
    async with controller_session(files) as session:
        _, first = await describe_quorum(session, _TIMEOUT_MS)
        goal = first.high_watermark
        end_offsets: dict[int, int] = {}
        with trio.move_on_after(within_s):
            while True:
                _, now = await describe_quorum(session, _TIMEOUT_MS)
                end_offsets = {}
                for replica in (*now.current_voters, *now.observers):  # a lost disk may still be listed
                    end_offsets[replica.replica_id] = max(
                        replica.log_end_offset, end_offsets.get(replica.replica_id, -1)
                    )
                if all(end_offsets.get(id, -1) >= goal for id in ids):
                    return goal
                await trio.sleep(_POLL_INTERVAL_S)
    raise TimedOut(
        f"Not all of {list(ids)} reached offset {goal} within {within_s:g} s.",
        why=f"they are at {end_offsets}",
    )


async def values_in_log(files: ClusterFiles) -> set[str]:
    """All values of the writer's config in the committed log."""
    values: set[str] = set()
    async with controller_session(files) as session:
        log = LiveLog(session)
        while (piece := await log.next(wait=False)) is not None:
            batches = piece.batches if isinstance(piece, LoadedSnapshot) else (piece,)
            for record in (record for batch in batches for record in batch.records()):
                match record:
                    case ConfigRecord(resource_name=name, name=key, value=str(value)) if (name, key) == (
                        TOPIC,
                        KEY,
                    ):
                        values.add(value)
    return values


async def values_at_brokers(files: ClusterFiles) -> dict[str, str | None]:
    """Returns each broker's value of the config that the writer changes."""
    values: dict[str, str | None] = {}
    request_options = RequestOptions(timeout_ms=_TIMEOUT_MS, security=files.client_security())
    for node in files.brokers:
        request = describe_request(ResourceType.TOPIC, [TOPIC], [KEY])
        response = await call_node(Address(LOOPBACK, node.port), request, request_options)
        why = failure_text(response)
        if why is not None:
            raise Refused(f"{node.name} did not respond.", why=why)
        values[node.name] = response.results[0].configs[0].value
    return values
