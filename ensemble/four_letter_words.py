"""ZooKeeper's four letter words, for operators and probes (pure).

A client sends one instead of the connect request; the server responds in plain text, and closes the connection
(ZooKeeper Administrator's Guide, "The Four Letter Words"). Others are rejected with ZooKeeper's message.
"""

import struct
from collections.abc import Collection, Mapping
from itertools import islice
from typing import Final, Literal

import attrs

from quorate.ensemble.connection import Connection
from quorate.ensemble.member import Member
from quorate.metadata.zookeeper.messages import Kind

VERSION: Final = "3.9.0-quorate, built on 12/01/2026 00:00 UTC"
"""The release whose protocol it speaks. kazoo parses it in `envi`, go-zookeeper in `srvr`."""
MAX_LISTED_CLIENTS: Final = 1000
OFFERED: Final = frozenset({"conf", "cons", "envi", "isro", "mntr", "ruok", "srvr", "stat", "wchs"})
_NOT_OFFERED: Final = ("crst", "dirs", "dump", "gtmk", "hash", "srst", "stmk", "wchc", "wchp")
WORDS: Final = frozenset(word.encode() for word in (*OFFERED, *_NOT_OFFERED))
_NOT_SERVING: Final = "This ZooKeeper instance is not currently serving requests\n"
_OPERATIONS: Final = {kind.value: kind.name.replace("_", "")[:4] for kind in Kind}

Mode = Literal["standalone", "leader", "follower", "observer"]


@attrs.frozen(kw_only=True)
class Status:
    """What the words report besides the member's state."""

    mode: Mode
    why_not_serving: str | None
    """If other ensembles are the reason."""
    connections: Collection[Connection]
    flush_overdue_ms: int | None
    """For how long the current flush has run; None: it is not overdue."""
    configuration: Mapping[str, object]
    environment: Mapping[str, object]


def response_to(word: str, whitelist: Collection[str], member: Member, status: Status) -> str:
    """`ruok` only shows that the process runs: a restart helps neither a stalled disk nor a lost quorum."""
    is_serving = member.is_serving and member.has_leader
    if word not in OFFERED or word not in whitelist:
        return f"{word} is not executed because it is not in the whitelist.\n"
    match word:
        case "ruok":
            return "imok"
        case "isro":
            return "null" if not is_serving else "rw" if status.flush_overdue_ms is None else "ro"
        case "envi":
            return "Environment:\n" + _lines({"zookeeper.version": VERSION, **status.environment})
        case "srvr" | "stat" if status.why_not_serving:
            return f"{_NOT_SERVING}Reason: {status.why_not_serving}\n"
        case _ if not is_serving:
            return _NOT_SERVING
        case "conf":
            servers = member.settings.server_lines()
            return _lines(status.configuration) + (servers and f"membership: \n{servers}\n")
        case "cons":
            return _client_lines(status.connections, member) + "\n"
        case "wchs":
            watches = member.state.watches
            counts = f"{len(watches.bytes_by_watcher)} connections watching {watches.path_count()} paths"
            return f"{counts}\nTotal watches:{watches.count()}\n"
        case "mntr":
            return "".join(f"zk_{key}\t{value}\n" for key, value in _metrics(member, status))
        case _:
            clients = f"Clients:\n{_client_lines(status.connections)}\n" if word == "stat" else ""
            return f"Zookeeper version: {VERSION}\n{clients}{_summary(member, status)}"


def _lines(values: Mapping[str, object]) -> str:
    return "".join(f"{key}={value}\n" for key, value in values.items())


def _client_lines(connections: Collection[Connection], member: Member | None = None) -> str:
    """With `member` they show the sessions too."""
    lines = [
        f" /{one.address}[{1 if one.session else 0}](queued={one.requests},recved={one.received},sent={one.sent}"
        + (f",{_session_fields(one, member)})\n" if member and one.session else ")\n")
        for one in islice(connections, MAX_LISTED_CLIENTS)
    ]
    if len(connections) > len(lines):
        lines.append(f" and {len(connections) - len(lines)} more\n")
    return "".join(lines)


def _session_fields(connection: Connection, member: Member) -> str:
    """go-zookeeper needs all of them, in this order. Pings are not counted; the latency is that of writes."""
    of = connection.answers
    xid, kind = struct.unpack("!Ii", of.header) if of.header else (0, None)
    operation = "SESS" if kind is None else _OPERATIONS.get(kind, "NA")
    return (
        f"sid={connection.session:#x},lop={operation},est={member.wall_ms_at(connection.opened_ms)},"
        f"to={connection.timeout_ms},lcxid={xid:#x},lzxid={of.zxid or connection.attachment:#x},"
        f"lresp={member.wall_ms_at(of.at_ms or connection.opened_ms)},llat={of.last_write_ms},"
        f"minlat={of.lowest_write_ms},avglat={of.all_writes_ms // max(of.writes, 1)},maxlat={of.highest_write_ms}"
    )


def _summary(member: Member, status: Status) -> str:
    of = dict(_metrics(member, status))
    overdue = "" if status.flush_overdue_ms is None else f"Flush overdue: {status.flush_overdue_ms} ms\n"
    return (
        f"Latency min/avg/max: {of['min_latency']}/{of['avg_latency']}/{of['max_latency']}\n"
        f"Received: {of['packets_received']}\n"
        f"Sent: {of['packets_sent']}\n"
        f"Connections: {of['num_alive_connections']}\n"
        f"Outstanding: {of['outstanding_requests']}\n"
        f"Zxid: 0x{member.state.last_zxid:x}\n"
        f"Mode: {status.mode}\n"
        f"Node count: {of['znode_count']}\n"
        f"{overdue}"
    )


def _metrics(member: Member, status: Status) -> list[tuple[str, object]]:
    """The latency is that of writes."""
    state, traffic = member.state, member.traffic
    return [
        ("version", VERSION),
        ("server_state", status.mode),
        ("min_latency", traffic.lowest_write_ms),
        ("avg_latency", f"{traffic.all_writes_ms / max(traffic.writes, 1):.4f}"),
        ("max_latency", traffic.highest_write_ms),
        ("packets_received", traffic.received),
        ("packets_sent", traffic.sent),
        ("num_alive_connections", len(status.connections)),
        ("outstanding_requests", sum([one.requests for one in status.connections])),
        ("znode_count", len(state.tree)),
        ("approximate_data_size", state.tree.size_bytes),
        ("watch_count", state.watches.count()),
        ("ephemerals_count", sum(map(len, state.tree.owned.values()))),
        ("global_sessions", len(state.sessions)),
        ("last_zxid", state.last_zxid),
        ("watch_bytes", state.watches.total_bytes),
        ("flush_overdue_ms", status.flush_overdue_ms or 0),
    ]
