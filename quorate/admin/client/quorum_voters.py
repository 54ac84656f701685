"""Plans, checks and sends the voter changes of `quorate quorum add-controller`, `remove-controller` and
`replace-controller`. Also checks that a controller has stopped before it is unregistered.

The leader checks each change (`raft.core.membership`). If it cannot make one at the moment, it returns
REQUEST_TIMED_OUT, and the command retries until its own timeout. After a lost response the command describes the quorum
to see whether the change was made, so every command can be repeated.
"""

import uuid
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.client.brokers import LIST_CONTROLLERS
from quorate.admin.client.quorum_health import EMPTY_MEMBER, LAGGING_MS, QuorumView, Replica, ReplicaState
from quorate.admin.client.quorum_view import describe_quorum, is_from_ensemble, quorum_view, replicas_of
from quorate.admin.client.session import Session, call_nodes
from quorate.cluster.node_client import API_VERSIONS, RequestOptions, call_node
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import ZERO_UUID, Endpoint, NodeId, ReplicaKey, uuid_to_text
from quorate.metadata.protocol.raft import AddRaftVoterRequest, Listener, RemoveRaftVoterRequest
from quorate.network import cluster_client
from quorate.network.addresses import Address
from quorate.network.connection import Failure

_RETRY_INTERVAL_S: Final = 0.25
_RETRIABLE: Final = frozenset(
    (ErrorCode.request_timed_out, ErrorCode.not_leader_or_follower, ErrorCode.not_controller)
)
_MAKE_DYNAMIC: Final = (
    "first run `quorate features upgrade --feature kraft.version=1`\n"
    "while a Kafka controller of 4.1 or later leads (docs/static-quorums.md)"
)
_PROBE_TIMEOUT_MS: Final = 2_000
_UNKNOWN_ID: Final = -1
"""The replica id in responses from Kafka controllers, which do not report their node id."""


@attrs.frozen(kw_only=True)
class VoterReport:
    """The leader's report on its replicas."""

    leader_id: int
    voters: Mapping[int, ReplicaKey]
    observers: tuple[ReplicaKey, ...]
    endpoints: Mapping[int, Endpoint]
    """The voters' endpoints on the controller listener."""
    listeners: Mapping[int, tuple[Endpoint, ...]] = attrs.field(factory=dict)
    """All endpoints of each voter. Kafka's leader reports only that of the controller listener."""
    fetching: frozenset[ReplicaKey] = frozenset()
    """The replicas that have fetched recently. A leader keeps listing a stopped observer for minutes."""
    caught_up: frozenset[ReplicaKey] = frozenset()
    """The replicas that have recently caught up with the leader."""
    is_ensemble: bool = False

    @property
    def is_static(self) -> bool:
        return all(key.directory_id is None for key in self.voters.values())

    @property
    def listener(self) -> str:
        return self.endpoints[self.leader_id].name

    def votes(self, key: ReplicaKey) -> bool:
        return self.voters.get(key.id) == key

    def unsafe_stop_advice(self, node_id: int, working: Collection[int]) -> str | None:
        """Returns advice if stopping this voter would lose the majority, or None if it can stop safely.

        Of the `working` voters, only those count that also fetch.
        """
        fetching = {key.id for key in self.fetching if self.votes(key)}
        others = self.voters.keys() - {node_id}
        failed = sorted(others - fetching.intersection(working))
        majority = len(self.voters) // 2 + 1
        if len(others) < majority:
            return (
                f"keep voter {node_id} running, because the others are too few. Give the new node an unused id and "
                f"an address of its own, run `quorate quorum add-controller`, and then `remove-controller {node_id}`"
            )
        if len(others) - len(failed) < majority:
            return (
                f"keep voter {node_id} running, because the majority needs it. First bring back voter "
                f"{', '.join(map(str, failed))}; see `quorate quorum status`"
            )
        return None


