"""Detects two processes that run on copies of one voter's directory, and keeps the later one out of the quorum.

Raft counts a replica once: it votes once in an epoch, and its acknowledged records are on its disk. A cloned machine
breaks both: each process can vote, and a majority may depend on a disk that the next majority does not include. A lock
file prevents two processes on one machine, but not on two.

So before a starting voter takes part, it asks its own address in the log for its identity. If another incarnation of
this replica responds, that one was first: this process neither fetches, nor votes, nor stands for election. That holds
until its restart, even if the other process stops responding: a copy is older than the original, and must not replace
it during a restart. The copy keeps reporting itself to the original, by an UpdateRaftVoter with the original's own key,
which no other process sends: operators look at the original and at the quorum, rarely at the copy.

Writes: `duplicate`.
"""

from typing import Final

from quorate.raft.core.effects import Peer
from quorate.raft.core.events import Correlation, RequestReceived, Token
from quorate.raft.core.messages import (
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsRequest,
    VersionsResponse,
)
from quorate.raft.core.state import CoreState

_SEARCH_TIMEOUT_MS: Final = 500
"""The limit of the search at startup: the address of a host that is down may never respond."""
_REPORT_EVERY_MS: Final = 5_000


def start_search(core: CoreState, now_ms: int) -> None:
    """Starts the search for a duplicate, by asking this voter's own address in the log for its identity."""
    endpoint = core.voters.endpoint(core.id, core.config.listener)
    if core.config.incarnation_id is None or endpoint is None or not core.is_voter:
        return
    peer = Peer(core.id, endpoint, core.config.replica, must_identify=True)
    core.duplicate.correlation = core.send(peer, VersionsRequest(), now_ms)
    core.duplicate.until_ms = now_ms + _SEARCH_TIMEOUT_MS


def on_found(
    core: CoreState, peer: Peer, response: VersionsResponse, correlation: Correlation, now_ms: int
) -> None:
    """Checks whether the identified process is another incarnation of this replica."""
    config = core.config
    if response.replica == config.replica and response.incarnation_id not in (None, config.incarnation_id):
        core.duplicate.found_at, core.duplicate.until_ms = peer.endpoint, now_ms
        core.warn_once(f"takes no part: {describe(core)}")
    end_search(core, correlation)


def describe(core: CoreState) -> str | None:
    """Returns the message for operators about a duplicate, or None if none was found."""
    if core.duplicate.found_at is None:
        return None
    return (
        f"another process at {core.duplicate.found_at} is {core.config.replica} too, so one of the two directories is "
        f"a copy. Stop the process that is not wanted, and {core.config.remedies.copied_directory}; then start this "
        "node again if it is the one to stay"
    )


def poll(core: CoreState, now_ms: int) -> None:
    """Periodically reports this process to the original, if this process is the copy."""
    search = core.duplicate
    if search.found_at is None or search.until_ms > now_ms:
        return
    search.until_ms = now_ms + _REPORT_EVERY_MS
    config = core.config
    request = UpdateVoterRequest(
        epoch=core.election.epoch,
        voter=config.replica,
        endpoints=config.endpoints,
        kraft_versions=config.kraft_versions,
        history_id=core.election.history_id,
    )
    core.send(Peer(core.id, search.found_at, config.replica, must_identify=True), request, now_ms)


def on_copy_reported(core: CoreState, token: Token, request: UpdateVoterRequest, now_ms: int) -> None:
    """Records and warns that another process has reported having this replica's identity."""
    copy_endpoint = next(
        (endpoint for endpoint in request.endpoints if endpoint.name == core.config.listener), None
    )
    core.duplicate.copy_at, core.duplicate.copy_heard_ms = copy_endpoint, now_ms
    for text in copies(core, now_ms):
        core.warn_once(text)
    core.respond(token, UpdateVoterResponse(leader=core.leader_and_epoch))


def copies(core: CoreState, now_ms: int) -> tuple[str, ...]:
    """Returns a warning if a copy of this replica has reported itself recently, and otherwise an empty tuple."""
    search = core.duplicate
    if search.copy_at is None or now_ms > search.copy_heard_ms + 2 * _REPORT_EVERY_MS:
        return ()
    text = (
        f"another process is controller {core.config.replica} too, and says that it is reached at {search.copy_at}: "
        f"its directory, or this one, is a copy. It takes no part. Stop it, and {core.config.remedies.copied_directory}"
    )
    return (text,)


def end_search(core: CoreState, correlation: Correlation) -> None:
    if core.duplicate.correlation == correlation:
        core.duplicate.correlation = None


def take_deferred_votes(core: CoreState, now_ms: int) -> list[RequestReceived]:
    """Returns the Vote requests that were deferred during the search, once the search is over."""
    search = core.duplicate
    if search.correlation is not None and search.until_ms <= now_ms:
        search.correlation = None
    if search.correlation is not None:
        return []
    deferred_requests, search.held = search.held, []
    return deferred_requests
