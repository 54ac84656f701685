"""Defines a simulation's options (cluster size, workload, limits and fault rates), and generates them from a seed
for each kind of simulation (swarm testing). It also applies and prints the `--without` and `--set` overrides.

A fault that is always on hides the bugs that need its absence. Each seed therefore selects which faults occur
and how often.
"""

import random
from collections.abc import Mapping
from typing import Any, Final

import attrs

from quorate.metadata.records.batching import SNAPSHOT_BATCH, BatchLimit
from quorate.raft.limits import ReplicaLimits

_NEVER: Final = 1 << 40


@attrs.frozen(kw_only=True)
class WorldOptions:
    """The cluster, workload and faults of a simulation.

    Times are simulated milliseconds. `*_every_ms` is a mean interval, or None for never.
    """

    voters: int = 3
    observers: int = 0
    """In a bare quorum, every second observer does not flush its log, like a broker."""
    shuffle_ties: bool = False
    """Whether events of the same millisecond run in random order."""
    ordered: bool = True
    """Messages between two nodes arrive in order, as over one connection."""
    delay_ms: tuple[int, int] = (1, 1)
    loss: float = 0.0
    duplicate: float = 0.0
    flush_ms: tuple[int, int] = (1, 1)
    flush_notice_ms: tuple[int, int] = (0, 0)
    """The delay between a flush and its notification. The node may truncate its log meanwhile."""
    propose_every_ms: int | None = 50
    crash_every_ms: int | None = None
    crash_inside: float = 0.0
    """The fraction of crashes that occur between two effects of one step."""
    crash_all: float = 0.0
    """The fraction of crashes that affect all nodes at once."""
    down_ms: tuple[int, int] = (10, 3000)
    reset_every_ms: int | None = None
    partition_every_ms: int | None = None
    partition_ms: tuple[int, int] = (100, 6000)
    pause_every_ms: int | None = None
    pause_ms: tuple[int, int] = (10, 5000)
    stop_every_ms: int | None = None
    """Graceful shutdowns. The node restarts after `down_ms`."""
    resign_every_ms: int | None = None
    move_leader_every_ms: int | None = None
    """The average interval at which an operator asks for another leader (`leader_moves`)."""
    space_every_ms: int | None = None
    snapshot_every_ms: int | None = None
    """The interval between time-based snapshots, over all nodes together. See also `snapshot_bytes`."""
    wipe_every_ms: int | None = None
    """A voter loses its disk and restarts with a new directory id. A majority always stays intact."""
    lasting_fault: str | None = None
    """The name of a fault in `minority`. It begins after the temporary faults have ended."""
    fetch_max_bytes: int = 8 * 1024 * 1024
    snapshot_max_bytes: int = 1024 * 1024

    # ---- limits: small values make a short run meet their edges ------------------------------------------
    small_slices: bool = False
    """A turn takes one event, applies one group of records, and serves one read."""
    slice_pause_ms: int = 0
    """The longest pause between two turns of a node that has work left."""
    records_at_once: int = ReplicaLimits().records_at_once
    bytes_per_read: int = ReplicaLimits().bytes_per_read
    far_behind_records: int = ReplicaLimits().far_behind_records
    snapshot_batch_records: int = SNAPSHOT_BATCH.max_records
    snapshot_batch_bytes: int = SNAPSHOT_BATCH.max_bytes
    snapshot_bytes: int = _NEVER
    """The size of the log after which a snapshot is due."""
    segment_bytes: int = 1
    retention_bytes: int = 3_000
    retention_ms: int = _NEVER
    flushes_inline: bool = False
    """A flush of 0 ms ends within its turn."""
    small_batches: bool = False
    """A controller's turn runs two operations at most, and its batches have two records unless they are atomic."""
    long_request_cost: int = _NEVER
    """With `small_batches`: a request that costs more runs in a worker."""
    partitions_per_slice: int = 2_000
    """With `small_batches`: how many of a broker's partitions one operation changes."""

    # ---- whole clusters: real controllers and brokers, with clients --------------------------------------
    brokers: int = 0
    """0 selects a bare quorum, with the small state machine of `machine`."""
    clients: int = 0
    think_ms: int = 50
    """A client's mean delay between two requests."""
    topics: int = 3
    """The number of topic names that the clients contend for."""
    patience_ms: tuple[int, int] = (300, 8000)
    """The range of the clients' request timeout."""
    heartbeat_ms: int = 2000
    session_ms: int = 9000
    idle_ms: int = 500
    """The interval of an idle controller's no-op records. 0 disables them."""
    laziness: float = 0.0
    """The fraction of turns that are delayed."""
    broker_dies: bool = False
    """At the end, a broker crashes permanently and the leader briefly. The broker must be fenced."""

    eligible_leaders: bool = False
    """The cluster is formatted with eligible leader replicas (KIP-966): an ISR may be empty."""
    has_early_fencing: bool = False
    """Controllers see the brokers' fetches, connections and ports (`failover`)."""
    brokers_are_well: bool = False
    """Faults affect only controllers, so no broker may be fenced."""

    # ---- ZooKeeper ensembles: real members, with clients ------------------------------------------------
    zookeeper_clients: int = 0
    """Above 0 every node is a member of an ensemble. `think_ms` and `small_batches` apply too."""
    zookeeper_timeout_ms: tuple[int, int] = (2000, 6000)
    """The range of the sessions' timeouts."""
    work_ms: int = 0
    """The time that a member spends on one change. Above 0, clients have the workloads of `ensemble.workloads`."""
    is_undisturbed: bool = False
    """There are no faults, so the invariants of `ensemble.timeliness` apply."""

    # ---- voters ------------------------------------------------------------------------------------------
    spares: int = 0
    """Controllers that start as observers."""
    members_every_ms: int | None = None
    """An operator requests a voter change."""
    restore_every_ms: int | None = None
    """The disk of a node that has never been a voter is backed up or restored."""

    # ---- mixed quorums (`mixed`) -------------------------------------------------------------------------
    is_mixed: bool = False
    """Whether the brokers behave like Kafka brokers. A controller with a new directory is then Kafka half the time."""
    kafka_voters: int = 0
    """The number of initial voters that behave like Kafka controllers."""
    kafka_has_pre_vote: bool = True
    """Whether the Kafka nodes support pre-vote. Kafka 3.9 does not."""
    is_static: bool = False
    swaps: float = 0.0
    static_wipes: float = 0.0
    """The fractions of a static voter's restarts in which it changes its kind, and in which it loses its disk."""
    fitness_every_ms: int | None = None
    """A Quorate controller starts or stops declining leadership."""
    has_config_drift: bool = False
    """The voters have random configurations, and the run ends with the changes of `availability`."""

    # ---- addresses ---------------------------------------------------------------------------------------
    move_every_ms: int | None = None
    """One voter, or all, restart at a new address or advertise a wrong one."""
    clone_every_ms: int | None = None
    """A second process starts at another address on a copy of a running voter's disk."""
    rivals: int = 0
    """Voters of a second quorum, formatted with the same cluster id and node ids (`rivals`)."""

    # ---- disks, links and clocks -------------------------------------------------------------------------
    slow_links: float = 0.0
    """The fraction of directed links with an extra delay."""
    slow_link_ms: tuple[int, int] = (20, 400)
    narrow_links: float = 0.0
    """The fraction of directed links that carry only 50 to 2,000 bytes of log and snapshots in a second."""
    drift: float = 0.0
    """The largest relative error of a clock's rate."""
    fsync_fails: float = 0.0
    """The fraction of flushes that fail. The node must exit."""
    fsync_stalls: float = 0.0
    """The fraction of flushes that take seconds."""
    disk_call_stalls: float = 0.0
    """The fraction of votes, truncations, snapshot chunks and deletions that suspend the node."""
    full_disk_every_ms: int | None = None
    """A disk fills up temporarily. The node must exit at its next append."""
    rot_every_ms: int | None = None
    """A stopped node's log gets a flipped bit or a misdirected write."""
    damage: float = 0.0
    """The fraction of snapshot chunks that arrive with a flipped bit."""

    @property
    def is_whole(self) -> bool:
        """Whether this is a whole cluster, with controllers, brokers and clients. A bare quorum runs only Raft."""
        return self.brokers > 0

    @property
    def snapshot_interval_ms(self) -> int:
        """The snapshot interval of each node, or 0 for none."""
        return (self.snapshot_every_ms or 0) * (self.voters + self.observers + self.brokers + self.spares)

    def replica_limits(self) -> ReplicaLimits:
        limits = ReplicaLimits(
            bytes_per_read=self.bytes_per_read,
            records_at_once=self.records_at_once,
            far_behind_records=self.far_behind_records,
            snapshot_batch=BatchLimit(self.snapshot_batch_records, self.snapshot_batch_bytes),
        )
        return attrs.evolve(limits, events_ms=0, apply_ms=0, reads_ms=0) if self.small_slices else limits

    @property
    def steps(self) -> int:
        """The number of events in the safety phase. A whole cluster needs more to start up."""
        if self.has_config_drift or (self.lasting_fault is not None and not self.is_mixed):
            return 500
        if self.work_ms:
            return 3000
        return 2500 if self.is_whole or self.zookeeper_clients else 1200