@attrs.frozen(kw_only=True)
class Step:
    """One change: a voter is added or removed."""

    adds: bool
    key: ReplicaKey
    endpoint: Endpoint | None = None
    other_endpoints: tuple[Endpoint, ...] = ()
    """The endpoints of the new voter's further listeners."""
    already: bool = False
    """Whether the voter set already shows the change. Only the leader's response confirms that it is committed."""

    def done_in(self, report: VoterReport) -> bool:
        return report.votes(self.key) if self.adds else not report.votes(self.key)

    def request(self, timeout_ms: int) -> AddRaftVoterRequest | RemoveRaftVoterRequest:
        directory = self.key.directory_id or ZERO_UUID
        if not self.adds or self.endpoint is None:
            return RemoveRaftVoterRequest(voter_id=self.key.id, voter_directory_id=directory)
        listeners = tuple(
            Listener(name=endpoint.name, host=endpoint.host, port=endpoint.port)
            for endpoint in (self.endpoint, *self.other_endpoints)
        )
        return AddRaftVoterRequest(
            timeout_ms=timeout_ms, voter_id=self.key.id, voter_directory_id=directory, listeners=listeners
        )

    def document(self, outcome: str) -> dict[str, Any]:
        return {
            "change": "add" if self.adds else "remove",
            "id": self.key.id,
            "directory_id": uuid_to_text(self.key.directory_id or ZERO_UUID),
            "address": None if self.endpoint is None else f"{self.endpoint.host}:{self.endpoint.port}",
            "outcome": outcome,
        }

    def __str__(self) -> str:
        where = f" at {self.endpoint}" if self.endpoint is not None else ""
        return f"{'add' if self.adds else 'remove'} voter {self.key}{where}"


async def describe_voters(session: Session) -> VoterReport:
    """Returns the leader's report on its replicas. Raises the client's `TimedOut` if no leader responds in time."""
    response, partition = await describe_quorum(session, session.timeout_ms)
    listeners = {
        node.node_id: tuple(
            Endpoint(listener.name, listener.host, listener.port) for listener in node.listeners
        )
        for node in response.nodes
        if node.listeners
    }
    replicas = {
        ReplicaKey(NodeId(replica.id), replica.directory_id): replica
        for replica in replicas_of(partition, {}, {})
        if replica.id is not None
    }
    return VoterReport(
        leader_id=partition.leader_id,
        voters={
            voter.replica_id: _key(voter.replica_id, voter.replica_directory_id)
            for voter in partition.current_voters
        },
        observers=tuple(
            _key(observer.replica_id, observer.replica_directory_id) for observer in partition.observers
        ),
        endpoints={node_id: endpoints[0] for node_id, endpoints in listeners.items()},
        listeners=listeners,
        fetching=frozenset(key for key, replica in replicas.items() if _is_recent(replica.fetched_ms_ago)),
        caught_up=frozenset(key for key, replica in replicas.items() if _is_recent(replica.caught_up_ms_ago)),
    )


def _is_recent(ms_ago: int | None) -> bool:
    return ms_ago is not None and ms_ago <= LAGGING_MS


def after(report: VoterReport, steps: tuple[Step, ...]) -> dict[int, ReplicaKey]:
    """Returns the voter set that results from the steps."""
    voters = dict(report.voters)
    for step in steps:
        if step.adds:
            voters[step.key.id] = step.key
        else:
            voters.pop(step.key.id, None)
    return dict(sorted(voters.items()))


def _key(node_id: int, directory_id: uuid.UUID) -> ReplicaKey:
    return ReplicaKey(NodeId(node_id), None if directory_id == ZERO_UUID else directory_id)


# ---- plans -------------------------------------------------------------------------------------------


