"""Notices that this controller denies the requests of Apache Kafka's voters (pure).

Such a controller still fetches, so the quorum looks healthy. But it can neither vote nor lead, and that would show only
when the next leader dies. Kafka's nodes cannot report it, because they get UNKNOWN_SERVER_ERROR for a denial.
"""

from collections.abc import Iterator

from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.findings import MixedFinding, denied_voters
from quorate.controller.state_machine import ControllerMachine
from quorate.controller.wording import one_line
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.network.call import Call
from quorate.metadata.protocol.raft import BeginQuorumEpochRequest, VoteRequest


class DeniedVoters:
    """Remembers the last voter of Kafka that was denied, until an ACL admits it or this process ends."""

    def __init__(self, config: ControllerConfig, machine: ControllerMachine) -> None:
        self._config = config
        self._machine = machine
        self._last: tuple[str, str] | None = None
        """It has the principal and the host of that voter."""

    def on_denied(self, call: Call) -> None:
        """Takes a request that was denied. It counts only if it names the directory of the voter with this node's id,
        so that a client without any rights cannot raise the alarm."""
        request = call.request
        if call.own_tags or not isinstance(request, VoteRequest | BeginQuorumEpochRequest):
            return
        voter = self._machine.node.voters.last.keys.get(self._config.node_id)
        named = [
            partition.voter_directory_id for topic in request.topics[:1] for partition in topic.partitions[:1]
        ]
        if voter is not None and named == [voter.directory_id]:
            self._last = call.principal, call.client_host

    def findings(self) -> Iterator[MixedFinding]:
        authorizer = self._config.authorizer
        if self._last is None or authorizer is None:
            return
        principal, host = self._last
        decision = authorizer.decide(
            self._machine.image, principal, host, Operation.CLUSTER_ACTION, Resource.CLUSTER, CLUSTER_NAME
        )
        if not decision.allowed:
            yield denied_voters(self._config.node_id, f"a voter of Kafka, {one_line(principal)}")
