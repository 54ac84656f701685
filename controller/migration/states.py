"""The states of the migration driver and their transitions (pure). KIP-866 defines them, except for those of orders and
rollback.

Every controller has a driver; only that of the active controller acts. A loss of leadership leads from every state to
INACTIVE.

Two of Kafka's states are missing: UNINITIALIZED (a driver needs no setup), and KRAFT_CONTROLLER_TO_BROKER_COMM (a
broker in ZooKeeper mode gets no list of all partitions: it finds out the active controller and sends its requests
there).
"""

import enum
from collections.abc import Mapping
from typing import Final

from quorate.metadata.errors import check


class DriverState(enum.StrEnum):
    """The state of a driver."""

    INACTIVE = "INACTIVE"
    """Another controller is active, or there is nothing to migrate."""
    WAIT_FOR_CONTROLLER_QUORUM = "WAIT_FOR_CONTROLLER_QUORUM"
    """Every voter must have registered as ready."""
    WAIT_FOR_BROKERS = "WAIT_FOR_BROKERS"
    """Every broker of ZooKeeper must have registered with the quorum."""
    WAIT_FOR_ORDER = "WAIT_FOR_ORDER"
    """Everything is ready. The copy starts with `quorate migrate run`."""
    CHECK_TREE = "CHECK_TREE"
    """Reading all znodes while the brokers' own controller is still active, to find what cannot be copied."""
    BECOME_CONTROLLER = "BECOME_CONTROLLER"
    """Claiming /controller and /controller_epoch."""
    ZK_MIGRATION = "ZK_MIGRATION"
    """Copying, in one transaction of the log."""
    SYNC_KRAFT_TO_ZK = "SYNC_KRAFT_TO_ZK"
    """Making ZooKeeper equal to the log, after the copy and after failures."""
    DUAL_WRITE = "DUAL_WRITE"
    """Every change is written to the log, and from there to ZooKeeper."""
    CLAIM_LOST = "CLAIM_LOST"
    """Another controller has claimed the cluster in ZooKeeper, or the claim was removed: no writes before an order."""
    ROLLBACK_WAIT_FOR_BROKERS = "ROLLBACK_WAIT_FOR_BROKERS"
    """Brokers in KRaft mode still need the quorum; dual write continues."""
    ROLLBACK_HAND_BACK = "ROLLBACK_HAND_BACK"
    """The quorum rejects metadata writes; ZooKeeper is synchronized and verified, and the claim released."""
    ROLLED_BACK = "ROLLED_BACK"
    """ZooKeeper has the metadata, and a broker is the controller."""
    FINISHED = "FINISHED"
    """The quorum has the metadata, permanently."""


_S = DriverState
_WAITING: Final = frozenset(
    {_S.WAIT_FOR_CONTROLLER_QUORUM, _S.WAIT_FOR_BROKERS, _S.WAIT_FOR_ORDER, _S.CHECK_TREE}
)
_ROLLING_BACK: Final = frozenset({_S.ROLLBACK_WAIT_FOR_BROKERS, _S.ROLLBACK_HAND_BACK})

TRANSITIONS: Final[Mapping[DriverState, frozenset[DriverState]]] = {
    _S.INACTIVE: frozenset(
        {*_WAITING, *_ROLLING_BACK, _S.BECOME_CONTROLLER, _S.CLAIM_LOST, _S.ROLLED_BACK, _S.FINISHED}
        - {_S.WAIT_FOR_BROKERS}
    ),
    _S.WAIT_FOR_CONTROLLER_QUORUM: frozenset({_S.WAIT_FOR_BROKERS, _S.ROLLBACK_HAND_BACK, _S.ROLLED_BACK}),
    _S.WAIT_FOR_BROKERS: frozenset(
        {_S.WAIT_FOR_CONTROLLER_QUORUM, _S.WAIT_FOR_ORDER, _S.CHECK_TREE, _S.ROLLBACK_HAND_BACK}
    ),
    _S.WAIT_FOR_ORDER: frozenset({_S.WAIT_FOR_CONTROLLER_QUORUM, _S.CHECK_TREE, _S.ROLLBACK_HAND_BACK}),
    _S.CHECK_TREE: frozenset({_S.WAIT_FOR_CONTROLLER_QUORUM, _S.BECOME_CONTROLLER, _S.ROLLBACK_HAND_BACK}),
    _S.BECOME_CONTROLLER: frozenset(
        {
            _S.WAIT_FOR_CONTROLLER_QUORUM,
            _S.ZK_MIGRATION,
            _S.SYNC_KRAFT_TO_ZK,
            _S.CLAIM_LOST,
            _S.ROLLBACK_WAIT_FOR_BROKERS,
            _S.ROLLBACK_HAND_BACK,
        }
    ),
    _S.ZK_MIGRATION: frozenset(
        {_S.WAIT_FOR_CONTROLLER_QUORUM, _S.BECOME_CONTROLLER, _S.SYNC_KRAFT_TO_ZK, _S.CLAIM_LOST}
    ),
    _S.SYNC_KRAFT_TO_ZK: frozenset(
        {
            _S.BECOME_CONTROLLER,
            _S.CLAIM_LOST,
            _S.DUAL_WRITE,
            _S.ROLLBACK_WAIT_FOR_BROKERS,
            _S.ROLLBACK_HAND_BACK,
        }
    ),
    _S.DUAL_WRITE: frozenset(
        {
            _S.BECOME_CONTROLLER,
            _S.SYNC_KRAFT_TO_ZK,
            _S.CLAIM_LOST,
            _S.ROLLBACK_WAIT_FOR_BROKERS,
            _S.ROLLBACK_HAND_BACK,
            _S.FINISHED,
        }
    ),
    _S.CLAIM_LOST: frozenset({_S.BECOME_CONTROLLER, _S.ROLLED_BACK}),
    _S.ROLLBACK_WAIT_FOR_BROKERS: frozenset(
        {_S.BECOME_CONTROLLER, _S.SYNC_KRAFT_TO_ZK, _S.CLAIM_LOST, _S.DUAL_WRITE, _S.ROLLBACK_HAND_BACK}
    ),
    _S.ROLLBACK_HAND_BACK: frozenset(
        {_S.BECOME_CONTROLLER, _S.SYNC_KRAFT_TO_ZK, _S.CLAIM_LOST, _S.ROLLED_BACK}
    ),
    _S.ROLLED_BACK: frozenset(),
    _S.FINISHED: frozenset(),
}
"""state -> the next states, besides itself and INACTIVE."""


def check_move(current: DriverState, next_state: DriverState) -> None:
    """Raises `InvariantViolated` unless `TRANSITIONS` allows this state change."""
    allowed = next_state in (current, _S.INACTIVE) or next_state in TRANSITIONS[current]
    check(allowed, f"the migration driver cannot go from {current} to {next_state}")
