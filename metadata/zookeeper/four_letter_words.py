"""`ruok`, `srvr`, `stat`, `mntr`, `isro`: ZooKeeper's four letter words, for operators and probes (pure).

A client sends one instead of the connect request; the server responds in plain text, and closes the connection
(ZooKeeper Administrator's Guide, "The Four Letter Words"). Others are rejected with ZooKeeper's message.
"""

from collections.abc import Collection
from itertools import islice
from typing import Final

import attrs

from quorate.metadata.zookeeper.service import Client, ZooKeeperService

VERSION: Final = "quorate"
MAX_LISTED_CLIENTS: Final = 1000
_UNSUPPORTED: Final = ("conf", "cons", "crst", "dirs", "dump", "envi", "hash", "srst", "wchc", "wchp", "wchs")
WORDS: Final = frozenset(word.encode() for word in ("ruok", "srvr", "stat", "mntr", "isro", *_UNSUPPORTED))


@attrs.frozen
class FlushStatus:
    latency_ms: tuple[float, float, float]
    """Minimum, mean and maximum duration of a flush."""
    overdue_ms: int | None
    """For how long the current flush has run; None: it is not overdue."""


def response_to(
    word: bytes, service: ZooKeeperService, clients: Collection[Client], flushes: FlushStatus
) -> str:
    """`word`: one of `WORDS`. `ruok` only shows that the process runs: a restart does not help a stalled disk."""
    match word:
        case b"ruok":
            return "imok"
        case b"isro":
            return "rw" if flushes.overdue_ms is None else "ro"
        case b"srvr":
            return _summary(service, len(clients), flushes)
        case b"stat":
            version, _, rest = _summary(service, len(clients), flushes).partition("\n")
            return f"{version}\nClients:\n{_client_lines(clients)}\n{rest}"
        case b"mntr":
            return "".join(f"zk_{key}\t{value}\n" for key, value in _metrics(service, len(clients), flushes))
        case _:
            return f"{word.decode()} is not executed because it is not in the whitelist.\n"


def _client_lines(clients: Collection[Client]) -> str:
    lines = [
        f" /{client.address}[{1 if client.session else 0}]"
        f"(queued={client.waiting},recved={client.received},sent={client.sent})\n"
        for client in islice(clients, MAX_LISTED_CLIENTS)
    ]
    if len(clients) > len(lines):
        lines.append(f" and {len(clients) - len(lines)} more\n")
    return "".join(lines)


def _summary(service: ZooKeeperService, connections: int, flushes: FlushStatus) -> str:
    low, mean, high = flushes.latency_ms
    overdue = "" if flushes.overdue_ms is None else f"Flush overdue: {flushes.overdue_ms} ms\n"
    return (
        f"Zookeeper version: {VERSION}\n"
        f"Latency min/avg/max: {low:.0f}/{mean:.4f}/{high:.0f}\n"
        f"Received: {service.received}\n"
        f"Sent: {service.sent}\n"
        f"Connections: {connections}\n"
        f"Outstanding: {len(service.outgoing)}\n"
        f"Zxid: 0x{service.state.last_zxid:x}\n"
        "Mode: standalone\n"
        f"Node count: {len(service.state.tree)}\n"
        f"{overdue}"
    )


def _metrics(service: ZooKeeperService, connections: int, flushes: FlushStatus) -> list[tuple[str, object]]:
    low, mean, high = flushes.latency_ms
    state = service.state
    return [
        ("version", VERSION),
        ("server_state", "standalone"),
        ("min_latency", f"{low:.0f}"),
        ("avg_latency", f"{mean:.4f}"),
        ("max_latency", f"{high:.0f}"),
        ("packets_received", service.received),
        ("packets_sent", service.sent),
        ("num_alive_connections", connections),
        ("outstanding_requests", len(service.outgoing)),
        ("znode_count", len(state.tree)),
        ("watch_count", state.watches.count()),
        ("ephemerals_count", sum(map(len, state.tree.owned.values()))),
        ("global_sessions", len(state.sessions.sessions)),
        ("last_zxid", state.last_zxid),
        ("watch_bytes", state.watches.total_bytes),
        ("flush_overdue_ms", flushes.overdue_ms or 0),
    ]