def _optional_interval(rng: random.Random, chance: float, low: int, high: int) -> int | None:
    """Returns a log-uniform interval with probability `chance`, otherwise None."""
    if rng.random() >= chance:
        return None
    return int(low * (high / low) ** rng.random())


def generate_options(seed: int) -> WorldOptions:
    """Returns the options of a seed. Half are whole clusters, the rest bare quorums."""
    kind = random.Random(f"kind {seed}").random()
    if kind < 0.5:
        return generate_whole(seed)
    return (
        generate_bare(seed) if kind < 0.8 else generate_moving(seed) if kind < 0.9 else generate_single(seed)
    )


def generate_bare(seed: int) -> WorldOptions:
    """A bare quorum. Half have disk and clock faults, and some have voter changes."""
    return with_small_limits(_with_changes(_with_disks(generate_plain(seed), seed), seed), seed)


def generate_narrow(seed: int) -> WorldOptions:
    """A bare quorum in which many responses take longer than a timeout to arrive."""
    return attrs.evolve(generate_bare(seed), narrow_links=(0.3, 0.6, 1.0)[seed % 3])


def generate_plain(seed: int) -> WorldOptions:
    """A bare quorum with reliable disks: mixed faults, an election storm or deposed leaders."""
    rng = random.Random(f"world {seed}")
    return rng.choice([_mixture, _mixture, _mixture, _election_storm, _deposed_leaders])(rng)


