"""A sole controller or member loses its power while it writes, takes a snapshot, or is backed up."""

from pathlib import Path

import pytest

from tests.machine import replay
from tests.machine.guest import drive, restored
from tests.machine.inside import DATA, DATA_DISK
from tests.machine.nodes import jobs
from tests.machine.nodes.clients import SMALL_FILES
from tests.machine.nodes.host import AT_LEAST, Nodes, cuts_during, problems
from tests.rigs.commands import call_main
from tests.rigs.ports import free_port

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("forks")]

ROLES = ("controller", "zookeeper")
SUBJECTS = ("writes", "snapshots", "backups")


class SoleNodeJudge:
    """The node must start with each acknowledged write. The last finished backup must exist, and all must be whole."""

    def __init__(self, role: str, scratch: Path) -> None:
        self._nodes = Nodes(role, [free_port()], scratch)
        self._stored: dict[str, set[int]] = {}
        self._verified: set[bytes] = set()

    def __call__(self, crash: replay.Crash) -> list[str]:
        wrong = self._check_backups(crash)
        if crash.digest not in self._stored:
            with self._nodes as nodes:
                nodes.start_on_copy(1, crash.folder / jobs.NODE, SMALL_FILES[nodes.role])
                self._stored[crash.digest] = nodes.at_leader(lambda client: client.stored())
        if lost := set(crash.values("written")) - self._stored[crash.digest]:
            wrong.append(f"acknowledged writes are lost: {sorted(lost)}")
        return wrong

    def _check_backups(self, crash: replay.Crash) -> list[str]:
        backups = {path.name: path for path in (crash.folder / jobs.BACKUPS).glob("*.backup")}
        wrong = []
        finished = [[], *crash.values("backups")][-1]
        if finished and (finished[-1] not in backups or len(backups) < len(finished)):
            wrong.append(f"a backup is lost: {finished} have become {sorted(backups)}")
        for name, path in backups.items():
            if (content := path.read_bytes()) in self._verified:
                continue
            verification = call_main("snapshot", "verify", path)
            if verification.code == 0:
                self._verified.add(content)
            else:
                wrong.append(f"{name} is damaged: {verification.transcript}")
        return wrong


@pytest.mark.parametrize("file_system", replay.FILE_SYSTEMS)
@pytest.mark.parametrize("role", ROLES)
def test_a_node_keeps_its_writes_and_backups_on_each_replayed_disk(
    disks, tmp_path, summary, role, file_system
):
    recording = replay.record(disks, tmp_path, file_system, jobs.serve_alone, role, 1, 4)
    cuts = {subject: cuts_during(recording, subject, at_most=AT_LEAST) for subject in SUBJECTS}

    everything = [cut for chosen in cuts.values() for cut in chosen]
    assert next(problems(disks, recording, everything, SoleNodeJudge(role, tmp_path)), None) is None

    counts = ", ".join(f"{len(chosen)} during {subject}" for subject, chosen in cuts.items())
    summary(f"{role} on {file_system}, {len(recording.intervals)} flushes; replayed disks: {counts}")


@pytest.mark.parametrize(("role", "file_system"), [("controller", "ext4"), ("zookeeper", "xfs")])
def test_a_node_keeps_its_writes_and_backups_when_qemu_is_killed(disks, tmp_path, summary, role, file_system):
    """Each boot goes on with the disk that the cut before it has left."""
    disk, reports, judge = tmp_path / "data.img", [], SoleNodeJudge(role, tmp_path)
    replay.new_disk(disk, file_system)
    for boot, subject in enumerate(reversed(SUBJECTS), 1):
        with restored(disks, tmp_path, drive(disk)) as guest:
            guest.check(f"mount {DATA_DISK} {DATA}")
            guest.start(jobs.serve_alone, role, boot * 1000, 100)
            has_written = is_cut = False
            for event in guest.events():  # after the cut, it yields those that were under way
                reports.append(event)
                has_written |= event[0] == "written"
                if has_written and event == ("phase", subject):
                    guest.cut_power()
                    is_cut = True
        assert is_cut, "QEMU has ended by itself"
        as_left = replay.Recording(disk, (replay.Interval((), tuple(reports)),), None)

        assert list(problems(disks, as_left, [replay.Cut(0, ())], judge)) == []

    written = sum(kind == "written" for kind, _ in reports)
    summary(
        f"{role} on {file_system}: QEMU was killed during {', '.join(SUBJECTS)}; all {written} writes are kept"
    )


def test_without_the_flush_of_a_file_writes_are_lost(disks, tmp_path, summary):
    recording = replay.record(
        disks, tmp_path, "ext4", jobs.serve_alone, "zookeeper", 1, 1, jobs.NO_FILE_FLUSH
    )
    cuts = replay.choose_cuts(recording, where=lambda reports: ("written", 1) in reports)

    problem = next(problems(disks, recording, cuts, SoleNodeJudge("zookeeper", tmp_path)), "nothing is wrong")

    assert problem.startswith("acknowledged writes are lost")
    summary(f"planted, {jobs.NO_FILE_FLUSH}: {problem}")
