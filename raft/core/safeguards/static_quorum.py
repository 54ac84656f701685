"""Lets a voter of a static quorum (kraft.version 0) return on an empty disk.

Such a quorum knows its voters by node id alone, so no peer can tell a new disk from the old one. The voter itself
assumes that a new directory has a predecessor, which has voted and acknowledged records. So Quorate joins static
quorums, and creates only dynamic ones.

Safety rule: the voter does not vote until it has caught up with a leader (`participants.poll_lost_log`). Otherwise: A
commits x with W, and stops. W loses its disk and elects B, which lacks x.

Safety rule: before it fetches, it adopts the epochs of enough voters to include one of every majority that its
predecessor was part of. Otherwise: leader L freezes, and A commits x with W in a later epoch. W loses its disk, L
continues, and the two commit other records.

It takes only the epoch from those responses. The leader must announce itself, and does so at the listed address, so
that a second node with a voter's id never acknowledges records for it.

Writes: `election`, `epoch_witnesses`, `fetch_at_ms`.
"""

from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import FIRST_OFFSET, Epoch, NodeId, ReplicaKey
from quorate.raft.core import elections
from quorate.raft.core.effects import Peer
from quorate.raft.core.messages import FetchRequest, FetchResponse, LeaderAndEpoch
from quorate.raft.core.safeguards import addresses
from quorate.raft.core.state import CoreState

_RETRY_MS: Final = 100
_EPOCH_REQUEST: Final = FetchRequest(
    replica=ReplicaKey(NodeId(-1)),
    epoch=Epoch(0),
    offset=FIRST_OFFSET,
    last_fetched_epoch=Epoch(0),
    max_wait_ms=0,
    max_bytes=1,
)
"""An anonymous Fetch that every voter, also Kafka's, rejects with FENCED_LEADER_EPOCH and its own epoch."""


def on_start(core: CoreState) -> None:
    """Marks the log as lost if a new directory has the node id of a static voter."""
    if core.log.voters.is_static and core.is_voter and not core.election.was_voter:
        core.election = core.effects.election = attrs.evolve(core.election, has_lost_log=True)


def lacks_epoch(core: CoreState) -> bool:
    """Tells whether this voter's epoch may still be older than the one on its lost disk."""
    if not core.election.has_lost_log or not core.log.voters.is_static:
        return False
    return len(core.epoch_witnesses) <= len(core.voters) - core.voters.majority


def request_epoch(core: CoreState, now_ms: int) -> None:
    core.fetch_at_ms = now_ms + _RETRY_MS
    peers = [peer for peer in addresses.other_voters(core) if peer.id not in core.epoch_witnesses]
    if peers:
        core.send(core.rng.choice(peers), _EPOCH_REQUEST, now_ms)


def on_epoch_response(core: CoreState, peer: Peer, response: FetchResponse, now_ms: int) -> None:
    """Adopts the peer's epoch. A peer that lacks its own epoch responds with another error, and does not count."""
    if response.error is ErrorCode.fenced_leader_epoch:
        core.epoch_witnesses.add(peer.id)
        core.fetch_at_ms = now_ms
        elections.observe(core, LeaderAndEpoch(response.leader.epoch), now_ms)
