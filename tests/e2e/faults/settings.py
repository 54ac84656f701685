"""The settings of a fault run, drawn from its seed, with weight on the edges of each range.

The legal range of a key is read from the product's declaration. A run keeps its settings from start to end, and must
make progress, so some keys have a narrower working range: no election ends within a timeout of 1 ms, and none begins
within one of 24 days. The fault `reconfigure` draws these keys from the whole legal range, for a while.
"""

import contextlib
import functools
import json
import math
import random
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.local.cluster_files import NodeFiles
from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.validators import InRange
from quorate.server.config.settings import settings_of
from quorate.server.config.timeouts import MIN_IDLE_INTERVAL_MS
from tests.e2e.disks import MEBIBYTE

Values = Mapping[str, int]

_LARGEST: Final = {ConfigType.INT: 2**31 - 1, ConfigType.LONG: 2**63 - 1}
_CONFIGS: Final = {"controller": ControllerConfig, "broker": BrokerConfig}

SEGMENT_BYTES: Final = "metadata.log.segment.bytes"
SEGMENT_MS: Final = "metadata.log.segment.ms"
SNAPSHOT_BYTES: Final = "metadata.log.max.record.bytes.between.snapshots"
SNAPSHOT_MS: Final = "metadata.log.max.snapshot.interval.ms"
RETENTION_BYTES: Final = "metadata.max.retention.bytes"
RETENTION_MS: Final = "metadata.max.retention.ms"
FETCH_TIMEOUT_MS: Final = "controller.quorum.fetch.timeout.ms"


@attrs.frozen
class Key:
    """A numeric key, and where its values matter within a run of minutes."""

    name: str
    noticeable: int
    """Values between the edges are drawn up to this one."""
    least: int | None = None
    most: int | None = None
    """The working range; None: the legal edge works."""
    off: int | None = None
    """A value below the working range that turns the feature off."""
    is_shared: bool = False
    """Whether all nodes get one value."""


def _timeout(name: str, least: int, most: int) -> Key:
    return Key(name, most, least, most, is_shared=True)


KEYS: Final = (
    Key(SEGMENT_BYTES, 16 * MEBIBYTE),
    Key(SEGMENT_MS, 30_000),
    Key(SNAPSHOT_BYTES, 4 * MEBIBYTE),
    Key(SNAPSHOT_MS, 30_000),
    Key(RETENTION_BYTES, 32 * MEBIBYTE),
    Key(RETENTION_MS, 60_000),
    Key("controller.quorum.fetch.max.bytes", 16 * MEBIBYTE),
    Key("controller.quorum.fetch.snapshot.max.bytes", 16 * MEBIBYTE, least=16_384),
    Key("quorate.max.frame.bytes", 16 * MEBIBYTE),
    Key("quorate.max.unread.bytes", 64 * MEBIBYTE),
    Key("quorate.max.in.flight.requests.per.connection", 256),
    Key("quorate.max.records.per.operation", 10_000, least=16),
    Key("quorate.max.parked.requests", 100),
    Key("quorate.max.queued.requests", 100),
    Key("quorate.max.connections", 2_000, least=100),
    Key("max.connection.creation.rate", 1_000, least=200),
    Key("socket.listen.backlog.size", 1_000, least=16),
    Key("connections.max.idle.ms", 60_000, least=1_000, off=-1),
    Key("quorate.slow.flush.ms", 1_000),
    Key("metadata.max.idle.interval.ms", 2_000, least=MIN_IDLE_INTERVAL_MS, off=0),
    Key("leader.imbalance.check.interval.seconds", 30),
    Key("unclean.leader.election.interval.ms", 30_000),
    _timeout("controller.quorum.election.timeout.ms", 250, 3_000),
    _timeout("controller.quorum.election.backoff.max.ms", 1, 3_000),
    _timeout(FETCH_TIMEOUT_MS, 500, 5_000),
    _timeout("controller.quorum.request.timeout.ms", 500, 10_000),
    _timeout("controller.quorum.retry.backoff.ms", 0, 250),
    _timeout("broker.heartbeat.interval.ms", 20, 1_000),
    _timeout("broker.session.timeout.ms", 2_000, 12_000),
)


@attrs.frozen(kw_only=True)
class Drawn:
    """The settings that a seed gives a cluster."""

    nodes: Mapping[str, Values] = attrs.field(factory=dict)
    """By the name of the node."""
    open_files: int | None = None
    """The limit of every node."""
    long_topics: int = 0
    """How many topics with long values are created. 128 of them exceed the largest batch."""

    def lines(self) -> Iterator[str]:
        yield f"limit of open files: {self.open_files or 'not set'}; topics with long values: {self.long_topics}"
        yield from (f"{name}: {words(values)}" for name, values in self.nodes.items())