def generate_single(seed: int) -> WorldOptions:
    """A single voter that often crashes between two effects, mostly during its election.

    Only a single voter begins an epoch and writes its first record in the same step.
    """
    rng = random.Random(f"single {seed}")
    return WorldOptions(
        voters=1,
        observers=rng.choice([0, 0, 1, 2]),
        shuffle_ties=True,
        delay_ms=(1, rng.choice([1, 20])),
        flush_ms=(0, rng.choice([1, 20, 200])),
        flush_notice_ms=(0, rng.choice([0, 20])),
        propose_every_ms=rng.choice([50, 300]),
        crash_every_ms=rng.choice([100, 300]),
        crash_inside=0.95,
        down_ms=(1, rng.choice([10, 500])),
        resign_every_ms=rng.choice([300, 1000]),
        snapshot_every_ms=_optional_interval(rng, 0.5, 200, 2000),
        snapshot_max_bytes=300,
    )


def generate_whole(seed: int) -> WorldOptions:
    """A quorum with real controllers, brokers that follow it, and clients."""
    rng = random.Random(f"whole {seed}")
    if rng.random() < 0.15:
        return steady_brokers(seed)
    options = rng.choice([_mixture, _mixture, _deposed_leaders, _rare_faults])(rng)
    heartbeat_ms, session_ms = rng.choice([(300, 2000), (500, 3000), (2000, 9000)])
    options = attrs.evolve(
        options,
        propose_every_ms=None,
        observers=rng.choice([0, 0, 0, 1]),
        brokers=rng.choice([1, 2, 2, 3]),
        clients=rng.choice([1, 2, 3, 4]),
        think_ms=int(5 * 60 ** rng.random()),
        topics=rng.choice([1, 2, 3, 5]),
        patience_ms=(200, rng.choice([500, 3000, 12000])),
        heartbeat_ms=heartbeat_ms,
        session_ms=session_ms,
        idle_ms=rng.choice([500, 2000, 5000]),
        laziness=rng.choice([0.0, 0.3, 0.9]),
        broker_dies=rng.random() < 0.4,
        fetch_max_bytes=rng.choice([300, 8 * 1024 * 1024]),
        snapshot_max_bytes=rng.choice([300, 1024 * 1024]),
    )
    return with_small_limits(_with_changes(_with_disks(options, seed), seed), seed)


