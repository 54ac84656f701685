"""Finds out whether the cluster's metadata.version keeps older brokers from joining.

Such a broker fails with an error that does not name the cause. The active controller remembers a rejected registration
only for a short time, so the report on a cluster without brokers always names the release that they need. Once a newer
broker has registered, an older one cannot read that record, and exits before it registers. Its only trace is then an
observer that has stopped fetching. A decommissioned broker leaves the same trace, so the controller names those.
"""

from collections.abc import Iterator
from typing import Final

from quorate.admin.client.cluster_values import Fact
from quorate.admin.client.quorum_health import Implementation, ReplicaState
from quorate.admin.client.replication import read_observations
from quorate.admin.client.running_brokers import observer_ids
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
from quorate.server import sentences_of_0_10
from quorate.server.observations import OLD_BROKERS, REFUSED_BROKERS, UNREGISTERED_BROKERS

_PAGE: Final = "docs/troubleshooting.md#an-older-broker-cannot-join"


async def add_old_brokers(session: Session, survey: Survey) -> None:
    """Adds the brokers that were rejected as too old. It reads the level only if that may explain something."""
    if survey.quorum is None or survey.diagnosis is None:
        return
    too_old = await read_observations(session, survey.quorum, OLD_BROKERS)
    if too_old is None:
        rejections = await read_observations(session, survey.quorum, REFUSED_BROKERS)
        too_old = sentences_of_0_10.old_brokers_in(rejections)
    survey.old_brokers = {*too_old}
    stopped = _stopped_before_registering(survey) - survey.old_brokers
    if stopped:
        unregistered = await read_observations(session, survey.quorum, UNREGISTERED_BROKERS)
        stopped.difference_update(unregistered or ())
    if survey.diagnosis.probes and not survey.old_brokers and not stopped:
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
    if survey.diagnosis.probes and survey.old_brokers:
        survey.warnings.append(" ".join([*causes(survey), f"Upgrade Kafka there ({_PAGE})."]))
    if survey.diagnosis.probes and stopped and (needed := _needed_release(survey)):
        survey.warnings.append(
            f"No broker is registered as {node_names('node', stopped)}, which has stopped fetching the metadata. "
            f"{needed} If an older broker has that id, upgrade it ({_PAGE}). If you have just decommissioned it, "
            "ignore this."
        )


def _stopped_before_registering(survey: Survey) -> set[int]:
    """Returns the observers that have stopped fetching, and are not registered. The leader lists them for minutes."""
    if survey.quorum is None or survey.diagnosis is None or Fact.BROKERS in survey.unchecked:
        return set()
    running = {
        replica.id for replica in survey.quorum.replicas if replica.state is not ReplicaState.NOT_FETCHING
    }
    return {
        id for id in observer_ids(survey.quorum) if id not in running and id not in survey.diagnosis.probes
    }


def _needed_release(survey: Survey) -> str | None:
    if (level := survey.metadata_version) is None or level <= DEFAULT_METADATA_VERSION:
        return None
    return f"At metadata.version {describe_level(level)}, brokers need Kafka {release_name(level)} or newer."


def causes(survey: Survey) -> Iterator[str]:
    """Yields the sentences that say which brokers are too old. It yields none if every supported release can join."""
    if survey.old_brokers:
        yield f"The controller has rejected {node_names('broker', survey.old_brokers)} as too old."
    if needed := _needed_release(survey):
        yield needed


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
