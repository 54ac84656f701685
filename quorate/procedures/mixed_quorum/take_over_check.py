"""Finds what would make `storage take-over` or the following start fail, while the Kafka controller still runs."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from quorate.admin.client.quorum_voters import VoterReport
from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.controller.start_check import StartCheck
from quorate.disks.metadata_logs import kraft_log
from quorate.disks.metadata_logs.swap_steps import Swap
from quorate.disks.metadata_logs.voter_swap import source_identity
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.explained import ExplainedError
from quorate.network.addresses import Address
from quorate.procedures.mixed_quorum.nodes import DescribedNode
from quorate.raft.log import layout
from quorate.raft.log.identity import MetaProperties
from quorate.raft.log.retired import TAKE_OVER
from quorate.server.service_manager import probe_directory

_VOTERS: Final = "controller.quorum.voters"
_SEGMENT_GROWTH: Final = 2
"""Quorate stores each Kafka batch with a header of its own, which nearly doubles a log of no-op records."""


def voter_list_findings(
    config: ControllerConfig, report: VoterReport, voters: Sequence[DescribedNode]
) -> Iterator[Incompatibility]:
    """Compares a static voter's controller.quorum.voters and port with the leader's list of voters."""
    addresses = {id: Address(endpoint.host, endpoint.port) for id, endpoint in report.endpoints.items()}
    expected = ",".join(f"{id}@{addresses.get(id, 'HOST:PORT')}" for id in sorted(report.voters))
    if not config.static_voters:
        yield Incompatibility(
            "voter-id",
            VoterSeverity.REFUSED,
            f"A static voter has the node.id {config.node_id}, but the configuration has no {_VOTERS}.",
            why="the log of a static quorum names no voters, so the controller would never vote",
            remedy=f"set {_VOTERS}={expected}. A standby needs an unused node.id instead",
        )
        return
    lists = {f"Kafka controller {voter.node_id}": (voter.texts or {}).get(_VOTERS) for voter in voters}
    lists["The configuration"] = ",".join(map(str, config.static_voters))
    for owner, text in lists.items():
        ids = [entry.partition("@")[0] for entry in split_list(text)]
        if ids and {int(id) for id in ids if id.isdecimal()} != report.voters.keys():
            yield _blocking(
                "voter-list",
                f"{owner} has {_VOTERS}={text}, but the leader has {expected}.",
                why="voters that count different majorities can elect two leaders",
                remedy="give all controllers the same list",
            )
    for listed in config.static_voters:
        if addresses.get(listed.id, listed.address) != listed.address:
            yield Incompatibility(
                "voter-list",
                VoterSeverity.WARNING,
                f"{_VOTERS} has {listed}, but the leader has that voter at {addresses[listed.id]}.",
                why="a static voter connects only to the addresses in its own list",
                remedy="correct the entry, unless both addresses reach that voter",
            )
    name, own = config.controller_listener_names[0], addresses.get(config.node_id)
    ports = {entry.port for entry in (*config.listeners, *config.advertised_listeners) if entry.name == name}
    if own is not None and own.port not in ports:
        yield _blocking(
            "wrong-address",
            f"Static voter {config.node_id} is at {own}, but the listener {name} has another port.",
            why=f"the other nodes connect only to the address in their {_VOTERS}",
            remedy=f"use the Kafka controller's listeners. If the port is forwarded, advertise {name}://{own}",
        )


def directory_findings(
    kafka_dir: Path, config: ControllerConfig, start: StartCheck, cluster_id: str | None
) -> Iterator[Incompatibility]:
    """Checks that this user can retire the Kafka controller's directory, and copy it to metadata.log.dir."""
    swap = Swap(TAKE_OVER, kafka_dir, config.metadata_log_dir.absolute())
    size, meta = 0, None
    try:
        meta = source_identity(swap)
        size = _readable_bytes(kafka_dir / kraft_log.PARTITION)
        probe_directory(kafka_dir)
        probe_directory(kafka_dir / kraft_log.PARTITION)
    except (OSError, ExplainedError) as error:
        reason = error.strerror if isinstance(error, OSError) else error.why
        yield _blocking(
            "source-directory",
            f"User {os.getuid()} cannot take over {kafka_dir}: {reason}.",
            why="the take-over reads Kafka's log, and then marks that directory as retired",
            remedy="run the commands on the Kafka controller's host, as the user that owns its directory",
        )
    else:
        if meta.node_id != config.node_id or cluster_id not in (None, meta.cluster_id):
            yield _blocking(
                "source-directory",
                f"{kafka_dir} belongs to node {meta.node_id} of cluster {meta.cluster_id}.",
                why="a voter can continue only with its own log and vote",
                remedy=f"run the commands on the host of controller {config.node_id}",
            )
        elif config.cluster_id not in (None, meta.cluster_id):
            yield Incompatibility(
                "other-cluster",
                VoterSeverity.REFUSED,
                f"The configuration is for cluster {config.cluster_id}, and {kafka_dir} belongs to {meta.cluster_id}.",
                why="the controller would not start on the copy",
                remedy="correct cluster.id, or CLUSTER_ID in a container",
            )
    yield from _audit_findings(config, start)
    if problem := _directory_problem(start) or _target_problem(swap, meta) or start.shortage(size):
        yield _blocking(
            "target-directory",
            f"The log cannot be copied to {swap.target}: {problem}.",
            why="the take-over or the new controller would fail while the Kafka controller is stopped",
            remedy="set metadata.log.dir to an empty directory that this user owns, on a volume with enough space",
        )


