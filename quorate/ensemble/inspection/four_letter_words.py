"""ZooKeeper's four letter words, for operators and probes (pure).

A client sends a word instead of the connect request. The server responds in plain text, and closes the connection
(ZooKeeper Administrator's Guide, "The Four Letter Words"). A word that is not offered gets ZooKeeper's own refusal.

    ruok   whether the process runs               isro   whether it can write
    srvr   its role and a summary                 stat   the same, and a line for each client
    cons   each client, with its session          wchs   the numbers of watches
    conf   its configuration                      envi   its version and its host
    mntr   metrics, one in each line              dirs   the sizes of its directories
    dump   sessions and ephemeral znodes          wchc   the watches by session, and `wchp` by path
    srst   resets the counters of `srvr`          crst   resets those of `cons`
    gtmk   the trace mask, which has no effect    stmk   sets it to the eight bytes that follow

Monitoring tools and client libraries parse these texts. So their names, order and punctuation are Apache's.
"""

from collections.abc import Collection, Mapping
from itertools import islice
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.inspection import listings
from quorate.ensemble.inspection.status import (
    MAX_LISTED_CLIENTS,
    NOT_SERVING,
    VERSION,
    NotServing,
    Status,
    metrics,
    session_values,
    traffic_metrics,
)
from quorate.ensemble.member import BatchSizes, Member
from quorate.zookeeper.paths import CONFIG

DEFAULT_WHITELIST: Final = frozenset({"conf", "cons", "envi", "isro", "mntr", "ruok", "srvr", "stat", "wchs"})
"""The read-only commands that show no paths. A server without a zoo.cfg answers these."""
OFFERED: Final = DEFAULT_WHITELIST | {"crst", "dirs", "dump", "gtmk", "srst", "stmk", "wchc", "wchp"}
WORDS: Final = frozenset(command.encode() for command in (*OFFERED, "hash"))
DEFAULT_TRACE_MASK: Final = 306
_LISTINGS: Final = {
    "dump": listings.dump,
    "wchc": listings.watches_by_session,
    "wchp": listings.watches_by_path,
}
_NOT_SERVING: Final = f"{NOT_SERVING}\n"


def response_to(
    command: str,
    whitelist: Collection[str],
    environment: Mapping[str, object],
    status: Status | NotServing,
    trace_mask: int,
) -> str:
    """Returns the whole response to a word. `environment` has what `envi` reports besides the version."""
    if command not in OFFERED or command not in whitelist:
        return f"{command} is not executed because it is not in the whitelist.\n"
    if command == "ruok":
        # Probes restart a member that fails this. A restart helps neither a stalled disk nor a lost quorum, so the
        # answer does not depend on them.
        return "imok"
    if command == "envi":
        return "Environment:\n" + _lines({"zookeeper.version": VERSION, **environment})
    if command in ("gtmk", "stmk"):
        return str(trace_mask)
    if isinstance(status, NotServing):
        return _response_without_service(command, status)
    if command in ("srst", "crst"):
        return _reset(command, status)
    if command in _LISTINGS:
        return _LISTINGS[command](status)
    return _report(command, status)


def _reset(command: str, status: Status) -> str:
    if command == "srst":
        status.member.traffic.reset()
        status.member.proposal_sizes = BatchSizes()
        return "Server stats reset.\n"
    for connection in status.connections:
        connection.traffic.reset()
    return "Connection stats reset.\n"


def _report(command: str, status: Status) -> str:
    member = status.member
    match command:
        case "isro":
            return "rw" if status.flush_overdue_ms is None else "ro"
        case "conf":
            return _lines(status.configuration) + _membership(member)
        case "cons":
            return _client_lines(status, with_sessions=True) + "\n"
        case "dirs":
            return (
                f"datadir_size: {status.disk_usage.data_bytes}\nlogdir_size: {status.disk_usage.log_bytes}\n"
            )
        case "wchs":
            watches = member.state.watches
            counts = f"{len(watches.bytes_by_watcher)} connections watching {watches.path_count()} paths"
            return f"{counts}\nTotal watches:{watches.count()}\n"
        case "mntr":
            return "".join(f"zk_{key}\t{value}\n" for key, value in metrics(status).items())
        case "stat":
            clients = _client_lines(status, with_sessions=False)
            return f"Zookeeper version: {VERSION}\nClients:\n{clients}\n{_summary(status)}"
        case _:  # srvr
            return f"Zookeeper version: {VERSION}\n{_summary(status)}"


def _response_without_service(command: str, status: NotServing) -> str:
    if command == "isro":
        return "null"
    if status.reason and command in ("srvr", "stat"):
        return f"{_NOT_SERVING}Reason: {status.reason}\n"
    return _NOT_SERVING


def _lines(values: Mapping[str, object]) -> str:
    return "".join(f"{key}={value}\n" for key, value in values.items())


def _membership(member: Member) -> str:
    """Returns the end of `conf`, which is the text of /zookeeper/config. A standalone server has none."""
    published = (member.state.tree.nodes[CONFIG].data or b"").decode(errors="replace")
    return f"membership: \n{published}" if published else ""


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
    """Returns what `cons` adds for a session. go-zookeeper needs all of these fields, in this order."""
    values = session_values(connection, member)
    fields = {
        "sid": f"{values.session_id:#x}",
        "lop": values.last_operation,
        "est": values.established,
        "to": values.session_timeout,
        "lcxid": f"{values.last_cxid:#x}",
        "lzxid": f"{values.last_zxid:#x}",
        "lresp": values.last_response_time,
        "llat": values.last_latency,
        "minlat": values.min_latency,
        "avglat": values.avg_latency,
        "maxlat": values.max_latency,
    }
    return ",".join(f"{name}={value}" for name, value in fields.items())


def _summary(status: Status) -> str:
    """Returns the lines that `srvr` and `stat` have in common."""
    traffic = traffic_metrics(status)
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
