"""Tracks and probes the addresses of voters, chooses which to connect to, and which to announce as the leader
(pure).

The log has an address of each voter. It can be wrong: operators correct `advertised.listeners`, move controllers while
all are down, or change name resolution. A replica therefore tries, in this order: the address that responded last, the
address that the voter advertises, the address in the log, the bootstrap servers. Safety rules:

- *Node id and directory id identify a replica, its address does not.* Each request to a voter names both
  (`Peer.replica`). The connection compares them with what the process reports when it opens. Two quorums formatted with
  the same cluster id have the same name: without this check a voter would follow the other quorum's leader and truncate
  committed records. Kafka controllers do not report their identity: they are accepted only
  at the address in the log or at the one they advertise (`Peer.must_identify`).
- *An observer asks any voter of its own log* (`Peer.voters`): a bootstrap server may belong to the other quorum, whose
  records would be appended to this log.
- *Vote and BeginQuorumEpoch carry the directory id of the receiving voter.* It is checked before anything else, also
  before the epoch: a persisted epoch of the other quorum would depose this quorum's leader.
- *An untested address never replaces a working one.* An address that a voter advertises enters the log only after that
  replica has responded there: one wrong line, rolled out to all controllers, would leave no reachable address in the
  log. The leader tests its followers' new addresses. Another voter tests the leader's, because a host can reach itself
  at addresses that mean nothing elsewhere. Only a sole voter's address is accepted untested.
  A Kafka leader tests nothing, and Raft knows one listener, so a controller also decides (`EndpointsApproved`).
- *A leader reports one address for a whole epoch*: Kafka brokers keep the first one. It is the address in the log,
  unless the leader has reached itself at its new address and not at the one in the log. If its new address enters the
  log and it has not reached itself at the reported one, it resigns: observers would never find it in this epoch.

Writes: `addresses`, `fetch_at_ms`, `found_at`, `outstanding`, `role`.
"""

from typing import Final

from quorate.metadata.ids import Endpoint, NodeId, ReplicaKey
from quorate.raft.core.effects import Peer
from quorate.raft.core.messages import FetchRequest, VersionsRequest, VersionsResponse, VoteRequest
from quorate.raft.core.roles import Candidate, Follower, Leader, Prospective
from quorate.raft.core.state import CoreState, KnownAddresses
from quorate.raft.core.voters import VoterSet

_JUST_FOUND_PROBABILITY: Final = 0.9


# ---- finding -----------------------------------------------------------------------------------------


def peer_of(core: CoreState, replica: ReplicaKey) -> Peer | None:
    """Returns the peer at which to reach a replica now, or None if no address is known."""
    addresses = known_addresses(core, replica)
    if addresses.current is None:
        candidates = _candidates(core, addresses)
        if not candidates:
            return None
        endpoint = candidates[addresses.failures % len(candidates)]
        is_guess = endpoint not in (addresses.in_log, addresses.advertised)
        addresses.current = Peer(
            replica.id,
            endpoint,
            addresses.replica,
            must_identify=core.is_voter and is_guess,
            is_guess=is_guess,
        )
    return addresses.current


def other_voters(core: CoreState) -> list[Peer]:
    """The other voters by id, except those without a known address."""
    peers = []
    for node_id, replica in core.voters.keys.items():
        peer = None if node_id == core.id else peer_of(core, replica)
        if peer is not None:
            peers.append(peer)
    return peers


def leader_of(core: CoreState, role: Follower) -> Peer:
    """The address of the leader that this replica follows."""
    replica = core.leader_key(role)
    return peer_of(core, replica) or Peer(role.leader_id, role.endpoint, replica)


def any_server(core: CoreState) -> Peer | None:
    """Chooses the server that an observer asks for the leader.

    A voter that a search has just found is preferred. The search also finds a frozen process if a connection to it
    is open, so a random bootstrap server or voter is sometimes chosen instead.
    """
    voters = other_voters(core)
    just_found = [peer for peer in voters if core.addresses[peer.id].just_found]
    if just_found and core.rng.random() < _JUST_FOUND_PROBABILITY:
        chosen = core.rng.choice(just_found)
        core.addresses[chosen.id].just_found = False
        return chosen
    accepted = core.voters if core.voters.ids else None
    bootstrap = core.config.bootstrap
    peers = [Peer(NodeId(-2 - index), endpoint, voters=accepted) for index, endpoint in enumerate(bootstrap)]
    peers += [peer for peer in voters if peer.endpoint not in bootstrap]
    return core.rng.choice(peers) if peers else None


