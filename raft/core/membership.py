"""Changes of the voter set: adding, removing and updating voters, one at a time (KIP-853; Ongaro's thesis, 4.1).

A voter set takes effect when its record is appended, committed or not, and ends if that record is truncated. Successive
sets differ by one replica, so their majorities overlap. Three rules ensure that:

- one change at a time: the next must wait until the last record is committed;
- a leader changes nothing before a record of its own epoch is committed: until then a change by an earlier leader,
  which it has not seen, may still win;
- a replica is added only once it has caught up: a voter that is far behind would delay every commit.

A leader that removed itself continues to lead, without counting itself, until its removal is committed; then it
resigns.

Writes: `role`.
"""

from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID, Endpoint, NodeId, Offset, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import Voter
from quorate.raft.core import replication
from quorate.raft.core.effects import Peer
from quorate.raft.core.events import Correlation, PeerFailure, Token
from quorate.raft.core.messages import (
    AddVoterRequest,
    AddVoterResponse,
    BeginQuorumEpochResponse,
    RemoveVoterRequest,
    RemoveVoterResponse,
    Response,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsRequest,
    VersionsResponse,
)
from quorate.raft.core.role_parts import AddressTrial, DuplicateVoter, VoterChange
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.core.safeguards import addresses
from quorate.raft.core.state import CoreState
from quorate.raft.core.voters import VoterSet, voter_entry

Rejection = tuple[ErrorCode, str]

_NEW_LEADER_RETRY_MS: Final = 250
"""A Kafka leader rejects UpdateRaftVoter until its first commit, and an upgrade often follows its election."""
_UPDATE_INTERVAL_FETCH_TIMEOUTS: Final = 3
"""The interval between a follower's requests to update its own entry, in fetch timeouts (as in Kafka)."""
_DUPLICATE_EXPIRY_FETCH_TIMEOUTS: Final = 3 * _UPDATE_INTERVAL_FETCH_TIMEOUTS
"""How long detected duplicates are remembered, in fetch timeouts. One of them asks again within this time."""


# ---- requests ----------------------------------------------------------------------------------------


def on_add_voter(core: CoreState, token: Token, request: AddVoterRequest, now_ms: int) -> None:
    """Handles AddRaftVoter: validates it in Kafka's order, then asks the new voter for its kraft.versions."""
    role = core.role
    rejection = _cannot_change_now(core) or _cannot_add(core, request)
    endpoint = _listener_endpoint(core, request.endpoints)
    if rejection is not None or endpoint is None or not isinstance(role, Leader):
        code, why = rejection or _no_endpoint(core, request.voter)
        core.respond(token, AddVoterResponse(leader=core.leader_and_epoch, error=code, message=why))
        return
    deadline_ms = now_ms + _timeout_ms(core, request.timeout_ms)
    core.note(f"is asked to add voter {request.voter}: requests its versions")
    correlation = core.send(Peer(request.voter.id, endpoint, request.voter), VersionsRequest(), now_ms)
    role.membership.change = VoterChange(token, request, deadline_ms, correlation=correlation)


def on_versions(core: CoreState, correlation: Correlation, response: Response, now_ms: int) -> None:
    """Handles a response from a new address: of a voter that has moved, or of the replica to add.

    The new replica is appended if it supports the quorum's kraft.version and has caught up.
    """
    role = core.role
    if isinstance(role, Leader) and correlation in role.membership.trials:
        trial = role.membership.trials.pop(correlation)
        if isinstance(response, VersionsResponse):
            trial.responses[correlation] = response
        _on_address_probed(core, role, trial, correlation, now_ms)
        return
    change = role.membership.change if isinstance(role, Leader) else None
    if not isinstance(role, Leader) or change is None or change.correlation != correlation:
        return  # the change has timed out, and its client has the response
    if not isinstance(change.request, AddVoterRequest):
        return
    supported = response.kraft_versions if isinstance(response, VersionsResponse) else None
    rejection = _cannot_change_now(core, change) or _cannot_join(
        core, role, change.request, supported, now_ms
    )
    if rejection is not None or supported is None:
        core.end_voter_change(
            role, *(rejection or (ErrorCode.invalid_request, "The new voter does not support kraft.version."))
        )
        return
    voter = voter_entry(change.request.voter, change.request.endpoints, supported)
    voters = VoterSet.of([*core.voters.voters.values(), voter])
    core.note(f"adds voter {change.request.voter}")
    change.offset = _append(core, voters, now_ms)
    if not change.request.ack_when_committed:
        core.end_voter_change(role, ErrorCode.none, None)
    _after_append(core, role, now_ms)


