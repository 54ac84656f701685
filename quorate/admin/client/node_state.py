"""Decides whether a node responds, runs but is unreachable from this host, or is down.

A failed connection does not prove that a node is down, because a firewall or a wrong advertised address may be the
cause. The leader's report does not prove that it runs, because it shows a killed node as in sync for some seconds. So a
node that does not respond counts as down, unless the quorum's leader hears from it after the failure. Voters and
brokers both fetch from the leader.
"""

import enum
import math
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import attrs
import trio

from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.partitions import NO_TOPICS
from quorate.admin.client.quorum_health import LAGGING_MS
from quorate.admin.client.session import Session, call_nodes
from quorate.cluster.leader_search import ask_leader
from quorate.cluster.node_client import ACCEPTED_CONNECTION
from quorate.metadata.explained import ExplainedError
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind

if TYPE_CHECKING:
    from quorate.metadata.image.image import MetadataImage

_POLL_S: Final = 0.2
_WATCH_MS: Final = 3_000
_FETCHES: Final = 2
"""How many new fetches prove that a node runs. One does not: a leader may complete a parked fetch of a dead node."""
_MAX_LISTENERS: Final = 5
_DROPPED: Final = (FailureKind.RESET, FailureKind.DISCONNECTED)
"""The failures that may or may not come from a running node. One with another security protocol drops the connection
like this, but so does a proxy or a container's published port in front of a dead node.
"""


class NodeState(enum.StrEnum):
    """What this host knows of a node's process."""

    RESPONDS = "responds"
    UNREACHABLE = "unreachable from this host"
    DOWN = "down"


def node_state(response: object, *, is_seen: bool | None) -> NodeState:
    """Returns a node's state, given its response to a direct request or the failure of that request.

    `is_seen` says whether the leader has heard from the node since then, and is None if that is unknown.
    """
    if not isinstance(response, Failure):
        return NodeState.RESPONDS
    if is_seen is False and response.kind in _DROPPED:
        return NodeState.DOWN
    return NodeState.UNREACHABLE if is_seen or response.kind in ACCEPTED_CONNECTION else NodeState.DOWN


async def seen_by_leader(
    session: Session, responses: Mapping[int, object], *, only_voters: bool = False
) -> dict[int, bool | None]:
    """Returns `heard_by_leader` for the nodes that seem down by these responses."""
    down = {id for id, response in responses.items() if node_state(response, is_seen=False) is NodeState.DOWN}
    return await heard_by_leader(session, down, only_voters=only_voters)


async def heard_by_leader(
    session: Session, ids: Collection[int], *, only_voters: bool
) -> dict[int, bool | None]:
    """Watches whether these nodes still lead or fetch. The result is empty without a leader.

    None means that the node has never fetched from this leader: the leader is new, or a broker is in ZooKeeper mode.
    """
    pending = {*ids}
    seen: dict[int, bool | None] = {}
    fetches: defaultdict[int, set[int]] = defaultdict(set)
    starts_ms: dict[int, int] = {}  # by epoch, because each leader has its own clock
    deadline = math.inf
    while pending and trio.current_time() < deadline:
        await trio.sleep(_POLL_S if starts_ms else 0)
        try:
            _, report = await ask_leader(session, min(_WATCH_MS, session.timeout_ms))
        except ExplainedError:
            return {}
        # The watch lasts from the first report, whatever the command's timeout is, so that an idle node has time to
        # fetch.
        deadline = min(deadline, trio.current_time() + _WATCH_MS / 1000)
        replicas = [*report.current_voters, *(() if only_voters else report.observers)]
        now_ms = max((replica.last_caught_up_timestamp for replica in replicas), default=0)
        start_ms = starts_ms.setdefault(report.leader_epoch, now_ms)
        for replica in replicas:
            if replica.last_fetch_timestamp > start_ms:
                fetches[replica.replica_id].add(replica.last_fetch_timestamp)
        known = {replica.replica_id for replica in replicas if replica.last_fetch_timestamp >= 0}
        for id in pending:
            is_active = id == report.leader_id or len(fetches[id]) >= _FETCHES
            seen[id] = is_active if is_active or id in known else None
        recent = {
            replica.replica_id for replica in replicas if now_ms - replica.last_fetch_timestamp <= LAGGING_MS
        }
        pending = {id for id in pending & recent if not seen[id]}
    return seen


