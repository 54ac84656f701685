"""Warns in `quorum status` that automatic bootstrap (quorate.bootstrap.voters) may have created a second quorum, or
could create one with an outdated voter list or a configured cluster id (pure).

When all controllers lose their disks, they cannot tell that from a first start, and bootstrap a new quorum. The only
sign is that the old brokers keep fetching with the old cluster id. A misconfigured broker of another cluster does the
same, so this causes a warning and nothing else. The warning lasts until the quorum has brokers and is a day old.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from quorate.controller.config import KAFKA_IMAGE_CLUSTER_ID, ControllerConfig
from quorate.controller.findings import HealthProblem
from quorate.controller.wording import listed
from quorate.metadata.ids import is_quorum_of, split_quorum_name
from quorate.network.addresses import Address
from quorate.raft.bootstrap.reports import CLUSTER_ID_KEY, STATIC_VOTERS_KEY, VOTERS_KEY
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.initial_voters import normalized

NEW_QUORUM_MS: Final = 24 * 3_600_000
"""A quorum counts as new for this long, and also for as long as it has no brokers."""
FORGET_AFTER_MS: Final = 120_000
"""A rejected broker that was restarted exits after a minute, and its service manager may wait before the next start."""
MAX_BROKERS: Final = 100
_MAX_CLUSTERS_SHOWN: Final = 3
_MAX_ID_CHARACTERS: Final = 64
_RUNBOOK: Final = 'follow "If all controllers lose their disks" in docs/recovery-reference.md'


def omitted_voters_warning(controller_id: int, omitted_ids: Iterable[int]) -> str:
    return (
        f"{STATIC_VOTERS_KEY} of controller {controller_id} omits voter "
        f"{listed(sorted(omitted_ids))}. If the listed controllers lose their disks and are formatted again, they can "
        "create a second cluster beside this one. List all voters on every controller and Kafka broker, and restart "
        "them in turn."
    )


class BootstrapWarnings:
    """Detects signs and risks of an accidental second bootstrap.

    Followers track rejected fetches too, because a rejected broker tries every controller.
    """

    def __init__(self, config: ControllerConfig, cluster_id: str, *, is_recovered: bool) -> None:
        self._config = config
        self._cluster_id = cluster_id
        self._may_be_accidental = bool(config.bootstrap_voters) and not is_recovered
        self._last_fetch_ms: dict[tuple[str, int], int] = {}
        """The time of the last rejected fetch by cluster id and broker id, least recent first."""

    def on_rejected_fetch(self, broker_id: int, quorum_name: str | None, now_ms: int) -> None:
        if not self._may_be_accidental or broker_id < 0 or not quorum_name:
            return
        if is_quorum_of(quorum_name, self._cluster_id):
            return  # another recovery of this cluster
        key = split_quorum_name(quorum_name)[0][:_MAX_ID_CHARACTERS], broker_id
        self._last_fetch_ms.pop(key, None)
        self._last_fetch_ms[key] = now_ms
        if len(self._last_fetch_ms) > MAX_BROKERS:
            del self._last_fetch_ms[next(iter(self._last_fetch_ms))]

    def outdated_voter_list_findings(self, voters: VoterSet) -> Iterator[HealthProblem]:
        """Warns if this controller, on an empty disk, could create a quorum without asking a majority of `voters`,
        or if its controller.quorum.voters omits any of them.
        """
        config = self._config
        if config.static_voters and (
            omitted := set(voters.ids) - {voter.id for voter in config.static_voters}
        ):
            yield HealthProblem("outdated static voters", omitted_voters_warning(config.node_id, omitted))
        listed_ids = {voter.id for voter in config.bootstrap_voters}
        only_joins = config.cluster_id and not config.bootstrap_cluster_id
        if config.node_id not in listed_ids or only_joins:
            return
        servers = set(map(normalized, config.bootstrap_servers))
        unlisted_ids = [
            voter_id
            for voter_id in voters.ids
            if voter_id not in listed_ids
            and (endpoint := voters.endpoint(voter_id, config.controller_listener_names[0]))
            and normalized(Address(endpoint.host, endpoint.port)) not in servers
        ]
        if unlisted_ids and len(voters) - len(unlisted_ids) < voters.majority:
            yield HealthProblem(
                "outdated bootstrap voters",
                f"{VOTERS_KEY} of controller {config.node_id} lacks voter {listed(unlisted_ids)}. If the listed "
                "controllers lose their disks, they create a second cluster beside this one. List all voters or "
                "remove the setting, and restart the controller (docs/bootstrapping.md).",
            )

    def findings(self, now_ms: int, *, log_age_ms: int, has_brokers: bool) -> Iterator[HealthProblem]:
        if self._config.bootstrap_voters and self._config.bootstrap_cluster_id:
            yield HealthProblem(
                "configured cluster id",
                f"Controller {self._config.node_id} can still bootstrap a quorum with a configured cluster id. If all "
                "controllers lose their disks, brokers may follow a new, empty quorum and lose their topics. Once the "
                f"quorum has formed, remove {CLUSTER_ID_KEY} or {VOTERS_KEY}, and restart the controllers in turn "
                "(docs/bootstrapping.md).",
            )
        elif self._would_repeat_default_id():
            yield HealthProblem(
                "configured cluster id",
                f"Controller {self._config.node_id} can still bootstrap a quorum with the default id of Kafka's image. "
                "If all controllers lose their disks, brokers may follow a new, empty quorum and lose their topics. "
                f"Set CLUSTER_ID={self._cluster_id} and BOOTSTRAP_QUORUM=false, and restart the controllers in turn "
                "(docs/containers.md).",
            )
        if has_brokers and log_age_ms >= NEW_QUORUM_MS:
            return
        brokers: dict[str, list[int]] = {}
        for (cluster_id, broker_id), fetched_ms in sorted(self._last_fetch_ms.items()):
            if now_ms < fetched_ms + FORGET_AFTER_MS:
                brokers.setdefault(cluster_id, []).append(broker_id)
        for cluster_id in sorted(brokers, key=lambda id: -len(brokers[id]))[:_MAX_CLUSTERS_SHOWN]:
            yield HealthProblem(
                ("brokers of another cluster", cluster_id),
                f"This quorum is new and has the cluster id {self._cluster_id}, so it rejects the fetches of broker "
                f"{listed(brokers[cluster_id])} of cluster {cluster_id!a}. {self._advice(cluster_id)}",
            )

    def _would_repeat_default_id(self) -> bool:
        config = self._config
        may_create = bool(config.bootstrap_voters) and not config.cluster_id and not config.migration_enabled
        return may_create and config.default_cluster_id == self._cluster_id

    def _advice(self, rejected_id: str) -> str:
        recovery = f"do not format or restart any broker, and {_RUNBOOK}"
        if rejected_id == KAFKA_IMAGE_CLUSTER_ID:
            return (
                "That is the default id of Kafka's container image, so CLUSTER_ID is probably not set. If those "
                f"brokers have served before, {recovery}. Only if they have never served: recreate them with "
                f"CLUSTER_ID={self._cluster_id} and empty volumes."
            )
        return (
            f"If that was this cluster's id, all controllers lost their disks and bootstrapped again: {recovery}. "
            "Otherwise correct those brokers' cluster id or bootstrap servers."
        )
