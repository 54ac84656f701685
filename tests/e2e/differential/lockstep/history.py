"""Draws a cluster from a seed, and takes it through random steps."""

import contextlib
import random
import traceback
from typing import Final

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.features import (
    ELR_SINCE,
    ELR_VERSION,
    METADATA_VERSION,
    SUPPORTED,
    format_records,
)
from tests.e2e.differential.lockstep import broker_steps, operator_steps
from tests.e2e.differential.lockstep.cluster import Broker, Cluster, new_id
from tests.e2e.differential.lockstep.decision import State
from tests.e2e.differential.lockstep.oracle import Oracle
from tests.e2e.differential.lockstep.pair import Pair
from tests.e2e.differential.lockstep.stepped import Quorum, without_pauses
from tests.e2e.differential.lockstep.tally import Tally
from tests.e2e.differential.messages import MIN_ISR, UNCLEAN
from tests.e2e.differential.world import NotNow

LEVELS: Final = range(SUPPORTED[METADATA_VERSION].lowest, SUPPORTED[METADATA_VERSION].highest + 1)
_WEIGHTS: Final = broker_steps.STEPS | operator_steps.STEPS
_DRAWN_STEPS: Final = 250
_BROKER_IDS: Final = (0, 1, 2, 3, 4, 5, 17, 1001)
"""Kafka's hash sets do not keep 17 and 1001 in order."""


def run_history(seed: int, oracle: Oracle) -> Tally:
    tally = Tally()
    cluster = _draw_cluster(seed, oracle, tally)
    opening = [*[broker_steps.start] * len(cluster.brokers), *[operator_steps.create_topic] * 3]
    drawn = cluster.rng.choices([*_WEIGHTS], [*_WEIGHTS.values()], k=_DRAWN_STEPS)
    tally.begin_history(seed, cluster.image.features.metadata_version, is_mixed=cluster.pair.quorum.is_mixed)
    try:
        with without_pauses():
            cluster.pair.fail_over(from_snapshot=True)
            for step in opening + drawn:
                with contextlib.suppress(NotNow):
                    step(cluster)
    except Exception:  # noqa: BLE001 - the run reports it with its seed, and goes on
        tally.note_unexplained("the history failed", traceback.format_exc())
    return tally


def _draw_cluster(seed: int, oracle: Oracle, tally: Tally) -> Cluster:
    rng = random.Random(seed)
    quorum = Quorum(
        settings=rng.choice(({}, {}, {}, {MIN_ISR: "2"}, {MIN_ISR: "2"}, {UNCLEAN: "true"})),
        is_mixed=rng.random() < 0.4,
        partitions_per_slice=rng.choice((2_000, 2_000, 3)),
        fences_early=rng.random() < 0.3,
    )
    has_several_disks = rng.random() < 0.5
    brokers = {
        id: Broker(id, [new_id(rng) for _ in range(rng.randint(1, 3) if has_several_disks else 1)])
        for id in rng.sample(_BROKER_IDS, rng.randint(3, 5))
    }
    pair = Pair(
        quorum=quorum,
        oracle=oracle,
        tally=tally,
        rng=rng,
        kafkas_share=rng.choice((0, 0.5, 1)),
        port_state=lambda id: brokers[id].port,
        state=_first_state(seed, rng, quorum),
    )
    return Cluster(
        rng=rng,
        pair=pair,
        brokers=brokers,
        has_several_disks=has_several_disks,
        # The other voter of a mixed quorum is not registered, which blocks upgrades.
        changes_features=rng.random() < 0.4 and not quorum.is_mixed,
        has_marks=rng.random() < 0.2,
    )


def _first_state(seed: int, rng: random.Random, quorum: Quorum) -> State:
    """Consecutive seeds go through all levels, and take the oldest and the newest more often."""
    levels = [*LEVELS, *[LEVELS[0], LEVELS[-1]] * 3]
    level = levels[seed % len(levels)]
    has_elr = level >= ELR_SINCE and rng.random() < 0.85
    records = [*format_records(level, {ELR_VERSION: int(has_elr)})]
    if has_elr:
        value = quorum.settings.get(MIN_ISR, "1")
        records.append(
            ConfigRecord(resource_type=int(ResourceType.BROKER), resource_name="", name=MIN_ISR, value=value)
        )
    return State(MetadataImage.EMPTY).after(records, 0)
