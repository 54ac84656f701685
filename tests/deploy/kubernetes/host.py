"""Isolates the suite in Linux namespaces of its own, and runs commands and threads inside them."""

import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path


def run_isolated(command: Sequence[str]) -> int:
    """Runs a command in new namespaces without a route out. All its processes and mounts go when it exits."""
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    # The shell is process 1, and reaps orphans.
    with subprocess.Popen([*unshare, "sh", "-c", '"$@"; exit $?', "sh", *command]) as child:
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: child.kill())
        return child.wait()


def require_isolation() -> None:
    """Protects the machine's own routes and mounts."""
    routes = Path("/proc/net/route").read_text().splitlines()[1:]
    assert (os.getpid(), routes) == (2, []), f"use run_isolated: this process sees {socket.if_nameindex()}"


def shell(*lines: str) -> None:
    subprocess.run(["sh", "-ec", "\n".join(lines)], check=True)


def write_script(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def start_thread(function: Callable[..., object], *args: object) -> None:
    threading.Thread(target=function, args=args, daemon=True).start()


def timestamp() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
