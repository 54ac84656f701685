"""Makes, on the host, the directories of three voters, one of which has a log that diverges from the others'."""

import contextlib
import functools
from pathlib import Path
from typing import Final

import attrs

from quorate.raft.log.directory import describe_directory
from quorate.raft.log.layout import RESERVE, segment_base
from tests.machine.nodes import jobs
from tests.machine.nodes.clients import Client, ControllerClient, name_of
from tests.machine.nodes.host import Nodes
from tests.rigs.waiting import wait_until

UNCOMMITTED: Final = range(1001, 1005)
"""The writes that only the deposed leader has. They must never appear."""
_BEFORE_DIVERGING: Final = range(1, 4)
_LONELY_LEADER: Final = "controller.quorum.fetch.timeout.ms = 600000\nmetadata.log.segment.ms = 1\n"
"""The leader goes on without a majority, and each write gets its own segment."""
_SHORT_RETENTION: Final = """\
metadata.log.segment.ms = 1
metadata.log.max.record.bytes.between.snapshots = 8000
metadata.max.retention.bytes = 1
"""


@attrs.frozen
class History:
    ports: list[int]
    node_id: int
    """The deposed leader, which is the node under test."""
    peer_id: int
    absent_id: int
    """The voter that does not run in the guest."""
    files: Path
    """The first files of the guest's disk: the directories of the node and the peer."""
    absent_directory: Path
    committed: range


def diverge(scratch: Path, ports: list[int], *, beyond_retention: bool) -> History:
    """Lets a leader append without a majority, and then the others go on without it.

    If they go on beyond their retention, only a snapshot can bring it up to date.
    """
    directories = {node_id: scratch / f"voter-{node_id}" for node_id in (1, 2, 3)}
    committed = range(1, 25 if beyond_retention else 8)
    with Nodes("controller", ports, scratch) as nodes:
        deposed = _leave_tail(nodes, directories)
        others = [node_id for node_id in directories if node_id != deposed]
        for node_id in others:
            nodes.start(node_id, directories[node_id], _SHORT_RETENTION if beyond_retention else "")
        for number in committed[len(_BEFORE_DIVERGING) :]:
            nodes.at_leader(functools.partial(_write, number))
        if beyond_retention:
            end = describe_directory(directories[deposed]).log.end.offset
            wait_until(lambda: all(_log_start(directories[node_id]) > end for node_id in others))
    for directory in directories.values():
        (directory / RESERVE).unlink()  # it is large, and a start creates it again
    files = scratch / "files"
    files.mkdir()
    directories[deposed].rename(files / jobs.NODE)
    directories[others[0]].rename(files / jobs.PEER)
    return History(ports, deposed, *others, files, directories[others[1]], committed)


def _leave_tail(nodes: Nodes, directories: dict[int, Path]) -> int:
    """Bootstraps the quorum, and kills all voters. Returns the id of the leader, which has outlived the others."""
    for node_id, directory in directories.items():
        nodes.start(node_id, directory, _LONELY_LEADER)
    for number in _BEFORE_DIVERGING:
        port = nodes.at_leader(functools.partial(_write, number))
    wait_until(lambda: all(_has(directory, _BEFORE_DIVERGING[-1]) for directory in directories.values()))
    leader = nodes.ports.index(port) + 1
    nodes.kill(*(node_id for node_id in directories if node_id != leader))
    with contextlib.ExitStack() as connections:
        for number in UNCOMMITTED:
            client = connections.enter_context(ControllerClient(port))
            client.send(client.creation(number))
            wait_until(functools.partial(_has, directories[leader], number))
    nodes.kill(leader)
    return leader


def _write(number: int, client: Client) -> int:
    client.write(number)
    return client.port


def _has(directory: Path, number: int) -> bool:
    return any(name_of(number) in segment.read_bytes() for segment in directory.glob("*.log"))


def _log_start(directory: Path) -> int:
    return min(segment_base(segment.name) for segment in directory.glob("*.log"))
