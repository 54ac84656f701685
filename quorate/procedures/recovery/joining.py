"""Prepares an additional controller to join a recovered quorum: `quorate storage join`.

The new directory has that quorum's recovery id from its first moment, so it cannot join old voters that have returned.
"""

import random
import uuid
from pathlib import Path
from typing import Final

import attrs
import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.succession import generation_at
from quorate.disks.metadata_logs.retired_logs import retirement, set_aside_retired
from quorate.disks.metadata_logs.set_aside import set_aside
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import Files, failing_storage, replace_file
from quorate.metadata.ids import is_quorum_of, quorum_name, split_quorum_name, uuid_from_text
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, open_client
from quorate.raft.core.safeguards.recovery_ids import Generation, is_successor
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import read_meta
from quorate.raft.log.layout import JOINS
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.retired import HAND_BACK
from quorate.server.node_certificates import NodeCertificates

_WAIT_S: Final = 10
_PAUSE_S: Final = 0.5


@attrs.frozen(kw_only=True)
class Joined:
    """The result of `storage join`."""

    cluster_id: str
    recovery_id: uuid.UUID
    kept: Path | None
    """Where the old files are, if this run has moved any."""
    was_prepared: bool
    """The directory already belonged to that quorum."""


async def find_recovered_quorum(config: ControllerConfig) -> Generation:
    """Returns the newest recovered quorum among the bootstrap servers. It retries, since a controller may be
    starting.

    Raises:
        Refused: none responds, or the servers belong to several clusters.
    """
    servers = config.bootstrap_servers
    if not servers:
        raise _not_found("the configuration has no bootstrap servers")
    quorums: dict[Address, Generation] = {}

    async def ask(client: ClusterClient, address: Address) -> None:
        if (quorum := await generation_at(client, address, config.request_timeout_ms)) is not None:
            quorums[address] = quorum

    deadline = trio.current_time() + _WAIT_S
    async with open_client(servers, security=NodeCertificates(config).client_security()) as client:
        while trio.current_time() < deadline:
            async with trio.open_nursery() as nursery:
                for address in servers:
                    nursery.start_soon(ask, client, address)
            recovered = [quorum for quorum in quorums.values() if split_quorum_name(quorum.quorum_name)[1]]
            if recovered:
                return _newest(recovered)
            await trio.sleep(_PAUSE_S)
    states = [
        f"{server} {'was never recovered' if server in quorums else 'does not respond, or rejects the credentials'}"
        for server in servers
    ]
    raise _not_found("; ".join(states))


def _not_found(why: str) -> Refused:
    return Refused(
        "No recovered quorum was found, so nothing was changed.",
        why=why,
        remedy="start the recovered controller first, and list its address in controller.quorum.bootstrap.servers",
    )


def _newest(quorums: list[Generation]) -> Generation:
    newest = quorums[0]
    cluster_id, _ = split_quorum_name(newest.quorum_name)
    for quorum in quorums:
        _check_cluster(quorum, cluster_id, "another bootstrap server")
        if is_successor(quorum, newest, cluster_id):
            newest = quorum
    return newest


def join(files: Files, config: ControllerConfig, quorum: Generation, rng: random.Random) -> Joined:
    """Gives the controller an empty directory of that quorum, unless it has one of that quorum already.

    Raises:
        Refused: it runs on an old log, or its log is of another cluster or of a later recovery.
    """
    directory = config.metadata_log_dir
    cluster_id, recovery = split_quorum_name(quorum.quorum_name)
    recovery_id = uuid_from_text(recovery or "")
    _check_cluster(quorum, config.cluster_id or cluster_id, "the configuration")
    was_prepared = _belongs_to(files, directory, quorum)
    old_files = None
    if not was_prepared:
        if (retired := retirement(directory)) is not None and retired[0].command == HAND_BACK:
            _check_cluster(quorum, retired[1].cluster_id, str(directory))
            old_files = set_aside_retired(directory)
        else:
            old_files = set_aside(files, directory)
        plan = FormatPlan(
            directory=directory,
            cluster_id=cluster_id,
            recovery_id=recovery_id,
            node_id=config.node_id,
            listener=config.controller_listener_names[0],
            is_controller=True,
            quorum=Quorum.NONE,
        )
        format_directory(plan, rng, files)
    with failing_storage("Preparing the directory", directory):
        replace_file(files, directory / JOINS, b"")
    return Joined(cluster_id=cluster_id, recovery_id=recovery_id, kept=old_files, was_prepared=was_prepared)


def _belongs_to(files: Files, directory: Path, quorum: Generation) -> bool:
    """Returns whether a directory belongs to the quorum. Raises `Refused` for another cluster or a later recovery."""
    try:
        meta = read_meta(files, directory)
        _check_cluster(quorum, meta.cluster_id, str(directory))
        election = QuorumStateFile(files, directory).read()
    except StorageRefused:
        return False
    stored = Generation(quorum_name(meta.cluster_id, meta.recovery_id), election.epoch, election.log_began_ms)
    if is_successor(stored, quorum, meta.cluster_id):
        raise Refused(
            "This directory belongs to a later recovery than the running quorum.",
            where=str(directory),
            why=f"it has epoch {stored.epoch}, and {quorum.quorum_name} has epoch {quorum.epoch}",
            remedy="start this controller, and let the others join it. To give this attempt up instead, first run "
            "`quorate storage set-aside --force`",
        )
    return stored.quorum_name == quorum.quorum_name and not is_successor(quorum, stored, meta.cluster_id)


def _check_cluster(quorum: Generation, cluster_id: str, witness: str) -> None:
    if not is_quorum_of(quorum.quorum_name, cluster_id):
        raise Refused(
            "The recovered quorum belongs to another cluster.",
            why=f"it is {quorum.quorum_name}, and {witness} has the cluster id {cluster_id}",
            remedy="correct controller.quorum.bootstrap.servers. If the controller is to change its cluster, first run "
            "`quorate storage set-aside`",
        )