def known_addresses(core: CoreState, replica: ReplicaKey) -> KnownAddresses:
    """The known addresses of a replica; another directory id of the same node is another replica.

    A static voter stays the same replica on a new disk.
    """
    addresses = core.addresses.get(replica.id)
    if core.log.voters.is_static:
        replica = ReplicaKey(replica.id)
        if addresses is not None and addresses.replica != replica:
            addresses = None
    if addresses is None or not addresses.replica.matches(replica):
        addresses = core.addresses[replica.id] = KnownAddresses(replica)
    elif addresses.replica.directory_id is None and replica.directory_id is not None:
        addresses.replica, addresses.current = replica, None
    if addresses.voters is not core.voters:
        addresses.voters, addresses.current = core.voters, None
        addresses.in_log = core.voters.endpoint(replica.id, core.config.listener)
    return addresses


def _candidates(core: CoreState, addresses: KnownAddresses) -> list[Endpoint]:
    """Returns the distinct addresses at which to look for a replica, best first.

    It skips bootstrap servers that are this node's own addresses, or at which another replica has responded.
    """
    taken = {other.responded for node_id, other in core.addresses.items() if node_id != addresses.replica.id}
    taken.update(core.config.endpoints)
    own_addresses = [addresses.responded, addresses.discovered, addresses.advertised, addresses.in_log]
    candidates = [endpoint for endpoint in own_addresses if endpoint is not None]
    candidates += [endpoint for endpoint in core.config.bootstrap if endpoint not in taken]
    return list(dict.fromkeys(candidates))


def probe_addresses(
    core: CoreState, replica: ReplicaKey, now_ms: int, silent: Endpoint | None = None
) -> None:
    """Probes all candidate addresses except `silent` at once for their identity, unless the current one works.

    A host that is down does not refuse connections: sequential tries would take a request timeout each.
    """
    addresses = known_addresses(core, replica)
    if addresses.responded is not None and not addresses.failures:
        return
    used = peer_of(core, replica) if core.is_voter else None  # an observer has no request to each voter
    probed = {
        pending.peer.endpoint
        for pending in core.outstanding.values()
        if isinstance(pending.request, VersionsRequest) and pending.peer.id == replica.id
    }
    for endpoint in _candidates(core, addresses):
        if endpoint not in (*probed, silent) and (used is None or endpoint != used.endpoint):
            core.send(Peer(replica.id, endpoint, replica, must_identify=True), VersionsRequest(), now_ms)


def probe_voter_addresses(core: CoreState, now_ms: int, silent: Endpoint | None = None) -> None:
    for node_id, replica in core.voters.keys.items():
        if node_id != core.id:
            probe_addresses(core, replica, now_ms, silent)


# ---- learning ----------------------------------------------------------------------------------------


def on_response(core: CoreState, peer: Peer) -> None:
    """Records that the peer has responded at its address."""
    addresses = core.addresses.get(peer.id)
    if (
        addresses is None
        or (addresses.responded is peer.endpoint and not addresses.failures)
        or peer.replica is None
    ):
        return
    if addresses.replica.matches(peer.replica):
        if addresses.in_log is not None and peer.endpoint not in (addresses.in_log, addresses.responded):
            core.note(f"reaches {peer.id} at {peer.endpoint}; its address in the log is {addresses.in_log}")
        addresses.responded, addresses.failures, addresses.current = peer.endpoint, 0, None


def on_served(core: CoreState, leader: ReplicaKey, endpoint: Endpoint) -> None:
    """Records the leader's address, after a bootstrap server has responded as only the leader can."""
    addresses = known_addresses(core, leader)
    addresses.responded, addresses.failures, addresses.current = endpoint, 0, None


def on_advertised(core: CoreState, replica: ReplicaKey, endpoint: Endpoint | None) -> None:
    """Records the address that a replica advertises."""
    if endpoint is None or endpoint.name != core.config.listener:
        return
    addresses = known_addresses(core, replica)
    if addresses.advertised != endpoint:
        addresses.advertised = endpoint
        _restart_search(addresses)


def on_leader_announced(core: CoreState, endpoint: Endpoint | None) -> None:
    """Adopts the address that the leader announces. Until then, a restarted follower reports the one in its log."""
    if isinstance(core.role, Follower) and endpoint is not None and endpoint != core.role.endpoint:
        core.role.endpoint = endpoint
        on_advertised(core, core.leader_key(core.role), endpoint)


def _restart_search(addresses: KnownAddresses) -> None:
    """Restarts the search for a replica after a new address became known, unless the current address works."""
    if addresses.responded is None or addresses.failures:
        addresses.failures, addresses.current = 0, None


# ---- new addresses -----------------------------------------------------------------------------------


def new_endpoint(core: CoreState) -> Endpoint | None:
    """The address that this replica advertises, if the log has another one."""
    configured = _configured_endpoint(core)
    return None if configured is None or configured == _logged_endpoint(core) else configured


