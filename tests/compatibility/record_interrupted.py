"""Has a release write the files of a recovery with running brokers, a replaced voter, and interrupted moves."""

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
from typing import Final

from tests.compatibility.record_directories import QUORATE, record_lines, run_line, running
from tests.procedures.recovery.site import Site
from tests.rigs.waiting import wait_until

PARTITIONS: Final = 40
MOVES: Final = {
    "rebalance": "partitions rebalance",
    "factor": "topics alter --topic orders --replication-factor 2",
}
"""By the folder that has the cluster's directories, and the state file `move.json`."""
_OFFLINE: Final = ("image tree -d live", "log dump live", "log verify live")


def _recover_with_running_brokers() -> None:
    root = pathlib.Path("site").absolute()
    root.mkdir()
    site = Site(root, None)
    logs = f"{site.copied_log(1)} {site.copied_log(2)} --absent-broker 3"
    run_line(
        f"storage recover {logs} --config {site.controller_config()} --brokers-running --ignore-live-voters --yes"
    )
    shutil.move(site.directory, "live")


def _replace_a_quorum() -> None:
    with running("dev --dir old --controllers 3 --brokers 0 -o json") as output:
        output.readline()
    run_line("storage recover old/controller-1 --yes")
    with (
        running("controller start old/controller-1.toml"),
        running("controller start old/controller-2.toml") as old,
    ):
        old.read()  # it exits when it meets its successor
    shutil.move("old/controller-2", "replaced")


def _interrupt_move(name: str) -> None:
    folder = pathlib.Path(name)
    folder.mkdir()
    state = folder / "move.json"

    def is_throttled() -> bool:
        return state.exists() and all(
            json.loads(state.read_text())[part] for part in ("batch", "rates", "replicas")
        )

    with running(f"dev --dir dev-{name} --controllers 1 --brokers 2 -o json") as output:
        bootstrap = f"--bootstrap {json.loads(output.readline())['bootstrap']}"
        run_line(
            f"topics create --topic orders --replica-assignment {','.join(['101'] * PARTITIONS)} {bootstrap}"
        )
        line = f"{MOVES[name]} --throttle 1000000 --batch-size 1 --yes --state-file {state} {bootstrap}"
        with subprocess.Popen([*QUORATE, *line.split()]) as move:
            while True:
                wait_until(is_throttled, "the move has finished too early")
                move.send_signal(signal.SIGSTOP)
                os.waitpid(move.pid, os.WUNTRACED)
                if is_throttled() and "throttled" in run_line(f"configs describe --topic orders {bootstrap}"):
                    break
                move.send_signal(signal.SIGCONT)
            move.kill()
    for node in ("controller-1", "broker-101", "broker-102"):
        shutil.move(f"dev-{name}/{node}", folder)


def main(archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        _recover_with_running_brokers()
        pathlib.Path("recorded.json").write_text(json.dumps(record_lines(_OFFLINE), indent=1))
        _replace_a_quorum()
        for name in MOVES:
            _interrupt_move(name)
        with tarfile.open(archive, "w:xz") as opened:
            for name in ("live", "replaced", *MOVES, "recorded.json"):
                opened.add(name)


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
