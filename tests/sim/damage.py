"""Bare quorums whose voters' files get flipped bits, before and after the newest snapshot (`--kind damage`).

The simulator's disks have no files. So a crashed voter's log is written to files in memory, damaged, and opened by the
real log recovery, which a second power failure may interrupt. The voter goes on with what that recovers. If recovery
refuses the files, the voter gets a new directory; only a voter that the quorum can lose gets such damage.

The logs of running voters decay too: a record or a snapshot becomes unreadable, and the replica must replace it.
"""

import random
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from quorate.metadata.errors import check
from quorate.metadata.files import replace_file
from quorate.metadata.ids import LOG_START, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.damage import Damage, DamagedRecords
from quorate.raft.core.log_interface import ANY_COUNT, Log, SnapshotNotFound, no_callback
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.layout import PREFIX_BYTES, snapshot_name
from quorate.raft.log.recovery import write_mark
from quorate.raft.log.segment import Segment
from quorate.raft.log.segments import LogConfig, SegmentedLog
from quorate.raft.log.snapshot_format import CheckedSnapshot
from quorate.sim.disk import Disk, SimLog
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.raft.log.building import everything
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds

OLD_SNAPSHOT: Final = "started after damage in an older snapshot"
OLD_RECORD: Final = "started after damage before the newest snapshot"
NEEDED_RECORD: Final = "refused after damage behind the newest snapshot"
NEWEST_SNAPSHOT: Final = "refused after damage in the newest snapshot"
INTERRUPTED: Final = "start with damage interrupted"
READ_RECORD: Final = "running node read a damaged record"
READ_SNAPSHOT: Final = "running node read a damaged snapshot"
MARKS: Final = (
    OLD_SNAPSHOT,
    OLD_RECORD,
    NEEDED_RECORD,
    NEWEST_SNAPSHOT,
    INTERRUPTED,
    READ_RECORD,
    READ_SNAPSHOT,
)
_NEEDED: Final = (NEEDED_RECORD, NEWEST_SNAPSHOT)
_PATH: Final = Path("/node")
_CONFIG: Final = LogConfig(preallocate_bytes=512, reserve_bytes=512)
_DAMAGE_EVERY_MS: Final = 500


def draw_damage(seed: int) -> WorldOptions:
    """Frequent snapshots, and enough other faults that replicas fall behind and logs diverge."""
    rng = random.Random(f"damage {seed}")
    return WorldOptions(
        voters=rng.choice([1, 3, 3, 3, 5]),
        observers=rng.choice([0, 0, 1]),
        shuffle_ties=True,
        delay_ms=(1, rng.choice([5, 30])),
        flush_ms=(0, rng.choice([5, 100])),
        propose_every_ms=rng.choice([60, 150]),
        crash_every_ms=rng.choice([None, 3000]),
        crash_all=0.3,
        down_ms=(1, rng.choice([100, 1500])),
        partition_every_ms=rng.choice([None, 3000]),
        partition_ms=(200, 3000),
        resign_every_ms=rng.choice([None, 1500]),
        snapshot_every_ms=rng.choice([100, 300]),
        retention_bytes=rng.choice([3_000, 1 << 30, 1 << 30]),
        fetch_max_bytes=rng.choice([300, 1 << 20]),
        snapshot_max_bytes=300,
        small_slices=rng.random() < 0.5,
    )