def try_new_endpoint(core: CoreState, replica: ReplicaKey, endpoint: Endpoint, now_ms: int) -> bool:
    """Returns whether the replica was already found at `endpoint`. If not, asks that address for its identity."""
    addresses = known_addresses(core, replica)
    if endpoint in (addresses.responded, addresses.discovered):
        return True
    core.send(Peer(replica.id, endpoint, replica, must_identify=True), VersionsRequest(), now_ms)
    return False


def on_found(core: CoreState, peer: Peer, response: VersionsResponse, now_ms: int) -> None:
    """Records the address at which a replica has identified itself, and switches to it if no other works."""
    if peer.replica is None or response.replica is None or not response.replica.matches(peer.replica):
        return
    if peer.id == core.id:
        core.found_at.add(peer.endpoint)
        return
    addresses = known_addresses(core, peer.replica)
    is_new, addresses.discovered = addresses.discovered != peer.endpoint, peer.endpoint
    if addresses.responded is not None and not addresses.failures:
        return
    if is_new or not core.is_voter:
        addresses.failures, addresses.current = _candidates(core, addresses).index(peer.endpoint), None
        addresses.just_found = True
        _resend_to(core, peer, now_ms)


def _resend_to(core: CoreState, identified: Peer, now_ms: int) -> None:
    """Gives up requests to the replica's other addresses and sends them again to this one."""
    for number, pending in list(core.outstanding.items()):
        if pending.peer.id != identified.id or pending.peer.endpoint == identified.endpoint:
            continue
        if isinstance(pending.request, FetchRequest):
            del core.outstanding[number]
            core.fetch_at_ms = now_ms
        elif isinstance(pending.request, VoteRequest) and isinstance(core.role, Prospective | Candidate):
            del core.outstanding[number]
            core.role.resend_at_ms[identified.id] = now_ms


def probe_own_addresses(core: CoreState, now_ms: int) -> None:
    """Tests whether this replica is reached at its logged or its new address, before it may become leader."""
    if len(core.voters) < 2 or not core.is_voter:
        return
    entry = core.voters.voters.get(core.id)
    if entry is not None and _logged_endpoint(core) is None:
        names = ", ".join(endpoint.name for endpoint in entry.endpoints)
        core.warn_once(
            f"may not find the other voters: controller.listener.names begins with {core.config.listener}, and in the "
            f"log this voter has the listeners {names}. All voters must use the same name"
        )
    if new_endpoint(core) is None:
        return
    for endpoint in (_logged_endpoint(core), _configured_endpoint(core)):
        if endpoint is not None:
            core.send(
                Peer(core.id, endpoint, core.config.replica, must_identify=True), VersionsRequest(), now_ms
            )


def own_endpoint(core: CoreState) -> Endpoint | None:
    """The address that this replica reports as leader."""
    logged, configured = _logged_endpoint(core), _configured_endpoint(core)
    if logged is None or configured is None:
        return logged or configured or _last_own_voter_set(core).endpoint(core.id, core.config.listener)
    sole = core.voters.ids == (core.id,)
    moved = configured in core.found_at and logged not in core.found_at
    return configured if sole or moved else logged


def announced(core: CoreState, role: Leader) -> tuple[Endpoint, ...]:
    """Returns the address of this epoch, and an address for each other listener that any voter has.

    A Kafka controller exits if its leader announces no address for the listener that it uses itself, and so does a
    broker that asks that controller. So the address of this epoch stands in for a listener that this leader lacks.
    """
    entry = _last_own_voter_set(core).voters.get(core.id)
    reported = () if role.endpoint is None else (role.endpoint,)
    by_name: dict[str, Endpoint] = {}
    for endpoint in (*reported, *(entry.endpoints if entry else ()), *core.config.endpoints):
        by_name.setdefault(endpoint.name, endpoint)
    if role.endpoint is not None:
        for name in [endpoint.name for voter in core.voters.voters.values() for endpoint in voter.endpoints]:
            by_name.setdefault(name, Endpoint(name, role.endpoint.host, role.endpoint.port))
    return tuple(by_name.values())


def reports_old_endpoint(core: CoreState, role: Leader) -> bool:
    """Whether this leader has moved away from the address that it reports in this epoch."""
    return (
        new_endpoint(core) is None
        and role.endpoint != _logged_endpoint(core)
        and role.endpoint not in core.found_at
    )


def _last_own_voter_set(core: CoreState) -> VoterSet:
    """Returns the newest voter set that has this replica. It may lead until its removal is committed."""
    newest_first = (voters for _, voters in reversed(core.log.voters.sets))
    return next((voters for voters in newest_first if voters.contains(core.config.replica)), core.voters)


def _logged_endpoint(core: CoreState) -> Endpoint | None:
    return core.voters.endpoint(core.id, core.config.listener)


def _configured_endpoint(core: CoreState) -> Endpoint | None:
    return next(
        (endpoint for endpoint in core.config.endpoints if endpoint.name == core.config.listener), None
    )
