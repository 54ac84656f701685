"""What a seed says of a cluster in ZooKeeper mode: its release, its past, and how its move goes (pure).

The traits are dealt from shuffled decks, so every twelve seeds from a multiple of twelve have all of them.
"""

import enum
import functools
import random
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import attrs

from tests.e2e.drawn_runs import deal

RELEASES: Final = ("2.0.1", "2.4.1", "2.8.2", "3.2.3", "3.6.2", "3.9.2")
KAFKA_3: Final = "3.9.2"
KAFKA_4: Final = "4.4.0"
USERS: Final = ("alice", "bob", "carol")
FIRST_PASSWORD: Final = "first"
SCRAM: Final = "SCRAM-SHA-256"
PLAIN: Final = "PLAIN"

_DAY_MS: Final = 86_400_000
_OF_BROKERS: Final = {
    "compression.type": ("gzip", "lz4", "uncompressed"),
    "log.cleaner.delete.retention.ms": ("3600000", "172800000"),
    "log.cleaner.min.cleanable.ratio": ("0.1", "0.9"),
    "log.cleaner.min.compaction.lag.ms": ("1000", "600000"),
    "log.index.interval.bytes": ("1024", "8192"),
    "log.message.timestamp.difference.max.ms": (str(100 * _DAY_MS), str(200 * _DAY_MS)),
    "log.message.timestamp.type": ("CreateTime", "LogAppendTime"),
    "log.retention.bytes": ("-1", "5000000000"),
    "log.roll.ms": (str(_DAY_MS), str(90 * _DAY_MS)),
    "log.segment.bytes": ("2000000", "50000000"),
    "log.segment.delete.delay.ms": ("1000", "30000"),
    "message.max.bytes": ("500000", "1500000"),
}
"""Keys that may be static or dynamic."""
_STATIC: Final = {
    "auto.create.topics.enable": ("false",),
    "auto.leader.rebalance.enable": ("false",),
    "default.replication.factor": ("2",),
    "num.partitions": ("2", "5"),
    "offsets.retention.minutes": ("20160",),
    "replica.lag.time.max.ms": ("45000",),
}
_OF_TOPICS: Final = {
    "compression.type": ("gzip", "producer"),
    "max.message.bytes": ("200000", "900000"),
    "message.timestamp.difference.max.ms": (str(300 * _DAY_MS),),
    "retention.bytes": ("-1", "900000000"),
    "segment.bytes": ("1048576", "30000000"),
    "segment.ms": (str(2 * _DAY_MS),),
}
THREADS: Final = {"num.replica.fetchers": 1, "num.io.threads": 2, "num.network.threads": 1}
"""In the file. A dynamic change may at most double them."""


class Security(enum.StrEnum):
    """Between brokers. Users always log in, with TLS if the brokers have it."""

    NONE = "no login between brokers"
    PLAIN = "PLAIN between brokers"
    SCRAM_TLS = "TLS with SCRAM"
    MUTUAL_TLS = "mutual TLS"


class WayBack(enum.StrEnum):
    NONE = "stays"
    BEFORE_START = "back before the start, then a second attempt"
    AFTER_START = "back after the start"


class Mishap(enum.StrEnum):
    """It befalls the last broker."""

    NONE = ""
    FORGOTTEN = "a forgotten broker"
    LOST = "a lost broker"
    UNPREPARED = "a broker started unprepared"


class Change(NamedTuple):
    """Of a dynamic config. `name` is empty for the default of all brokers, and `value` None for a deletion."""

    kind: str
    name: str
    key: str
    value: str | None


class Password(NamedTuple):
    """A user's next password; None revokes the login."""

    mechanism: str
    user: str
    password: str | None


class Acl(NamedTuple):
    permission: str
    user: str
    operation: str
    resource: str
    pattern: str
    name: str