def on_versions_failure(
    core: CoreState, correlation: Correlation, peer: Peer, failure: PeerFailure, now_ms: int
) -> None:
    role = core.role
    if isinstance(role, Leader) and correlation in role.membership.trials:
        trial = role.membership.trials.pop(correlation)
        if correlation == trial.at_new:
            trial.failure = failure
        _on_address_probed(core, role, trial, correlation, now_ms)
        return
    change = role.membership.change if isinstance(role, Leader) else None
    if not isinstance(role, Leader) or change is None or change.correlation != correlation:
        return
    core.end_voter_change(
        role,
        ErrorCode.request_timed_out,
        f"Controller {peer.id} could not be asked at {peer.endpoint} which kraft.versions it supports "
        f"({failure.value}); nothing was changed. Is it running, and is this its address?",
    )


def on_remove_voter(core: CoreState, token: Token, request: RemoveVoterRequest, now_ms: int) -> None:
    """Handles RemoveRaftVoter: validates it and appends the new voter set. The response waits for the commit."""
    role = core.role
    rejection = _cannot_change_now(core) or _cannot_remove(core, request.voter)
    if rejection is not None or not isinstance(role, Leader):
        code, why = rejection or (ErrorCode.not_leader_or_follower, "This controller is not the leader.")
        core.respond(token, RemoveVoterResponse(leader=core.leader_and_epoch, error=code, message=why))
        return
    role.membership.change = VoterChange(token, request, now_ms + _timeout_ms(core, request.timeout_ms))
    remaining = [entry for node_id, entry in core.voters.voters.items() if node_id != request.voter.id]
    core.note(f"removes voter {request.voter}")
    role.membership.change.offset = _append(core, VoterSet.of(remaining), now_ms)
    _after_append(core, role, now_ms)


def on_update_voter(core: CoreState, token: Token, request: UpdateVoterRequest, now_ms: int) -> None:
    """Handles UpdateRaftVoter. The response does not wait for a commit, because the voters stay the same.

    A new address is tested before it enters the log (`addresses`).
    """
    role = core.role
    error = core.leadership_error(request.epoch)
    if error is ErrorCode.none:
        rejection = _cannot_change_now(core) or _cannot_update(core, request)
        error = ErrorCode.none if rejection is None else rejection[0]
    endpoint = _listener_endpoint(core, request.endpoints)
    if error is not ErrorCode.none or not isinstance(role, Leader) or endpoint is None:
        core.respond(token, UpdateVoterResponse(leader=core.leader_and_epoch, error=error))
        return
    addresses.on_advertised(core, request.voter, endpoint)
    trial = AddressTrial(token, request)
    logged = core.voters.endpoint(request.voter.id, core.config.listener)
    if endpoint == logged:
        _end_trial(core, trial, now_ms)
        return
    for address in (endpoint, logged):
        if address is not None:
            peer = Peer(request.voter.id, address, request.voter, must_identify=not request.is_from_kafka)
            correlation = core.send(peer, VersionsRequest(), now_ms)
            role.membership.trials[correlation] = trial
            trial.open.add(correlation)
            trial.at_new = trial.at_new or correlation


