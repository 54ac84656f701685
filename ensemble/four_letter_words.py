"""ZooKeeper's four letter words, for operators and probes (pure).

A client sends a word instead of the connect request. The server responds in plain text, and closes the connection
(ZooKeeper Administrator's Guide, "The Four Letter Words"). A word that is not offered gets ZooKeeper's own refusal.

    ruok   whether the process runs               isro   whether it can write
    srvr   its role and a summary                 stat   the same, and a line for each client
    cons   each client, with its session          wchs   the numbers of watches
    conf   its configuration                      envi   its version and its host
    mntr   metrics, one in each line

Monitoring tools and client libraries parse these texts. So their names, order and punctuation are Apache's.
"""

import re
import struct
from collections.abc import Callable, Collection, Mapping
from itertools import islice
from typing import Final, Literal

import attrs

from quorate.ensemble.connection import Connection
from quorate.ensemble.member import Member
from quorate.metadata.raft.status.quorum import QuorumStatus
from quorate.metadata.zookeeper.messages import Kind
from quorate.metadata.zookeeper.paths import CONFIG

VERSION: Final = "3.9.0-quorate, built on 12/01/2026 00:00 UTC"
"""The release of ZooKeeper whose protocol a member speaks. kazoo parses it in `envi`, and go-zookeeper in `srvr`."""
MAX_LISTED_CLIENTS: Final = 1000
OFFERED: Final = frozenset({"conf", "cons", "envi", "isro", "mntr", "ruok", "srvr", "stat", "wchs"})
_NOT_OFFERED: Final = ("crst", "dirs", "dump", "gtmk", "hash", "srst", "stmk", "wchc", "wchp")
WORDS: Final = frozenset(word.encode() for word in (*OFFERED, *_NOT_OFFERED))
_NOT_SERVING: Final = "This ZooKeeper instance is not currently serving requests\n"
_OPERATIONS: Final = {kind.value: kind.name.replace("_", "")[:4] for kind in Kind}
"""The short name that `cons` gives each kind of request."""

Mode = Literal["standalone", "leader", "follower", "observer"]
_PEER_STATES: Final = {"leader": "leading", "follower": "following", "observer": "observing"}
_SYNCED_MS: Final = 5000
"""A follower is synced if it had the leader's whole log this long ago, as in `quorate quorum status`."""


@attrs.frozen(kw_only=True)
class Status:
    """What the words report of a member that serves."""

    member: Member
    mode: Mode
    connections: Collection[Connection]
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
    """It is given only if another ensemble is the cause. Probes compare the whole response in the usual cases."""


def response_to(
    word: str, whitelist: Collection[str], environment: Mapping[str, object], status: Status | NotServing
) -> str:
    """Returns the whole response to a word. `environment` has what `envi` reports besides the version."""
    if word not in OFFERED or word not in whitelist:
        return f"{word} is not executed because it is not in the whitelist.\n"
    if word == "ruok":
        # Probes restart a member that fails this. A restart helps neither a stalled disk nor a lost quorum, so the
        # answer does not depend on them.
        return "imok"
    if word == "envi":
        return "Environment:\n" + _lines({"zookeeper.version": VERSION, **environment})
    if isinstance(status, NotServing):
        return _response_without_service(word, status)
    member = status.member
    match word:
        case "isro":
            return "rw" if status.flush_overdue_ms is None else "ro"
        case "conf":
            return _lines(status.configuration) + _membership(member)
        case "cons":
            return _client_lines(status, with_sessions=True) + "\n"
        case "wchs":
            watches = member.state.watches
            counts = f"{len(watches.bytes_by_watcher)} connections watching {watches.path_count()} paths"
            return f"{counts}\nTotal watches:{watches.count()}\n"
        case "mntr":
            return "".join(f"zk_{key}\t{value}\n" for key, value in _metrics(status).items())
        case "stat":
            clients = _client_lines(status, with_sessions=False)
            return f"Zookeeper version: {VERSION}\nClients:\n{clients}\n{_summary(status)}"
        case _:  # srvr
            return f"Zookeeper version: {VERSION}\n{_summary(status)}"


def _response_without_service(word: str, status: NotServing) -> str:
    if word == "isro":
        return "null"
    if status.reason and word in ("srvr", "stat"):
        return f"{_NOT_SERVING}Reason: {status.reason}\n"
    return _NOT_SERVING


