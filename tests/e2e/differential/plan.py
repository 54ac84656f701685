"""What a seed decides before the first request: the cluster's shape, and the settings of both controllers.

Time passes in ticks. A tick moves both controllers' clocks by ten hours, and every timer is set in parts of a tick.
So a timer fires only when the history wants it to, however slow the machine is.
"""

import random
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.records.features import DEFAULT_METADATA_VERSION, METADATA_VERSIONS

TICK_MS: Final = 36_000_000
SESSION_TICKS: Final = 4
"""A silent broker is fenced at the fourth tick after its last heartbeat."""
CONTROLLER_ID: Final = 1
NEWEST_LEVEL: Final = max(METADATA_VERSIONS)
_LEVEL_OF_4_0: Final = 25
_BROKER_IDS: Final = (0, 2, 3, 255, 256, 1001, 65536, 2**31 - 1)
_RACKS: Final = ("---", "abc", "aabb", "aabbc", "aab--", "aaabbcc", "--------")
"""A letter for each broker's rack, or a dash for none."""


@attrs.frozen(kw_only=True)
class Plan:
    seed: int
    is_kafka_3: bool
    level: int
    """The metadata.version at the start. A history that starts at the default stays there."""
    racks: Mapping[int, str | None]
    """By broker."""
    has_small_slices: bool
    """Our controller then splits the work on a few dozen partitions as it otherwise does on thousands."""
    balances_leaders: bool
    has_policies: bool
    settings: Mapping[str, str]


def fresh_seed() -> int:
    return random.SystemRandom().randrange(2**31)


def draw_plan(seed: int, *, is_kafka_3: bool = False) -> Plan:
    rng = random.Random(f"plan {seed}")
    letters = _RACKS[seed % len(_RACKS)]
    ids = rng.sample(_BROKER_IDS, len(letters))
    later_level = _LEVEL_OF_4_0 if seed % 8 == 7 else NEWEST_LEVEL
    balances_leaders = seed % 3 == 2
    return Plan(
        seed=seed,
        is_kafka_3=is_kafka_3,
        level=DEFAULT_METADATA_VERSION if is_kafka_3 or seed % 2 == 0 else later_level,
        racks={id: None if letter == "-" else letter for id, letter in zip(ids, letters, strict=True)},
        # Never with the balancing, which would share records with unfinished slices, and so change the epochs.
        has_small_slices=seed % 3 == 1,
        balances_leaders=balances_leaders,
        has_policies=rng.random() < 0.5,
        settings=_settings(rng, balances_leaders=balances_leaders),
    )


def _settings(rng: random.Random, *, balances_leaders: bool) -> dict[str, str]:
    settings = {
        # Within a tick, Kafka runs its timers in the order of these fractions, which is our controller's order.
        "broker.session.timeout.ms": int((SESSION_TICKS - 0.75) * TICK_MS),
        "quorate.early.fencing.enable": "false",  # Kafka has none, and the brokers do not own their ports
        "unclean.leader.election.interval.ms": int(0.6 * TICK_MS),
        "leader.imbalance.check.interval.seconds": int(0.8 * TICK_MS / 1000),
        "delegation.token.expiry.check.interval.ms": int(0.9 * TICK_MS),
        "auto.leader.rebalance.enable": str(balances_leaders).lower(),
        "connections.max.idle.ms": 100_000 * TICK_MS,
        "metadata.max.idle.interval.ms": 0,
        "metadata.log.max.snapshot.interval.ms": 0,
        "min.insync.replicas": 1,  # without it, only Kafka stores a value when it bootstraps
        "num.partitions": rng.choice((1, 3)),
        "default.replication.factor": rng.choice((1, 3)),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin;User:hasty",
    }
    if rng.random() < 0.85:
        settings["delegation.token.secret.key"] = "test"
    return {key: str(value) for key, value in settings.items()}
