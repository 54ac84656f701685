"""The only voter dies between any two effects, or in the midst of one, and starts again from what its disk has.

With others around a node that refuses its disk is replaced; alone it is the whole cluster. So the real core, the real
`carry_out` and the real directory live one short life over and over, and each time it ends somewhere else.
"""

import contextlib
import random
import uuid
from pathlib import Path
from typing import Final

import attrs

from quorate.metadata.files import Files, RealFiles
from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.core import RaftCore
from quorate.raft.core.effects import Flush, ReadResult, SendRequest
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import (
    Event,
    LogFlushed,
    Proposed,
    ResignRequested,
    RetentionReached,
    SnapshotCreated,
    Started,
    TimePassed,
    Token,
)
from quorate.raft.core.messages import Response
from quorate.raft.core.state import QuorumConfig
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory, open_directory
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.log.segments import LogConfig, SegmentedLog
from tests.raft.executing import carry_out
from tests.raft.log.building import batch, everything, voters, write_snapshot
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds

CLUSTER: Final = "MkU3OEVBNTcwNTJENDM2Qg"
ME: Final = NodeId(1)
DIRECTORY_ID: Final = voters(ME).voters[0].voter_directory_id
CONFIG: Final = LogConfig(segment_bytes=600, preallocate_bytes=512, reserve_bytes=512)


class Killed(BaseException):
    """kill -9: what was written stays, whether it was flushed or not."""


@attrs.define
class Promised:
    """What outlives the process because somebody was told."""

    led: Epoch = attrs.field(default=Epoch(0))
    committed: dict[Offset, RecordBatch] = attrs.field(factory=dict)


class Process:
    """The only voter, from its start on; what `carry_out` acts upon. Its flushes end at once."""

    def __init__(self, files: Files, directory: Path, promised: Promised, effects_left: int | None) -> None:
        self.opened = open_directory(
            directory, node_id=ME, is_controller=True, log_config=CONFIG, files=files
        )
        self.promised = promised
        self.effects = 0
        self._effects_left = effects_left
        self._now_ms = 1_000
        self._flushed: list[Event] = []
        self.core = RaftCore(
            QuorumConfig(replica=ReplicaKey(ME, DIRECTORY_ID), cluster_id=CLUSTER),
            self.opened.election,
            self.opened.log.summary(),
            random.Random(1),
        )

    def step(self, event: Event) -> None:
        events = [event]
        while events:
            assert carry_out(self.core.step(events.pop(0), self._now_ms), self) is None
            events, self._flushed = [*events, *self._flushed], []

    def on_appended(self, byte_count: int) -> None:
        pass

    def lead(self) -> None:
        """Lets time pass until it leads, and has committed the first record of its epoch."""
        for _ in range(20):
            if self.core.leads:
                break
            self._now_ms = max(self._now_ms, self.core.next_deadline() or 0)
            self.step(TimePassed())
        assert self.core.leads
        assert self.core.election.epoch > self.promised.led, "an epoch was led twice"
        assert self.core.high_watermark == self.core.log.end.offset
        self.promised.led = self.core.election.epoch

    def write(self) -> None:
        epoch = self.core.election.epoch
        self.step(Proposed(epoch, (batch(self.core.log.end.offset, epoch),)))

    def live(self) -> None:
        """Whatever a voter does without others: it leads, writes, makes snapshots, lets go, resigns, leads again."""
        self.step(Started())
        self.lead()
        for _ in range(2):
            for _ in range(3):
                self.write()
            end = self.core.log.end
            write_snapshot(self.opened.log, end, ME)
            self.step(SnapshotCreated(end))
            self.step(RetentionReached(end))
        self.step(ResignRequested(self.core.election.epoch, "the test wants it"))
        self.lead()
        self.write()

    # ---- carry_out.World -------------------------------------------------------------------------------

    @property
    def log(self) -> SegmentedLog:
        self._burn()
        return self.opened.log

    def write_election(self, election: ElectionState) -> None:
        self._burn()
        self.opened.elections.write(election)

    def save_discarded(self, start) -> None: ...

    def wait_for_flush(self) -> None: ...

    def send_request(self, request: SendRequest) -> None:
        raise AssertionError(f"there is nobody to ask: {request}")

    def send_response(self, token: Token, response: Response) -> None:
        raise AssertionError(f"nobody has asked: {response}")

    def reject_cluster_id(self, token: Token) -> None:
        raise AssertionError("nobody has asked")

    def start_flush(self, flush: Flush) -> None:
        self._burn()
        self.opened.log.flush()
        self._flushed.append(LogFlushed(flush.end_offset, flush.generation))

    def committed(self, high_watermark: Offset) -> None:
        self._burn()
        for one in everything(self.opened.log):
            if one.end_offset <= high_watermark:
                known = self.promised.committed.setdefault(one.base_offset, one)
                assert known.data == one.data, "a committed record was replaced"

    def finish_read(self, answer: ReadResult) -> None:
        raise AssertionError("nobody reads")

    def superseded(self, recovery_id: uuid.UUID) -> None:
        raise AssertionError("no quorum is recovered here")

    def note(self, text: str) -> None: ...

    def _burn(self) -> None:
        if self.effects == self._effects_left:
            raise Killed
        self.effects += 1


def formatted(files: Files, directory: Path) -> None:
    plan = FormatPlan(
        directory=directory,
        cluster_id=CLUSTER,
        node_id=ME,
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.INITIAL_CONTROLLERS,
        initial=(InitialVoter(id=ME, host="host1", port=9093, directory_id=DIRECTORY_ID),),
    )
    format_directory(plan, random.Random(1), files)


def starts_again(files: Files, directory: Path, promised: Promised) -> None:
    """It leads and writes, and all that it ever called committed is there."""
    process = Process(files, directory, promised, None)
    try:
        process.step(Started())
        process.lead()
        process.write()
        log = process.opened.log
        start = log.summary().start
        found = {one.base_offset: one.data for one in everything(log)}
        kept = {base: one.data for base, one in promised.committed.items() if one.end_offset > start}
        assert found == kept
    finally:
        process.opened.close()


def killed_after(effects: int | None, directory: Path) -> int:
    """One life, which ends after so many effects, and the next one. How many effects it came to."""
    formatted(RealFiles(), directory)
    promised = Promised()
    process = Process(RealFiles(), directory, promised, effects)
    try:
        process.live()
    except Killed:
        pass
    finally:
        process.opened.close()
    starts_again(RealFiles(), directory, promised)
    return process.effects


def test_a_single_voter_that_is_killed_between_two_effects_starts_again(tmp_path: Path) -> None:
    whole = killed_after(None, tmp_path / "whole")

    assert whole > 30
    assert [killed_after(effects, tmp_path / str(effects)) for effects in range(whole)] == list(range(whole))


def test_a_single_voter_restarts_after_a_power_loss_during_any_effect() -> None:
    """At every operation on a file; of what was not flushed some is there, and some is not."""
    files, directory = FaultyFiles(), Path("/directory")
    formatted(files, directory)
    first = files.operations
    Process(files, directory, Promised(), None).live()

    for operation in range(first + 1, files.operations + 1):
        files, promised = FaultyFiles(), Promised()
        formatted(files, directory)
        files.stop_at = operation
        with contextlib.suppress(ProcessEnds):
            Process(files, directory, promised, None).live()
        files.crash(random.Random(operation))
        starts_again(files, directory, promised)
