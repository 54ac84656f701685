"""A follower loses its power while it votes, truncates its log, or installs its leader's snapshot."""

from pathlib import Path

import pytest
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import OffsetAndEpoch, ReplicaKey
from quorate.network.addresses import Address
from quorate.network.connection import connect
from quorate.network.failures import ConnectFailed
from quorate.raft.core.messages import VoteRequest
from quorate.raft.log.directory import describe_directory
from quorate.raft.messages_codec import request_to_wire, response_from_wire
from tests.machine import replay
from tests.machine.nodes import jobs
from tests.machine.nodes.clients import PATIENCE_S
from tests.machine.nodes.histories import UNCOMMITTED, History, diverge
from tests.machine.nodes.host import Nodes, cuts_during, problems
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("forks")]


class FollowerJudge:
    """The follower must have the log that its last Fetch has acknowledged, and refuse a second vote in an epoch.

    Then its peer is taken for lost. With the third voter, which has seen nothing of the guest's run, it must elect a
    leader that has each acknowledged write.
    """

    def __init__(self, history: History, scratch: Path) -> None:
        self._history = history
        self._nodes = Nodes("controller", history.ports, scratch)
        self._rival = describe_directory(history.absent_directory).meta
        self._outcomes: dict[tuple[object, ...], tuple[bool, set[int]]] = {}

    def __call__(self, crash: replay.Crash) -> list[str]:
        epoch = max(crash.values("voted"), default=None)
        if (crash.digest, epoch) not in self._outcomes:
            self._outcomes[crash.digest, epoch] = self._restart(crash.folder / jobs.NODE, epoch)
        votes_again, stored = self._outcomes[crash.digest, epoch]
        wrong = [f"it votes twice in epoch {epoch}"] if votes_again else []
        end, acknowledged = describe_directory(crash.folder / jobs.NODE).log.end, _acknowledged(crash)
        if not end.at_least(acknowledged):
            wrong.append(f"it has acknowledged {acknowledged}, but its log ends at {end}")
        if lost := {*self._history.committed, *crash.values("written")} - stored:
            wrong.append(f"acknowledged writes are lost: {sorted(lost)}")
        if revived := stored.intersection(UNCOMMITTED):
            wrong.append(f"discarded writes have returned: {sorted(revived)}")
        return wrong

    def _restart(self, directory: Path, epoch: int | None) -> tuple[bool, set[int]]:
        history = self._history
        with self._nodes as nodes:
            nodes.start_on_copy(history.node_id, directory)
            votes_again = epoch is not None and trio.run(self._grants_vote, epoch)
            nodes.start_on_copy(history.absent_id, history.absent_directory)
            return votes_again, nodes.at_leader(lambda client: client.stored())

    async def _grants_vote(self, epoch: int) -> bool:
        """Asks for the vote in the name of the absent voter, with the longest log that a candidate could have."""
        address = Address("127.0.0.1", self._history.ports[self._history.node_id - 1])

        async def try_to_connect():
            self._nodes.check_running()
            try:
                return await connect(address, timeout_ms=PATIENCE_S * 1000)
            except ConnectFailed:
                return None

        connection = await until(try_to_connect, within_s=PATIENCE_S, every_s=0.1)
        request = VoteRequest(
            epoch=epoch,
            candidate=ReplicaKey(self._rival.node_id, self._rival.directory_id),
            voter=connection.replica,
            last=OffsetAndEpoch(10**9, epoch - 1),
            pre_vote=False,
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(connection.run)
            reply = await connection.call(request_to_wire(request, self._rival.cluster_id), PATIENCE_S * 1000)
            connection.close()
        response = response_from_wire(reply, "CONTROLLER")
        assert response.error in (ErrorCode.none, ErrorCode.fenced_leader_epoch)
        return response.granted


def _acknowledged(crash: replay.Crash) -> OffsetAndEpoch:
    """The end of the log in the last Fetch, unless the leader has answered that this log must be replaced."""
    for kind, value in reversed(crash.reports):
        if kind == "fetched":
            return OffsetAndEpoch(*value)
        if kind == "phase" and value in ("truncates", "installs"):
            break
    return OffsetAndEpoch(0, 0)


def _record(disks, scratch: Path, file_system: str, *, beyond_retention: bool, pauses: int, fault=None):
    history = diverge(scratch, [free_port() for _ in range(3)], beyond_retention=beyond_retention)
    arguments = (history.ports, history.node_id, history.peer_id, pauses, fault)
    recording = replay.record(disks, scratch, file_system, jobs.follow, *arguments, files=history.files)
    return recording, FollowerJudge(history, scratch)


@pytest.mark.parametrize("file_system", replay.FILE_SYSTEMS)
@pytest.mark.parametrize("subjects", [("votes", "truncates"), ("installs",)], ids="-".join)
def test_a_follower_keeps_its_promises_on_each_replayed_disk(disks, tmp_path, summary, subjects, file_system):
    pauses = 2 if "votes" in subjects else 0
    recording, judge = _record(
        disks, tmp_path, file_system, beyond_retention="installs" in subjects, pauses=pauses
    )
    assert {"voted", "fetched", "written"} <= {kind for kind, _ in recording.reports}
    cuts = {subject: cuts_during(recording, subject, at_most=24) for subject in subjects}

    everything = [cut for chosen in cuts.values() for cut in chosen]
    assert next(problems(disks, recording, everything, judge), None) is None

    counts = ", ".join(f"{len(chosen)} while it {subject}" for subject, chosen in cuts.items())
    summary(f"follower on {file_system}, {len(recording.intervals)} flushes; replayed disks: {counts}")


def test_without_the_flush_of_a_directory_a_follower_votes_twice(disks, tmp_path, summary):
    """A journal hides most missing flushes of a directory, because the next flush of a file commits them too.

    A vote is sent between the rename of the quorum-state file and that next flush.
    """
    fault = jobs.NO_DIRECTORY_FLUSH
    recording, judge = _record(disks, tmp_path, "ext4", beyond_retention=False, pauses=0, fault=fault)
    cuts = replay.choose_cuts(recording, where=lambda reports: any(kind == "voted" for kind, _ in reports))

    problem = next(problems(disks, recording, cuts, judge), "nothing is wrong")

    assert problem.startswith("it votes twice")
    summary(f"planted, {fault}: {problem}")
