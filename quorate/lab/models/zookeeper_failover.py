"""Defines the lab model of controller failover in ZooKeeper mode. The elected controller loads the metadata from a
simulated ZooKeeper with the production code, and the model measures the requests, bytes and time that this takes.
"""

import random
import types
from collections.abc import Coroutine, Generator, Sequence
from functools import partial
from typing import Any, cast

import attrs

from quorate.lab.model import Options
from quorate.lab.models.cluster import Host
from quorate.lab.models.takeover import Takeover, takeover_table
from quorate.lab.models.zookeeper import Part, ZooKeeperElection
from quorate.lab.protocols.process import Effects, Event, Received
from quorate.lab.protocols.zookeeper_election import Candidate
from quorate.lab.protocols.zookeeper_session import PING, Packet, request
from quorate.lab.scene import NodeView, Scene
from quorate.metadata.errors import check
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.features import DEFAULT_METADATA_VERSION
from quorate.sim.options import WorldOptions
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.interface import READS_PER_REQUEST, ZooKeeper
from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.kafka_znodes.layout import WriteOptions
from quorate.zookeeper.kafka_znodes.writer import topic_creation
from quorate.zookeeper.kafka_znodes.writes import Put
from quorate.zookeeper.live_tree import read_tree
from quorate.zookeeper.messages import OpCode
from quorate.zookeeper.paths import ROOT, parent_of
from quorate.zookeeper.transactions import Created
from quorate.zookeeper.znodes import Tree, Znode
from quorate.zookeeper_mode.loading import load


def znodes_of(image: MetadataImage) -> tuple[Created, ...]:
    """The image's topics as Kafka stores them, parents first."""
    options = WriteOptions(controller_epoch=1, entropy=bytes)
    steps = (step for topic in image.topics for step in topic_creation(image, topic, options))
    tree = {step.path: step.data for step in steps if isinstance(step, Put)}
    for path in list(tree):
        parent = parent_of(path)
        while parent != ROOT and parent not in tree:
            tree[parent] = None
            parent = parent_of(parent)
    return tuple(Created(path, tree[path], OPEN, 0) for path in sorted(tree))


@types.coroutine
def _round_trip(body: Writer, label: str) -> Generator[tuple[Writer, str], Reader, Reader]:
    return (yield body, label)


class _Reads:
    """The calls that `read_tree` makes, as the same requests that the real client sends."""

    async def sync(self) -> None:
        await _round_trip(request(OpCode.SYNC).text(ROOT), "Sync")

    async def get_many(self, paths: Sequence[str]) -> list[Znode | None]:
        return await self._multi_read(OpCode.GET_DATA, "Read", paths)

    async def children_many(self, paths: Sequence[str]) -> list[list[str] | None]:
        return await self._multi_read(OpCode.GET_CHILDREN, "List", paths)

    async def _multi_read(self, kind: OpCode, verb: str, paths: Sequence[str]) -> list[Any]:
        results: list[Any] = []
        for first in range(0, len(paths), READS_PER_REQUEST):
            window, body = paths[first : first + READS_PER_REQUEST], request(OpCode.MULTI_READ)
            for path in window:
                body.i32(kind).flag(False).i32(-1).text(path).flag(False)
            label = f"{verb} {len(window)} znode{'s' * (len(window) > 1)}"
            response = await _round_trip(body.i32(-1).flag(True).i32(-1), label)
            results += [_result(response, path) for path in window]
        return results


def _result(response: Reader, path: str) -> Znode | list[str] | None:
    kind, _done, error = response.i32(), response.flag(), response.i32()
    if error:
        response.i32()
        return None
    return Znode(path, response.buffer(), response.stat()) if kind == OpCode.GET_DATA else response.texts()


