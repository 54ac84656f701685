"""A simulated operator who adds, removes and replaces voters.

Some requests go to a follower or overlap another change. No request can leave the quorum without a majority
of intact disks.
"""

import random
from collections import Counter
from collections.abc import Sequence
from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.raft.core.messages import (
    AddVoterRequest,
    AddVoterResponse,
    RemoveVoterRequest,
    RemoveVoterResponse,
    Request,
    Response,
)
from quorate.sim.members import Members, VoterChange
from quorate.sim.network import FIRST_PORT, LISTENER, Network
from quorate.sim.node import SimNode
from quorate.sim.trace import Trace

MAX_VOTERS: Final = 6
MAX_PENDING: Final = 2


class VoterChanges:
    """Sends random AddVoter and RemoveVoter requests."""

    def __init__(
        self,
        members: Members,
        nodes: Sequence[SimNode],
        *,
        network: Network,
        trace: Trace,
        marks: Counter[str],
        rng: random.Random,
    ) -> None:
        self._members, self._network, self._trace = members, network, trace
        self._marks, self._rng = marks, rng
        self._nodes = [node for node in nodes if node.config.durable]
        """A broker never votes."""

    def ask(self) -> None:
        pending = len(self._members.pending())
        if pending >= MAX_PENDING or (pending and self._rng.random() < 0.7):
            return
        target, change = self._pick_target(), self._change()
        if target is None or change is None:
            return
        key, joins = change
        requested = VoterChange(key, joins, target, target.incarnation)
        if not self._members.can_request(requested, self._nodes):
            return
        self._members.requests.append(requested)
        self._trace.line(target.name, f"is asked to {'add' if joins else 'remove'} voter {key}")
        self._network.ask(
            target, self._request(requested), lambda response: self._on_response(requested, response)
        )

    def _pick_target(self) -> SimNode | None:
        """Picks a running node, usually a current or deposed leader."""
        up = [node for node in self._nodes if node.up]
        leaders = [node for node in up if node.core.leads]
        if leaders and self._rng.random() < 0.9:
            return self._rng.choice(leaders)
        return self._rng.choice(up) if up else None

    def _change(self) -> tuple[ReplicaKey, bool] | None:
        voters = sorted(self._members.voters, key=lambda key: (key.id, str(key.directory_id)))
        lost = [key for key in voters if key in self._members.lost]
        if lost and self._rng.random() < 0.7:
            return self._rng.choice(lost), False
        voter_ids = {key.id for key in voters}
        spares = [node.key for node in self._nodes if node.id not in voter_ids]
        if spares and len(voters) < MAX_VOTERS and self._rng.random() < (0.8 if len(voters) < 3 else 0.5):
            return self._rng.choice(spares), True
        return (self._rng.choice(voters), False) if len(voters) > 1 else None

    def _request(self, requested: VoterChange) -> Request:
        timeout_ms = self._rng.choice([0, 500, 5000])
        if not requested.joins:
            return RemoveVoterRequest(voter=requested.key, timeout_ms=timeout_ms)
        return AddVoterRequest(
            voter=requested.key,
            endpoints=(Endpoint(LISTENER, "host", FIRST_PORT + requested.key.id),),
            timeout_ms=timeout_ms,
            ack_when_committed=self._rng.random() < 0.8,
        )

    def _on_response(self, requested: VoterChange, response: Response) -> None:
        if requested in self._members.requests:
            self._members.requests.remove(requested)
        if isinstance(response, AddVoterResponse | RemoveVoterResponse):
            succeeded = response.error is ErrorCode.none
            self._marks[f"change of voters {'granted' if succeeded else 'refused'}"] += 1
            self._trace.line(
                requested.node.name,
                f"responds for {requested.key}: {response.message or response.error.name}",
            )
