"""Notices that this controller denies the requests of a Kafka voter (pure).

Such a controller still fetches, so the quorum looks healthy until the next election. Kafka cannot report the problem,
because a denial reaches it as UNKNOWN_SERVER_ERROR. Any client can send such a request, so the result is only reported:
it must never affect elections or readiness.
"""

from collections.abc import Callable, Collection, Iterator
from typing import Final

from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.findings import MixedFinding, denied_voters
from quorate.controller.state_machine import ControllerMachine
from quorate.controller.wording import one_line
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.protocol.raft import BeginQuorumEpochRequest, VoteRequest, VoteRequestPartitionData

_RECENT_MS: Final = 60_000


class DeniedVoters:
    """Remembers the last denial in the name of a Kafka voter, until that voter is authorized or leaves the quorum."""

    def __init__(
        self,
        config: ControllerConfig,
        machine: ControllerMachine,
        kafka_voters: Callable[[], Collection[int]] = tuple,
    ) -> None:
        self._config = config
        self._machine = machine
        self._kafka_voters = kafka_voters
        self._authorized: set[int] = set()
        self._last: tuple[int, str, str] | None = None
        """The voter id, the principal and the host of that request."""
        self._last_ms = 0

    def on_authorized(self, request: VoteRequest | BeginQuorumEpochRequest) -> None:
        self._authorized.update(set(self._senders(request)) & set(self._machine.node.voters.last.ids))

    def on_denied(self, request: object, principal: str, host: str) -> None:
        for voter_id in filter(self._may_be_denied, self._senders(request)):
            self._last = voter_id, principal, host
            self._last_ms = self._machine.node.now_ms()

    def is_blocking_votes(self) -> bool:
        """Tells whether commands should count this voter as failed. Otherwise, a denial only causes a warning."""
        if self._authorized or not any(self.findings()):
            return False
        return self._machine.node.now_ms() < self._last_ms + _RECENT_MS

    def findings(self) -> Iterator[MixedFinding]:
        authorizer = self._config.authorizer
        if self._last is None or authorizer is None:
            return
        voter_id, principal, host = self._last
        decision = authorizer.decide(
            self._machine.image, principal, host, Operation.CLUSTER_ACTION, Resource.CLUSTER, CLUSTER_NAME
        )
        if self._may_be_denied(voter_id) and voter_id in self._kafka_voters() and not decision.allowed:
            yield denied_voters(self._config.node_id, f"a Kafka voter, {one_line(principal)}")

    def _may_be_denied(self, voter_id: int) -> bool:
        return voter_id not in self._authorized and voter_id in self._machine.node.voters.last.ids

    def _senders(self, request: object) -> list[int]:
        """Returns the id of the sender of an election request, if that request names this voter's directory."""
        own = self._machine.node.voters.last.keys.get(self._config.node_id)
        if own is None or not isinstance(request, VoteRequest | BeginQuorumEpochRequest):
            return []
        return [
            partition.replica_id if isinstance(partition, VoteRequestPartitionData) else partition.leader_id
            for topic in request.topics[:1]
            for partition in topic.partitions[:1]
            if partition.voter_directory_id == own.directory_id
        ]