async def describe_for_change(session: Session, node_id: int, *, adds: bool) -> VoterReport:
    """Returns the leader's report before a voter change.

    Raises `Refused` if the voters are static, or if the node to add is a broker.
    """
    report = await describe_voters(session)
    if (leader := report.endpoints.get(report.leader_id)) is not None:
        versions = await call_node(Address(leader.host, leader.port), API_VERSIONS, session.request_options)
        report = attrs.evolve(report, is_ensemble=is_from_ensemble([versions]))
    if report.is_static:
        raise Refused(
            "This quorum has static voters.",
            why="its kraft.version is 0: controller.quorum.voters lists the voters in every node's configuration",
            remedy="a voter with a new disk needs no command: it votes again once it has caught up.\n"
            "To switch a voter between Kafka and Quorate, use `quorate storage take-over` or `hand-back`.\n"
            f"To add or remove one, {_MAKE_DYNAMIC}",
        )
    if adds and node_id not in report.voters and await _is_only_broker(session, report, node_id):
        raise Refused(
            f"Node {node_id} is a broker.",
            why="a broker follows the log as an observer, but only a controller can vote",
            remedy="format a controller with an unused node.id and --no-initial-controllers, start it, and add that id",
        )
    return report


async def _is_only_broker(session: Session, report: VoterReport, node_id: int) -> bool:
    """Tells whether the node is known to be a broker but no controller. A Kafka node in combined mode is both."""
    try:
        is_broker = await _is_broker(session, node_id)
        return is_broker and node_id not in await registered_controllers(session, report)
    except cluster_client.NoResponse, RequestRejected:
        return False


async def _is_broker(session: Session, node_id: int) -> bool:
    response, _ = await session.brokers()
    return any(broker.broker_id == node_id for broker in response.brokers)


async def check_is_controller(session: Session, report: VoterReport, node_id: int) -> None:
    """Refuses an id that belongs to no voter, no registered controller and no observer other than a broker.

    A removed voter is still an observer or registered, so its removal can be repeated until it is unregistered.
    """
    if node_id in report.voters:
        return
    registered = await _probe_registrations(session, report)
    if registered is not None and node_id in registered:
        return
    if all(observer.id != node_id for observer in report.observers):
        why = "it is neither a voter nor an observer"
    elif not report.is_ensemble and await _may_be_broker(session, node_id):
        why = "it is an observer, as every broker is"
    else:
        return
    registration = (
        "the leader did not list the registered controllers"
        if registered is None
        else "it is not registered as a controller"
    )
    raise Refused(
        f"No controller {node_id} was found.",
        where=f"the voters are {', '.join(map(str, sorted(report.voters)))}",
        why=f"{why}, and {registration}",
        remedy="check the id with `quorate quorum status`.\nTo repeat a removal in a script, add --if-exists",
    )


async def _may_be_broker(session: Session, node_id: int) -> bool:
    try:
        return await _is_broker(session, node_id)
    except RequestRejected:  # Kafka controllers do not list the brokers
        return True


async def _probe_registrations(session: Session, report: VoterReport) -> dict[int, Address] | None:
    """Returns the address of each registered controller, or None if the leader does not list them at once."""
    leader = report.endpoints.get(report.leader_id)
    if leader is None:
        return None
    response = await call_node(Address(leader.host, leader.port), LIST_CONTROLLERS, _probe_options(session))
    if isinstance(response, Failure) or response.error_code is not ErrorCode.none:
        return None
    return {node.broker_id: Address(node.host, node.port) for node in response.brokers}


def _probe_options(session: Session) -> RequestOptions:
    return attrs.evolve(session.request_options, timeout_ms=min(session.timeout_ms, _PROBE_TIMEOUT_MS))


async def registered_controllers(session: Session, report: VoterReport) -> dict[int, Endpoint]:
    leader = report.endpoints[report.leader_id]
    request = LIST_CONTROLLERS
    response = await session.client.call_at(Address(leader.host, leader.port), request, session.timeout_ms)
    if response.error_code is not ErrorCode.none:
        raise RequestRejected(
            response.error_code, response.error_message or "the leader did not list the controllers"
        )
    return {node.broker_id: Endpoint(report.listener, node.host, node.port) for node in response.brokers}