def _on_address_probed(
    core: CoreState, role: Leader, trial: AddressTrial, correlation: Correlation, now_ms: int
) -> None:
    """Completes the test of a voter's new address, once every probe has responded or failed.

    If two different processes responded at the new and the logged address, the voter is marked as a duplicate and
    its update is rejected. Otherwise `_end_trial` decides on the update.
    """
    trial.open.discard(correlation)
    if trial.open:
        return
    incarnations = {response.incarnation_id for response in trial.responses.values()} - {None}
    if len(incarnations) < 2:
        role.membership.duplicates.pop(trial.request.voter, None)
        _end_trial(core, trial, now_ms)
        return
    voter, listener = trial.request.voter, core.config.listener
    text = (
        f"voter {voter} is two processes, at {core.voters.endpoint(voter.id, listener)} and at "
        f"{_listener_endpoint(core, trial.request.endpoints)}: one of their directories is a copy. "
        f"Neither counts while both run. Stop one of them, and {core.config.remedies.copied_directory}"
    )
    core.warn_once(text)
    role.membership.duplicates[voter] = DuplicateVoter(
        text, now_ms + _DUPLICATE_EXPIRY_FETCH_TIMEOUTS * core.config.fetch_timeout_ms
    )
    core.respond(
        trial.token, UpdateVoterResponse(leader=core.leader_and_epoch, error=ErrorCode.request_timed_out)
    )


def _end_trial(core: CoreState, trial: AddressTrial, now_ms: int) -> None:
    """Appends the new address if the voter was found there; otherwise the log keeps the old one."""
    request, error = trial.request, ErrorCode.none
    rejection = _cannot_change_now(core) or _cannot_update(core, request)
    if rejection is not None:
        error = rejection[0]
    elif trial.failure is None:
        _replace_entry(core, voter_entry(request.voter, request.endpoints, request.kraft_versions), now_ms)
    else:
        logged = core.voters.voters[request.voter.id]
        error = ErrorCode.request_timed_out
        core.warn_once(
            f"keeps {', '.join(map(str, logged.endpoints))} as the address of voter {request.voter.id}: it says "
            f"that it is reached at {', '.join(map(str, request.endpoints))}, and is not found there "
            f"({trial.failure.value})"
        )
        _replace_entry(core, voter_entry(request.voter, logged.endpoints, request.kraft_versions), now_ms)
    core.respond(trial.token, UpdateVoterResponse(leader=core.leader_and_epoch, error=error))


def on_begin_response(core: CoreState, response: Response, now_ms: int) -> None:
    """Records that another voter has reached this leader at its new address, if the response says so."""
    role = core.role
    if not isinstance(role, Leader) or not isinstance(response, BeginQuorumEpochResponse):
        return
    if response.new_endpoint_works:
        role.membership.new_endpoint_works = True


# ---- the checks --------------------------------------------------------------------------------------


def _cannot_change_now(core: CoreState, own: VoterChange | None = None) -> Rejection | None:
    """Returns why the voter set cannot be changed now, or None if it can."""
    role = core.role
    if not isinstance(role, Leader):
        return (
            ErrorCode.not_leader_or_follower,
            f"Controller {core.id} is not the leader: {core.leader_and_epoch}.",
        )
    if role.membership.change is not None and role.membership.change is not own:
        return ErrorCode.request_timed_out, "Another change of the voters is in progress. Try again."
    if not role.high_watermark_known:
        why = "This leader has not committed a record of its epoch yet. Try again."
        return ErrorCode.request_timed_out, why
    if core.log.voters.kraft_version < 1:
        why = (
            "The voters are static (kraft.version 0): they are listed in controller.quorum.voters of each node. "
            "To change them, upgrade the quorum first (docs/static-quorums.md#upgrade-to-a-dynamic-quorum)."
        )
        return ErrorCode.unsupported_version, why
    if core.log.voters.last_offset >= (core.high_watermark or 0):
        return ErrorCode.request_timed_out, "The last change of the voters is not committed yet. Try again."
    return None


def _cannot_add(core: CoreState, request: AddVoterRequest) -> Rejection | None:
    voter = request.voter
    if voter.id < 0 or voter.directory_id in (None, ZERO_UUID):
        why = "A voter is added by its node id and its directory id (`quorate storage info` shows them)."
        return ErrorCode.invalid_request, why
    if _listener_endpoint(core, request.endpoints) is None:
        return _no_endpoint(core, voter)
    existing = core.voters.keys.get(voter.id)
    if existing == voter:
        return ErrorCode.duplicate_voter, f"{voter} is already a voter."
    if existing is not None:
        why = f"Node {voter.id} is already a voter, as {existing}. If its disk is lost, remove it first."
        return ErrorCode.duplicate_voter, why
    return None