def host_findings(config: ControllerConfig, start: StartCheck) -> Iterator[Incompatibility]:
    """Yields the problems that the controller would have on this host.

    They are only warnings, because without a take-over it may run on another host, or as another user.
    """
    yield from _audit_findings(config, start)
    if problem := _directory_problem(start) or start.shortage():
        yield Incompatibility(
            "target-directory",
            VoterSeverity.WARNING,
            f"The controller cannot use {config.metadata_log_dir} on this host: {problem}.",
            why="it needs to write there, and rejects writes while it leads below its free-space floor",
            remedy="make sure that the controller's user can write there, on a volume with enough space",
        )


def _audit_findings(config: ControllerConfig, start: StartCheck) -> Iterator[Incompatibility]:
    if start.audit_error is not None:
        yield Incompatibility(
            "audit-log",
            VoterSeverity.WARNING,  # the service may have another user, or create the folder
            f"User {os.getuid()} cannot open the audit log {config.audit_log_file}: {start.audit_error.why}.",
            why="the controller does not start without its audit log",
            remedy="make sure that the controller's user can write there",
        )


def _readable_bytes(partition: Path) -> int:
    """Returns the size of a copy of the newest snapshot and the later log. Raises OSError if one is unreadable."""
    names = sorted(os.listdir(partition))
    snapshots = [id for id in map(layout.snapshot_id_of, names) if id is not None][-1:]
    bases = [base for base in map(layout.segment_base, names) if base is not None]
    first = max((base for base in bases for id in snapshots if base <= id.offset), default=0)
    segments = [layout.segment_name(base) for base in bases if base >= first]
    size = 0
    for name in (layout.QUORUM_STATE, *map(layout.snapshot_name, snapshots), *segments):
        with (partition / name).open("rb") as file:
            size += os.fstat(file.fileno()).st_size * (_SEGMENT_GROWTH if name in segments else 1)
    return size


def _directory_problem(start: StartCheck) -> str | None:
    if start.directory_error is None:
        return None
    return f"user {os.getuid()} cannot write there ({getattr(start.directory_error.__cause__, 'strerror', None)})"


def _target_problem(swap: Swap, meta: MetaProperties | None) -> str | None:
    try:
        if meta is not None:
            swap.check_target(meta)
    except ExplainedError as error:
        return error.why or error.what
    except OSError as error:
        return f"user {os.getuid()} cannot read it ({error.strerror})"
    return None


def _blocking(code: str, what: str, *, why: str, remedy: str) -> Incompatibility:
    return Incompatibility(code, VoterSeverity.NO_VOTE, what, why=why, remedy=remedy)
