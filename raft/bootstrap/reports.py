"""Parses quorate.bootstrap.voters, and defines the report that controllers exchange to bootstrap a quorum (pure).

A report says whether a controller is empty, has the log of a quorum, or has evidence that the cluster is not new.
"""

import enum
import uuid
from collections.abc import Iterable
from typing import Final

import attrs

from quorate.metadata.ids import ZERO_UUID, NodeId, quorum_name
from quorate.network.addresses import Address, is_wildcard, parse_server
from quorate.raft.core.voters import VoterHistory
from quorate.raft.log.identity import MetaProperties
from quorate.raft.log.initial_voters import InitialVoter, normalized

VOTERS_KEY: Final = "quorate.bootstrap.voters"
STATIC_VOTERS_KEY: Final = "controller.quorum.voters"
CLUSTER_ID_KEY: Final = "quorate.bootstrap.cluster.id"
_MAX_NODE_ID: Final = 2**31 - 1


@attrs.frozen
class ListedVoter:
    """An entry of quorate.bootstrap.voters or controller.quorum.voters."""

    id: NodeId
    address: Address

    def with_directory(self, directory_id: uuid.UUID) -> InitialVoter:
        host, port = self.address.host, self.address.port
        return InitialVoter(id=self.id, host=host, port=port, directory_id=directory_id)

    def __str__(self) -> str:
        return f"{self.id}@{self.address}"


def parse_voters(entries: Iterable[str]) -> tuple[ListedVoter, ...]:
    """Parses entries of the form ID@HOST:PORT, and sorts them by id.

    Raises:
        ValueError: an entry is malformed, or repeats an id or an address.
    """
    voters: dict[int, ListedVoter] = {}
    addresses = set()
    for entry in entries:
        id_text, at, address_text = entry.strip().partition("@")
        if not (at and id_text.isdecimal() and int(id_text) <= _MAX_NODE_ID):
            raise ValueError(f"{entry!r} is not ID@HOST:PORT")
        voter = ListedVoter(NodeId(int(id_text)), parse_server(address_text))
        if is_wildcard(address_text.rpartition(":")[0].strip("[]")):
            raise ValueError(f"{entry!r} has a wildcard address, at which no other controller can reach it")
        if voter.id in voters:
            raise ValueError(f"controller {voter.id} is listed twice")
        if normalized(voter.address) in addresses:
            raise ValueError(f"the address {voter.address} is listed twice")
        voters[voter.id] = voter
        addresses.add(normalized(voter.address))
    return tuple(voters[node_id] for node_id in sorted(voters))


class State(enum.IntEnum):
    """The bootstrap state that a controller reports to its peers. The numbers are part of the protocol."""

    VETO = 0
    """The controller has no quorum to offer, but has evidence that the cluster is not new."""
    EMPTY = 1
    IN_QUORUM = 2
    """The controller has the log of a quorum, as a voter or as an observer."""
    KAFKA = 3
    """The peer is an Apache Kafka node."""


@attrs.frozen(kw_only=True)
class Report:
    """A controller's answer to a bootstrap query: its state, its identity and its quorum."""

    state: State
    node_id: int = -1
    directory_id: uuid.UUID = ZERO_UUID
    """For an empty controller, this is the id that its directory will get."""
    quorum_name: str = ""
    """The name of its quorum (`ids.quorum_name`). Without a quorum, it is the cluster id that it requires, if any."""
    listed_voters: tuple[ListedVoter, ...] = ()
    """Its list of voters, if the controller is still waiting."""
    initial_voters: tuple[InitialVoter, ...] = ()
    """The voters with which its quorum began, as long as its log starts with them."""
    reason: str = ""
    """The reason for a veto, as a phrase that follows the controller's name."""
    metadata_version: int = 0
    """The level that the controller would give a new cluster, or 0 if that is unknown."""
    begun_quorum: str = ""
    """The name of its quorum, if that has had a leader. It is taken from the ApiVersions response of the peer."""
    is_static_voter: bool = False
    """Whether the reason for its veto is that it belongs to a quorum with static voters."""


def running_report(
    meta: MetaProperties, history: VoterHistory, listener: str, first_level: int = 0
) -> Report:
    """Returns the report of a controller that has opened its log. `first_level` is the level of its format."""
    report = Report(
        state=State.IN_QUORUM,
        node_id=meta.node_id,
        directory_id=meta.directory_id,
        quorum_name=quorum_name(meta.cluster_id, meta.recovery_id),
        metadata_version=first_level,
    )
    if history.is_static:
        reason = (
            "is in a static quorum, which an empty voter rejoins once it has a leader "
            "(docs/static-quorums.md)"
        )
        return attrs.evolve(report, state=State.VETO, reason=reason, is_static_voter=True)
    if not history.sets:
        reason = f"is formatted for cluster {meta.cluster_id}, but has not found that cluster's voters"
        return attrs.evolve(report, state=State.VETO, reason=reason)
    offset, voters = history.sets[0]
    if offset >= 0:
        return report
    initial = []
    for node_id, key in sorted(voters.keys.items()):
        endpoint = voters.endpoint(node_id, listener)
        if endpoint is None or key.directory_id is None:
            return report
        listed = ListedVoter(node_id, Address(endpoint.host, endpoint.port))
        initial.append(listed.with_directory(key.directory_id))
    return attrs.evolve(report, initial_voters=tuple(initial))