def _lines(values: Mapping[str, object]) -> str:
    return "".join(f"{key}={value}\n" for key, value in values.items())


def _membership(member: Member) -> str:
    """Returns the end of `conf`: the server lines of the member's own file, and the version of /zookeeper/config."""
    servers = member.settings.server_lines()
    if not servers:
        return ""
    published = (member.state.tree.nodes[CONFIG].data or b"").decode(errors="replace")
    match = re.search(r"^version=[0-9a-f]+\Z", published, re.MULTILINE)
    version = "version=0" if match is None else match.group()
    return f"membership: \n{servers}\n{version}"


def _client_lines(status: Status, *, with_sessions: bool) -> str:
    """Returns a line for each connection, up to `MAX_LISTED_CLIENTS`."""
    lines = []
    for connection in islice(status.connections, MAX_LISTED_CLIENTS):
        traffic = connection.traffic
        fields = f"queued={connection.requests.count},recved={traffic.received},sent={traffic.sent}"
        if with_sessions and connection.session:
            fields += "," + _session_fields(connection, status.member)
        has_session = 1 if connection.session else 0
        lines.append(f" /{connection.address}[{has_session}]({fields})\n")
    left_out = len(status.connections) - len(lines)
    if left_out > 0:
        lines.append(f" and {left_out} more\n")
    return "".join(lines)


def _session_fields(connection: Connection, member: Member) -> str:
    """Returns what `cons` adds for a session. go-zookeeper needs all of these fields, in this order.

    A field that begins with `l` describes the last response, or the handshake if there was none. Pings do not count,
    and the latencies are those of writes.
    """
    traffic = connection.traffic
    if traffic.last_header:
        xid, kind = struct.unpack("!Ii", traffic.last_header)
        operation = _OPERATIONS.get(kind, "NA")
    else:
        xid = 0
        operation = "SESS"
    fields = {
        "sid": f"{connection.session:#x}",
        "lop": operation,
        "est": member.wall_ms_at(connection.opened_ms),
        "to": connection.timeout_ms,
        "lcxid": f"{xid:#x}",
        "lzxid": f"{traffic.last_zxid or connection.attachment:#x}",
        "lresp": member.wall_ms_at(traffic.last_answer_ms or connection.opened_ms),
        "llat": traffic.last_write_ms,
        "minlat": traffic.lowest_write_ms,
        "avglat": traffic.all_writes_ms // max(traffic.writes, 1),
        "maxlat": traffic.highest_write_ms,
    }
    return ",".join(f"{name}={value}" for name, value in fields.items())


def _summary(status: Status) -> str:
    """Returns the lines that `srvr` and `stat` have in common."""
    traffic = _traffic_metrics(status)
    state = status.member.state
    lines = [
        f"Latency min/avg/max: {traffic['min_latency']}/{traffic['avg_latency']}/{traffic['max_latency']}",
        f"Received: {traffic['packets_received']}",
        f"Sent: {traffic['packets_sent']}",
        f"Connections: {traffic['num_alive_connections']}",
        f"Outstanding: {traffic['outstanding_requests']}",
        f"Zxid: 0x{state.last_zxid:x}",
        f"Mode: {status.mode}",
        f"Node count: {len(state.tree)}",
    ]
    if status.mode == "leader":
        sizes = status.member.proposal_sizes
        lines.append(f"Proposal sizes last/min/max: {sizes.last}/{sizes.lowest}/{sizes.highest}")
    if status.flush_overdue_ms is not None:
        lines.append(f"Flush overdue: {status.flush_overdue_ms} ms")
    return "".join(f"{line}\n" for line in lines)


def _metrics(status: Status) -> dict[str, object]:
    """Returns the values of `mntr`. Datadog takes the first line for the version, and collectd reads only 4 KiB."""
    member = status.member
    state = member.state
    open_descriptors, max_descriptors = status.descriptors()
    return {
        "version": VERSION,
        "server_state": status.mode,
        **_peer_metrics(status),
        **_leader_metrics(status),
        **_traffic_metrics(status),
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


def _traffic_metrics(status: Status) -> dict[str, object]:
    """Returns the numbers of messages and connections. The latencies are those of writes."""
    traffic = status.member.traffic
    return {
        "min_latency": traffic.lowest_write_ms,
        "avg_latency": f"{traffic.all_writes_ms / max(traffic.writes, 1):.4f}",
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
    # Of those without a vote, one that is listed as a participant is still joining. The others are observers.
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