def generate_ensemble(seed: int) -> WorldOptions:
    """A ZooKeeper ensemble with clients. Every third is overloaded."""
    return generate_overload(seed) if seed % 3 == 0 else generate_idle_ensemble(seed)


def generate_overload(seed: int) -> WorldOptions:
    """An ensemble whose work takes time, with greedy and slow clients. Half of them have faults too."""
    rng = random.Random(f"overload {seed}")
    quiet = WorldOptions(voters=rng.choice([1, 3, 3, 3]), delay_ms=(1, 5), flush_ms=(0, rng.choice([1, 20])))
    return attrs.evolve(
        rng.choice([_rare_faults, _rare_faults, _deposed_leaders])(rng) if seed % 2 else quiet,
        is_undisturbed=seed % 2 == 0,
        work_ms=rng.choice([2, 3]),
        propose_every_ms=None,
        zookeeper_clients=rng.choice([3, 4, 6]),
        zookeeper_timeout_ms=(4000, 5000),
        think_ms=rng.choice([200, 500]),
        small_slices=True,
        records_at_once=0,
    )


def generate_idle_ensemble(seed: int) -> WorldOptions:
    """An ensemble under faults, whose work takes no time."""
    rng = random.Random(f"ensemble {seed}")
    options = rng.choice([_mixture, _mixture, _deposed_leaders, _rare_faults])(rng)
    options = with_small_limits(_with_changes(_with_disks(options, seed), seed), seed)
    return attrs.evolve(
        options,
        propose_every_ms=None,
        zookeeper_clients=rng.choice([1, 2, 3, 5]),
        zookeeper_timeout_ms=(2000, rng.choice([2000, 6000, 12_000])),
        think_ms=int(5 * 200 ** rng.random()),
        laziness=rng.choice([0.0, 0.3, 0.9]),
        records_at_once=rng.choice([0, 0, 0, 3]),
        fetch_max_bytes=max(options.fetch_max_bytes, 300),
        snapshot_max_bytes=max(options.snapshot_max_bytes, 300),
    )


def generate_changing(seed: int) -> WorldOptions:
    """Frequent voter changes."""
    options = _with_changes(
        generate_whole(seed) if seed % 3 == 0 else _with_disks(generate_plain(seed), seed), seed
    )
    rng = random.Random(f"changing {seed}")
    return attrs.evolve(
        options,
        voters=rng.choice([1, 2, 3, 3, 4, 5]),
        spares=rng.choice([1, 2, 3]),
        members_every_ms=int(50 * 20 ** rng.random()),
        brokers_are_well=False,  # brokers may not know a new leader yet
    )