async def plan_to_add(
    session: Session,
    report: VoterReport,
    node_id: int,
    directory_id: uuid.UUID | None,
    address: Address | None,
) -> tuple[Step, ...]:
    """Plans the addition of a voter."""
    voter = report.voters.get(node_id)
    if voter is not None and directory_id in (None, voter.directory_id):
        return (Step(adds=True, key=voter, endpoint=report.endpoints[node_id], already=True),)
    if voter is not None:
        raise Refused(
            f"Node {node_id} is already a voter, with another directory id.",
            where=f"{voter}",
            why="two directories of one node must never vote at the same time",
            remedy=f"if its disk is lost, run `quorate quorum replace-controller {node_id}`",
        )
    key = _observer(report, node_id, directory_id)
    return (Step(adds=True, key=key, endpoint=await _endpoint(session, report, key, address)),)


def plan_to_remove(report: VoterReport, node_id: int, directory_id: uuid.UUID | None) -> tuple[Step, ...]:
    """Plans the removal of a voter. The plan is empty if the node is not a voter."""
    voter = report.voters.get(node_id)
    if voter is None:
        return ()
    if directory_id is not None and directory_id != voter.directory_id:
        raise Refused(
            f"Voter {node_id} has another directory id.",
            where=f"{voter}",
            why=f"--directory-id is {uuid_to_text(directory_id)}",
            remedy="omit --directory-id, or see `quorate quorum describe`",
        )
    if len(report.voters) == 1:
        raise Refused(
            f"Node {node_id} is the only voter.",
            why="without a voter the quorum could not commit anything",
            remedy="add another controller first, with `quorate quorum add-controller`",
        )
    return (Step(adds=False, key=voter),)


def _replacement_advice(report: VoterReport, voter: ReplicaKey, working: Collection[int]) -> str:
    """Returns advice for a voter whose replacement is not an observer yet."""
    if report.is_ensemble:
        remedy = f"stop the member, {EMPTY_MEMBER}: it then replaces its former vote by itself"
        if voter not in report.fetching:
            on_new_host = f"start an empty member {voter.id} there, then repeat this command"
            remedy = f"for a new host, {on_new_host}. For the same host, {remedy}"
        return report.unsafe_stop_advice(voter.id, working) or remedy
    for other in report.observers:
        if other.id in report.voters and other in report.fetching and not report.votes(other):
            return f"check the id: it is node {other.id} that has a new directory, and is not a voter yet"
    remedy = "format its new directory with --no-initial-controllers, start it, then repeat this command"
    if voter in report.fetching:
        remedy = f"stop the former voter if it still runs, {remedy}"
    return report.unsafe_stop_advice(voter.id, working) or remedy


async def plan_to_replace(
    session: Session,
    report: VoterReport,
    node_id: int,
    directory_id: uuid.UUID | None,
    address: Address | None,
) -> tuple[Step, ...]:
    """Plans the removal of the old directory id and the addition of the new one, without steps that are done."""
    voter = report.voters.get(node_id)
    new_directories = [
        observer for observer in report.observers if observer.id == node_id and observer != voter
    ]
    if voter is not None and not new_directories and directory_id in (None, voter.directory_id):
        raise Refused(
            f"The leader knows no new directory of node {node_id}.",
            where=f"the current voter is {voter}",
            why="a replaced controller must first be an observer with a new directory id",
            remedy=_replacement_advice(report, voter, working_voters(await quorum_view(session))),
        )
    key = _observer(report, node_id, directory_id)
    endpoint = await _endpoint(session, report, key, address)
    former = report.listeners.get(node_id, ())
    add = Step(
        adds=True, key=key, endpoint=endpoint, other_endpoints=former[1:] if endpoint in former[:1] else ()
    )
    return (add,) if voter is None else (Step(adds=False, key=voter), add)


