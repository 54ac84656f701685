"""Defines a ZooKeeper server's reported status, and computes its session statistics and `mntr` metrics (pure).

Both the four letter words and the AdminServer report them, under Apache ZooKeeper's names where those exist.
"""

import struct
from collections.abc import Callable, Collection, Mapping
from typing import Final, Literal, NamedTuple

import attrs

from quorate.ensemble.connection import Connection
from quorate.ensemble.member import Member
from quorate.raft.status.quorum import QuorumStatus
from quorate.zookeeper.messages import OpCode

VERSION: Final = "3.9.0-quorate, built on 12/01/2026 00:00 UTC"
"""The release of ZooKeeper whose protocol a member speaks. kazoo parses it in `envi`, and go-zookeeper in `srvr`."""
MAX_LISTED_CLIENTS: Final = 1000
NOT_SERVING: Final = "This ZooKeeper instance is not currently serving requests"
_OPERATIONS: Final = {kind.value: kind.name.replace("_", "")[:4] for kind in OpCode}
"""The short name that `cons` gives each kind of request."""

Mode = Literal["standalone", "leader", "follower", "observer"]
_PEER_STATES: Final = {"leader": "leading", "follower": "following", "observer": "observing"}
_SYNCED_MS: Final = 5000
"""A follower is synced if it had the leader's whole log this long ago, as in `quorate quorum status`."""


class DiskUsage(NamedTuple):
    """The sizes of the files in dataDir and in dataLogDir."""

    data_bytes: int = 0
    log_bytes: int = 0


@attrs.frozen(kw_only=True)
class Status:
    """The state of a serving member, as the four letter words and the AdminServer report it."""

    member: Member
    mode: Mode
    connections: Collection[Connection]
    is_secure: Callable[[Connection], bool]
    """Tells whether a connection uses TLS."""
    disk_usage: DiskUsage
    flush_overdue_ms: int | None
    """How long the current flush has run, if it is overdue, and otherwise None."""
    configuration: Mapping[str, object]
    quorum: QuorumStatus
    fetch_timeout_ms: int
    descriptors: Callable[[], tuple[int, int]]
    """Returns the number of the process's open file descriptors, and their limit."""


@attrs.frozen
class NotServing:
    """Stands for the `Status` of a member that serves no clients."""

    reason: str | None = None
    """The reason, given only if another ensemble is the cause. Probes compare the whole response in other cases."""


class SessionValues(NamedTuple):
    """The reported statistics of a connection that has a session.

    A field that begins with `last` describes the last response, or the handshake if there was none. Pings do not count,
    and the latencies are those of writes. Times are in milliseconds.
    """

    session_id: int
    last_operation: str
    established: int
    session_timeout: int
    last_cxid: int
    last_zxid: int
    last_response_time: int
    last_latency: int
    min_latency: int
    avg_latency: int
    max_latency: int


def session_values(connection: Connection, member: Member) -> SessionValues:
    traffic = connection.traffic
    if traffic.last_header:
        xid, kind = struct.unpack("!Ii", traffic.last_header)
        operation = _OPERATIONS.get(kind, "NA")
    else:
        xid = 0
        operation = "SESS"
    return SessionValues(
        session_id=connection.session,
        last_operation=operation,
        established=member.wall_ms_at(connection.opened_ms),
        session_timeout=connection.timeout_ms,
        last_cxid=xid,
        last_zxid=traffic.last_zxid or connection.attachment,
        last_response_time=member.wall_ms_at(traffic.last_answer_ms or connection.opened_ms),
        last_latency=traffic.last_write_ms,
        min_latency=traffic.lowest_write_ms,
        avg_latency=traffic.total_write_ms // max(traffic.writes, 1),
        max_latency=traffic.highest_write_ms,
    )


def metrics(status: Status) -> dict[str, object]:
    """Returns the values of `mntr`. Datadog takes the first line for the version, and collectd reads only 4 KiB."""
    member = status.member
    state = member.state
    open_descriptors, max_descriptors = status.descriptors()
    return {
        "version": VERSION,
        "server_state": status.mode,
        **_peer_metrics(status),
        **_leader_metrics(status),
        **traffic_metrics(status),
        "uptime": member.uptime_ms,
        "open_file_descriptor_count": open_descriptors,
        "max_file_descriptor_count": max_descriptors,
        "znode_count": len(state.tree),
        "approximate_data_size": state.tree.size_bytes,
        "watch_count": state.watches.count(),
        "ephemerals_count": sum(map(len, state.tree.owned.values())),
        "global_sessions": len(state.sessions),
        "local_sessions": 0,
        "last_zxid": state.last_zxid,
        "watch_bytes": state.watches.total_bytes,
        "flush_overdue_ms": status.flush_overdue_ms or 0,
    }


def traffic_metrics(status: Status) -> dict[str, object]:
    """Returns the numbers of messages and connections. The latencies are those of writes."""
    traffic = status.member.traffic
    return {
        "min_latency": traffic.lowest_write_ms,
        "avg_latency": f"{traffic.total_write_ms / max(traffic.writes, 1):.4f}",
        "max_latency": traffic.highest_write_ms,
        "packets_received": traffic.received,
        "packets_sent": traffic.sent,
        "num_alive_connections": len(status.connections),
        "outstanding_requests": sum([connection.requests.count for connection in status.connections]),
    }


def _peer_metrics(status: Status) -> dict[str, object]:
    """Returns the values that a standalone server does not have."""
    if status.mode == "standalone":
        return {}
    metrics: dict[str, object] = {
        # In ZAB, Apache's protocol of replication, a server that serves clients is in the phase `broadcast`.
        "peer_state": f"{_PEER_STATES[status.mode]} - broadcast",
        "quorum_size": len(status.quorum.voters),
    }
    if status.mode == "observer":
        metrics["observer_master_id"] = status.quorum.leader_id
    return metrics


def _leader_metrics(status: Status) -> dict[str, object]:
    """Returns the values that only the leader has. ZooKeeper calls all other members that fetch its learners."""
    if status.mode != "leader":
        return {}
    member = status.member
    quorum = status.quorum
    replicas = (*quorum.voters, *quorum.observers)
    now_ms = max(state.last_fetch_ms for state in replicas)  # the leader's own entry has the current time
    peers = [state for state in replicas if state.replica.id != quorum.leader_id]
    learners = [state for state in peers if now_ms - state.last_fetch_ms <= status.fetch_timeout_ms]
    synced = [state for state in learners if now_ms - state.last_caught_up_ms <= _SYNCED_MS]
    # A non-voter that is listed as a participant is still joining. The others are observers.
    without_vote = [state for state in synced if state not in quorum.voters]
    joining = [state for state in without_vote if state.replica.id in member.settings.voters]
    return {
        "learners": len(learners),
        "followers": len(learners),  # their name before ZooKeeper 3.6, which Solr and collectd read
        "synced_followers": len(synced) - len(without_vote),
        "synced_non_voting_followers": len(joining),
        "synced_observers": len(without_vote) - len(joining),
        "pending_syncs": 0 if member.leader is None else member.leader.overlay.syncs(),
        "leader_uptime": member.leader_uptime_ms,
        "last_proposal_size": member.proposal_sizes.last,
        "min_proposal_size": member.proposal_sizes.lowest,
        "max_proposal_size": member.proposal_sizes.highest,
    }
