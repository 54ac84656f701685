"""What a job can call in the saved guest. A job is a function in a module of this package, with arguments in JSON.

Such a module may import the standard library, Quorate with its dependencies, and other modules like it.
"""

import gc
import importlib
import json
import mmap
import os
import sys
import traceback
from pathlib import Path
from typing import Final

from tests.machine.agent import send

BLOCK: Final = 4096
DATA_DISK: Final = "/dev/vdb"
DATA: Final = Path("/mnt")
"""Where the data disk is mounted."""
CONSOLE: Final = Path("/dev/console")


def report(kind: str, value: object = None) -> None:
    """Tells the host of an event, such as an acknowledgement.

    The event is also written behind the file system, without a flush. That gives it its exact place among the
    recorded writes.
    """
    with mmap.mmap(-1, BLOCK) as block:  # O_DIRECT needs aligned memory
        block.write(json.dumps([kind, value]).encode())
        disk = os.open(DATA_DISK, os.O_WRONLY | os.O_DIRECT)
        os.pwrite(disk, block, os.lseek(disk, -BLOCK, os.SEEK_END))
        os.close(disk)
    send(kind, value)


def start_quorate(*arguments: object, log: Path = CONSOLE) -> int:
    """Runs the `quorate` command in a fork, which saves the imports, and returns its process id."""
    if pid := os.fork():
        return pid
    code = 70
    try:
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        for stream in (1, 2):
            os.dup2(os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOCTTY), stream)
        sys.argv = ["quorate", *map(str, arguments)]
        code = importlib.import_module("quorate.cli.entry").main()
        sys.stdout.flush()
    except BaseException:  # noqa: BLE001 - the fork must never return into its caller
        traceback.print_exc()
    finally:
        os._exit(code)


def run_quorate(*arguments: object, log: Path = CONSOLE) -> int:
    """Runs the `quorate` command to its end, and returns its exit code."""
    return os.waitstatus_to_exitcode(os.waitpid(start_quorate(*arguments, log=log), 0)[1])


def preload(modules: list[str]) -> None:
    """Imports the modules, and keeps the garbage collector of later forks away from them."""
    gc.disable()
    importlib.invalidate_caches()
    for name in modules:
        importlib.import_module(name)
    gc.freeze()
    gc.enable()


def warm_up(modules: list[str]) -> None:
    """Imports Quorate's modules, and what each command or node would import when it starts."""
    preload(modules)
    gc.disable()
    importlib.import_module("quorate.server.incident_imports").import_for_incidents()
    importlib.import_module("quorate.cli.app").run(["storage", "random-uuid"])
    sys.stdout.flush()
    preload([])