def _observer(report: VoterReport, node_id: int, directory_id: uuid.UUID | None) -> ReplicaKey:
    """Returns the observer to promote: the one with the given directory id, or else the node's only candidate.

    Observers that still fetch are preferred to those that have stopped.
    """
    listed = [observer for observer in report.observers if observer.id == node_id]
    candidates = [observer for observer in listed if observer in report.fetching] or listed
    if directory_id is not None:
        return ReplicaKey(NodeId(node_id), directory_id)
    if len(candidates) == 1:
        return candidates[0]
    if candidates:
        raise Refused(
            f"Node {node_id} has observers with several directory ids.",
            why=", ".join(map(str, candidates)),
            remedy="add --directory-id ID (`quorate storage info` shows it)",
        )
    raise Refused(
        f"The leader, controller {report.leader_id}, has no observer {node_id}.",
        why="a controller can become a voter only after it has caught up",
        remedy="add its server line to every zoo.cfg, restart the members in turn, and start it"
        if report.is_ensemble
        else "start it first, formatted with --no-initial-controllers and with "
        "controller.quorum.bootstrap.servers of this cluster",
    )


async def _endpoint(
    session: Session, report: VoterReport, key: ReplicaKey, explicit_address: Address | None
) -> Endpoint:
    """Returns the controller's endpoint: the explicit address, or else the best one known for its node id.

    In a quorum with Kafka voters, a Quorate controller registers only once it is a voter. Until then, a
    registration with its id belongs to the voter that it replaces.
    """
    if explicit_address is not None:
        return Endpoint(report.listener, explicit_address.host, explicit_address.port)
    former = report.endpoints.get(key.id)
    if former is not None and await _find_replica_address(session, key, [Address(former.host, former.port)]):
        return former
    registered = (await registered_controllers(session, report)).get(key.id)
    addresses = [] if registered is None else [Address(registered.host, registered.port)]
    address = await _find_replica_address(session, key, [*addresses, *session.servers])
    if address is not None:
        return Endpoint(report.listener, address.host, address.port)
    if registered is not None:
        return registered
    if former is not None:
        return former
    raise Refused(
        f"Node {key.id} has not registered as a controller.",
        why="it is a broker, which cannot vote, a controller that has just started, or a standby of a Kafka quorum",
        remedy="if it is a controller, add --address HOST:PORT of its controller listener",
    )


async def _find_replica_address(
    session: Session, key: ReplicaKey, addresses: Sequence[Address]
) -> Address | None:
    """Returns the first address at which a Quorate node identifies itself as this replica."""
    responses = await call_nodes(
        {address: (address, API_VERSIONS) for address in addresses}, session.request_options
    )
    for address in addresses:
        versions = responses[address]
        if isinstance(versions, Failure):
            continue
        if (versions.replica_id, versions.replica_directory_id) == (key.id, key.directory_id):
            return address
    return None


# ---- changes -----------------------------------------------------------------------------------------


def working_voters(view: QuorumView) -> set[int]:
    """Returns the voters that count for a commit and an election. One that responds may still not reach the leader."""
    return {voter.id for voter in view.voters if voter.id is not None and _failure(view, voter) is None}


def _failure(view: QuorumView, voter: Replica) -> str | None:
    if not voter.can_vote:
        return voter.error or voter.no_vote
    if voter.disk_stalled:
        return "its disk has stalled"
    if voter.state is ReplicaState.NOT_FETCHING:
        return "it does not fetch from the leader"
    if voter.id in view.unreachable_voters:
        return f"it is unreachable from this host, so its peers may not reach it either: {voter.not_asked}"
    return voter.not_asked if voter.fetched_ms_ago is None else None