class DecayingLog(SimLog):
    """A log in which a record or a snapshot can become unreadable. It notes that as `SegmentedLog` does."""

    decayed: Damage | None = None
    on_read: Callable[[], None] = staticmethod(no_callback)
    """Called when a read meets the decay."""

    def _note_decay(self, damage: Damage) -> None:
        self.damage.unrepaired = (damage,)
        self.on_read()

    def heal(self) -> None:
        self.decayed, self.damage.unrepaired = None, ()

    def read(
        self, start: Offset, end: Offset, max_bytes: int, max_batches: int = ANY_COUNT
    ) -> list[RecordBatch]:
        damage = self.decayed
        if damage is not None and damage.snapshot_id is None and start <= damage.offset < end:
            if start == damage.offset:
                self._note_decay(damage)
                raise DamagedRecords(str(damage))
            end = damage.offset
        return super().read(start, end, max_bytes, max_batches)

    def read_snapshot_chunk(
        self, snapshot_id: OffsetAndEpoch, position: int, max_bytes: int
    ) -> tuple[int, bytes]:
        if self.decayed is not None and self.decayed.snapshot_id == snapshot_id:
            self._note_decay(self.decayed)
            raise SnapshotNotFound(str(self.decayed))
        return super().read_snapshot_chunk(snapshot_id, position, max_bytes)

    def _store_snapshot(self, checked: CheckedSnapshot, data: bytes) -> None:
        super()._store_snapshot(checked, data)
        if self.decayed is not None and self.decayed.snapshot_id == checked.id:
            self.heal()

    def drop_prefix(self, start: Offset, snapshots: Sequence[OffsetAndEpoch]) -> None:
        super().drop_prefix(start, snapshots)
        damage = self.decayed
        if damage is not None and (
            damage.snapshot_id in snapshots if damage.snapshot_id else damage.offset < start
        ):
            self.heal()

    def _restart_at(self, offset: Offset) -> None:
        super()._restart_at(offset)
        self.heal()

    def crash(self, rng: random.Random) -> None:
        self.heal()  # what a start makes of damage is drawn separately, on files
        super().crash(rng)


class DamageWorld(World):
    """A world that also damages its voters' files."""

    def _begin(self) -> None:
        super()._begin()
        self._damage_rng = random.Random(f"damaged files {self.seed}")
        self._plan_damage()

    def _disk(self, with_initial_voters: bool) -> Disk:
        disk = super()._disk(with_initial_voters)
        return Disk(disk.election, self._copy_of(disk.log))

    def _copy_of(self, source: Log) -> DecayingLog:
        log, summary = DecayingLog(self.options.segment_bytes), source.summary()
        log._restart_at(summary.start)
        log.append(everything(source), summary.start)
        log.flush()
        log.mark_committed(summary.high_watermark)
        for snapshot_id in summary.snapshots:
            writer = log.new_snapshot(snapshot_id)
            for batch in source.snapshot_records(snapshot_id):
                writer.append(batch)
            writer.finish()
        return log

    def _mark_once(self, mark: str) -> None:
        """Sets a mark, so that its sum over many runs is a number of seeds."""
        self.marks[mark] = 1

    def _plan_damage(self) -> None:
        self.schedule.after(self._damage_rng.randint(1, 2 * _DAMAGE_EVERY_MS), self._damage)

    def _damage(self) -> None:
        voters = [node for node in self.nodes if node.up and node.is_voter and node.core.log.newest_snapshot]
        if not self.nemesis.active:
            return
        self._plan_damage()
        if voters:
            self._damage_files(self._damage_rng.choice(voters))
        if (leader := self.leader()) is not None:
            self._decay(leader)

    def _decay(self, node: SimNode) -> None:
        """Makes the newest snapshot unreadable, or an applied record, preferably one that another node lacks."""
        log, rng, newest = node.disk.log, self._damage_rng, node.core.log.newest_snapshot
        if not isinstance(log, DecayingLog) or log.decayed is not None or newest is None:
            return
        slowest = min(other.disk.log.end_offset for other in self.nodes)
        applied = [batch.base_offset for batch in everything(log) if batch.end_offset <= node.replica.applied]
        if applied and slowest >= max(1, log.start):
            offset = rng.choice([offset for offset in applied if offset >= slowest] or applied)
            log.decayed, mark = Damage(file_name="the.log", why="decay", offset=offset), READ_RECORD
        else:
            log.decayed = Damage(
                file_name="a snapshot", why="decay", offset=newest.offset, snapshot_id=newest
            )
            mark = READ_SNAPSHOT
        log.on_read = lambda: self._mark_once(mark)
        self.trace.fault(node.name, str(log.decayed))

    def _damage_files(self, node: SimNode) -> None:
        rng = self._damage_rng
        node.crash()
        log, files = node.disk.log, FaultyFiles()
        log.reopen()
        places = _write_files(log, files, batches_per_segment=rng.choice([1, 4, 1000]))
        may_be_lost = rng.random() < 0.3 and self.safety_checks.members.can_lose(node.key, self.nodes)
        possible = [kind for kind in places if may_be_lost or kind not in _NEEDED]
        kinds = rng.choices(possible, k=rng.randint(1, 2)) if possible else []
        flips = {}
        for kind in kinds:
            name, begin, end = rng.choice(places[kind])
            flips[name, rng.randrange(begin, end)] = 1 << rng.randrange(8)
        for (name, position), bit in flips.items():
            files.names_now[name].now[position] ^= bit
            files.names_now[name].flush()
            self.trace.fault(node.name, f"a bit flips at byte {position} of {name}")
        self._recover(node, files, kinds)
        self.nemesis._start_later(node)

    def _recover(self, node: SimNode, files: FaultyFiles, kinds: Sequence[str]) -> None:
        needed = [kind for kind in kinds if kind in _NEEDED]
        try:
            recovered = self._open(files)
        except StorageRefused as refusal:
            check(
                bool(needed), f"{node.name} refuses to start for damage that it does not need: {refusal.what}"
            )
            for kind in needed:
                self._mark_once(kind)
            self._wipe(node)
            return
        before, after = node.disk.log.summary(), recovered.summary()
        check(
            (after.end, after.control, after.high_watermark)
            == (before.end, before.control, before.high_watermark),
            f"{node.name} had flushed its log up to {before.end}, and starts with one that ends at {after.end}",
        )
        batches = everything(recovered)
        check(
            batches == [batch for batch in everything(node.disk.log) if batch.base_offset >= after.start],
            f"{node.name} starts with other records than it had",
        )
        for kind in kinds:
            self._mark_once(kind)
        node.disk = Disk(node.disk.election, self._copy_of(recovered))

    def _open(self, files: FaultyFiles) -> SegmentedLog:
        """Starts twice on the files. The power may fail during the first start."""
        files.stop_at = files.operations + self._damage_rng.randint(1, 6 * len(files.names_now))
        try:
            SegmentedLog.open(files, _PATH, _CONFIG)[0].set_aside_damaged()
        except ProcessEnds:
            self._mark_once(INTERRUPTED)
        files.crash(self._damage_rng)
        log, _ = SegmentedLog.open(files, _PATH, _CONFIG)
        log.set_aside_damaged()
        return log