def _no_endpoint(core: CoreState, voter: ReplicaKey) -> Rejection:
    why = f"{voter} has no address on the listener {core.config.listener}, which the controllers use among themselves."
    return ErrorCode.invalid_request, why


def _cannot_join(
    core: CoreState, role: Leader, request: AddVoterRequest, supported: tuple[int, int] | None, now_ms: int
) -> Rejection | None:
    voter, level = request.voter, core.log.voters.kraft_version
    if supported is None or not supported[0] <= level <= supported[1]:
        named = "none" if supported is None else f"{supported[0]} to {supported[1]}"
        why = f"{voter} supports kraft.version {named}, the quorum is at {level}. Upgrade it."
        return ErrorCode.invalid_request, why
    progress = role.progress.get(voter)
    recent = now_ms - core.config.fetch_timeout_ms
    if progress is None or progress.last_fetch_ms is None or progress.last_fetch_ms < recent:
        why = (
            f"{voter} does not fetch from this leader, so it cannot catch up; nothing was changed. Is it running, with "
            "this directory id, and with controller.quorum.bootstrap.servers of this cluster?"
        )
        return ErrorCode.request_timed_out, why
    if progress.last_caught_up_ms is None or progress.last_caught_up_ms < recent:
        behind = core.log.end.offset - (progress.end_offset or 0)
        why = f"{voter} is still catching up, {behind} records behind; nothing was changed. Try again."
        return ErrorCode.request_timed_out, why
    return None


def _cannot_remove(core: CoreState, voter: ReplicaKey) -> Rejection | None:
    existing = core.voters.keys.get(voter.id)
    if existing is None:
        return ErrorCode.voter_not_found, f"Node {voter.id} is not a voter."
    if existing != voter:
        return ErrorCode.voter_not_found, f"{voter} is not a voter; node {voter.id} votes as {existing}."
    if len(core.voters) == 1:
        return ErrorCode.voter_not_found, f"{voter} is the only voter. Add another voter first."
    return None


def _cannot_update(core: CoreState, request: UpdateVoterRequest) -> Rejection | None:
    lowest, highest = request.kraft_versions
    if request.voter.directory_id in (None, ZERO_UUID) or _listener_endpoint(core, request.endpoints) is None:
        return _no_endpoint(core, request.voter)
    if not lowest <= core.log.voters.kraft_version <= highest:
        return ErrorCode.invalid_request, f"{request.voter} does not support the kraft.version of the quorum."
    if core.voters.keys.get(request.voter.id) != request.voter:
        return ErrorCode.voter_not_found, f"{request.voter} is not a voter."
    return None


def _listener_endpoint(core: CoreState, endpoints: tuple[Endpoint, ...]) -> Endpoint | None:
    return next((endpoint for endpoint in endpoints if endpoint.name == core.config.listener), None)


def _timeout_ms(core: CoreState, requested_ms: int) -> int:
    return requested_ms if requested_ms > 0 else core.config.request_timeout_ms


# ---- carrying out ------------------------------------------------------------------------------------


def _append(core: CoreState, voters: VoterSet, now_ms: int) -> Offset:
    offset = core.log.end.offset
    batch = RecordBatch.seal(
        [voters.record()],
        base_offset=offset,
        epoch=core.election.epoch,
        append_time_ms=core.wall_ms(now_ms),
        is_control=True,
    )
    replication.append(core, [batch])
    return offset


def _after_append(core: CoreState, role: Leader, now_ms: int) -> None:
    """Applies the new voter set to the high watermark and to check quorum."""
    role.fetched_since_check.intersection_update(core.voters.ids)
    if core.voters.ids == (core.id,):
        role.check_quorum_at_ms = None
    elif role.check_quorum_at_ms is None:
        role.check_quorum_at_ms = now_ms + core.config.fetch_timeout_ms * 3 // 2
    role.begin_quorum_at_ms = now_ms  # BeginQuorumEpoch tells a new voter its leader
    replication.after_leader_append(core, now_ms)


