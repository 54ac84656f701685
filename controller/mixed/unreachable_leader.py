"""Hands the leadership of a mixed quorum over if no broker can reach this controller (shell).

A wrong `super.users`, truststore or firewall rule on this one node may admit the other voters and keep the brokers out.
As their leader it would fence them all. A voter of Apache Kafka is known to work with them, so it gets the chance.
"""

from typing import Final

import structlog
import trio

from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.ids import NodeId
from quorate.metadata.server.voter_kinds import VoterKind, voter_kinds

_CHECKS_PER_SESSION: Final = 12
_SESSIONS_BETWEEN_HAND_OVERS: Final = 3
"""If all brokers are dead, two voters of Quorate must not pass the leadership back and forth for ever."""
_REASON: Final = "no broker has reached it since it became active, and it would fence them all"

_log = structlog.get_logger("controller")


async def hand_over_if_unreachable(
    machine: ControllerMachine, node_id: NodeId, session_timeout_ms: int
) -> None:
    """Runs until cancelled."""
    session_s = session_timeout_ms / 1000
    while True:
        await trio.sleep(session_s / _CHECKS_PER_SESSION)
        if _is_about_to_fence_all(machine, session_timeout_ms) and _is_followed_by_kafka(machine, node_id):
            _log.error(
                f"this controller gives up the leadership: {_REASON}",
                what_to_do="if the brokers run, compare this node's super.users, TLS and SASL settings and firewall "
                "rules with those of Kafka's controllers",
            )
            machine.node.resign(machine.node.leader.epoch, _REASON)
            await trio.sleep(session_s * _SESSIONS_BETWEEN_HAND_OVERS)


def _is_about_to_fence_all(machine: ControllerMachine, session_timeout_ms: int) -> bool:
    sessions = machine.active.sessions
    if sessions is None or sessions.has_heard_any_broker():
        return False
    expiry_ms = sessions.next_expiry_ms()
    return expiry_ms is not None and expiry_ms - machine.node.now_ms() <= session_timeout_ms // 3


def _is_followed_by_kafka(machine: ControllerMachine, node_id: NodeId) -> bool:
    fetchers = machine.fetchers()
    kinds = voter_kinds(node_id, machine.node.voters.last, machine.image.cluster, fetchers)
    return any(kinds.get(replica.id) is VoterKind.KAFKA for replica in fetchers.in_any_form)
