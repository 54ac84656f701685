"""Formats and opens metadata directories, and prepares those that a node must refuse."""

import json
import random
import shutil
import subprocess
import sys
import uuid
from collections.abc import Callable
from pathlib import Path

import attrs

from quorate.metadata.ids import LOG_START, Endpoint, NodeId, Offset
from quorate.metadata.records import FeatureLevelRecord
from quorate.raft.log.directory import (
    FormatPlan,
    Formatted,
    OpenDirectory,
    Quorum,
    format_directory,
    open_directory,
)
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.log.layout import BOOTSTRAP, META_PROPERTIES, QUORUM_STATE, snapshot_name
from quorate.raft.log.segments import LogConfig
from tests import ROOT
from tests.raft.log.building import row
from tests.raft.log.golden import Case

CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"
KAFKA = ROOT / "tests" / "artefacts" / "kafka" / "log-3.9.2"
SMALL = LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
VOTERS = tuple(
    InitialVoter(
        id=NodeId(node_id), host=f"host{node_id}", port=9093, directory_id=uuid.UUID(int=1_000 + node_id)
    )
    for node_id in (3, 1, 2)
)
VERSION = FeatureLevelRecord(name="metadata.version", feature_level=21)


def plan(directory: Path, quorum: Quorum = Quorum.STANDALONE) -> FormatPlan:
    return FormatPlan(
        directory=directory,
        cluster_id=CLUSTER,
        node_id=NodeId(1),
        listener="CONTROLLER",
        is_controller=True,
        quorum=quorum,
        endpoint=Endpoint("CONTROLLER", "host1", 9093),
        initial=VOTERS if quorum is Quorum.INITIAL_CONTROLLERS else (),
        first_records=(VERSION,),
    )


def formatted(directory: Path, quorum: Quorum = Quorum.STANDALONE, seed: int = 1) -> Formatted:
    return format_directory(plan(directory, quorum), random.Random(seed))


def opened(directory: Path, *, is_controller: bool = True) -> OpenDirectory:
    return open_directory(
        directory, node_id=NodeId(1), is_controller=is_controller, cluster_id=CLUSTER, log_config=SMALL
    )


def opening_error(directory: Path) -> str:
    try:
        opened(directory).close()
    except StorageRefused as refused:
        return str(refused)
    raise AssertionError("this directory was not refused")


def format_error(wanted: FormatPlan) -> str:
    try:
        format_directory(wanted, random.Random(1))
    except StorageRefused as refused:
        return str(refused)
    raise AssertionError("this format was not refused")


def damage_quorum_state(directory: Path, damage: str) -> None:
    path = directory / QUORUM_STATE
    match damage:
        case "missing":
            path.unlink()
        case "flipped":
            path.write_bytes(path.read_bytes().replace(b'"leaderEpoch":0', b'"leaderEpoch":8'))
        case "json":
            path.write_bytes(b"\0" * 40)
        case "version":
            fields = json.loads(path.read_bytes())
            path.write_text(json.dumps({**fields, "data_version": 1}))
        case _:
            found = opened(directory)
            found.log.append(row(2, epoch=5), Offset(0))
            found.log.flush()
            found.close()


def _quorum_state(damage: str) -> Case:
    def case(directory: Path) -> str:
        formatted(directory)
        damage_quorum_state(directory, damage)
        return opening_error(directory)

    return case


def _meta(change: Callable[[str], str | None]) -> Case:
    def case(directory: Path) -> str:
        formatted(directory)
        path = directory / META_PROPERTIES
        after = change(path.read_text())
        if after is None:
            path.unlink()
        else:
            path.write_text(after)
        return opening_error(directory)

    return case


def _not_there(directory: Path) -> str:
    return opening_error(directory / "nowhere")


def _identity_lost(directory: Path) -> str:
    formatted(directory)
    opened(directory).close()
    (directory / META_PROPERTIES).unlink()
    return opening_error(directory)


def _kafka(directory: Path) -> str:
    shutil.copyfile(KAFKA / "meta.properties", directory / META_PROPERTIES)
    return opening_error(directory)


def _format_kafka(directory: Path) -> str:
    shutil.copyfile(KAFKA / "meta.properties", directory / META_PROPERTIES)
    return format_error(plan(directory))


def _format_again(directory: Path) -> str:
    formatted(directory)
    return format_error(plan(directory))


def _format_other_list(directory: Path) -> str:
    formatted(directory)
    return format_error(plan(directory, Quorum.INITIAL_CONTROLLERS))


def _format_identity_lost(directory: Path) -> str:
    _identity_lost(directory)
    return format_error(plan(directory))


def _format_not_in_list(directory: Path) -> str:
    return format_error(attrs.evolve(plan(directory, Quorum.INITIAL_CONTROLLERS), initial=VOTERS[:1]))


def _locked(directory: Path) -> str:
    formatted(directory)
    program = (
        "import sys; from pathlib import Path\n"
        "from quorate.metadata.files import RealFiles\n"
        "from quorate.raft.log.identity import DirectoryLock\n"
        "lock = DirectoryLock.take(RealFiles(), Path(sys.argv[1]))\n"
        "print('held', flush=True); sys.stdin.read()\n"
    )
    with subprocess.Popen(
        [sys.executable, "-c", program, str(directory)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "held\n"
        text = opening_error(directory)
        assert f"held by process {holder.pid}" in text
        assert holder.stdin is not None
        holder.stdin.close()
    opened(directory).close()  # the system took the lock back with the process
    return text


def _bootstrap_damaged(directory: Path) -> str:
    formatted(directory)
    path = directory / BOOTSTRAP
    path.write_bytes(path.read_bytes()[:-1])
    return opening_error(directory)


def _first_voters_damaged(directory: Path) -> str:
    formatted(directory)
    path = directory / snapshot_name(LOG_START)
    path.write_bytes(path.read_bytes()[:-1])
    return opening_error(directory)


REFUSALS: dict[str, Case] = {
    "quorum-state-missing": _quorum_state("missing"),
    "quorum-state-flipped": _quorum_state("flipped"),
    "quorum-state-no-json": _quorum_state("json"),
    "quorum-state-version": _quorum_state("version"),
    "quorum-state-older": _quorum_state("older"),
    "half-formatted": _meta(lambda _: None),
    "meta-no-cluster": _meta(lambda text: text.replace("cluster.id", "cluster")),
    "meta-node-is-text": _meta(lambda text: text.replace("node.id=1", "node.id=one")),
    "meta-later-format": _meta(lambda text: text.replace("format=1", "format=2")),
    "another-node": _meta(lambda text: text.replace("node.id=1", "node.id=2")),
    "another-cluster": _meta(lambda text: text.replace(CLUSTER, "AAAAAAAAAAAAAAAAAAAAAQ")),
    "not-there": _not_there,
    "not-formatted": opening_error,
    "identity-lost": _identity_lost,
    "kafka": _kafka,
    "format-kafka": _format_kafka,
    "format-again": _format_again,
    "format-other-list": _format_other_list,
    "format-identity-lost": _format_identity_lost,
    "format-not-in-list": _format_not_in_list,
    "locked": _locked,
    "bootstrap-damaged": _bootstrap_damaged,
    "first-voters-damaged": _first_voters_damaged,
}