async def check_majority(session: Session, steps: tuple[Step, ...]) -> None:
    """Refuses a removal if the remaining voters that respond are not a majority: it could never be committed."""
    view = await quorum_view(session)
    alive = working_voters(view)
    for remaining, removed in _voters_after_removals(view, steps):
        reachable = len(remaining & alive)
        if reachable < len(remaining) // 2 + 1:
            raise Refused(
                f"Without controller {removed} there would be no majority.",
                where=f"{len(remaining)} voters would remain, and {reachable} of them respond",
                why="\n".join(
                    f"{voter.id}: {_failure(view, voter)}" for voter in view.voters if voter.id not in alive
                )
                or None,
                remedy="restart the voters that do not respond, or remove one of them instead",
            )


def _voters_after_removals(
    view: QuorumView, steps: tuple[Step, ...]
) -> Iterator[tuple[set[int | None], int]]:
    voters = {voter.id for voter in view.voters}
    for step in steps:
        if step.adds:
            voters = voters | {step.key.id}
        else:
            voters = voters - {step.key.id}
            yield voters, step.key.id


async def apply_step(session: Session, step: Step, report: Callable[[str], None]) -> None:
    """Sends the change to the leader until it is made.

    Raises:
        TimedOut: timeout; the text has the leader's last error.
        RequestRejected: the leader rejected it.
    """
    deadline = trio.current_time() + session.timeout_ms / 1000
    last_error = "the leader did not respond"
    while True:
        remaining_ms = int((deadline - trio.current_time()) * 1000)
        if remaining_ms <= 0:
            raise TimedOut(
                f"Could not {step} in {session.timeout_ms / 1000:g} s.",
                why=last_error,
                remedy="see `quorate quorum status`; you can repeat the command at any time",
            )
        try:
            response = await session.client.call_controller(step.request(remaining_ms), remaining_ms)
        except cluster_client.NoResponse as error:
            last_error = str(error)
        else:
            if response.error_code is ErrorCode.none:
                return
            last_error = response.error_message or response.error_code.name
            if response.error_code not in _RETRIABLE:
                if await _is_applied(
                    session, step
                ):  # DUPLICATE_VOTER and VOTER_NOT_FOUND refer to committed voters only
                    return
                raise RequestRejected(response.error_code, last_error)
        report(last_error)
        await trio.sleep(_RETRY_INTERVAL_S)


async def _is_applied(session: Session, step: Step) -> bool:
    try:
        return step.done_in(await describe_voters(session))
    except cluster_client.NoResponse, RequestRejected:
        return False


# ---- after a removal ---------------------------------------------------------------------------------


async def check_stopped(session: Session, node_id: int) -> bool:
    """Checks that a controller may be unregistered. Returns False only if it is known not to be registered.

    A feature upgrade needs the support of every registered controller, so a removed one is unregistered (KIP-1312).
    Kafka controllers reject that only for the active one, and newer releases also for voters.

    Raises:
        Refused: the controller is a voter, or responds at its registered address.
    """
    report = await describe_voters(session)
    if node_id in report.voters:
        remedy = f"remove it from the voters first: `quorate quorum remove-controller {node_id}`"
        if report.is_static:
            remedy = f"controller.quorum.voters fixes the voters. To remove one,\n{_MAKE_DYNAMIC}"
        raise Refused(
            f"Controller {node_id} is a voter.",
            why="voters must stay registered, even while stopped",
            remedy=remedy,
        )
    registered = await _probe_registrations(session, report)
    if registered is None:
        return True
    if node_id not in registered:
        return False
    response = await call_node(registered[node_id], API_VERSIONS, _probe_options(session))
    if not isinstance(response, Failure) and response.replica_id in (node_id, _UNKNOWN_ID):
        raise Refused(
            f"Controller {node_id} is running.",
            where=str(registered[node_id]),
            why="it would register again at once",
            remedy="stop it first; restart a node in combined mode with process.roles=broker instead",
        )
    return True
