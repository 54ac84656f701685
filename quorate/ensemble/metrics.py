"""Supplies a ZooKeeper server's Prometheus metrics and readiness checks, for /metrics and /readyz (shell)."""

from collections.abc import Iterator
from typing import Final

from quorate.ensemble.agreement import Rivals
from quorate.ensemble.clients import ClientPorts
from quorate.ensemble.member import Member
from quorate.raft.node import RaftNode
from quorate.server.metrics.families import Sample, counter, gauge
from quorate.server.metrics.health import Checks

SERVING: Final = gauge("zookeeper_serving", "1 while the member serves ZooKeeper clients.")
LEADER: Final = gauge("zookeeper_leader", "1 while the member is the active leader.")
ZNODES: Final = gauge("zookeeper_znodes", "Znodes in the tree.")
TREE_BYTES: Final = gauge(
    "zookeeper_tree_bytes", "Size of the znode tree that counts toward the size limit.", unit="bytes"
)
TREE_LIMIT: Final = gauge(
    "zookeeper_tree_limit_bytes", "Above this size the tree may only shrink.", unit="bytes"
)
SESSIONS: Final = gauge("zookeeper_sessions", "Sessions of the whole ensemble.")
EXPIRED: Final = counter("zookeeper_expired_sessions", "Sessions that the leader has expired in its epoch.")
CONNECTIONS: Final = gauge("zookeeper_connections", "Connections of clients to this member.")
WATCH_BYTES: Final = gauge(
    "zookeeper_watch_bytes", "Size of client watches, as counted for the limit.", unit="bytes"
)
RECEIVED: Final = counter("zookeeper_received_messages", "Requests and pings from clients.")
SENT: Final = counter("zookeeper_sent_messages", "Responses and watch events to clients.")
WRITES: Final = counter("zookeeper_writes", "Writes of this member's clients that were answered.")
WRITE_TIME: Final = counter(
    "zookeeper_write_seconds", "Total latency of answered client writes.", unit="seconds"
)


def member_samples(member: Member, ports: ClientPorts) -> Iterator[Sample]:
    """Yields the current value of each metric above."""
    state = member.state
    traffic = member.traffic
    yield SERVING.of(ports.mode is not None)
    yield LEADER.of(member.leader is not None)
    yield ZNODES.of(len(state.tree))
    yield TREE_BYTES.of(state.tree.size_bytes)
    yield TREE_LIMIT.of(member.settings.limits.tree_bytes)
    yield SESSIONS.of(len(state.sessions))
    yield EXPIRED.of(0 if member.leader is None else member.leader.expired)
    yield CONNECTIONS.of(ports.connections)
    yield WATCH_BYTES.of(state.watches.total_bytes)
    yield RECEIVED.of(traffic.received)
    yield SENT.of(traffic.sent)
    yield WRITES.of(traffic.writes)
    yield WRITE_TIME.of(traffic.total_write_ms / 1000)


def readiness(node: RaftNode, member: Member, rivals: Rivals, *, is_observer: bool) -> Checks:
    """Returns the Raft node's readiness checks, plus `clients`: whether this server serves ZooKeeper clients.

    Each value is the reason why the check fails, or None if it passes.
    """
    checks = node.readiness()
    if is_observer:
        del checks["voter"]  # a member that is configured as an observer need not be a voter
    return {**checks, "clients": _why_not_serving(member, rivals)}


def _why_not_serving(member: Member, rivals: Rivals) -> str | None:
    if member.is_serving:
        return None
    if rivals.why_not_serving is not None:
        return rivals.why_not_serving
    if not member.state.is_bootstrapped:
        return member.why_too_few_joined or "too few members have joined the new ensemble"
    return member.why_leader_unreachable or "the member has no leader, or is still loading its tree"
