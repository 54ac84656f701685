"""The jobs that run a command in the guest."""

import os
import shutil
import socket
import subprocess
import time
from pathlib import Path
from typing import Final

from quorate.metadata.files import RealFiles, replace_file
from quorate.raft.log import segments
from quorate.raft.log.layout import LOCK, META_PROPERTIES, STAGED_META
from quorate.raft.log.retired import Stage
from tests.machine import inside
lazy from quorate.disks.metadata_logs import swap_steps
lazy from quorate.zookeeper.client.session import KazooZooKeeper

EXITED: Final = "exited"
CLAIMING: Final = "claiming"
UMASK: Final = 0o022
SMALL_LOG: Final = segments.LogConfig(preallocate_bytes=64 << 10, reserve_bytes=8 << 10)
"""The commands preallocate little, because copying the usual 24 MiB would take most of each replay's time."""
_LISTENS_WITHIN_S: Final = 120


def run_command(root: str, args: list[str]) -> None:
    """Runs a command with the data disk at `root`, its path on the host: configurations and marks contain paths."""
    os.umask(UMASK)
    segments.LogConfig = lambda: SMALL_LOG
    os.makedirs(root)
    subprocess.run(["mount", "--bind", inside.DATA, root], check=True)
    output = Path("/run/output")  # on the console, the progress bars would take seconds
    code = inside.run_quorate(*args, log=output)
    inside.report(EXITED)
    if code:
        raise RuntimeError(f"the command has exited with {code}:\n{output.read_text()}")


def run_with_zookeeper(root: str, args: list[str], port: int) -> None:
    """Runs a command beside a ZooKeeper server, and reports the moment before it writes there.

    The server stands for another machine. It runs on a copy in memory, so that its flushes hide no missing one.
    """
    shutil.copytree(inside.DATA / "zookeeper", "/run/zookeeper")
    zoo_cfg = Path("/run/zoo.cfg")
    zoo_cfg.write_text(f"dataDir=/run/zookeeper\nclientPortAddress=127.0.0.1\nclientPort={port}\n")
    inside.start_quorate("zookeeper", "start", zoo_cfg)
    multi = KazooZooKeeper.multi

    async def reporting_multi(session, operations):
        inside.report(CLAIMING)
        return await multi(session, operations)

    KazooZooKeeper.multi = reporting_multi
    deadline = time.monotonic() + _LISTENS_WITHIN_S
    while not _listens(port):
        if time.monotonic() > deadline:
            raise TimeoutError("the ZooKeeper server does not listen")
        time.sleep(0.1)
    run_command(root, args)


def _listens(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def run_with_exchanged_steps(root: str, args: list[str]) -> None:
    """Runs a take-over with a planted bug: it commits the target at step 3, and invalidates the source afterwards."""
    write_mark = swap_steps._mark

    def commit_instead_of_retiring(directory, meta, mark):
        if mark.stage is Stage.RETIRING:
            target = Path(mark.peer)
            (target / LOCK).rmdir()
            replace_file(RealFiles(), target / META_PROPERTIES, (target / STAGED_META).read_bytes())
        else:
            write_mark(directory, meta, mark)

    swap_steps._mark = commit_instead_of_retiring
    run_command(root, args)