def cloned_voters(seed: int) -> WorldOptions:
    """Running voters are cloned. Disks are slow, so a clone soon gets ahead of its original.

    No node crashes, because a clone cannot be detected while its original is down.
    """
    return WorldOptions(
        voters=3 + 2 * (seed % 2),
        delay_ms=(1, 1 + seed % 10),
        flush_ms=(0, 300),
        propose_every_ms=30,
        resign_every_ms=300,
        clone_every_ms=1500,
        snapshot_every_ms=1000,
    )


def generate_moving(seed: int) -> WorldOptions:
    """A bare quorum whose voters move or are cloned, sometimes beside a rival quorum."""
    rng = random.Random(f"moving {seed}")
    if rng.random() < 0.2:
        return cloned_voters(seed)
    return WorldOptions(
        voters=rng.choice([1, 2, 3, 3, 3, 5]),
        shuffle_ties=rng.random() < 0.5,
        delay_ms=(1, rng.choice([1, 5, 50])),
        flush_ms=(0, rng.choice([1, 20])),
        propose_every_ms=rng.choice([50, 200]),
        crash_every_ms=_optional_interval(rng, 0.5, 1000, 8000),
        down_ms=(1, rng.choice([50, 2000])),
        partition_every_ms=_optional_interval(rng, 0.4, 1000, 8000),
        snapshot_every_ms=_optional_interval(rng, 0.5, 500, 4000),
        move_every_ms=rng.choice([1000, 3000, 10_000]),
        rivals=rng.choice([0, 0, 3]),
        observers=rng.choice([0, 0, 1, 2]),
    )


def generate_eligible(seed: int) -> WorldOptions:
    """A whole cluster with eligible leader replicas and crashing brokers."""
    options = generate_whole(seed)
    rng = random.Random(f"eligible {seed}")
    return attrs.evolve(
        options,
        eligible_leaders=True,
        brokers=rng.choice([2, 3]),
        crash_every_ms=options.crash_every_ms or rng.choice([500, 2000]),
        brokers_are_well=False,
    )


def steady_brokers(seed: int) -> WorldOptions:
    """Controllers crash, pause and resign. Brokers stay healthy and must not be fenced."""
    rng = random.Random(f"steady {seed}")
    return WorldOptions(
        voters=rng.choice([1, 3, 3, 5]),
        shuffle_ties=True,
        delay_ms=(1, rng.choice([1, 5, 20])),
        flush_ms=(0, rng.choice([1, 20])),
        brokers=rng.choice([1, 2, 3]),
        clients=rng.choice([1, 2]),
        think_ms=rng.choice([100, 1000]),
        heartbeat_ms=rng.choice([300, 2000]),
        session_ms=9000,  # a shorter session can expire during a failover
        idle_ms=rng.choice([500, 5000, 0]),
        laziness=rng.choice([0.0, 0.3]),
        crash_every_ms=_optional_interval(rng, 0.6, 2000, 10000),
        down_ms=(1, rng.choice([100, 3000, 20000])),
        pause_every_ms=_optional_interval(rng, 0.7, 2000, 10000),
        # `BrokerSessions` extends sessions by a controller's first pause in full, then by at most one session
        # timeout. Two pauses without a heartbeat between them must stay within that limit.
        pause_ms=(10, rng.choice([2000, 7000])),
        stop_every_ms=_optional_interval(rng, 0.4, 4000, 20000),
        resign_every_ms=_optional_interval(rng, 0.4, 1000, 10000),
        snapshot_every_ms=_optional_interval(rng, 0.5, 500, 8000),
        brokers_are_well=True,
    )


def _with_disks(options: WorldOptions, seed: int) -> WorldOptions:
    """Adds disk and clock faults for some seeds. A separate generator keeps the other options stable."""
    rng = random.Random(f"disks {seed}")
    if rng.random() < 0.5:
        return options
    return attrs.evolve(
        options,
        drift=rng.choice([0.0, 0.02, 0.2]),
        fsync_fails=rng.choice([0.0, 0.0, 0.003]),
        fsync_stalls=rng.choice([0.0, 0.0, 0.01]),
        full_disk_every_ms=_optional_interval(rng, 0.2, 1000, 8000),
        rot_every_ms=_optional_interval(rng, 0.3, 1000, 8000),
        damage=rng.choice([0.0, 0.0, 0.1]),
        disk_call_stalls=rng.choice([0.0, 0.02, 0.1]),
    )