@attrs.frozen(kw_only=True)
class Drawn:
    seed: int
    release: str
    target: str
    controllers_of: str
    controllers: int
    security: Security
    is_killed: bool
    has_laggard: bool
    """The last broker stops early, and misses messages and commits."""
    way_back: WayBack
    mishap: Mishap
    static: Mapping[str, str]
    kept_by: str
    """What keeps the messages that are a month old."""
    history: Sequence[Change]
    has_dynamic_listener: bool
    passwords: Sequence[Password]
    acls: Sequence[Acl] | None
    """None: the cluster has no authorizer."""
    has_transactions: bool
    orders: int
    deleted_orders: int

    @property
    def brokers(self) -> tuple[int, ...]:
        return _brokers(self.mishap)

    @property
    def has_tls(self) -> bool:
        return self.security in (Security.SCRAM_TLS, Security.MUTUAL_TLS)

    @property
    def opens_deletion(self) -> bool:
        """Everybody has all rights on the cluster. Only in KRaft mode do they include the deletion of any topic."""
        has_acl = any(one.resource == "CLUSTER" for one in self.acls or ())
        return "allow.everyone.if.no.acl.found" in self.static and not has_acl

    @property
    def returns_to(self) -> str:
        """After a start, as the runbook has it."""
        oldest = (2, 3, 0) if self.target == KAFKA_3 else (3, 4, 1)
        return self.release if numbers(self.release) >= oldest else KAFKA_3

    def logins(self) -> dict[Password, bool]:
        """Every password that was ever valid, and whether it still is."""
        ever = [Password(one, user, FIRST_PASSWORD) for one in (SCRAM, PLAIN) for user in USERS]
        ever += self.passwords
        last = {one[:2]: one for one in ever}
        return {one: last[one[:2]] == one for one in ever if one.password is not None}

    def text(self) -> str:
        revoked = sum(not valid for valid in self.logins().values())
        parts = (
            f"{self.release} to {self.target} on {self.controllers} of {self.controllers_of.title()}'s controllers",
            self.security,
            "killed" * self.is_killed,
            "a lagging replica" * self.has_laggard,
            self.mishap,
            f"old messages kept by {self.kept_by}",
            f"{len(self.history)} config changes",
            "a dynamic listener" * self.has_dynamic_listener,
            f"{revoked} revoked passwords",
            "no authorizer" if self.acls is None else f"{len(self.acls)} ACLs",
            "transactions" * self.has_transactions,
            self.way_back + f" to {self.returns_to}" * (self.way_back is WayBack.AFTER_START),
        )
        return "; ".join(filter(None, parts))


def numbers(release: str) -> tuple[int, ...]:
    return tuple(map(int, release.split(".")))


def draw(seed: int) -> Drawn:
    dealt = functools.partial(deal, seed)
    rng = random.Random(seed)
    release, mishap = dealt("release", RELEASES), dealt("mishap", [*Mishap, Mishap.NONE, Mishap.NONE])
    is_killed = dealt("killed", (True, False, False))
    has_laggard = dealt("laggard", (True, False)) and mishap is not Mishap.LOST
    has_authorizer = dealt("authorizer", [False, *[True] * 5])
    kept_by = dealt("retention", ("a dynamic default", "each broker's config", "the file", "the topic"))
    static = _static(rng, release, has_authorizer)
    if not (is_killed or has_laggard or mishap) and rng.random() < 0.5:  # else `convert` rightly blocks it
        static["unclean.leader.election.enable"] = "true"
    static["log.retention.hours"] = "2400" if kept_by == "the file" else rng.choice(("24", "168"))
    if kept_by == "the file" and numbers(release) < (
        3,
        7,
        2,
    ):  # a dynamic change drops the hours (KAFKA-17584)
        static["log.retention.ms"] = str(100 * _DAY_MS)
    history = (*_retention(rng, kept_by, _brokers(mishap)), *_history(rng, _brokers(mishap)))
    passwords = tuple(_passwords(rng))
    if numbers(release) >= (3, 0) and any(one.mechanism == PLAIN for one in passwords):
        # Kafka 3.6 rejects this default on a listener with dynamic users: "Configs cannot be updated dynamically".
        first = str(_brokers(mishap)[0])
        history = tuple(
            one._replace(name=first) if (one.name, one.key) == ("", "num.network.threads") else one
            for one in history
        )
    return Drawn(
        seed=seed,
        release=release,
        target=dealt("target", (KAFKA_4, KAFKA_4, KAFKA_3)),
        controllers_of=dealt("controllers of", ("quorate", "quorate", "kafka")),
        controllers=dealt("controllers", (1, 1, 3)),
        security=dealt("security", list(Security)),
        is_killed=is_killed,
        has_laggard=has_laggard,
        way_back=dealt("way back", [*WayBack, WayBack.AFTER_START, WayBack.NONE, WayBack.NONE]),
        mishap=mishap,
        static=static,
        kept_by=kept_by,
        history=history,
        has_dynamic_listener=dealt("listener", (True, False, False, False)),
        passwords=passwords,
        acls=tuple(_acls(rng)) if has_authorizer else None,
        has_transactions=rng.random() < 0.5,
        orders=rng.randrange(300, 900),
        deleted_orders=rng.randrange(1, 40),
    )


