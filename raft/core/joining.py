"""Lets a controller add itself to the voters (controller.quorum.auto.join.enable; KIP-853).

It fetches as an observer and sends AddRaftVoter. The leader rejects it until it has caught up, so it retries. If its
node id is a voter with another directory id, that voter is removed first. Two rules that Kafka does not have:

- a removed voter stays removed (KAFKA-19850): a directory that was ever a voter never asks again. The quorum-state file
  records it, since log and snapshots do not keep former voters for ever;
- a voter with the same node id and another directory id is removed only if its address is this node's own: this node
  listens there, so the former process is dead. At another address a second process may be alive, started by mistake.

Writes: `election`, `last_joining_note`, `role`.
"""

from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.raft.core.messages import (
    AddVoterRequest,
    AddVoterResponse,
    RemoveVoterRequest,
    RemoveVoterResponse,
    Response,
)
from quorate.raft.core.roles import Follower
from quorate.raft.core.safeguards import addresses
from quorate.raft.core.state import CoreState

JOIN_INTERVAL_FETCH_TIMEOUTS = 3
"""The interval between requests to join, in fetch timeouts. Updates of a voter's entry use the same interval."""
_BUSY_BACKOFFS: Final = 10
"""The first wait after a busy leader's response, in retry backoffs. It then doubles.

Replicas that start together collide, because the leader accepts one change at a time.
"""


def remember(core: CoreState) -> None:
    """Records that this replica is a voter, durably before it can act as one."""
    if core.is_voter and not core.election.was_voter:
        _write(core, was_voter=True)


def forget(core: CoreState) -> None:
    """Clears `was_voter` after the record that made this replica a voter was truncated."""
    if core.election.was_voter:
        _write(core, was_voter=False)


def _write(core: CoreState, *, was_voter: bool) -> None:
    core.election = core.effects.election = attrs.evolve(core.election, was_voter=was_voter)


def poll(core: CoreState, now_ms: int) -> None:
    """Asks the leader to add this replica as a voter, or first to remove its former directory, when that is due."""
    role = _joining_follower(core)
    if role is None or role.membership.update_at_ms > now_ms:
        return
    role.membership.update_at_ms = now_ms + JOIN_INTERVAL_FETCH_TIMEOUTS * core.config.fetch_timeout_ms
    if core.election.was_voter:
        _note_once(
            core, "was removed from the voters and stays an observer; `add-controller` lets it vote again"
        )
        return
    existing = core.voters.keys.get(core.id)
    request: AddVoterRequest | RemoveVoterRequest
    if existing is None:
        # Do not wait for the commit: the Fetch that the commit may need is queued behind this response.
        request = AddVoterRequest(
            voter=core.config.replica,
            endpoints=core.config.endpoints,
            timeout_ms=core.config.request_timeout_ms,
            ack_when_committed=False,
        )
    elif core.voters.endpoint(core.id, core.config.listener) in core.config.endpoints:
        request = RemoveVoterRequest(voter=existing)
    else:
        where = core.voters.endpoint(core.id, core.config.listener)
        _note_once(
            core,
            f"does not ask to vote: {existing} votes at {where}, and may be alive. If it is permanently down: "
            f"`quorate quorum replace-controller {core.id}`",
        )
        return
    core.send(addresses.leader_of(core, role), request, now_ms)


def deadline(core: CoreState) -> int | None:
    """The time of the next request to join."""
    role = _joining_follower(core)
    return None if role is None else role.membership.update_at_ms


def on_response(
    core: CoreState, request: AddVoterRequest | RemoveVoterRequest, response: Response, now_ms: int
) -> None:
    if not isinstance(response, AddVoterResponse | RemoveVoterResponse):
        return
    role, request_text = core.role, f"to add voter {request.voter}"
    if isinstance(request, RemoveVoterRequest):
        request_text = f"to remove voter {request.voter}, its former disk"
        if isinstance(role, Follower) and response.error is ErrorCode.none:
            role.membership.update_at_ms = now_ms + core.config.retry_backoff_ms
    if response.error is ErrorCode.request_timed_out and isinstance(role, Follower):
        wait_ms = max(2 * role.membership.join_backoff_ms, _BUSY_BACKOFFS * core.config.retry_backoff_ms)
        role.membership.join_backoff_ms = min(
            wait_ms, JOIN_INTERVAL_FETCH_TIMEOUTS * core.config.fetch_timeout_ms
        )
        role.membership.update_at_ms = now_ms + role.membership.join_backoff_ms
    if response.error is ErrorCode.none:
        _note_once(core, f"asked {request_text}: done")
    else:
        _note_once(
            core, f"asked {request_text}, and will again: {response.error.name.upper()}: {response.message}"
        )


def _joining_follower(core: CoreState) -> Follower | None:
    """The role of a replica that wants to become a voter and can ask; otherwise None."""
    role, config = core.role, core.config
    if (
        not config.auto_join
        or not isinstance(role, Follower)
        or core.is_voter
        or core.log.voters.kraft_version < 1
    ):
        return None
    ready = role.has_fetched and role.snapshot is None and not core.disk_low and not core.shutting_down
    reachable = any(endpoint.name == config.listener for endpoint in config.endpoints)
    return role if ready and reachable else None


def _note_once(core: CoreState, text: str) -> None:
    """Notes each text once, however often it is retried."""
    if core.last_joining_note != text:
        core.last_joining_note = text
        core.note(text)
