"""Generates, from a seed, the cluster size and fault rates of a simulation in which the controller fences crashed
brokers before their sessions expire.
"""

import random

from quorate.sim.options import WorldOptions


def generate_failover(seed: int) -> WorldOptions:
    """Generates a cluster whose ordinary faults are rare enough for its ISRs to recover between them."""
    rng = random.Random(f"failover {seed}")

    def sometimes() -> int | None:
        return rng.choice([None, None, 6_000, 20_000])

    return WorldOptions(
        has_early_fencing=True,
        voters=rng.choice([1, 3]),
        brokers=rng.choice([3, 3, 4]),
        clients=1,
        think_ms=1_500,
        shuffle_ties=True,
        delay_ms=(1, rng.choice([1, 5, 30])),
        loss=rng.choice([0.0, 0.0, 0.01]),
        flush_ms=(0, rng.choice([1, 20])),
        heartbeat_ms=400,
        session_ms=3_000,
        idle_ms=rng.choice([0, 0, 1_000]),
        eligible_leaders=rng.random() < 0.5,
        small_batches=rng.random() < 0.5,
        partitions_per_slice=rng.choice([1, 2, 2_000]),
        long_request_cost=rng.choice([1, 1_000]),
        crash_every_ms=sometimes(),
        crash_all=rng.choice([0.0, 0.3]),
        reset_every_ms=sometimes(),
        partition_every_ms=sometimes(),
        pause_every_ms=sometimes(),
        stop_every_ms=sometimes(),
        resign_every_ms=sometimes(),
        snapshot_every_ms=sometimes(),
    )