def with_small_limits(options: WorldOptions, seed: int) -> WorldOptions:
    """Adds random slice, batch, segment and retention limits. A separate generator keeps the other options stable."""
    rng = random.Random(f"limits {seed}")
    return attrs.evolve(
        options,
        small_slices=rng.random() < 0.6,
        slice_pause_ms=rng.choice([0, 2, 10]),
        records_at_once=rng.choice([1, 3, 64]),
        bytes_per_read=rng.choice([1, 400, 1 << 18]),
        far_behind_records=rng.choice([5, 50_000]),
        snapshot_batch_records=rng.choice([1, 3, 320]),
        snapshot_batch_bytes=rng.choice([60, 600, 1 << 19]),
        snapshot_bytes=rng.choice([500, 3_000, _NEVER, _NEVER]),
        segment_bytes=rng.choice([1, 400, 2_000]),
        retention_bytes=rng.choice([0, 3_000, 10_000, _NEVER]),
        retention_ms=rng.choice([1_000, _NEVER]),
        flushes_inline=rng.random() < 0.5,
        small_batches=rng.random() < 0.5,
        long_request_cost=rng.choice([0, 3, _NEVER]),
        partitions_per_slice=rng.choice([1, 2, 5]),
    )


def _with_changes(options: WorldOptions, seed: int) -> WorldOptions:
    """Adds voter changes, slow links, long pauses and restored disks, each for some seeds."""
    rng = random.Random(f"changes {seed}")
    if rng.random() < 0.35:
        options = attrs.evolve(
            options,
            spares=rng.choice([0, 1, 1, 2]),
            members_every_ms=int(100 * 40 ** rng.random()),
        )
    if rng.random() < 0.2:
        options = attrs.evolve(
            options, slow_links=rng.choice([0.1, 0.3]), slow_link_ms=(1, rng.choice([50, 400, 2000]))
        )
    if options.pause_every_ms is not None and rng.random() < 0.3:
        options = attrs.evolve(options, pause_ms=(3000, rng.choice([10_000, 40_000])))
    return attrs.evolve(options, restore_every_ms=_optional_interval(rng, 0.2, 300, 4000))


def _rare_faults(rng: random.Random) -> WorldOptions:
    """Rare faults, so that broker sessions last long enough to be expired by mistake."""
    return WorldOptions(
        voters=rng.choice([1, 3, 3, 5]),
        shuffle_ties=True,
        delay_ms=(1, rng.choice([1, 5, 20])),
        flush_ms=(0, rng.choice([1, 5, 50])),
        crash_every_ms=_optional_interval(rng, 0.7, 4000, 20000),
        down_ms=(1, rng.choice([20, 500, 15000])),
        partition_every_ms=_optional_interval(rng, 0.3, 4000, 20000),
        pause_every_ms=_optional_interval(rng, 0.3, 4000, 20000),
        pause_ms=(10, rng.choice([5000, 30000])),
        stop_every_ms=_optional_interval(rng, 0.4, 4000, 20000),
        resign_every_ms=_optional_interval(rng, 0.3, 2000, 20000),
        snapshot_every_ms=_optional_interval(rng, 0.7, 500, 8000),
    )


def election_storm(seed: int) -> WorldOptions:
    """Returns the election storm of a seed."""
    return _election_storm(random.Random(f"storm {seed}"))


def deposed_leaders(seed: int) -> WorldOptions:
    """Returns the deposed-leaders options of a seed."""
    return _deposed_leaders(random.Random(f"deposed {seed}"))


