"""Finds the SCRAM users that a broker has lost. A bug in Kafka drops other users when it replays a user's deletion."""

import contextlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.quorum_health import Implementation, QuorumView
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import Session
from quorate.admin.text.wording import first_names, node_names
from quorate.cluster.node_client import call_node
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.protocol.credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
    UserName,
)
from quorate.network.addresses import Address, parse_server
from quorate.network.failures import Failure
from quorate.network.security.client_authentication import ClientAuthenticator

REMEDY: Final = (
    "restart no further broker, because a bug in Kafka can make it lose them too. Create each deleted user again with "
    "a random password, and then set the passwords of the lost users again "
    "(docs/troubleshooting.md#a-broker-has-lost-scram-users)"
)
_ALL_USERS: Final = DescribeUserScramCredentialsRequest(users=None)
_SETTLING_S: Final = 2.0
"""The time in which a broker applies a change of the users."""

_Credentials = set[tuple[str, int]]
"""Users and their mechanisms."""


@attrs.frozen
class UserCheck:
    """The result of comparing the brokers' users with the cluster's."""

    lost: set[tuple[int, str]]
    """Each broker that lacks a user, with that user."""
    unlisted: Mapping[int, str]
    """Why a broker did not list its users, although the cluster has some."""
    denied: set[int]
    """The brokers that do not let this principal list them."""


def lost_text(lost: set[tuple[int, str]]) -> str:
    brokers = node_names("broker", {id for id, _ in lost})
    return f"SCRAM users of the cluster are unknown to {brokers}: {first_names(sorted({user for _, user in lost}))}."


def rejected_user(session: Session, failure: Failure | None) -> str | None:
    """Returns this client's own SCRAM user if a broker has rejected it. Such a broker cannot be asked for its users."""
    security = session.broker_security
    user = security.scram_user if isinstance(security, ClientAuthenticator) else None
    return user if failure and failure.rejected_user == user else None


def accepts_broker_settings(session: Session, responding: Iterable[Address]) -> bool:
    """Tells whether one of these brokers was reached with the brokers' settings. Otherwise those may be wrong."""
    sides = session.sides
    return any(
        sides is None or sides.security_at(address) is session.broker_security for address in responding
    )


def voter_addresses(quorum: QuorumView | None, *kinds: Implementation) -> dict[int, Address]:
    """Returns the voters of these kinds that this client reaches, the leader first."""
    return {
        voter.id: parse_server(voter.address)
        for voter in sorted(quorum.voters if quorum else (), key=lambda voter: not voter.leads)
        if voter.kind in kinds and voter.id is not None and voter.address
    }


async def check_users(
    reader: ClusterReader, quorum: QuorumView | None, brokers: Mapping[int, Address]
) -> UserCheck:
    """Compares these brokers' users with the cluster's or, without its metadata, with each other's."""
    missing, responses = await _missing(reader, quorum, brokers)
    if missing:
        await trio.sleep(_SETTLING_S)
        reader.expire_log()
        still_missing, responses = await _missing(reader, quorum, brokers)
        missing &= still_missing
    return UserCheck(
        lost={(id, user) for id, user, _ in missing},
        unlisted={id: response.text for id, response in responses.items() if isinstance(response, Failure)},
        denied={
            id
            for id, response in responses.items()
            if not isinstance(response, Failure) and response.error_code is not ErrorCode.none
        },
    )


async def absent_users(reader: ClusterReader, names: Sequence[str]) -> list[str] | None:
    """Returns those of these users that the cluster does not have, or None if this client cannot tell.

    A broker that does not know a user may have lost it, or may lag. So the cluster's metadata decides or, without it,
    the answers of at least two brokers.
    """
    request = DescribeUserScramCredentialsRequest(users=tuple(UserName(name=name) for name in names))
    with contextlib.suppress(Refused, RequestRejected):  # a Kafka controller does not describe users
        known = _credentials(await reader.session.read(request))
        if known is None:
            return None
        if not _without(names, known):
            return []
    quorum = None
    with contextlib.suppress(ExplainedError):
        quorum = await reader.quorum()
    if (stored := await _stored_credentials(reader, quorum)) is not None:
        return _without(names, stored)
    responses = await reader.session.call_each(await reader.unfenced_addresses(), lambda _: request)
    answers = [users for response in responses.values() if (users := _credentials(response)) is not None]
    absent = _without(names, _Credentials().union(*answers))
    return None if absent and len(answers) < 2 else absent


def _without(names: Sequence[str], credentials: _Credentials) -> list[str]:
    users = {user for user, _ in credentials}
    return [name for name in names if name not in users]


async def _missing(
    reader: ClusterReader, quorum: QuorumView | None, brokers: Mapping[int, Address]
) -> tuple[set[tuple[int, str, int]], Mapping[int, DescribeUserScramCredentialsResponse | Failure]]:
    """Returns each broker, user and mechanism that is missing, and the responses if there may be users to lose."""
    stored = await _stored_credentials(reader, quorum)
    if stored == set():
        return set(), {}
    responses = await reader.session.call_each(brokers, lambda _: _ALL_USERS)
    known = {id: users for id, response in responses.items() if (users := _credentials(response)) is not None}
    if stored is None and known:
        stored = _Credentials().union(*known.values())
    missing = {(id, *credential) for id, users in known.items() for credential in (stored or set()) - users}
    return missing, {} if stored == set() else responses


async def _stored_credentials(reader: ClusterReader, quorum: QuorumView | None) -> _Credentials | None:
    """Asks a Quorate voter, or else reads the log. A Kafka controller can lose users just like a broker."""
    for address in voter_addresses(quorum, Implementation.QUORATE).values():
        return _credentials(await call_node(address, _ALL_USERS, reader.session.request_options))
    if quorum and quorum.leader_id in voter_addresses(quorum, Implementation.KAFKA):
        with contextlib.suppress(ExplainedError):
            stored = (await reader.image()).credentials
            return {(user, mechanism) for user in stored.users() for mechanism in stored.mechanisms_of(user)}
    return None


def _credentials(response: DescribeUserScramCredentialsResponse | Failure) -> _Credentials | None:
    if isinstance(response, Failure) or response.error_code is not ErrorCode.none:
        return None
    return {(result.user, info.mechanism) for result in response.results for info in result.credential_infos}
