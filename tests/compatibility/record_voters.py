"""Has a release write the files of a bootstrap, a demotion, former ISRs, discarded records and a lost log."""

import contextlib
import json
import pathlib
import shutil
import sys
import tarfile
import tempfile
from typing import Final

import attrs

from quorate.disks.metadata_logs.offline_log import LogFiles, described
from quorate.metadata.image.former_isrs import FormerIsr, former_isr_records
from quorate.metadata.image.writer import packed_snapshot_records
from quorate.raft.log.directory import open_directory
from quorate.raft.log.discarded import DiscardedRecords
from tests.compatibility.record_directories import record_lines, run_line, running
from tests.disks.directories import Disk, recovery_state, topic
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until

FORMER_ISRS: Final = (FormerIsr(1, (1, 2, 3), (2, 3)), FormerIsr(2, (2, 3, 1), (1,)))
"""By partition. The first is in a snapshot, and the second in the log after it."""


def _bootstrap() -> None:
    """Writes `waiting`, a controller before its peers start, and `voter-1`, the same one afterwards."""
    addresses = {node_id: f"127.0.0.1:{free_port()}" for node_id in (1, 2, 3)}
    voters = ",".join(f"{node_id}@{address}" for node_id, address in addresses.items())
    for node_id, address in addresses.items():
        pathlib.Path(f"{node_id}.properties").write_text(
            f"process.roles=controller\nnode.id={node_id}\nmetadata.log.dir=voter-{node_id}\n"
            f"listeners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n"
            f"controller.quorum.bootstrap.servers={','.join(addresses.values())}\nquorate.bootstrap.voters={voters}\n"
        )
    voter = pathlib.Path("voter-1")
    with running("controller start 1.properties"):
        wait_until((voter / ".reserved-id").exists, "no id was reserved")
        shutil.copytree(voter, "waiting")
        with running("controller start 2.properties"), running("controller start 3.properties"):
            run_line(f"quorum watch --until-healthy --timeout 120 --bootstrap {addresses[1]}")
            wait_until(lambda: len(described(voter).election.participants) == 3, "a participant is missing")


def _demote() -> None:
    with running("dev --dir dev --controllers 1 --brokers 2 -o json") as output:
        bootstrap = f"--bootstrap {json.loads(output.readline())['bootstrap']} --timeout 120"
        run_line(f"topics create --topic orders --replica-assignment 101:102,102:101 {bootstrap}")
        run_line(f"brokers demote --id 101 {bootstrap}")
    for node in ("controller-1", "broker-101", "broker-102"):
        shutil.move(f"dev/{node}", node)


def _write_after_faults() -> list[pathlib.Path]:
    """Calls the release's writers for what only faults cause. Returns the copies of a tail and of the log."""
    disk = Disk(pathlib.Path("faults"))
    first, second = ((topic("a").topic_id, index, former) for index, former in enumerate(FORMER_ISRS))
    disk.write([recovery_state(1), *former_isr_records([first])])
    image = LogFiles.at(disk.path).image()
    with disk.opened() as log:
        disk.snapshot(log, image.offset + 1, packed_snapshot_records(image))
    disk.write(list(former_isr_records([second])))
    with contextlib.closing(open_directory(disk.path, node_id=1, is_controller=True)) as directory:
        directory.elections.write(attrs.evolve(directory.election, has_lost_log=True))
        discarded = DiscardedRecords(disk.path, directory.log)
        return [discarded.save_tail(image.offset + 1), discarded.save_log()]


def main(archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        tail, log = _write_after_faults()
        printed = record_lines((f"log dump {tail}", f"image tree -d {log}", "log verify faults"))
        _bootstrap()
        printed |= record_lines(("storage info voter-1", "log dump voter-1"))
        _demote()
        pathlib.Path("recorded.json").write_text(json.dumps(printed, indent=1))
        nodes = ("waiting", "voter-1", "faults", "controller-1", "broker-101", "broker-102")
        with tarfile.open(archive, "w:xz") as opened:
            for name in (*nodes, "demoted-brokers.json", "recorded.json"):
                opened.add(name)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