def _mixture(rng: random.Random) -> WorldOptions:
    slow = rng.choice([1, 2, 5, 20, 80, 300])
    return WorldOptions(
        voters=rng.choice([1, 2, 3, 3, 3, 3, 3, 4, 5, 5]),
        observers=rng.choice([0, 0, 1, 2]),
        shuffle_ties=rng.random() < 0.5,
        ordered=rng.random() < 0.6,
        delay_ms=(1, slow),
        loss=rng.choice([0.0, 0.0, 0.01, 0.05, 0.2]),
        duplicate=rng.choice([0.0, 0.0, 0.05, 0.2]),
        flush_ms=(0, rng.choice([1, 5, 50, 400])),
        flush_notice_ms=(0, rng.choice([0, 0, 5, 50])),
        propose_every_ms=int(10 * 40 ** rng.random()),
        crash_every_ms=_optional_interval(rng, 0.8, 300, 8000),
        crash_inside=rng.choice([0.0, 0.3, 0.8]),
        crash_all=rng.choice([0.0, 0.0, 0.1, 0.3]),
        down_ms=(1, rng.choice([20, 500, 4000])),
        reset_every_ms=_optional_interval(rng, 0.4, 50, 3000),
        partition_every_ms=_optional_interval(rng, 0.6, 500, 8000),
        partition_ms=(50, rng.choice([500, 3000, 9000])),
        pause_every_ms=_optional_interval(rng, 0.4, 500, 8000),
        stop_every_ms=_optional_interval(rng, 0.2, 2000, 8000),
        resign_every_ms=_optional_interval(rng, 0.2, 1000, 8000),
        space_every_ms=_optional_interval(rng, 0.1, 1000, 8000),
        snapshot_every_ms=_optional_interval(rng, 0.6, 200, 4000),
        wipe_every_ms=_optional_interval(rng, 0.1, 3000, 8000),
        fetch_max_bytes=rng.choice([1, 300, 8 * 1024 * 1024]),
        snapshot_max_bytes=rng.choice([64, 300, 1024 * 1024]),
    )


def _election_storm(rng: random.Random) -> WorldOptions:
    """Delays exceed the election backoff, so candidates compete. Nodes crash while voting."""
    return WorldOptions(
        voters=rng.choice([3, 4, 5, 5]),
        shuffle_ties=True,
        ordered=rng.random() < 0.5,
        delay_ms=(1, rng.choice([20, 100, 300])),
        loss=rng.choice([0.0, 0.05]),
        duplicate=rng.choice([0.0, 0.2]),
        flush_ms=(0, rng.choice([1, 20])),
        propose_every_ms=rng.choice([50, 200]),
        crash_every_ms=int(100 * 10 ** rng.random()),
        crash_inside=rng.choice([0.5, 0.9]),
        crash_all=rng.choice([0.0, 0.2]),
        down_ms=(1, rng.choice([10, 100, 1000])),
        resign_every_ms=_optional_interval(rng, 0.5, 200, 2000),
        partition_every_ms=_optional_interval(rng, 0.5, 300, 2000),
        partition_ms=(50, 2000),
        snapshot_every_ms=_optional_interval(rng, 0.3, 200, 4000),
        wipe_every_ms=_optional_interval(rng, 0.2, 1000, 4000),
    )


def _deposed_leaders(rng: random.Random) -> WorldOptions:
    """Leaders with long unflushed tails are partitioned and replaced, so logs diverge."""
    return WorldOptions(
        voters=rng.choice([3, 3, 4, 5]),
        observers=rng.choice([0, 1]),
        shuffle_ties=rng.random() < 0.5,
        delay_ms=(1, rng.choice([1, 10, 50])),
        flush_ms=(0, rng.choice([20, 200, 600])),
        flush_notice_ms=(0, rng.choice([5, 50, 200])),
        propose_every_ms=rng.choice([10, 30]),
        crash_every_ms=_optional_interval(rng, 0.6, 300, 3000),
        crash_inside=rng.choice([0.0, 0.5]),
        down_ms=(1, rng.choice([20, 500, 2000])),
        resign_every_ms=_optional_interval(rng, 0.6, 100, 1000),
        partition_every_ms=_optional_interval(rng, 0.8, 200, 2000),
        partition_ms=rng.choice([(50, 500), (50, 4000), (3000, 6000)]),
        pause_every_ms=_optional_interval(rng, 0.3, 500, 4000),
        snapshot_every_ms=_optional_interval(rng, 0.7, 50, 1000),
        fetch_max_bytes=rng.choice([300, 8 * 1024 * 1024]),
        snapshot_max_bytes=rng.choice([300, 1024 * 1024]),
    )


