"""Waits during a rolling restart until a broker has recovered.

The cluster metadata is not enough to tell. A dead broker may stay in its ISRs until its session expires, so each
broker must also respond to a request. A broker serves requests only after it has replayed its new registration, so
its own metadata never shows the ISRs of its previous process. A broker that was just told to stop still responds,
so the result must stay the same for a while.
"""

import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence

import attrs
import trio

from quorate.admin.client.cluster_values import Partition, partitions_of
from quorate.admin.client.partitions import NO_TOPICS
from quorate.admin.client.reader import ClusterReader, NoSource
from quorate.admin.client.reassignments import Ongoing, reassignments_in, with_move
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.timeouts import POLL_S
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.errors import ErrorCode
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import Failure, FailureKind
from quorate.procedures.health.lost_users import accepts_broker_settings, check_users, rejected_user
from quorate.procedures.health.wait_rules import min_isr_warnings, replica_obstacles


@attrs.frozen
class Observation:
    """One observation of the cluster: the reasons to keep waiting or, without any, the broker's metadata."""

    obstacles: Sequence[str]
    partitions: Mapping[TopicPartition, Partition] = attrs.Factory(dict)
    lost_user: str | None = None
    """This client's own SCRAM user, if the broker has lost it. Waiting cannot help then."""


async def wait_until_stable(
    observe: Callable[[], Awaitable[Observation]],
    report: Callable[[str], None],
    *,
    wait_s: float,
    stable_s: float,
) -> Observation:
    """Returns when there has been no obstacle for `stable_s`, or with the first obstacles after `wait_s`."""
    deadline = trio.current_time() + wait_s
    clear_since: float | None = None
    reported: Sequence[str] = ()
    while True:
        began = trio.current_time()
        observation = await observe()
        if observation.obstacles:
            clear_since = None
            if observation.lost_user or trio.current_time() >= deadline:
                return observation
            if observation.obstacles != reported:
                report(f"Waiting: {'; '.join(observation.obstacles)}.")
        else:
            clear_since = began if clear_since is None else clear_since
            if began - clear_since >= stable_s:
                return observation
        reported = observation.obstacles
        await trio.sleep(POLL_S)


async def observe_broker(reader: ClusterReader, broker: int, *, ignores_others: bool = False) -> Observation:
    """Checks once whether the broker is back and all replicas, or at least its own, are in sync.

    A missing response is an obstacle instead of an error, because the bootstrap server may be the restarting
    broker.
    """
    reader.refresh()
    try:
        return await _observe_broker(reader, broker, broker if ignores_others else None)
    except (NoResponse, TimedOut, Refused) as error:
        if isinstance(error, NoSource | NoResponse) and error.kind is ErrorKind.REFUSED:
            raise
        return Observation([" ".join(str(error).split())])


async def _observe_broker(reader: ClusterReader, broker: int, only: int | None) -> Observation:
    session = reader.session
    addresses = await reader.unfenced_addresses()
    if broker not in addresses:
        unfenced = ", ".join(map(str, sorted(addresses))) or "none"
        return Observation([f"broker {broker} is fenced or not registered (unfenced brokers: {unfenced})"])
    ongoing = await _reassignments(session)
    partitions = [with_move(part, ongoing) for part in (await reader.partitions()).values()]
    required = {broker}.union(*(part.isr for part in partitions if only is None)) & addresses.keys()
    obstacles = [*replica_obstacles(partitions, only)]
    if obstacles:
        assigned = {id for part in partitions for id in part.replicas}
        obstacles += [
            f"broker {id} is fenced or not registered" for id in sorted(assigned - addresses.keys())
        ]
    responses = await session.call_each({id: addresses[id] for id in sorted(required)}, lambda _: NO_TOPICS)
    failures = {id: response for id, response in responses.items() if isinstance(response, Failure)}
    if (user := rejected_user(session, failures.get(broker))) and await _is_password_right(
        session, addresses
    ):
        return Observation([f"broker {broker} rejects the user {user}"], lost_user=user)
    if sum(failure.kind is FailureKind.AUTHENTICATION_FAILED for failure in failures.values()) == len(
        required
    ):
        reasons = {addresses[id]: failure.text for id, failure in failures.items()}
        raise NoResponse("Authentication failed at the brokers", reasons, ErrorKind.REFUSED)
    obstacles += [f"broker {id} does not respond at {addresses[id]}: {failures[id].text}" for id in failures]
    own = responses[broker]
    if obstacles or isinstance(own, Failure):
        return Observation(obstacles)
    if own.cluster_id != await session.cluster_id() or all(node.node_id != broker for node in own.brokers):
        return Observation([f"the process at {addresses[broker]} does not serve as broker {broker} yet"])
    at_broker = partitions_of(await reader.topics(at=addresses[broker]))
    at_broker = {key: with_move(part, ongoing) for key, part in at_broker.items()}
    return Observation([*replica_obstacles(at_broker.values(), only)], at_broker)


async def _is_password_right(session: Session, addresses: Mapping[int, Address]) -> bool:
    responses = await session.call_each(addresses, lambda _: NO_TOPICS)
    responding = (addresses[id] for id, response in responses.items() if not isinstance(response, Failure))
    return accepts_broker_settings(session, responding)


async def _reassignments(session: Session) -> Ongoing:
    """Returns the reassignments, or none to a principal that may not list them.

    The response also shows that there is an active controller, which the next broker needs for its shutdown.
    """
    response = await session.write(ListPartitionReassignmentsRequest(timeout_ms=session.timeout_ms))
    if response.error_code is not ErrorCode.cluster_authorization_failed:
        check_response("Could not list the reassignments.", response.error_code, response.error_message)
    return reassignments_in(response)


async def risk_warnings(reader: ClusterReader, observation: Observation) -> list[str]:
    """Returns what the last observation could not see, and the risks that waiting cannot remove."""
    partitions = observation.partitions.values()
    min_isr = await reader.min_isr({part.topic for part in partitions})
    return [*(gap.text for gap in reader.gaps), *min_isr_warnings(partitions, min_isr.under)]


async def lost_users_of(reader: ClusterReader, broker: int) -> tuple[set[str], list[str]]:
    """Returns the SCRAM users that a running broker has lost, and a warning if it could not be asked."""
    quorum = None
    with contextlib.suppress(ExplainedError):  # without the quorum, the brokers are compared with each other
        quorum = await reader.quorum()
    check = await check_users(reader, quorum, await reader.unfenced_addresses())
    why = (
        "this principal lacks DESCRIBE on the cluster"
        if broker in check.denied
        else check.unlisted.get(broker)
    )
    warnings = [f"could not check whether broker {broker} has lost SCRAM users: {why}"] if why else []
    return {user for id, user in check.lost if id == broker}, warnings