def _write_files(
    log: SimLog, files: FaultyFiles, batches_per_segment: int
) -> dict[str, list[tuple[str, int, int]]]:
    """Stores a log in files. Returns the file and the byte range of each batch and snapshot, by kind of damage."""
    summary, places = log.summary(), dict[str, list[tuple[str, int, int]]]()
    newest = summary.snapshots[-1] if summary.snapshots else LOG_START
    for snapshot_id in summary.snapshots:
        size, data = log.read_snapshot_chunk(snapshot_id, 0, 1 << 30)
        replace_file(files, _PATH / snapshot_name(snapshot_id), data)
        kind = NEWEST_SNAPSHOT if snapshot_id == newest else OLD_SNAPSHOT
        places.setdefault(kind, []).append((snapshot_name(snapshot_id), 0, size))
    segment = Segment.open(files, _PATH, summary.start, "new")
    for index, batch in enumerate(everything(log)):
        if index and index % batches_per_segment == 0:
            segment = Segment.open(files, _PATH, batch.base_offset, "new")
        is_last = batch.end_offset == summary.end.offset  # only it shows where the log ends
        kind = OLD_RECORD if batch.end_offset <= newest.offset and not is_last else NEEDED_RECORD
        places.setdefault(kind, []).append(
            (segment.path.name, segment.size, segment.size + PREFIX_BYTES + len(batch.data))
        )
        segment.write([batch], batch.base_offset)
        segment.index_batch(batch)
        segment.file.fsync()
    write_mark(files, _PATH, summary.end.offset, summary.high_watermark, durable=True)
    return places


def damaged_files(seed: int) -> str | None:
    """Runs the world of a seed, and returns its violation, if any."""
    return DamageWorld(seed, draw_damage(seed)).run().violation