WITHOUT: Final[Mapping[str, Mapping[str, Any]]] = {
    "crash": {"crash_every_ms": None},
    "crash-inside": {"crash_inside": 0.0},
    "crash-all": {"crash_all": 0.0},
    "reset": {"reset_every_ms": None},
    "partition": {"partition_every_ms": None},
    "pause": {"pause_every_ms": None},
    "stop": {"stop_every_ms": None},
    "resign": {"resign_every_ms": None},
    "move-leader": {"move_leader_every_ms": None},
    "space": {"space_every_ms": None},
    "snapshot": {"snapshot_every_ms": None, "snapshot_bytes": _NEVER},
    "small-slices": {"small_slices": False},
    "small-batches": {"small_batches": False},
    "disk-call-stalls": {"disk_call_stalls": 0.0},
    "wipe": {"wipe_every_ms": None},
    "restore": {"restore_every_ms": None},
    "members": {"members_every_ms": None},
    "move": {"move_every_ms": None},
    "clones": {"clone_every_ms": None},
    "rivals": {"rivals": 0},
    "loss": {"loss": 0.0},
    "duplicate": {"duplicate": 0.0},
    "damage": {"damage": 0.0},
    "slow-links": {"slow_links": 0.0},
    "narrow-links": {"narrow_links": 0.0},
    "reordering": {"ordered": True},
    "shuffle": {"shuffle_ties": False},
    "drift": {"drift": 0.0},
    "fsync-fails": {"fsync_fails": 0.0},
    "fsync-stalls": {"fsync_stalls": 0.0},
    "flush-notice": {"flush_notice_ms": (0, 0)},
    "full-disk": {"full_disk_every_ms": None},
    "rot": {"rot_every_ms": None},
    "laziness": {"laziness": 0.0},
    "broker-dies": {"broker_dies": False},
}
"""The options that disable each fault, by the fault's name."""


def without(options: WorldOptions, name: str) -> WorldOptions:
    return attrs.evolve(options, **WITHOUT[name])


def with_value(options: WorldOptions, name: str, value: Any) -> WorldOptions:
    """Returns the options with one of them changed.

    Raises:
        ValueError: the option is unknown, or the value has the wrong type.
    """
    option_names = {field.name for field in attrs.fields(WorldOptions)}
    if name not in option_names:
        raise ValueError(f"no option {name!r}; there are {', '.join(sorted(option_names))}")
    default = getattr(WorldOptions(), name)
    never = value is None and name.endswith("_every_ms")
    if not never and not isinstance(value, int if default is None else type(default)):
        raise ValueError(f"{name} takes a value like {default!r}, not {value!r}")
    return attrs.evolve(options, **{name: value})


def difference(generated: WorldOptions, options: WorldOptions) -> str:
    """Returns the command-line arguments that turn the generated options into `options`."""
    left_out = [
        name
        for name in WITHOUT
        if without(generated, name) != generated and without(options, name) == options
    ]
    reduced = generated
    for name in left_out:
        reduced = without(reduced, name)
    args = [f"--without {','.join(left_out)}"] if left_out else []
    for field in attrs.fields(WorldOptions):
        value = getattr(options, field.name)
        if value != getattr(reduced, field.name):
            args.append(f"--set {field.name}={str(value).replace(' ', '')}")
    return " ".join(args)
