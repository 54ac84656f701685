"""Finds what harms no partition yet: SCRAM users that a broker has lost, a forgotten throttle, and eligible leader
replicas that are off. What this principal may not read is left out.
"""

import contextlib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

import trio

from quorate.admin.client.configs import node_configs_request
from quorate.admin.client.node_state import BrokerProbe, serving_addresses
from quorate.admin.client.quorum_health import Implementation, QuorumView
from quorate.admin.client.session import Session
from quorate.admin.text.wording import node_names
from quorate.cli.commands.cluster.survey import Survey
from quorate.cluster.node_client import API_VERSIONS, call_node
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.explained import ExplainedError
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.configs import DescribeConfigsResponse
from quorate.metadata.protocol.credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION, parse_metadata_version
from quorate.network.addresses import Address, parse_server
from quorate.network.failures import Failure
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.procedures.replicas.throttle import RATES, dynamic_rates

_ALL_USERS: Final = DescribeUserScramCredentialsRequest(users=None)
_SETTLING_S: Final = 2.0
"""The time in which a broker applies a change of the users."""
_ELR_SUPPORT: Final = {ELR_VERSION: 1, METADATA_VERSION: parse_metadata_version("4.1")}
"""The levels that a node must support. Kafka 4.0 has the feature only as a preview."""
_ELR_OFF: Final = (
    "Eligible leader replicas are off, although the nodes support them. They keep acks=all messages when the last "
    "in-sync replica crashes (docs/operations.md#eligible-leader-replicas-and-mininsyncreplicas)."
)

_Credentials = set[tuple[str, int]]
"""Users and their mechanisms."""


async def add_risks(session: Session, survey: Survey) -> None:
    """Adds the lost users and the warnings to the survey of a cluster with a quorum."""
    if survey.quorum is None or survey.diagnosis is None:
        return
    if not (brokers := serving_addresses(survey.diagnosis.probes)):
        return
    if lost := await _lost_credentials(session, survey, survey.quorum, brokers):
        await trio.sleep(_SETTLING_S)
        survey.logged = None
        lost &= await _lost_credentials(session, survey, survey.quorum, brokers)
    survey.lost_users = {(id, user) for id, user, _ in lost} | _rejections(session, survey.diagnosis.probes)
    if survey.moves == 0:
        responses = await session.call_each(brokers, lambda id: node_configs_request(id, *RATES))
        survey.warnings += _throttle_warnings(responses)
    if len(brokers) == len(survey.diagnosis.probes):
        nodes = {**_voter_addresses(survey.quorum, *Implementation), **brokers}
        versions = await session.call_each(nodes, lambda _: API_VERSIONS)
        if all(map(_could_enable_elr, versions.values())):
            survey.warnings.append(_ELR_OFF)


def _rejections(session: Session, probes: Mapping[int, BrokerProbe]) -> set[tuple[int, str]]:
    """Returns the brokers that reject this client's own SCRAM user, and so cannot be asked. Others accept that user."""
    user = session.security.scram_user if isinstance(session.security, ClientAuthenticator) else None
    return {
        (id, user)
        for id, probe in probes.items()
        if user
        and not probe.is_fenced
        and probe.failure
        and f"rejected the user {user}" in probe.failure.text
    }


def _voter_addresses(quorum: QuorumView, *kinds: Implementation) -> dict[int, Address]:
    """Returns the voters of these kinds that this client reaches, the leader first."""
    return {
        voter.id: parse_server(voter.address)
        for voter in sorted(quorum.voters, key=lambda voter: not voter.leads)
        if voter.kind in kinds and voter.id is not None and voter.address
    }


async def _lost_credentials(
    session: Session, survey: Survey, quorum: QuorumView, brokers: Mapping[int, Address]
) -> set[tuple[int, str, int]]:
    """Returns each broker, user and mechanism that is missing. Without the metadata, it compares the brokers."""
    stored = await _stored_credentials(session, survey, quorum)
    responses = await session.call_each(brokers, lambda _: _ALL_USERS)
    known = {id: users for id, response in responses.items() if (users := _credentials(response)) is not None}
    if stored is None:
        stored = _Credentials().union(*known.values())
    for id, response in responses.items():
        if stored and isinstance(response, Failure):
            survey.unchecked["users"] = f"broker {id} did not list them: {response.text}"
    return {(id, *credential) for id, users in known.items() for credential in stored - users}


async def _stored_credentials(session: Session, survey: Survey, quorum: QuorumView) -> _Credentials | None:
    """Asks a Quorate voter, or else reads the log. A Kafka controller can lose users just like a broker."""
    for address in _voter_addresses(quorum, Implementation.QUORATE).values():
        return _credentials(await call_node(address, _ALL_USERS, session.request_options))
    if survey.logged is None and quorum.leader_id in _voter_addresses(quorum, Implementation.KAFKA):
        from quorate.admin.client.live_image import committed_image  # a slow import

        with contextlib.suppress(ExplainedError):
            survey.logged = await committed_image(session)
    if survey.logged is None:
        return None
    stored = survey.logged.credentials
    return {(user, mechanism) for user in stored.users() for mechanism in stored.mechanisms_of(user)}


def _credentials(response: DescribeUserScramCredentialsResponse | Failure) -> _Credentials | None:
    if isinstance(response, Failure) or response.error_code is not ErrorCode.none:
        return None
    return {(result.user, info.mechanism) for result in response.results for info in result.credential_infos}


def _throttle_warnings(responses: Mapping[int, DescribeConfigsResponse | Failure]) -> Iterator[str]:
    """Yields a warning for the brokers' own rates, and one for a cluster-wide rate."""
    brokers_by_source: defaultdict[int, set[int]] = defaultdict(set)
    for id, response in responses.items():
        for result in () if isinstance(response, Failure) else response.results:
            for config in dynamic_rates(result).values():
                brokers_by_source[config.config_source].add(id)
    for source, ids in sorted(brokers_by_source.items()):
        owner = f"--broker {min(ids)}" if source == ConfigSource.DYNAMIC_BROKER else "--broker-defaults"
        yield (
            f"A replication throttle is set on {node_names('broker', ids)}, but no replica is being moved. It can keep "
            f"followers from catching up. Remove it, as with `quorate configs alter {owner} "
            f"--delete-config {','.join(RATES)}`."
        )


def _could_enable_elr(response: ApiVersionsResponse | Failure) -> bool:
    if isinstance(response, Failure):
        return False
    supported = {feature.name: feature.max_version for feature in response.supported_features}
    finalized = {feature.name: feature.max_version_level for feature in response.finalized_features}
    is_supported = all(supported.get(name, 0) >= level for name, level in _ELR_SUPPORT.items())
    return is_supported and METADATA_VERSION in finalized and not finalized.get(ELR_VERSION)
