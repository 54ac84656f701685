"""Starts `python -m quorate` as a fork of a process that has already imported the package.

The tests start hundreds of nodes and commands, and imports are most of what a start costs. `Popen` gets a real child
with its own pid, files, environment and signals: the server forks twice, and the caller adopts the orphan (Linux).

A fork cannot show a mistake in the order of imports, and all forks have one hash seed. So one test of the demo,
most client commands, and everything with TESTS_FULL=1 start a new interpreter.
"""

import contextlib
import ctypes
import functools
import gc
import importlib
import inspect
import io
import json
import os
import runpy
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

NEW_INTERPRETER: Final = {"PYTHONHASHSEED": "random"}
"""A command with this in its environment is not forked."""

_PRELOADED: Final = (
    "cli.terminal.explain",
    "cli.commands.broker",
    "cli.commands.controller",
    "cli.commands.dev",
    "cli.commands.quorum.check_recovery",
    "cli.commands.quorum.status",
    "cli.commands.quorum.voters",
    "cli.commands.storage.recovery",
    "cli.commands.zookeeper.lock",
    "cli.commands.zookeeper.start",
    "broker.main",
    "controller.main",
    "controller.migration.attachment",
    "zookeeper_mode.node",
)
_LAUNCHERS: Final = frozenset({"demo", "dev", "migrate"})
_FORKED: Final = _LAUNCHERS | {"broker", "console", "controller", "image", "log", "storage", "zookeeper"}
_VOTER_CHANGES: Final = frozenset(f"{verb}-controller" for verb in ("add", "remove", "replace", "unregister"))
_QUORUM_COMMANDS: Final = _VOTER_CHANGES | {"check-recovery"}
_READ_AT_START: Final = ("PYTHON", "LD_", "LC_", "LANG", "TZ", "COVERAGE", "QUORATE_FROZEN_VALUES")
"""Prefixes of the variables that come too late for a fork."""
_PIPE_ENDS: Final = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
_PR_SET_CHILD_SUBREAPER: Final = 36
_REQUEST_BYTES: Final = 1 << 20
_execute_child: Final = subprocess.Popen._execute_child


@contextlib.contextmanager
def forking(*, even_at_full_size: bool = False) -> Iterator[None]:
    """Within the block `subprocess` and trio use a server, which starts at its first use."""
    from tests.rigs.sizes import FULL  # the server runs this file outside of its package

    environment = dict(os.environ)
    with contextlib.ExitStack() as stack:

        @functools.cache
        def connection() -> socket.socket:
            client_socket, server_socket = socket.socketpair(type=socket.SOCK_SEQPACKET)
            command = [sys.executable, "-P", __file__, str(server_socket.fileno())]
            pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
            with server_socket:
                server = subprocess.Popen(
                    command, env=environment, pass_fds=[server_socket.fileno()], **pipes
                )
            stack.enter_context(server)
            stack.enter_context(client_socket)
            assert server.stdout.readline(), server.stderr.read().decode()
            return client_socket

        if sys.platform == "linux" and (even_at_full_size or not FULL):
            stack.callback(setattr, subprocess.Popen, "_execute_child", subprocess.Popen._execute_child)
            _redirect_popen(connection)
        yield


def _redirect_popen(connection: Callable[[], socket.socket]) -> None:
    at_start, lock = read_at_start(os.environ), threading.Lock()

    def execute_child(popen: Any, *arguments: Any) -> None:
        call = inspect.signature(_execute_child).bind(popen, *arguments).arguments
        environment = os.environ if call["env"] is None else call["env"]
        ends = (call["p2cread"], call["c2pwrite"], call["errwrite"])
        files = [own if end == -1 else end for own, end in enumerate(ends)]
        if not _can_fork(call, files) or read_at_start(environment) != at_start:
            _execute_child(popen, *arguments)
            return
        request = {
            "command": [os.fsdecode(arg) for arg in call["args"]],
            "environment": {name: os.fsdecode(value) for name, value in environment.items()},
            "directory": os.path.abspath(call["cwd"] or "."),
            "new_session": call["start_new_session"],
        }
        with lock:
            popen.pid = _adopt(connection(), request, files)
        popen._child_created = True
        popen._close_pipe_fds(*(call[name] for name in _PIPE_ENDS))

    subprocess.Popen._execute_child = execute_child


