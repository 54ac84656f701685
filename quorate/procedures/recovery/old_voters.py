"""Probes the old voters' addresses before `storage recover` creates a new quorum, and refuses the recovery if one
of them may still be running.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import trio

from quorate.admin.client.quorum_view import IDENTITY_REQUEST
from quorate.admin.client.session import call_nodes
from quorate.cluster.node_client import ACCEPTED_CONNECTION, RequestOptions, failure_text
from quorate.disks.metadata_logs.salvage import (
    UNKNOWN_CLUSTER,
)
from quorate.ensemble.settings import NO_ENDPOINT
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import NodeId
from quorate.metadata.records import Voter
from quorate.network.addresses import Address
from quorate.network.connection import ClientSecurity, Failure, FailureKind
from quorate.procedures.recovery.recover import Choice
from quorate.procedures.recovery.sources import RecoverySource, most_up_to_date
from quorate.raft.core.voters import VoterSet

_PROBE_TIMEOUT_MS: Final = 2_000
"""Timeout of the check whether a voter responds."""


def check_no_voter_responds(choice: Choice, security: ClientSecurity) -> None:
    """Tries to reach every voter of these logs at its address.

    Raises:
        Refused: a voter of this cluster responds: there may be a quorum.
    """
    sources = choice.sources
    cluster_id = choice.info.meta.cluster_id
    addresses = voter_addresses(choice)
    request_options = RequestOptions(timeout_ms=_PROBE_TIMEOUT_MS, security=security)
    responses = trio.run(
        call_nodes,
        {node_id: (address, IDENTITY_REQUEST) for node_id, address in addresses.items()},
        request_options,
    )
    _check_no_kafka_controller(responses, addresses)
    check_no_unidentified_process(responses, addresses)
    alive = {
        node_id: response
        for node_id, response in responses.items()
        if failure_text(response) is None and cluster_id in (response.cluster_id, UNKNOWN_CLUSTER)
    }
    if not alive:
        return
    leaders = {response.controller_id for response in alive.values()} - {-1}
    role = "member" if most_up_to_date(sources).is_member else "controller"
    replace = (
        "by starting it with an empty dataDir"
        if role == "member"
        else "with `quorate quorum replace-controller`"
    )
    reasons = [f"{role} {node_id} at {addresses[node_id]} responds" for node_id in alive]
    reasons += [f"{role} {leader} is the leader: the quorum is working" for leader in sorted(leaders)]
    raise Refused(
        "A voter of this cluster is running.",
        where=", ".join(str(addresses[node_id]) for node_id in alive),
        why="\n".join(reasons),
        remedy="if you can start a majority of the voters, do so: nothing is lost, and you can replace a lost voter\n"
        f"{replace}. Otherwise stop all {role}s first",
    )


def _check_no_kafka_controller(responses: Mapping[NodeId, Any], addresses: Mapping[NodeId, Address]) -> None:
    """Refuses if a Kafka controller responds. Only those do not support the identity request."""
    running = [
        node_id
        for node_id, response in responses.items()
        if isinstance(response, Failure) and response.kind is FailureKind.UNSUPPORTED_VERSION
    ]
    if running:
        raise Refused(
            "An Apache Kafka controller is running at the address of a voter.",
            where=", ".join(str(addresses[node_id]) for node_id in running),
            why="it may still be a part of a quorum, and two quorums would then serve the cluster",
            remedy="if you can start a majority of the voters, do so: nothing is lost.\n"
            "Otherwise stop all controllers first",
        )


def check_no_unidentified_process(
    responses: Mapping[NodeId, Any], addresses: Mapping[NodeId, Address]
) -> None:
    """Raises `Refused` if a process accepted the connection, but did not identify itself."""
    unidentified = {
        node_id: response.text
        for node_id, response in responses.items()
        if isinstance(response, Failure) and response.kind in ACCEPTED_CONNECTION
    }
    if unidentified:
        raise Refused(
            "A process listens at the address of a voter of this cluster, and could not be identified.",
            where=", ".join(str(addresses[node_id]) for node_id in unidentified),
            why="\n".join(unidentified.values()),
            remedy="if its listener requires TLS or authentication, add --command-config. If it is a controller of\n"
            "this cluster, stop it first",
        )


def voter_addresses(choice: Choice) -> dict[NodeId, Address]:
    voters = voters_of(choice.sources)
    return choice.static_voters | {
        node_id: Address(endpoint.host, endpoint.port)
        for node_id in voters.ids
        if (endpoint := voters.endpoint(node_id)) is not None and endpoint != NO_ENDPOINT
    }


def voters_of(sources: Sequence[RecoverySource]) -> VoterSet:
    """Merges the voters of the readable, non-empty logs. For a repeated id, the highest-ranked log wins."""
    voters: dict[NodeId, Voter] = {}
    for source in sorted(
        (source for source in sources if source.may_be_chosen), key=lambda source: source.rank
    ):
        if source.info is not None:
            voters |= source.info.voters.voters
    return VoterSet.of(voters.values())
