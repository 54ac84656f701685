"""Runs a ZooKeeper server, one member of an ensemble, as a child process of an application (shell).

In a separate process, the application's threads and garbage collection cannot stall it.

    with quorate.ensemble.child.member("zoo.cfg") as own:
        client = KazooClient(own.address)

This module is public; see docs/coordination.md.
"""

import contextlib
import json
import os
import selectors
import subprocess
import sys
from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate.network.addresses import is_wildcard

_STOP_WITHIN_S: Final = 20.0


class MemberError(Exception):
    """The member did not start; the text says why."""


class ChildMember(NamedTuple):
    """A member that runs as a child of this process, and serves clients."""

    address: str
    """The `HOST:PORT` at which clients on this machine reach the member."""
    process: subprocess.Popen[bytes]
    """The child process."""


@contextlib.contextmanager
def member(
    zoo_cfg: str | os.PathLike[str], *, log: str | os.PathLike[str] | None = None, timeout: float = 120.0
) -> Iterator[ChildMember]:
    """Runs an ensemble member as a child process for the duration of a `with` block.

    The member is serving clients when the block begins. It shuts down when the block ends or this process dies.

    Args:
        zoo_cfg: The path of the member's configuration file.
        log: A file to which the member's log is appended. By default the log goes to this process's stderr.
        timeout: How many seconds to wait until the member serves. The ensemble's first start needs every member; later
            starts need a majority.

    Raises:
        MemberError: The member exited, or did not serve in time.

    Example::

        with quorate.ensemble.child.member("zoo.cfg") as child:
            with quorate.Coordinator(child.address) as coordinator:
                print(coordinator.state)
    """
    # The child's stdin is a pipe that closes when this process dies, even by SIGKILL. --stop-at-eof then stops it.
    arguments = ["zookeeper", "start", "--stop-at-eof", "--output", "json", os.path.abspath(zoo_cfg)]
    with contextlib.ExitStack() as stack:
        log_file = None if log is None else stack.enter_context(open(log, "ab"))
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", "quorate", *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=log_file,
            start_new_session=True,  # Ctrl-C is for the program, which may still need its member
        )
        stack.enter_context(process)
        stack.callback(_stop, process)
        address = _wait_for_address(process, timeout)
        yield ChildMember(address, process)


def _wait_for_address(process: subprocess.Popen[bytes], timeout: float) -> str:
    """Reads the member's first output: a line of JSON with its address once it serves, or else an error."""
    assert process.stdout is not None
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        has_output = bool(selector.select(timeout))
    if not has_output:
        raise MemberError(f"The member does not serve after {timeout:g} s. Its log says what it waits for.")
    line = process.stdout.readline()
    if b'"address"' not in line or b'"error"' in line:
        raise MemberError(_why_failed(process, line + process.stdout.read()))
    host, _, port = json.loads(line)["address"].rpartition(":")
    if is_wildcard(host.strip("[]")):
        host = "127.0.0.1"
    return f"{host}:{port}"


def _why_failed(process: subprocess.Popen[bytes], output: bytes) -> str:
    """Returns the error that the member has printed as JSON, or else its exit code."""
    try:
        error = json.loads(output)["error"]
    except ValueError, KeyError:
        return f"The member has exited with code {process.wait()}; see its log."
    return "\n".join(error[part] for part in ("what", "where", "why", "what_to_do") if error.get(part))


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(_STOP_WITHIN_S)
    except subprocess.TimeoutExpired:
        process.kill()
