"""Finds out whether the cluster's metadata.version keeps older brokers from joining.

Such a broker exits at its first fetch or registration, with an error that does not name the cause. The active
controller remembers a rejected registration only for a short time, so the report on a cluster without brokers always
names the release that they need.
"""

from collections.abc import Iterator
from typing import Final

from quorate.admin.client.quorum_health import Implementation
from quorate.admin.client.replication import read_observations
from quorate.admin.client.session import Session
from quorate.admin.text.wording import node_names
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.records.features import (
    DEFAULT_METADATA_VERSION,
    METADATA_VERSION,
    METADATA_VERSIONS,
    describe_level,
    release_name,
)
from quorate.network.failures import Failure
from quorate.procedures.health.findings import Survey
from quorate.procedures.health.lost_users import voter_addresses
from quorate.server.observations import REFUSED_BROKERS, TOO_OLD

_PAGE: Final = "docs/troubleshooting.md#an-older-broker-cannot-join"


async def add_old_brokers(session: Session, survey: Survey) -> None:
    """Adds the brokers that were rejected as too old. It reads the level if there are such brokers, or none at all."""
    if survey.quorum is None or survey.diagnosis is None:
        return
    refused = await read_observations(session, survey.quorum, REFUSED_BROKERS)
    survey.old_brokers = {id for id, why in refused.items() if TOO_OLD in why}
    if survey.diagnosis.probes and not survey.old_brokers:
        return
    responses = await session.call_each(
        voter_addresses(survey.quorum, *Implementation), lambda _: API_VERSIONS
    )
    levels = [
        feature.max_version_level
        for response in responses.values()
        if not isinstance(response, Failure)
        for feature in response.finalized_features
        if feature.name == METADATA_VERSION and feature.max_version_level in METADATA_VERSIONS
    ]
    survey.metadata_version = max(levels, default=None)
    if survey.diagnosis.probes:
        survey.warnings.append(" ".join([*causes(survey), f"Upgrade Kafka there ({_PAGE})."]))


def causes(survey: Survey) -> Iterator[str]:
    """Yields the sentences that say which brokers are too old. It yields none if every supported release can join."""
    if survey.old_brokers:
        yield f"The controller has rejected {node_names('broker', survey.old_brokers)} as too old."
    if (level := survey.metadata_version) is not None and level > DEFAULT_METADATA_VERSION:
        yield f"At metadata.version {describe_level(level)}, brokers need Kafka {release_name(level)} or newer."


def remedy_without_brokers(survey: Survey) -> str:
    """Returns the remedy for a cluster in which no broker is registered."""
    usual = "start the brokers. If they are running, check their controller.quorum.bootstrap.servers"
    upgrade = (
        "upgrade Kafka on the brokers. Only if the cluster has never been used, you can instead create it again "
        f"with their release in quorate.bootstrap.release.version ({_PAGE})"
    )
    if survey.old_brokers:
        return upgrade
    return f"{usual}. If they are older, {upgrade}" if any(causes(survey)) else usual
