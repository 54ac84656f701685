"""What the guest runs while its disk is recorded. The node under test has its directory on that disk.

    phase     what the node now does to its disk: the subject of the cuts that follow
    written   a client has got the acknowledgement of this write
    backups   `snapshot rotate` has succeeded, and left these files
    voted     the node is about to send a vote, for itself or another: the epoch
    fetched   the node is about to send a Fetch, which acknowledges its log: the end offset, and the last epoch

The node's own reports come from wrappers around its methods, which only observe.
"""

import functools
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from quorate.metadata.files import RealFiles
from quorate.raft.core import elections
from quorate.raft.core.messages import FetchRequest, VoteRequest, VoteResponse
from quorate.raft.log import layout
from quorate.raft.node import RaftNode
from tests.machine.inside import DATA, report, run_quorate, start_quorate
from tests.machine.nodes.clients import SMALL_FILES, Client, NotServingError, at_leader, node_arguments

NODE: Final = "node"
PEER: Final = "peer"
BACKUPS: Final = "backups"
NO_FILE_FLUSH: Final = "no flush of a file"
NO_DIRECTORY_FLUSH: Final = "no flush of a directory"
_PORT: Final = 9093
_CONFIGS: Final = Path("/run")
_WRITES_BETWEEN_BACKUPS: Final = 10
_PAUSE_S: Final = 4
"""On the guest's clock. A leader resigns after 3 s without a majority."""


def _plant(fault: str | None) -> None:
    if fault == NO_FILE_FLUSH:
        os.fdatasync = lambda _: None
    elif fault == NO_DIRECTORY_FLUSH:
        RealFiles.sync_directory = lambda *_: None


def _before(owner: object, name: str, observer: Callable[..., None]) -> None:
    function = getattr(owner, name)

    def observed(*arguments: Any) -> Any:
        observer(*arguments)
        return function(*arguments)

    setattr(owner, name, observed)


def _report_new_files(phases: dict[str, str]) -> None:
    """Reports a phase when this process or a later fork creates a file whose path contains the key."""

    def on_event(event: str, arguments: tuple[Any, ...]) -> None:
        if event == "open" and arguments[2] & os.O_CREAT:
            for part, phase in phases.items():
                if part in str(arguments[0]):
                    report("phase", phase)

    sys.addaudithook(on_event)


def _check_running() -> None:
    if ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG):
        raise NotServingError(f"a node has exited with {ended.si_status}")


def _write(client: Client, number: int) -> None:
    client.write(number)
    report("written", number)


def serve_alone(role: str, first: int, rounds: int, fault: str | None = None) -> None:
    """Starts a sole node, and then alternates between writes and a backup."""

    def write_some(numbers: range, client: Client) -> None:
        for number in numbers:
            if not any((DATA / NODE).glob(f"*{layout.OWN_PART_SUFFIX}")):
                report("phase", "writes")
            _write(client, number)

    _plant(fault)
    (DATA / BACKUPS).mkdir(exist_ok=True)
    os.sync()
    _report_new_files({layout.OWN_PART_SUFFIX: "snapshots", f"/{BACKUPS}/": "backups"})
    arguments = node_arguments(role, DATA / NODE, [_PORT], settings=SMALL_FILES[role], configs=_CONFIGS)
    start_quorate(*arguments)
    source = (
        f"--bootstrap=127.0.0.1:{_PORT}" if role == "controller" else f"--fallback-directory={DATA / NODE}"
    )
    for start in range(first, first + rounds * _WRITES_BETWEEN_BACKUPS, _WRITES_BETWEEN_BACKUPS):
        numbers = range(start, start + _WRITES_BETWEEN_BACKUPS)
        at_leader(role, [_PORT], _check_running, functools.partial(write_some, numbers))
        log = _CONFIGS / "backup.log"  # on the console, it would spend its time on progress bars
        if run_quorate("snapshot", "rotate", DATA / BACKUPS, "--keep=2", source, log=log):
            raise RuntimeError(f"the backup has failed: {log.read_text()}")
        report("backups", sorted(path.name for path in (DATA / BACKUPS).glob("*.backup")))


def _report_promises() -> None:
    """Reports each vote and each acknowledgement just before it leaves the node."""
    asked: dict[object, VoteRequest] = {}
    report_change = functools.lru_cache(maxsize=1)(report)

    def on_request(_: RaftNode, message: Any) -> None:
        match message.request:
            case FetchRequest(offset=offset, last_fetched_epoch=epoch):
                report_change("fetched", (offset, epoch))
            case VoteRequest(pre_vote=False, epoch=epoch):
                report_change("voted", epoch)

    def on_response(_: RaftNode, token: object, response: object) -> None:
        if isinstance(response, VoteResponse) and response.granted and not asked[token].pre_vote:
            report_change("voted", asked[token].epoch)

    def on_discarding(_: RaftNode, start: int | None) -> None:
        if start is not None:
            report("phase", "truncates")

    _before(elections, "on_vote_request", lambda _, token, request, __: asked.update({token: request}))
    _before(RaftNode, "send_request", on_request)
    _before(RaftNode, "send_response", on_response)
    _before(RaftNode, "save_discarded", on_discarding)
    _before(RaftNode, "write_snapshot_chunk", lambda *_: report("phase", "installs"))


def follow(ports: list[int], node_id: int, peer_id: int, pauses: int, fault: str | None = None) -> None:
    """Starts two of three voters, so that each commit and each election needs the node under test.

    Its log is older than the peer's, so it first votes for the peer, and follows it. Each pause then causes another
    election. The peer's directory is in memory.
    """

    def start(number: int, directory: Path) -> int:
        return start_quorate(*node_arguments("controller", directory, ports, number, configs=_CONFIGS))

    subprocess.run(["cp", "-a", DATA / PEER, _CONFIGS], check=True)
    start(peer_id, _CONFIGS / PEER)
    _plant(fault)
    _report_promises()
    report("phase", "votes")
    node = start(node_id, DATA / NODE)
    voters = [ports[peer_id - 1], ports[node_id - 1]]
    for number in range(2001, 2004):
        at_leader("controller", voters, _check_running, functools.partial(_write, number=number))
    for number in range(3001, 3001 + pauses):
        os.kill(node, signal.SIGSTOP)
        time.sleep(_PAUSE_S)
        report("phase", "votes")
        os.kill(node, signal.SIGCONT)
        at_leader("controller", voters, _check_running, functools.partial(_write, number=number))