def _brokers(mishap: Mishap) -> tuple[int, ...]:
    return (1, 2, 3) if mishap is Mishap.LOST else (1, 2)


def _static(rng: random.Random, release: str, has_authorizer: bool) -> dict[str, str]:
    keys = {**_OF_BROKERS, **_STATIC}
    if has_authorizer:
        keys["allow.everyone.if.no.acl.found"] = ("true",)
    if numbers(release) >= (2, 1):  # earlier brokers let such a deletion time out
        keys["delete.topic.enable"] = ("false",)
    keys["inter.broker.protocol.version"] = (release.rpartition(".")[0],)
    return {key: rng.choice(values) for key, values in keys.items() if rng.random() < 0.35}


def _retention(rng: random.Random, kept_by: str, brokers: Sequence[int]) -> Iterator[Change]:
    long = rng.choice(("-1", str(365 * _DAY_MS)))
    if kept_by == "the topic":
        yield Change("topic", "archive", "retention.ms", long)
    elif kept_by != "the file":
        yield Change("broker", "", "log.retention.ms", str(3 * _DAY_MS))
        for name in ("",) if kept_by == "a dynamic default" else map(str, brokers):
            yield Change("broker", name, "log.retention.ms", long)


def _history(rng: random.Random, brokers: Sequence[int]) -> Iterator[Change]:
    names = ("", "", *map(str, brokers))
    for key in rng.sample(sorted(THREADS), rng.randint(1, 2)):
        name = rng.choice(names)
        yield from (Change("broker", name, key, str(THREADS[key] * times)) for times in (2, 4))
    made: list[Change] = []
    for _ in range(rng.randint(4, 10)):
        if made and rng.random() < 0.4:
            kind, name, key, _ = rng.choice(made)
            values = (None, *(_OF_TOPICS if kind == "topic" else _OF_BROKERS)[key])
        elif rng.random() < 0.3:
            kind, name, key = "topic", rng.choice(("orders", "alone")), rng.choice(sorted(_OF_TOPICS))
            values = _OF_TOPICS[key]
        else:
            kind, name, key = "broker", rng.choice(names), rng.choice(sorted(_OF_BROKERS))
            values = _OF_BROKERS[key]
        made.append(Change(kind, name, key, rng.choice(values)))
    yield from made
    if any(one.kind == "broker" and one.value is None for one in made):
        # Kafka 2.0 keeps a deleted value until its next change or start. Only its memory has it, so it cannot move.
        yield Change("broker", "", "log.index.size.max.bytes", "5000000")


def _passwords(rng: random.Random) -> Iterator[Password]:
    """The first user is never revoked."""
    for mechanism in (SCRAM, PLAIN):
        if mechanism == SCRAM or rng.random() < 0.75:
            yield Password(mechanism, rng.choice(USERS), "second")
            yield Password(mechanism, rng.choice(USERS[1:]), None)
            if rng.random() < 0.4:
                yield Password(mechanism, rng.choice(USERS), "third")


def _acls(rng: random.Random) -> Iterator[Acl]:
    """None allows a deletion, so that users can try one."""
    yield Acl("ALLOW", USERS[0], "READ", "TOPIC", "LITERAL", "orders")
    yield Acl("ALLOW", rng.choice(USERS), "WRITE", "TOPIC", "LITERAL", "scratch")
    rights = [
        ("READ", "TOPIC", "PREFIXED", "arch"),  # Kafka 2.0 ignores a prefix of one letter
        ("READ", "TOPIC", "LITERAL", "*"),
        ("READ", "TOPIC", "LITERAL", "archive"),
        ("READ", "GROUP", "LITERAL", "readers"),
        ("WRITE", "TOPIC", "PREFIXED", "scr"),
        ("CREATE", "TOPIC", "PREFIXED", "new"),
        ("ALTER", "TOPIC", "LITERAL", "scratch"),
        ("ALTER_CONFIGS", "TOPIC", "LITERAL", "scratch"),
        ("ALTER", "CLUSTER", "LITERAL", "kafka-cluster"),
    ]
    for right in rng.sample(rights, rng.randint(2, 6)):
        yield Acl("ALLOW", rng.choice((*USERS, "*")), *right)
        if rng.random() < 0.3:
            yield Acl("DENY", rng.choice(USERS), *right)
