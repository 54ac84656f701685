"""ZooKeeper's four letter words, for operators and probes (pure).

A client sends one instead of the connect request; the server responds in plain text, and closes the connection
(ZooKeeper Administrator's Guide, "The Four Letter Words"). Others are rejected with ZooKeeper's message.
"""

import re
import struct
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import islice
from typing import Final, Literal

import attrs

from quorate.ensemble.connection import Connection
from quorate.ensemble.member import Member
from quorate.metadata.raft.status.quorum import QuorumStatus
from quorate.metadata.zookeeper.messages import Kind
from quorate.metadata.zookeeper.paths import CONFIG

VERSION: Final = "3.9.0-quorate, built on 12/01/2026 00:00 UTC"
"""The release whose protocol it speaks. kazoo parses it in `envi`, go-zookeeper in `srvr`."""
MAX_LISTED_CLIENTS: Final = 1000
OFFERED: Final = frozenset({"conf", "cons", "envi", "isro", "mntr", "ruok", "srvr", "stat", "wchs"})
_NOT_OFFERED: Final = ("crst", "dirs", "dump", "gtmk", "hash", "srst", "stmk", "wchc", "wchp")
WORDS: Final = frozenset(word.encode() for word in (*OFFERED, *_NOT_OFFERED))
_NOT_SERVING: Final = "This ZooKeeper instance is not currently serving requests\n"
_OPERATIONS: Final = {kind.value: kind.name.replace("_", "")[:4] for kind in Kind}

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
    """For how long the current flush has run; None: it is not overdue."""
    configuration: Mapping[str, object]
    quorum: QuorumStatus
    fetch_timeout_ms: int
    descriptors: Callable[[], tuple[int, int]]
    """The open file descriptors of the process, and their limit."""


@attrs.frozen
class NotServing:
    rivals: str | None = None
    """If other ensembles are the reason. Probes compare the whole response, so no other reason is added."""


def response_to(
    word: str, whitelist: Collection[str], environment: Mapping[str, object], status: Status | NotServing
) -> str:
    """`ruok` only shows that the process runs: a restart helps neither a stalled disk nor a lost quorum."""
    if word not in OFFERED or word not in whitelist:
        return f"{word} is not executed because it is not in the whitelist.\n"
    if word == "ruok":
        return "imok"
    if word == "envi":
        return "Environment:\n" + _lines({"zookeeper.version": VERSION, **environment})
    if isinstance(status, NotServing):
        reason = f"Reason: {status.rivals}\n" if status.rivals and word in ("srvr", "stat") else ""
        return "null" if word == "isro" else _NOT_SERVING + reason
    member = status.member
    match word:
        case "isro":
            return "rw" if status.flush_overdue_ms is None else "ro"
        case "conf":
            return _lines(status.configuration) + _membership(member)
        case "cons":
            return _client_lines(status.connections, member) + "\n"
        case "wchs":
            watches = member.state.watches
            counts = f"{len(watches.bytes_by_watcher)} connections watching {watches.path_count()} paths"
            return f"{counts}\nTotal watches:{watches.count()}\n"
        case "mntr":
            return "".join(f"zk_{key}\t{value}\n" for key, value in _metrics(status))
        case _:
            clients = f"Clients:\n{_client_lines(status.connections)}\n" if word == "stat" else ""
            return f"Zookeeper version: {VERSION}\n{clients}{_summary(status)}"


def _lines(values: Mapping[str, object]) -> str:
    return "".join(f"{key}={value}\n" for key, value in values.items())


def _membership(member: Member) -> str:
    """The lines of its own file, and the version of /zookeeper/config."""
    published = (member.state.tree.nodes[CONFIG].data or b"").decode(errors="replace")
    version = re.search(r"^version=[0-9a-f]+\Z", published, re.MULTILINE)
    servers = member.settings.server_lines()
    return servers and f"membership: \n{servers}\n{version[0] if version else 'version=0'}"


def _client_lines(connections: Collection[Connection], member: Member | None = None) -> str:
    """With `member` they show the sessions too."""
    lines = [
        f" /{one.address}[{1 if one.session else 0}](queued={one.requests.count},"
        f"recved={one.traffic.received},sent={one.traffic.sent}"
        + (f",{_session_fields(one, member)})\n" if member and one.session else ")\n")
        for one in islice(connections, MAX_LISTED_CLIENTS)
    ]
    if len(connections) > len(lines):
        lines.append(f" and {len(connections) - len(lines)} more\n")
    return "".join(lines)