def read_at_start(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables that a command must share with the server in order to be forked."""
    return {name: value for name, value in environment.items() if name.startswith(_READ_AT_START)}


def _can_fork(call: Mapping[str, Any], files: list[int]) -> bool:
    args = [arg for arg in call["args"] if arg != "-P"] if isinstance(call["args"], list) else []
    return (
        args[:3] == [sys.executable, "-m", "quorate"]
        and (not _FORKED.isdisjoint(args[3:4]) or not _QUORUM_COMMANDS.isdisjoint(args[4:5]))
        and not any(call[name] for name in ("executable", "preexec_fn", "pass_fds", "shell", "uid", "gid"))
        and call["umask"] == call["process_group"] == -1
        and not any(map(os.isatty, files))
    )


def _adopt(connection: socket.socket, request: Mapping[str, Any], files: list[int]) -> int:
    """The pid of a new child of this process."""
    prctl = ctypes.CDLL(None).prctl
    assert prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    try:
        socket.send_fds(connection, [json.dumps(request).encode()], files)
        # In any order: the child sends its pid, and the server sends 0 when the child is an orphan.
        return int(connection.recv(32)) + int(connection.recv(32))
    finally:
        prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


def _preload() -> None:
    sys.modules["hypothesis"] = None  # kio would import it, which costs time and memory
    gc.disable()
    for name in _PRELOADED:
        importlib.import_module(f"quorate.{name}")
    from quorate.cli import app
    from quorate.metadata.protocol import schemas, table
    from quorate.server.incident_imports import import_for_incidents

    with contextlib.redirect_stdout(io.StringIO()):
        app.run(["storage", "random-uuid"])  # typer imports most of what it needs when it first parses
    for api in table.APIS.values():
        schemas.load_request_schema(api.key, api.last)
        schemas.load_response_schema(api.key, api.last)
    import_for_incidents()
    gc.freeze()
    gc.enable()


def _serve(connection: socket.socket) -> None:
    """Returns in each child. The server exits when the connection closes."""
    while True:
        message, files, _, _ = socket.recv_fds(connection, _REQUEST_BYTES, 3)
        if not message:
            os._exit(0)
        if os.fork() == 0:
            break
        os.wait()
        for file in files:
            os.close(file)
        connection.send(b"0")
    if os.fork() != 0:
        os._exit(0)
    request = json.loads(message)
    if request.pop("new_session"):
        os.setsid()
    with connection:
        connection.send(b"%d" % os.getpid())
    _become_child(files, **request)
    if sys.argv[1] in _LAUNCHERS:
        _fork_own_server()


def _fork_own_server() -> None:
    """A process can only adopt its own descendants."""
    client_socket, server_socket = socket.socketpair(type=socket.SOCK_SEQPACKET)
    if os.fork() != 0:
        server_socket.close()
        _redirect_popen(lambda: client_socket)
        return
    client_socket.close()
    with open(os.devnull, "r+b") as null:
        for number in range(3):
            os.dup2(null.fileno(), number)
    _serve(server_socket)


def _become_child(files: list[int], command: list[str], environment: dict[str, str], directory: str) -> None:
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    if command[1] != "-P":
        sys.path.insert(0, directory)
    sys.argv[1:] = command[command.index("quorate") + 1 :]


if __name__ == "__main__":
    _preload()
    os.write(1, b"ready\n")
    _serve(socket.socket(fileno=int(sys.argv[1])))
    runpy.run_module("quorate", run_name="__main__", alter_sys=True)
