"""Bugs put in on purpose between the core and the state machine: in `Replica`, its applier and its snapshots.

See `planted_bugs`, which lists them too. Their worlds have the small limits of `options.with_small_limits`.
"""

from collections.abc import Iterator
from unittest.mock import patch

import attrs

from quorate.raft import applier, effects_executor
from quorate.raft.applier import Applier
from quorate.raft.core import replication
from quorate.raft.core.messages import FetchResponse
from quorate.raft.log import snapshot_format
from quorate.raft.replica import Replica
from quorate.server.kafka_brokers.frames import SharedFrames
from quorate.sim import options
from quorate.sim.world import World
from tests.sim.planted_bugs import planted
from tests.sim.planted_in_services import busy_failovers
from tests.sim.strict_broker import watch


def slow_replay(seed: int) -> options.WorldOptions:
    """Controllers apply one batch in each turn, so they are often behind their log."""
    return attrs.evolve(
        busy_failovers(seed), small_slices=True, slice_pause_ms=100, records_at_once=1, small_batches=True
    )


def snapshot_during_replay(seed: int) -> str | None:
    """One observer applies so slowly that it falls behind the leader's log start."""
    quick = options.WorldOptions(observers=1, propose_every_ms=10, snapshot_bytes=1_000, retention_bytes=0)
    world = World(seed, quick)
    world.nodes[-1].options = attrs.evolve(quick, small_slices=True, records_at_once=1, slice_pause_ms=300)
    return world.run().violation


def sliced_replay(seed: int) -> options.WorldOptions:
    """No faults; a turn applies one batch."""
    return options.WorldOptions(propose_every_ms=20, small_slices=True, records_at_once=1)


def small_snapshot_batches(seed: int) -> options.WorldOptions:
    """The whole state exceeds the bytes of a batch, but not its count."""
    return options.WorldOptions(propose_every_ms=20, snapshot_bytes=500, snapshot_batch_bytes=100)


def paced_observers(seed: int) -> options.WorldOptions:
    """Commits are so frequent that observers' Fetches stay parked, while the leader deletes its log."""
    return options.WorldOptions(observers=2, propose_every_ms=2, snapshot_bytes=500, retention_bytes=0)


def strict_brokers(seed: int) -> str | None:
    """Brokers of two releases wait together with the voters, and judge their responses as Kafka's do."""
    world = World(seed, options.WorldOptions(observers=4, propose_every_ms=25, delay_ms=(1, 10 + seed % 20)))
    watch(world)
    return world.run().violation


# ---- responses that many Fetches share -------------------------------------------------------------------


@planted("Responses with one high watermark share their records.", within=10, trial=strict_brokers)
def records_shared_between_responses() -> Iterator[None]:
    def is_same(first, second) -> bool:
        if isinstance(first, FetchResponse) and isinstance(second, FetchResponse):
            return first.high_watermark == second.high_watermark
        return first == second

    with patch.object(effects_executor, "_is_same", is_same):
        yield


@planted("Responses with one high watermark share their frame.", within=10, trial=strict_brokers)
def frame_shared_between_responses() -> Iterator[None]:
    real = SharedFrames.frame

    def frame(frames, response, *rest):
        last = frames._last
        is_same = last is not None and last[0].high_watermark == response.high_watermark
        return last[2] if is_same else real(frames, response, *rest)

    with patch.object(SharedFrames, "frame", frame):
        yield


# ---- the applier -----------------------------------------------------------------------------------------


@planted("The applier leaves out the last batch of a group.", within=10, worlds=options.generate_options)
def applier_drops_a_batch() -> Iterator[None]:
    real = applier._in_groups

    def in_groups(batches, max_records):
        *full, last = real(batches, max_records)
        return [*(group[:-1] or group for group in full), last]

    with patch.object(applier, "_in_groups", in_groups):
        yield


@planted(
    "The applier goes on with the log that a fetched snapshot has replaced.",
    within=20,
    trial=snapshot_during_replay,
)
def applier_continues_a_replaced_log() -> Iterator[None]:
    real = Applier._load

    def load(self, snapshot_id):
        applying, loading = self._applying, real(self, snapshot_id)
        self._applying = applying
        return loading

    with patch.object(Applier, "_load", load):
        yield


@planted(
    "The applier reports no work left after each slice: committed records wait for the next event.",
    within=5,
    worlds=sliced_replay,
    only="… applied all below",
)
def applier_stops_after_one_slice() -> Iterator[None]:
    real = Applier.run_slice

    with patch.object(Applier, "run_slice", lambda self: real(self) and self.is_loading):
        yield


# ---- becoming active -------------------------------------------------------------------------------------


@planted(
    "A leader becomes active before it has applied all committed records.", within=10, worlds=slow_replay
)
def active_before_the_log_is_applied() -> Iterator[None]:
    with patch.object(Applier, "is_current", property(lambda self: not self.is_loading)):
        yield


@planted(
    "A leader becomes active before a record of its epoch is committed.",
    within=10,
    worlds=options.generate_options,
)
def active_before_the_first_commit() -> Iterator[None]:
    real = Replica._become_active_if_current

    def become_active(replica):
        if not replica.leads:
            return
        with patch.object(replica._core.role, "high_watermark_known", True):
            real(replica)

    with patch.object(Replica, "_become_active_if_current", become_active):
        yield


# ---- snapshots and retention -----------------------------------------------------------------------------


@planted(
    "Snapshots are cut into batches by count only (our own: large config values ended whole quorums).",
    within=3,
    worlds=small_snapshot_batches,
    only="… writes a snapshot batch of",
)
def snapshot_cut_by_count_only() -> Iterator[None]:
    real = snapshot_format.split_into_batches

    def cut(records, limit):
        return real(records, limit._replace(max_bytes=1 << 40))

    with patch.object(snapshot_format, "split_into_batches", cut):
        yield


@planted(
    "The cutting of a snapshot loses its last, partly filled batch.",
    within=10,
    worlds=options.generate_options,
)
def snapshot_loses_its_last_batch() -> Iterator[None]:
    real = snapshot_format.split_into_batches

    def cut(records, limit):
        parts = list(real(records, limit))
        return parts[:-1] or parts

    with patch.object(snapshot_format, "split_into_batches", cut):
        yield


@planted(
    "Retention deletes the log that a parked Fetch is about to read (our own: it ended the leader).",
    within=20,
    worlds=paced_observers,
)
def retention_under_a_parked_fetch() -> Iterator[None]:
    with patch.object(replication, "complete_parked_before", lambda core, start, now_ms: None):
        yield
