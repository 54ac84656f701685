"""Moves the quorum's leadership to a voter and waits until the brokers have reached it, for `move-leader --wait`.

Only a leader shows whether its credentials, ACLs and network admit the brokers. A rolling restart needs that
evidence of one restarted voter before it stops the last voter with the old configuration.

A broker has arrived when it fetches the log during the wait. Heartbeats do not count, because a Kafka broker sends them
with another client. Neither do earlier fetches, because a voter that already leads may have lost the broker since.
"""

from collections.abc import Callable
from typing import Final

import trio

from quorate.admin.client.brokers import UNFENCED_BROKERS
from quorate.admin.client.leader_move import NotYet, Outcome, move_leader
from quorate.admin.client.quorum_view import describe_quorum, quorum_view
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.admin.text.wording import node_names
from quorate.admin.timeouts import POLL_S
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.network.cluster_client import NoResponse
from quorate.server.conditions import ConditionKind, conditions_of

_MIN_WAIT_S: Final = 3.0
"""The brokers get time for a fetch even if the move has used up the timeout."""


async def try_leader(
    session: Session,
    target_id: int,
    wait_s: float,
    report: Callable[[str], None],
    *,
    ignores_certificates: bool = False,
) -> Outcome:
    """Repeats the move until the voter leads, and raises unless every unfenced broker reaches it."""
    deadline = trio.current_time() + wait_s
    outcome = await _move(session, target_id, deadline, report, ignores_certificates=ignores_certificates)
    if outcome.leader_id != target_id:
        return outcome
    # A new leader grants each broker a session, so it has fenced none yet.
    listing = await session.write(UNFENCED_BROKERS)
    check_response("Could not list the brokers.", listing.error_code, listing.error_message)
    missing = {broker.broker_id for broker in listing.brokers}
    deadline = max(deadline, trio.current_time() + _MIN_WAIT_S)
    start_ms = None
    while True:
        response, quorum = await describe_quorum(session, session.timeout_ms)
        if quorum.leader_epoch != outcome.leader_epoch:
            raise _failed(
                target_id, f"it lost the leadership before {node_names('broker', missing)} reached it"
            )
        if start_ms is None:  # the leader's own entry has its clock
            start_ms = max(0, *(voter.last_caught_up_timestamp for voter in quorum.current_voters))
        missing -= {
            replica.replica_id for replica in quorum.observers if replica.last_fetch_timestamp > start_ms
        }
        missing -= {voter.replica_id for voter in quorum.current_voters}  # a controller lists itself
        if not missing:
            return outcome
        if trio.current_time() >= deadline:
            raise _failed(target_id, _why_missing(missing, response, wait_s))
        await trio.sleep(POLL_S)


def _why_missing(missing: set[int], response: DescribeQuorumResponse, wait_s: float) -> str:
    """Names the brokers, and adds the leader's report if it has one on them, which has their last failure."""
    why = f"{node_names('broker', missing)} did not reach it within {wait_s:g} s"
    reported = {id for kind, id in conditions_of(response) if kind is ConditionKind.NO_FETCH}
    return why if missing.isdisjoint(reported) else "\n".join([why, *response.remarks.splitlines()])


async def _move(
    session: Session,
    target_id: int,
    deadline: float,
    report: Callable[[str], None],
    *,
    ignores_certificates: bool,
) -> Outcome:
    reported = None
    while target_id not in (await quorum_view(session)).locking_out:
        try:
            outcome = await move_leader(
                session, target_id, dry_run=False, ignores_certificates=ignores_certificates
            )
            if outcome.leader_id == target_id or trio.current_time() >= deadline:
                return outcome
        except (NotYet, TimedOut, NoResponse) as error:
            if trio.current_time() >= deadline:
                raise
            reason = " ".join((error.why or error.what).split()).rstrip(".")
            if reason != reported:
                report(f"Waiting: {reason}.")
                reported = reason
        await trio.sleep(POLL_S)
    raise _failed(target_id, "it has locked them out since its last restart")


def _failed(target_id: int, why: str) -> Refused:
    return Refused(
        f"Controller {target_id} does not serve all brokers.",
        why=why,
        remedy="restart no further voter with this configuration. `quorate cluster health` has the cause",
    )