def _session_fields(connection: Connection, member: Member) -> str:
    """go-zookeeper needs all of them, in this order. Pings are not counted; the latency is that of writes."""
    of = connection.traffic
    xid, kind = struct.unpack("!Ii", of.last_header) if of.last_header else (0, None)
    operation = "SESS" if kind is None else _OPERATIONS.get(kind, "NA")
    return (
        f"sid={connection.session:#x},lop={operation},est={member.wall_ms_at(connection.opened_ms)},"
        f"to={connection.timeout_ms},lcxid={xid:#x},lzxid={of.last_zxid or connection.attachment:#x},"
        f"lresp={member.wall_ms_at(of.last_answer_ms or connection.opened_ms)},llat={of.last_write_ms},"
        f"minlat={of.lowest_write_ms},avglat={of.all_writes_ms // max(of.writes, 1)},maxlat={of.highest_write_ms}"
    )


def _summary(status: Status) -> str:
    of, state, sizes = dict(_traffic(status)), status.member.state, status.member.proposal_sizes
    proposals = f"Proposal sizes last/min/max: {sizes.last}/{sizes.lowest}/{sizes.highest}\n"
    overdue = "" if status.flush_overdue_ms is None else f"Flush overdue: {status.flush_overdue_ms} ms\n"
    return (
        f"Latency min/avg/max: {of['min_latency']}/{of['avg_latency']}/{of['max_latency']}\n"
        f"Received: {of['packets_received']}\n"
        f"Sent: {of['packets_sent']}\n"
        f"Connections: {of['num_alive_connections']}\n"
        f"Outstanding: {of['outstanding_requests']}\n"
        f"Zxid: 0x{state.last_zxid:x}\n"
        f"Mode: {status.mode}\n"
        f"Node count: {len(state.tree)}\n"
        f"{proposals if status.mode == 'leader' else ''}{overdue}"
    )


def _metrics(status: Status) -> Sequence[tuple[str, object]]:
    """collectd reads 4 KiB of them. Datadog takes the first line for the version."""
    member, state = status.member, status.member.state
    open_descriptors, max_descriptors = status.descriptors()
    return [
        ("version", VERSION),
        ("server_state", status.mode),
        *_of_peer(status),
        *_of_leader(status),
        *_traffic(status),
        ("uptime", member.uptime_ms),
        ("open_file_descriptor_count", open_descriptors),
        ("max_file_descriptor_count", max_descriptors),
        ("znode_count", len(state.tree)),
        ("approximate_data_size", state.tree.size_bytes),
        ("watch_count", state.watches.count()),
        ("ephemerals_count", sum(map(len, state.tree.owned.values()))),
        ("global_sessions", len(state.sessions)),
        ("local_sessions", 0),
        ("last_zxid", state.last_zxid),
        ("watch_bytes", state.watches.total_bytes),
        ("flush_overdue_ms", status.flush_overdue_ms or 0),
    ]


def _traffic(status: Status) -> Sequence[tuple[str, object]]:
    """The latency is that of writes."""
    traffic = status.member.traffic
    return [
        ("min_latency", traffic.lowest_write_ms),
        ("avg_latency", f"{traffic.all_writes_ms / max(traffic.writes, 1):.4f}"),
        ("max_latency", traffic.highest_write_ms),
        ("packets_received", traffic.received),
        ("packets_sent", traffic.sent),
        ("num_alive_connections", len(status.connections)),
        ("outstanding_requests", sum([one.requests.count for one in status.connections])),
    ]


def _of_peer(status: Status) -> Sequence[tuple[str, object]]:
    """In ZAB, a server that serves clients is in the phase `broadcast`."""
    if status.mode == "standalone":
        return []
    return [
        ("peer_state", f"{_PEER_STATES[status.mode]} - broadcast"),
        ("quorum_size", len(status.quorum.voters)),
        *([("observer_master_id", status.quorum.leader_id)] if status.mode == "observer" else []),
    ]


def _of_leader(status: Status) -> Sequence[tuple[str, object]]:
    """Learners are all other members that fetch. Before 3.6 they were `followers`, which Solr and collectd read."""
    if status.mode != "leader":
        return []
    member, quorum, sizes = status.member, status.quorum, status.member.proposal_sizes
    replicas = (*quorum.voters, *quorum.observers)
    now_ms = max(one.last_fetch_ms for one in replicas)  # the leader's own entry has the time
    learners = [
        one
        for one in replicas
        if one.replica.id != quorum.leader_id and now_ms - one.last_fetch_ms <= status.fetch_timeout_ms
    ]
    synced = [one for one in learners if now_ms - one.last_caught_up_ms <= _SYNCED_MS]
    without_vote = [one.replica.id for one in synced if one not in quorum.voters]
    participants = sum(one in member.settings.voters for one in without_vote)
    return [
        ("learners", len(learners)),
        ("followers", len(learners)),
        ("synced_followers", len(synced) - len(without_vote)),
        ("synced_non_voting_followers", participants),
        ("synced_observers", len(without_vote) - participants),
        ("pending_syncs", 0 if member.leader is None else member.leader.overlay.syncs()),
        ("leader_uptime", member.leader_uptime_ms),
        ("last_proposal_size", sizes.last),
        ("min_proposal_size", sizes.lowest),
        ("max_proposal_size", sizes.highest),
    ]