@functools.cache
def legal_range(role: str, name: str) -> tuple[int, int] | None:
    """The least and the largest value that a node accepts; None: this role has no such key."""
    for _, declared in settings_of(_CONFIGS[role]):
        if declared.key == name:
            largest = _LARGEST[declared.definition.type]
            allowed = declared.definition.validator or InRange()
            return -largest - 1 if allowed.min is None else int(allowed.min), int(allowed.max or largest)
    return None


def draw(rng: random.Random, roles: Mapping[str, str], *, on_small_disks: set[str], deletes: bool) -> Drawn:
    """Settings for a whole run. `roles`: by the name of the node. `deletes`: whether retention may delete the log."""
    shared = {key.name: _value(rng, key, key.least, key.most) for key in KEYS if key.is_shared}
    nodes = {}
    for name, role in roles.items():
        values = {}
        for key in KEYS:
            if (legal := legal_range(role, key.name)) is not None:
                least, most = key.least or legal[0], key.most or legal[1]
                values[key.name] = shared[key.name] if key.is_shared else _value(rng, key, least, most)
        if not deletes:
            values |= {RETENTION_BYTES: -1, RETENTION_MS: -1}
        nodes[name] = _fitted(values, is_small=name in on_small_disks)
    return Drawn(nodes=nodes, open_files=rng.choice((256, 512, 1024)), long_topics=rng.choice((0, 10, 140)))


def draw_any(rng: random.Random, role: str) -> Values:
    """Values from the whole legal range for about a third of the keys that have a narrower working range."""
    narrowed = [key for key in KEYS if key.least is not None and legal_range(role, key.name) is not None]
    chosen = [key for key in narrowed if rng.random() < 1 / 3]
    return {key.name: _value(rng, key, *legal_range(role, key.name)) for key in chosen}


def _value(rng: random.Random, key: Key, least: int, most: int) -> int:
    """Half of the values are edges. The others are spread evenly over the orders of magnitude."""
    chance = rng.random()
    if chance < 0.35:
        return rng.choice([least, *(one for one in (-1, 0, 1) if least < one or one == key.off)])
    if chance < 0.5:
        return most
    low, high = max(least, 1), min(most, key.noticeable)
    return min(high, max(low, round(math.exp(rng.uniform(math.log(low), math.log(high))))))


def _fitted(values: dict[str, int], *, is_small: bool) -> dict[str, int]:
    """Keeps a node from filling its disk: one that deletes little must not write a snapshot after every record."""
    if is_small:
        values[SEGMENT_BYTES] = min(values[SEGMENT_BYTES], 8 * MEBIBYTE)
        values[SNAPSHOT_BYTES] = min(values[SNAPSHOT_BYTES], 4 * MEBIBYTE)
        if values[RETENTION_BYTES] > 16 * MEBIBYTE or values[RETENTION_BYTES] < 0 <= values[RETENTION_MS]:
            values[RETENTION_BYTES] = 16 * MEBIBYTE
    if not (0 <= values[RETENTION_BYTES] <= 32 * MEBIBYTE or 0 <= values[RETENTION_MS] <= 60_000):
        values[SNAPSHOT_BYTES] = max(values[SNAPSHOT_BYTES], 4 * MEBIBYTE)
        values[SNAPSHOT_MS] = values[SNAPSHOT_MS] and max(values[SNAPSHOT_MS], 30_000)
    return values


def words(values: Values) -> str:
    return " ".join(f"{key}={value}" for key, value in values.items())


def configure(node: NodeFiles, values: Mapping[str, object]) -> None:
    """Sets keys in the file of a node."""
    lines = [
        line
        for line in node.config.read_text().splitlines()
        if line.partition(" = ")[0].strip('"') not in values
    ]
    lines += [f"{json.dumps(key)} = {json.dumps(str(value))}" for key, value in values.items()]
    node.config.write_text("\n".join(lines) + "\n")


@contextlib.contextmanager
def overridden(values: Mapping[NodeFiles, Values]) -> Iterator[None]:
    """Within the block the files of these nodes have these values."""
    before = {node: node.config.read_text() for node in values}
    try:
        for node, own in values.items():
            configure(node, own)
        yield
    finally:
        for node, text in before.items():
            node.config.write_text(text)