class Controller(Candidate):
    """A candidate that loads the metadata when it is elected, and reports the cost as a `Takeover`.

    It has an image only while it is active.
    """

    def __init__(self, name: str, start_ms: int) -> None:
        super().__init__(name, start_ms)
        self.image = MetadataImage.EMPTY
        self.requests = self.bytes_read = 0
        self._now_ms = self._elected_ms = 0

    def step(self, event: Event, now_ms: int) -> Effects:
        self._now_ms = now_ms
        if isinstance(event, Received) and isinstance(event.message, Packet) and event.message.label != PING:
            self.bytes_read += len(event.message.data)
        return super().step(event, now_ms)

    def on_disconnected(self, effects: Effects) -> None:
        super().on_disconnected(effects)
        self.image = MetadataImage.EMPTY

    def on_elected(self, effects: Effects) -> None:
        super().on_elected(effects)
        self.requests, self.bytes_read, self._elected_ms = 0, 0, self._now_ms
        self._continue_reading(read_tree(cast(ZooKeeper, _Reads())), None, effects)

    def _continue_reading(
        self, reading: Coroutine[Any, Any, Tree], response: Reader | None, effects: Effects
    ) -> None:
        try:
            body, label = reading.send(response)
        except StopIteration as finished:
            self._activate(finished.value, effects)
        else:
            self.requests += 1
            self.send_request(body, label, partial(self._on_read, reading), effects)

    def _on_read(self, reading: Coroutine[Any, Any, Tree], response: Reader | None, effects: Effects) -> None:
        if response is None:  # the session has expired
            self.on_disconnected(effects)
        else:
            self._continue_reading(reading, response, effects)

    def _activate(self, tree: Tree, effects: Effects) -> None:
        self.image = load(
            tree,
            metadata_version=DEFAULT_METADATA_VERSION,
            epoch=self.token,
            wall_ms=self._now_ms,
            delete_topics=True,
            rng=random.Random(0),
        ).image
        partitions = self.image.topics.partition_count
        effects.notes.append(f"is active: it has read {len(tree):,} znodes with {partitions:,} partitions")
        effects.results.append(
            Takeover(
                node=self._name,
                partitions=partitions,
                requests=self.requests,
                bytes_read=self.bytes_read,
                took_ms=self._now_ms - self._elected_ms,
            )
        )


class ZooKeeperFailover(ZooKeeperElection):
    """A model of three controllers and a ZooKeeper with the topics of `image`. The option is `round_trip_ms`."""

    def __init__(self, seed: int, options: Options, image: MetadataImage) -> None:
        self.znodes = znodes_of(image)
        self.takeovers: list[Takeover] = []
        self._image = image
        one_way_ms = options["round_trip_ms"] // 2
        super().__init__(
            seed, {"candidates": 3}, WorldOptions(delay_ms=(one_way_ms, one_way_ms), flush_ms=(0, 0))
        )

    def new_candidate(self, name: str, start_ms: int) -> Controller:
        return Controller(name, start_ms)

    def observe(self, host: Host[Part], effects: Effects) -> None:
        super().observe(host, effects)
        for result in effects.results:
            if isinstance(result, Takeover):
                self.takeovers.append(result)
                is_complete = _leaders(cast(Controller, host.process).image) == _leaders(self._image)
                check(is_complete, f"{host.name} is active without knowing the leader of each partition")

    def view(self, host: Host[Part]) -> NodeView:
        part = host.process
        if not isinstance(part, Controller):
            return attrs.evolve(
                super().view(host), badge=f"{self._image.topics.partition_count:,} partitions"
            )
        count = part.image.topics.partition_count
        view = NodeView(
            host.name,
            "standby",
            badge=f"{count:,} partitions",
            note=f"It has {count:,} partitions in memory.",
        )
        if count:
            return attrs.evolve(view, role="active", look="leader")
        if part.token:
            note = f"It is at request {part.requests}, and has read {part.bytes_read:,} bytes."
            return attrs.evolve(view, role="loading", look="candidate", note=note)
        return view

    def scene(self) -> Scene:
        nodes = self.views()
        active = " and ".join(node.name for node in nodes if node.role == "active")
        summary = f"Active controller: {active}." if active else "No controller is active."
        summary += "".join(
            f" {node.name} is loading. {node.note}" for node in nodes if node.role == "loading"
        )
        return Scene(
            nodes, summary, cut=self.cut, tables=takeover_table(self.takeovers), links=self.links_to("zk")
        )


def _leaders(image: MetadataImage) -> dict[str, list[int]]:
    return {topic.name: [partition.leader for _, partition in topic.partitions()] for topic in image.topics}
