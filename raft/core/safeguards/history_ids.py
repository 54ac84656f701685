"""Derives and compares *history ids*, which keep replicas from mixing two Raft logs that began from identical
directories.

Two restores of one backup with one list of voters give equal directories, since voters that are restored separately
must form one quorum. So do two formats or two imports. Their logs then have other records at equal offsets and epochs.

The id is the append time of the first batch that a leader adds to such a log, once it is committed. Every leader would
derive the same one. Followers take it with their first records, and all keep it in their election state. Replicas with
different ids reject each other like those of different recoveries (`recovery_ids`). A replica without an id accepts
any: it is new, or its log is older than these ids.

Writes: `election`.
"""

import attrs

from quorate.raft.core.effects import Peer
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    Request,
    UpdateVoterRequest,
    VoteRequest,
)
from quorate.raft.core.state import CoreState

_WITH_ID = (FetchRequest, VoteRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, UpdateVoterRequest)


def of_request(request: Request) -> int | None:
    return request.history_id if isinstance(request, _WITH_ID) else None


def differs(core: CoreState, peer_history: int | None) -> bool:
    own = core.election.history_id
    return own != peer_history and own is not None and peer_history is not None


def cannot_vouch_for(core: CoreState, peer_history: int | None) -> bool:
    """Whether this voter's log has no commit yet and lacks the first batch of the peer's history.

    The voter then tells a fetching replica nothing about its leader and epoch, which may belong to another history.
    """
    election = core.election
    if peer_history is None or election.history_id is not None or election.origin is None:
        return False
    return core.log.end.offset <= election.origin or _first_append_ms(core) not in (peer_history, None)


def on_first_commit(core: CoreState) -> None:
    """Derives the history id once this leader has committed a record of its epoch, and so the log's first batch."""
    if core.election.history_id is None:
        _store_history_id(core, _first_append_ms(core))


def on_fetched(core: CoreState, response: FetchResponse) -> None:
    """Adopts the leader's history id, once the leader has accepted this replica's log or is replacing it."""
    if core.election.history_id is None and response.diverging is None:
        _store_history_id(core, response.history_id)


def on_other_history(core: CoreState, peer: Peer, peer_history: int) -> None:
    """Handles a peer that serves another history, by warning or by discarding the local log.

    Only an observer of a restored log follows, and only a later restore, because a reformat may be a mistake.
    """
    own, recovery_id = core.election.history_id or 0, core.config.recovery_id
    conflict = (
        f"{peer.endpoint} serves history {peer_history} of this cluster, and this directory has history {own}"
    )
    if peer_history < own:
        core.warn_once(f"does not follow: {conflict}. That history is older, and was left behind")
    elif core.is_voter or recovery_id is None:
        core.warn_once(f"takes no part: {conflict}. {core.config.remedies.newer_history}")
    else:
        core.note(f"discards its copy of the log, which ends at {core.log.end}: {conflict}")
        core.effects.superseded_by = recovery_id


def _first_append_ms(core: CoreState) -> int | None:
    origin = core.election.origin
    return next((start.time_ms for start in core.log.epochs.starts if start.offset == origin), None)


def _store_history_id(core: CoreState, history_id: int | None) -> None:
    if history_id is not None and history_id >= 0:
        core.election = core.effects.election = attrs.evolve(core.election, history_id=history_id)