def _replace_entry(core: CoreState, voter: Voter, now_ms: int) -> None:
    logged = core.voters.voters[NodeId(voter.voter_id)]
    if logged == voter:
        return
    core.note(f"voter {voter.voter_id} is reached at {', '.join(map(str, voter.endpoints))} from now on")
    others = [entry for entry in core.voters.voters.values() if entry.voter_id != voter.voter_id]
    _append(core, VoterSet.of([*others, voter]), now_ms)
    replication.after_leader_append(core, now_ms)


# ---- timers ------------------------------------------------------------------------------------------


def poll(core: CoreState, now_ms: int) -> None:
    """Ends changes that time out, and updates this voter's own entry."""
    role = core.role
    if isinstance(role, Leader):
        role.membership.duplicates = {
            voter: duplicates
            for voter, duplicates in role.membership.duplicates.items()
            if duplicates.until_ms > now_ms
        }
        if role.membership.change is not None and role.membership.change.deadline_ms <= now_ms:
            appended = role.membership.change.offset is not None
            outcome = "is in the log and may still be committed" if appended else "was not started"
            why = f"The change {outcome}: there was no {'majority' if appended else 'response'} in time."
            core.end_voter_change(role, ErrorCode.request_timed_out, why)
        if core.entry_is_old and _cannot_change_now(core) is None:
            entry = core.own_entry()
            if (
                not role.membership.new_endpoint_works
                and len(core.voters) > 1
                and addresses.new_endpoint(core) is not None
            ):
                entry = attrs.evolve(entry, endpoints=core.voters.voters[core.id].endpoints)
            _replace_entry(core, entry, now_ms)
    elif isinstance(role, Follower) and role.membership.update_at_ms <= now_ms and _needs_update(core, role):
        _ask_for_update(core, role, now_ms)


def deadline(core: CoreState) -> int | None:
    """When `poll` has work, if nothing else happens."""
    role = core.role
    if isinstance(role, Leader):
        expiry_times = [duplicates.until_ms for duplicates in role.membership.duplicates.values()]
        return min(
            [
                *expiry_times,
                *([] if role.membership.change is None else [role.membership.change.deadline_ms]),
            ],
            default=None,
        )
    if isinstance(role, Follower) and _needs_update(core, role):
        return role.membership.update_at_ms
    return None


def _needs_update(core: CoreState, role: Follower) -> bool:
    """Whether the leader lacks this voter's entry. A Kafka leader upgrades kraft.version only if it has them all."""
    if core.log.voters.is_static:
        is_due = core.is_voter and role.has_fetched and not role.membership.has_updated_entry
        return is_due and bool(core.own_entry().endpoints)
    return core.entry_is_old


def _ask_for_update(core: CoreState, role: Follower, now_ms: int) -> None:
    role.membership.update_at_ms = now_ms + _UPDATE_INTERVAL_FETCH_TIMEOUTS * core.config.fetch_timeout_ms
    if not role.has_fetched or (role.membership.has_updated_entry and _differs_only_in_order(core)):
        return
    request = UpdateVoterRequest(
        epoch=core.election.epoch,
        voter=core.config.replica,
        endpoints=core.own_entry().endpoints,
        kraft_versions=core.config.kraft_versions,
        history_id=core.election.history_id,
    )
    core.send(addresses.leader_of(core, role), request, now_ms)


def on_update_response(core: CoreState, response: Response, now_ms: int) -> None:
    role = core.role
    if not isinstance(response, UpdateVoterResponse) or not isinstance(role, Follower):
        return
    # UNSUPPORTED_VERSION comes from a leader that cannot upgrade a static quorum.
    if response.error in (ErrorCode.none, ErrorCode.unsupported_version):
        role.membership.has_updated_entry = True
    elif response.error is ErrorCode.request_timed_out and core.log.voters.is_static:
        role.membership.update_at_ms = now_ms + _NEW_LEADER_RETRY_MS


def _differs_only_in_order(core: CoreState) -> bool:
    """Whether this voter's entry in the log differs from its own only in the order of the listeners.

    A Kafka leader writes the listeners in the order of their hashes, and appends a record for every request.
    """
    logged = core.voters.voters[core.id]
    own = core.own_entry()
    has_same_listeners = set(logged.endpoints) == set(own.endpoints)
    return has_same_listeners and logged.kraft_version_feature == own.kraft_version_feature
