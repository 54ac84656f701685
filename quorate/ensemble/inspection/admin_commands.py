"""The commands of ZooKeeper's AdminServer that only report, each as the fields of a JSON object (pure).

Names, aliases and fields are Apache's (ZooKeeper Administrator's Guide, "The AdminServer"). The port has no
authentication, so no command changes anything, or shows a znode's path or data.
"""

from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final, NamedTuple

from quorate.ensemble.connection import Connection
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

Fields = dict[str, object]

_CONFIGURATION_NAMES: Final = {
    "clientPort": "client_port",
    "dataDir": "data_dir",
    "dataLogDir": "data_log_dir",
    "tickTime": "tick_time",
    "maxClientCnxns": "max_client_cnxns",
    "minSessionTimeout": "min_session_timeout",
    "maxSessionTimeout": "max_session_timeout",
    "serverId": "server_id",
}
"""The field of the command `configuration` for each line of the word `conf`."""


def _configuration(status: Status) -> Fields:
    return {field: status.configuration[key] for key, field in _CONFIGURATION_NAMES.items()}


def _connection(connection: Connection) -> Fields:
    return {
        "remote_socket_address": connection.address,
        "interest_ops": 0 if connection.is_full else 1,  # Java's number for a socket that is being read
        "outstanding_requests": connection.requests.count,
        "packets_received": connection.traffic.received,
        "packets_sent": connection.traffic.sent,
    }


def _connections(status: Status, *, with_sessions: bool = True) -> Fields:
    plain: list[Fields] = []
    secure: list[Fields] = []
    for connection in islice(status.connections, MAX_LISTED_CLIENTS):
        fields = _connection(connection)
        if with_sessions and connection.session:
            fields.update(session_values(connection, status.member)._asdict())
        listed = secure if status.is_secure(connection) else plain
        listed.append(fields)
    return {"connections": plain, "secure_connections": secure}


def _dirs(status: Status) -> Fields:
    return {"datadir_size": status.disk_usage.data_bytes, "logdir_size": status.disk_usage.log_bytes}


def _is_read_only(status: Status) -> Fields:
    return {"read_only": status.flush_overdue_ms is not None}


def _leader(status: Status) -> Fields:
    if status.mode == "standalone":
        return {"error": "server is not initialized"}
    leader_id = status.quorum.leader_id
    endpoint = status.member.voters.endpoint(leader_id)
    host = "" if endpoint is None else endpoint.host
    return {"is_leader": status.mode == "leader", "leader_id": leader_id, "leader_ip": host}


def _monitor(status: Status) -> Fields:
    values = metrics(status)
    return {**values, "avg_latency": float(str(values["avg_latency"]))}


def _server_stats(status: Status) -> Fields:
    member = status.member
    traffic = traffic_metrics(status)
    traffic["avg_latency"] = float(str(traffic["avg_latency"]))
    traffic["num_alive_client_connections"] = traffic.pop("num_alive_connections")
    fields: Fields = {
        "version": VERSION,
        **_is_read_only(status),
        "server_stats": {
            **traffic,
            "data_dir_size": status.disk_usage.data_bytes,
            "log_dir_size": status.disk_usage.log_bytes,
            "last_processed_zxid": member.state.last_zxid,
            "server_state": status.mode,
            "provider_null": False,
            "uptime": member.uptime_ms,
        },
        "node_count": len(member.state.tree),
    }
    if status.mode == "leader":
        sizes = member.proposal_sizes
        fields["proposal_stats"] = {
            "last_buffer_size": sizes.last,
            "min_buffer_size": sizes.lowest,
            "max_buffer_size": sizes.highest,
        }
    return fields


def _stats(status: Status) -> Fields:
    return {**_server_stats(status), **_connections(status, with_sessions=False)}


def _watch_summary(status: Status) -> Fields:
    watches = status.member.state.watches
    return {
        "num_connections": len(watches.bytes_by_watcher),
        "num_paths": watches.path_count(),
        "num_total_watches": watches.count(),
    }


class _Command(NamedTuple):
    names: tuple[str, ...]
    """The command's name in responses, followed by its aliases."""
    report: Callable[[Status], Fields]
    shows_disk_usage: bool = False


_COMMANDS: Final = (
    _Command(("configuration", "conf", "config"), _configuration),
    _Command(("connections", "cons"), _connections),
    _Command(("dirs",), _dirs, shows_disk_usage=True),
    _Command(("is_read_only", "isro"), _is_read_only),
    _Command(("leader", "lead"), _leader),
    _Command(("monitor", "mntr"), _monitor),
    _Command(("ruok",), lambda _status: {}),
    _Command(("server_stats", "srvr"), _server_stats, shows_disk_usage=True),
    _Command(("stats", "stat"), _stats, shows_disk_usage=True),
    _Command(("watch_summary", "wchs"), _watch_summary),
)
_BY_NAME: Final = {name: command for command in _COMMANDS for name in command.names}
_ENVIRONMENT: Final = ("environment", "env", "envi")
"""The names of the only command that needs no `Status`."""
NAMES: Final = tuple(sorted([_ENVIRONMENT[0], *(command.names[0] for command in _COMMANDS)]))


def shows_disk_usage(name: str) -> bool:
    return name in _BY_NAME and _BY_NAME[name].shows_disk_usage


def response_to(name: str, environment: Mapping[str, object], status: Status | NotServing) -> Fields:
    """Returns the whole response to a command. Its field `error` is None if the command has succeeded."""
    if name in _ENVIRONMENT:
        return {"zookeeper.version": VERSION, **environment, "command": _ENVIRONMENT[0], "error": None}
    command = _BY_NAME.get(name)
    if command is None:
        return {"command": name, "error": f"Unknown command: {name}"}
    if isinstance(status, NotServing):
        return {"command": name, "error": NOT_SERVING}
    fields = command.report(status)
    return {**fields, "command": command.names[0], "error": fields.get("error")}
