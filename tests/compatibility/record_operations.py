"""Has a release write the files of a standby, a recovery, an interrupted drain and a feed."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from typing import Final

import trio

import quorate
from tests.compatibility.record_directories import QUORATE, record_lines, run_line, running
from tests.controller.recorded_kafka import RecordedKafka
from tests.disks.standby_directories import copy_to
from tests.rigs.waiting import wait_until

PARTITIONS: Final = 20
DRAIN_FILE: Final = pathlib.Path("drain-101.json")
_NODES: Final = ("controller-1", "broker-101", "broker-102")
_OFFLINE: Final = tuple(
    f"{command} {directory}"
    for directory in ("standby", "controller-1")
    for command in ("image tree -d", "log dump", "log verify", "storage info")
)


@contextlib.contextmanager
def _cluster() -> Iterator[str]:
    """Runs the cluster, and yields its controller's address. Commands find its brokers through the environment."""
    with running("dev --dir cluster --controllers 1 --brokers 2 -o json") as output:
        ready = json.loads(output.readline())
        os.environ["QUORATE_BOOTSTRAP"] = ready["bootstrap"]
        yield ready["bootstrap_controllers"]
        del os.environ["QUORATE_BOOTSTRAP"]


def _position(controller: str) -> str:
    with quorate.Feed(controller) as feed:
        return next(iter(feed)).position


def _kill_a_throttled_drain() -> None:
    words = ["brokers", "drain", "--id", "101", "--throttle", "1000000", "--batch-size", "1", "--yes"]
    with subprocess.Popen([*QUORATE, *words]) as drain:
        while True:
            wait_until(_is_batch_throttled, "the drain has ended too early")
            drain.send_signal(signal.SIGSTOP)
            os.waitpid(drain.pid, os.WUNTRACED)
            if _is_batch_throttled() and "throttled" in run_line("configs describe --topic orders"):
                drain.kill()
                return
            drain.send_signal(signal.SIGCONT)


def _is_batch_throttled() -> bool:
    state = json.loads(DRAIN_FILE.read_text()) if DRAIN_FILE.exists() else {}
    return all(state.get(part) for part in ("batch", "rates", "replicas"))


def _write_cluster() -> dict[str, str]:
    """Returns a feed's positions."""
    with _cluster() as controller:
        run_line(f"topics create --topic orders --replica-assignment {','.join(['101'] * PARTITIONS)}")
        run_line("configs alter --broker 101 --add-config leader.replication.throttled.rate=5000000")
        before = _position(controller)
    run_line("storage recover cluster/controller-1 --yes")
    with _cluster() as controller:
        after = _position(controller)
        run_line("topics create --topic later --replica-assignment 102")
        _kill_a_throttled_drain()
    for node in _NODES:
        shutil.move(f"cluster/{node}", node)
    return {"before_recovery": before, "after_recovery": after}


def main(archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        trio.run(copy_to, RecordedKafka(), pathlib.Path("standby").absolute())
        text = json.dumps({"positions": _write_cluster(), "offline": record_lines(_OFFLINE)}, indent=1)
        pathlib.Path("recorded.json").write_text(text)
        with tarfile.open(archive, "w:xz") as opened:
            for name in ("standby", *_NODES, DRAIN_FILE, "recorded.json"):
                opened.add(name)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
