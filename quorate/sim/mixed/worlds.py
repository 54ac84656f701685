"""Generates, from a seed, the cluster and fault options for three kinds of simulation: quorums that mix Quorate and
Kafka controllers, static quorums, and quorums whose voters have different configurations.
"""

import random

import attrs

from quorate.sim import options
from quorate.sim.options import WorldOptions


def generate_mixed(seed: int) -> WorldOptions:
    """Generates a whole cluster in which a broker's partitions take several slices, and brokers are fenced often.

    A third of them end with a lasting loss of voters, so no other fault may have cost one by then.
    """
    rng = random.Random(f"mixed {seed}")
    base_options = options.generate_whole(seed)
    voters = rng.choice([3, 3, 3, 5])
    mixed = attrs.evolve(
        base_options,
        voters=voters,
        is_mixed=True,
        kafka_voters=rng.randint(1, voters - 1),
        kafka_has_pre_vote=rng.random() < 0.6,
        eligible_leaders=rng.random() < 0.3,
        brokers_are_well=False,
        crash_every_ms=base_options.crash_every_ms or rng.choice([1000, 3000]),
        small_batches=True,
        partitions_per_slice=rng.choice([1, 1, 2]),
        space_every_ms=None,
        restore_every_ms=None,
        fitness_every_ms=random.Random(f"unfit {seed}").choice([None, 1000, 4000]),
    )
    if seed % 3 == 0:
        fault = "leader_dies" if seed % 2 else "one_fit_voter"
        return attrs.evolve(
            mixed, wipe_every_ms=None, rot_every_ms=None, members_every_ms=None, lasting_fault=fault
        )
    if seed % 3 == 1:
        return attrs.evolve(mixed, kafka_voters=rng.randint(0, 1), spares=2, members_every_ms=500)
    return mixed


def generate_static(seed: int) -> WorldOptions:
    """Generates a static quorum with swaps and lost disks. A third are whole clusters; the rest has more elections."""
    rng = random.Random(f"static {seed}")
    if seed % 3 == 0:
        base_options = generate_mixed(seed // 3)
    else:
        base_options = attrs.evolve(
            options.generate_bare(seed),
            voters=rng.choice([3, 3, 3, 4, 5]),
            observers=0,
            crash_every_ms=rng.choice([200, 500, 1500]),
            down_ms=(1, rng.choice([5, 300, 2000])),
            kafka_has_pre_vote=rng.random() < 0.5,
        )
    return attrs.evolve(
        base_options,
        is_mixed=True,
        is_static=True,
        kafka_voters=rng.randint(0, base_options.voters),
        swaps=rng.choice([0.2, 0.5, 1.0]),
        static_wipes=0.0 if base_options.lasting_fault else rng.choice([0.0, 0.2, 0.6]),
        spares=0,
        rivals=0,
        members_every_ms=None,
        move_every_ms=None,
        clone_every_ms=None,
        space_every_ms=None,
        wipe_every_ms=None,
        rot_every_ms=None,
    )


def generate_drift(seed: int) -> WorldOptions:
    """Generates a quiet cluster whose voters have random configurations. Half of them include Kafka voters."""
    rng = random.Random(f"drift {seed}")
    return WorldOptions(
        voters=rng.choice([3, 3, 5]),
        shuffle_ties=True,
        delay_ms=(1, rng.choice([1, 5, 30])),
        flush_ms=(0, rng.choice([1, 20])),
        propose_every_ms=None,
        brokers=1,
        clients=1,
        think_ms=500,
        topics=1,
        idle_ms=2000,
        crash_every_ms=rng.choice([None, 2000]),
        partition_every_ms=rng.choice([None, 3000]),
        is_mixed=True,
        kafka_voters=rng.choice([0, 0, 0, 1, 1, 2]),
        has_config_drift=True,
    )