@attrs.frozen
class Registration:
    """Whether a broker is fenced, and its addresses. The client's settings may fit only one of them."""

    is_fenced: bool
    addresses: Sequence[Address]


def listed_registrations(brokers: BrokerList) -> dict[int, Registration]:
    return {id: Registration(broker.is_fenced, brokers.addresses(id)) for id, broker in brokers.by_id.items()}


def logged_registrations(image: MetadataImage) -> dict[int, Registration]:
    return {
        broker.id: Registration(
            broker.fenced, [Address(listener.host, listener.port) for listener in broker.listeners]
        )
        for broker in image.cluster.brokers.values()
    }


@attrs.frozen
class BrokerProbe:
    """The state of a registered broker, with the address at which it responds, or else the failure."""

    is_fenced: bool
    state: NodeState
    address: Address | None = None
    failure: Failure | None = None

    @property
    def is_hung(self) -> bool:
        """Whether the broker responds neither to this host nor to the cluster, without refusing connections."""
        has_timed_out = self.failure is not None and self.failure.kind is FailureKind.TIMED_OUT
        return has_timed_out and self.state is NodeState.DOWN

    @property
    def cannot_connect(self) -> bool:
        """Whether the broker is down or refuses connections, as opposed to rejecting the client's settings."""
        if self.state is NodeState.DOWN:
            return True
        return self.failure is not None and self.failure.kind not in ACCEPTED_CONNECTION


def serving_addresses(probes: Mapping[int, BrokerProbe]) -> dict[int, Address]:
    """Returns the unfenced brokers that respond. Requests to others would only wait for a timeout."""
    return {id: probe.address for id, probe in probes.items() if probe.address and not probe.is_fenced}


async def probe_brokers(
    session: Session, brokers: Mapping[int, Registration], ids: Collection[int]
) -> dict[int, BrokerProbe]:
    """Probes those of these brokers that are registered, and returns their states.

    If the leader does not know whether a broker still fetches, a fenced broker counts as down.
    """
    taken = {address for broker in brokers.values() if not broker.is_fenced for address in broker.addresses}
    brokers = {id: brokers[id] for id in sorted(brokers.keys() & ids)}
    cluster_id = await session.cluster_id() if brokers else None
    reached: dict[int, Address] = {}
    failures: dict[int, Failure] = {}
    for index in range(_MAX_LISTENERS):
        requests = {
            id: (broker.addresses[index], NO_TOPICS)
            for id, broker in brokers.items()
            if id not in reached and index < len(broker.addresses)
        }
        for id, response in (await call_nodes(requests, session.request_options)).items():
            address = brokers[id].addresses[index]
            if isinstance(response, Failure):
                if id not in failures or response.kind is FailureKind.AUTHENTICATION_FAILED:
                    failures[id] = response
            elif cluster_id not in (None, response.cluster_id) or (
                brokers[id].is_fenced and address in taken
            ):
                text = f"another node responds at {address}"
                failures[id] = Failure(kind=FailureKind.WRONG_REPLICA, written=True, text=text)
            else:
                reached[id] = address
                failures.pop(id, None)
    seen = await seen_by_leader(session, failures)
    seen |= {id: True for id in failures if seen.get(id) is None and not brokers[id].is_fenced}
    return {
        id: BrokerProbe(
            broker.is_fenced,
            node_state(failures.get(id), is_seen=seen.get(id)),
            reached.get(id),
            failures.get(id),
        )
        for id, broker in brokers.items()
    }
