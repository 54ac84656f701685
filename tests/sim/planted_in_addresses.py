"""Bugs put in on purpose into how voters are found. See `planted_bugs`, which lists them too."""

from collections.abc import Iterator
from unittest.mock import patch

import attrs

from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.raft.core.core import RaftCore
from quorate.raft.core.effects import Peer
from quorate.raft.core.safeguards import addresses, duplicates
from quorate.raft.core.state import KnownAddresses
from quorate.sim.options import WorldOptions, cloned_voters, generate_moving
from tests.sim.planted_bugs import planted


def all_move(seed: int) -> WorldOptions:
    """Nothing but moves: whoever is found again is found by looking for it."""
    return WorldOptions(voters=3, delay_ms=(1, 1 + seed % 20), move_every_ms=2000, down_ms=(1, 500))


def two_quorums(seed: int) -> WorldOptions:
    """Two quorums of one cluster id name each other as bootstrap servers, and take over each other's addresses."""
    return attrs.evolve(generate_moving(seed), voters=3, move_every_ms=1000, rivals=3, clone_every_ms=None)


@planted(
    "Voters are looked for at their addresses in the log alone (KAFKA-20661, and our own).",
    within=5,
    worlds=all_move,
)
def log_addresses_alone() -> Iterator[None]:
    def candidates(_core: RaftCore, known: KnownAddresses) -> list[Endpoint]:
        return [] if known.in_log is None else [known.in_log]

    with (
        patch.object(addresses, "_candidates", candidates),
        patch.object(addresses, "on_found", lambda *_: None),
    ):
        yield


@planted(
    "Any process at a voter's address is accepted as that voter.",
    within=5,
    worlds=two_quorums,
)
def peer_identity_not_checked() -> Iterator[None]:
    with patch.object(Peer, "accepts", lambda peer, found: True):
        yield


def observers_beside_two_quorums(seed: int) -> WorldOptions:
    return attrs.evolve(two_quorums(seed), observers=2)


@planted(
    "An observer accepts a bootstrap server of another quorum.",
    within=10,
    worlds=observers_beside_two_quorums,
)
def observers_believe_anybody() -> Iterator[None]:
    accepts = Peer.accepts

    def lax(peer: Peer, found: ReplicaKey | None) -> bool:
        return peer.replica is None or accepts(peer, found)

    with patch.object(Peer, "accepts", lax):
        yield


@planted(
    "A copied directory is started beside the original, and both take part.",
    within=5,
    worlds=cloned_voters,
)
def clones_take_part() -> Iterator[None]:
    with patch.object(duplicates, "start_search", lambda core, now_ms: None):
        yield
