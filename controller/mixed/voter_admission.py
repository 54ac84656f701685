"""Decides whether an Apache Kafka controller may become a voter now (pure).

Raft adds a voter some time after the request, once it has fetched that node's API versions. The quorum counts as
mixed from the request on. Otherwise an incremental job could begin in between, which the new voter would not finish
as the leader.
"""

from collections.abc import Collection
from typing import Final

from quorate.controller.engine.active import ActiveController
from quorate.controller.handlers.eligible_leaders import (
    NO_MIN_ISR,
    NO_MIN_ISR_RISK,
    STORE_MIN_ISR,
    lacks_min_isr,
)
from quorate.controller.handlers.migration_guard import is_handed_back, is_migrating
from quorate.controller.wording import listed
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest
from quorate.metadata.records.features import RETURNING_TO_KAFKA
from quorate.server.voter_kinds import is_returning_to_kafka

_SHORTEST_WAIT_MS: Final = 30_000
"""A request counts for at least this long, so that no new job begins before a refused client has asked again."""


def kafka_voter_obstacle(image: MetadataImage, *, is_recovered: bool = False) -> str | None:
    """Returns why Kafka controllers could not replay this log or lead this cluster, or None."""
    if image.recoveries or is_recovered:
        return (
            "this quorum was recovered or restored, and Kafka does not know the recovery id of its log. "
            "`quorate storage export-kraft` converts the log for Kafka"
        )
    if is_migrating(image) or is_handed_back(image):
        return "the migration from ZooKeeper is not finalized"
    lightweight = sorted(broker.id for broker in image.cluster.brokers.values() if broker.is_lightweight)
    if lightweight:
        return (
            f"broker {listed(lightweight)} is lightweight, and cannot follow a Kafka leader. Stop it, and run "
            "`quorate brokers unregister`"
        )
    if lacks_min_isr(image):
        return f"{NO_MIN_ISR}, so {NO_MIN_ISR_RISK}. First {STORE_MIN_ISR}"
    return None


def is_hand_back(request: object) -> bool:
    """Tells whether this is the registration with which `storage hand-back` announces a Kafka voter."""
    return isinstance(request, ControllerRegistrationRequest) and any(
        feature.name == RETURNING_TO_KAFKA for feature in request.features
    )


class VoterAdmission:
    """Tracks the AddRaftVoter requests at this leader, and rejects Kafka controllers that cannot become voters now."""

    def __init__(self, active: ActiveController) -> None:
        self._active = active
        self._asked_until_ms: dict[ReplicaKey, int] = {}
        self._unchecked: set[ReplicaKey] = set()
        """Replicas that had not fetched in Kafka's record format when their request was admitted. They may still
        run Kafka.
        """

    def on_request(
        self, voter: ReplicaKey, timeout_ms: int, kafka_replicas: Collection[ReplicaKey], now_ms: int
    ) -> RequestRejected | None:
        """Returns the rejection of a request to add this voter, or None if Raft may handle it."""
        self._asked_until_ms = {
            key: end_ms for key, end_ms in self._asked_until_ms.items() if end_ms > now_ms
        }
        self._unchecked.intersection_update(self._asked_until_ms)
        self._unchecked.discard(voter)
        if voter not in kafka_replicas:
            self._unchecked.add(voter)
        rejection = self._rejection(voter) if voter in kafka_replicas else None
        if rejection is None or rejection.code is ErrorCode.request_timed_out:
            end_ms = now_ms + max(timeout_ms, _SHORTEST_WAIT_MS)
            self._asked_until_ms[voter] = max(end_ms, self._asked_until_ms.get(voter, end_ms))
        else:
            self._asked_until_ms.pop(voter, None)
        return rejection

    def on_kafka_format_fetch(self, replica: ReplicaKey, now_ms: int) -> str | None:
        """Returns why this replica must not fetch now, or None. Raft adds no replica that has not fetched."""
        if replica not in self._unchecked:
            return None
        rejection = self._rejection(replica) if now_ms < self._asked_until_ms[replica] else None
        if rejection is None:
            self._unchecked.remove(replica)
            return None
        return rejection.message

    def on_hand_back(self, request: ControllerRegistrationRequest) -> RequestRejected | None:
        """Returns the rejection of the registration that `storage hand-back` sends twice, or None.

        The first makes the quorum mixed, so no further job begins. The second is accepted when no job is left.
        """
        image, voter_id = self._active.newest_image, NodeId(request.controller_id)
        supported = {feature.name: feature.max_supported_version for feature in request.features}
        for feature, level in sorted(image.features.levels.items()):
            if level > supported.get(feature, 0):
                why = f"That Kafka release does not support {feature} {level}."
                return RequestRejected(ErrorCode.invalid_request, why)
        if is_returning_to_kafka(image.cluster, voter_id) or kafka_voter_obstacle(image) is not None:
            return self._rejection(ReplicaKey(voter_id))
        return None

    def joining(self, kafka_replicas: Collection[ReplicaKey], now_ms: int) -> frozenset[NodeId]:
        """Returns the Kafka controllers that Raft may add at any moment."""
        requested = [key for key, end_ms in self._asked_until_ms.items() if now_ms < end_ms]
        return frozenset(
            [key.id for key in requested if key in kafka_replicas and key not in self._unchecked]
        )

    def _rejection(self, voter: ReplicaKey) -> RequestRejected | None:
        obstacle = kafka_voter_obstacle(self._active.newest_image)
        if obstacle is not None:
            why = f"Controller {voter.id} runs Apache Kafka, and cannot become a voter: {obstacle}."
            return RequestRejected(ErrorCode.invalid_request, why)
        if self._active.active_epoch is None or self._active.has_jobs:
            why = (
                f"Controller {voter.id} runs Apache Kafka, and would not finish the changes of partitions that this "
                "leader is still making; nothing was changed. Try again."
            )
            return RequestRejected(ErrorCode.request_timed_out, why)
        return None
