"""Tracks the ZooKeeper migration driver's state, progress, dual-write lag and errors, detects a stall, and builds the
JSON document of `quorate migrate status` (pure; time is an argument).

Kafka's migration reports nothing while it is blocked. Here every state has what it waits for, since when, and what to
do.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from quorate.controller.handlers.migration_guard import is_handed_back, is_migrating
from quorate.controller.migration import readiness
from quorate.controller.migration.operations import order_of
from quorate.controller.migration.ownership import Ownership
from quorate.controller.migration.states import DriverState, check_move
from quorate.metadata.findings import Finding
from quorate.metadata.ids import NodeId, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.zookeeper.znodes import SessionState

_S = DriverState

WHAT_TO_DO: Final[Mapping[DriverState, str]] = {
    _S.INACTIVE: "Ask the active controller.",
    _S.WAIT_FOR_CONTROLLER_QUORUM: "Start every controller with zookeeper.metadata.migration.enable.",
    _S.WAIT_FOR_BROKERS: "Restart the brokers named here with zookeeper.metadata.migration.enable and the controllers' "
    "addresses; or run `quorate migrate run --force` if they will never register.",
    _S.WAIT_FOR_ORDER: "Check `quorate migrate plan`, then run `quorate migrate run`.",
    _S.CHECK_TREE: "Nothing: everything in ZooKeeper is being read.",
    _S.BECOME_CONTROLLER: "Nothing. If this state persists, a newer leader of this quorum holds /controller.",
    _S.ZK_MIGRATION: "Nothing: the metadata is being copied.",
    _S.SYNC_KRAFT_TO_ZK: "Nothing: ZooKeeper is being made equal to the log.",
    _S.DUAL_WRITE: "Restart the brokers one by one in KRaft mode; then `quorate migrate verify` and `finalize`. "
    "Before `finalize` you can still run `quorate migrate rollback`.",
    _S.CLAIM_LOST: "Find out which quorum owns the cluster. Then claim it again (`run --replace`) or "
    "roll back (`rollback`). The status shows the command, and what is lost.",
    _S.ROLLBACK_WAIT_FOR_BROKERS: "Restart the brokers named here in ZooKeeper mode, or run `rollback --force`.",
    _S.ROLLBACK_HAND_BACK: "Nothing: ZooKeeper is being synchronized and verified.",
    _S.ROLLED_BACK: "Stop the controllers. Before another attempt format new directories for them.",
    _S.FINISHED: "Remove the ZooKeeper settings of the controllers at their next restart. You can stop ZooKeeper.",
}


_ROLLBACK_STATES: Final = frozenset(
    {_S.ROLLBACK_WAIT_FOR_BROKERS, _S.ROLLBACK_HAND_BACK, _S.ROLLED_BACK, _S.CLAIM_LOST}
)
_DISCONNECTED: Final = (
    "Restart ZooKeeper, or correct zookeeper.connect of the controllers. The log works without ZooKeeper."
)
_CONNECTING: Final = "Nothing: the controller is connecting to ZooKeeper. A failure will be shown here."
_ORDER_PENDING: Final = "Nothing: the request was accepted, and is carried out after the current step."
_FAILING: Final = "Remove the cause of the last error. Dual write then resumes by itself."
_BLOCKED: Final = "Remove the blockers, then run `quorate migrate run`, which checks again."
_FINAL_STATES: Final = frozenset({_S.ROLLED_BACK, _S.FINISHED})
_NOTABLE_LAG_MS: Final = 1_000
"""Every change makes ZooKeeper lag for a moment."""
_HARMFUL_LAG_MS: Final = 60_000


def needs_dual_write(image: MetadataImage) -> bool:
    """Tells whether ZooKeeper must follow the log: from the copy until the end of the migration."""
    return image.migration is MigrationState.MIGRATION and order_of(image) is not MigrationOrder.ROLLED_BACK


@attrs.define
class Progress:
    """The progress of one category of metadata in the driver's current state."""

    total: int = 0
    done: int = 0
    began_ms: int = 0
    last_ms: int = 0

    def document(self) -> dict[str, Any]:
        elapsed_ms = self.last_ms - self.began_ms
        rate = self.done * 1000 / elapsed_ms if elapsed_ms > 0 else None
        seconds_left = None if not rate else round((self.total - self.done) / rate, 1)
        return {
            "done": self.done,
            "total": self.total,
            "per_second": None if rate is None else round(rate, 1),
            "seconds_left": seconds_left if self.done < self.total else 0.0,
        }


@attrs.frozen(kw_only=True)
class FailedStep:
    """A failed step, which is retried."""

    state: DriverState
    text: str
    path: str
    wall_ms: int


@attrs.define(kw_only=True)
class MigrationStatus:
    """The driver's current state and progress, which the driver, its helpers and `requests` update."""

    state: DriverState = _S.INACTIVE
    since_wall_ms: int = 0
    why: str = ""
    waiting_for: tuple[str, ...] = ()
    blockers: tuple[Mapping[str, Any], ...] = ()
    """Metadata in ZooKeeper that could not be copied in the last attempt."""
    warnings: tuple[Mapping[str, str], ...] = ()
    """The settings that differed without blocking, or were not checked, in the last attempt."""
    accepted: frozenset[str] = frozenset()
    """The keys of `run --accept`. They are not in the log, so after an election the command has to be repeated."""
    kafka_znodes: frozenset[int] = frozenset()
    """The ids of the Kafka brokers that had znodes at the last reading."""
    kept: tuple[Mapping[str, str], ...] = ()
    """Metadata in ZooKeeper that no broker uses: it stays there and is not copied."""
    progress: dict[str, Progress] = attrs.Factory(dict)
    """The progress within the current state, by category."""
    last_failure: FailedStep | None = None
    failures: int = 0
    written_offset: int = -1
    """The log offset up to which ZooKeeper is written; -1: dual write has not started."""
    behind_since_wall_ms: int | None = None
    """When ZooKeeper fell behind the log; None: it is in sync."""
    writes: int = 0
    """Committed ZooKeeper transactions."""
    copied: Mapping[str, Any] | None = None
    """The result of the copy: records by type, batches, milliseconds, offsets."""
    verified: Mapping[str, Any] | None = None
    """The last comparison of both sides."""
    controller_epoch: int | None = None
    """The value of /controller_epoch in this quorum's claim."""

    is_active: bool = False
    """This is the active controller."""
    is_disconnected: bool = False
    """The last connection to ZooKeeper failed."""
    _session_state: Callable[[], SessionState] | None = attrs.field(default=None, init=False)
    is_failing: bool = False
    """A step of dual write has failed, and ZooKeeper has not been in sync since."""
    downtime: Mapping[str, Any] | None = None
    """How long metadata writes are blocked during copy and rollback; measured on a request before an order."""
    ownership: Ownership | None = None
    """Which quorum has claimed the cluster in ZooKeeper, at the last check."""

    def matches(self, order: MigrationOrder) -> bool:
        """Whether the state matches the current order; if not, the driver has not processed a new order yet."""
        match order:
            case MigrationOrder.WAIT:
                return self.state.name.startswith("WAIT_FOR") or self.state is _S.INACTIVE
            case MigrationOrder.RUN:
                return self.state not in (
                    _ROLLBACK_STATES - {_S.CLAIM_LOST} | {_S.WAIT_FOR_ORDER, _S.INACTIVE}
                )
            case _:
                return self.state in _ROLLBACK_STATES

    def kafka_brokers(self, image: MetadataImage) -> tuple[Finding, ...]:
        """Returns the blockers of `readiness.kafka_brokers`, or none once the migration is over."""
        if not is_migrating(image) or is_handed_back(image):
            return ()
        return readiness.kafka_brokers(image, self.kafka_znodes)

    def lag_records(self, image: MetadataImage) -> int:
        return 0 if self.behind_since_wall_ms is None else max(0, image.offset - self.written_offset)

    def lag_ms(self, wall_ms: int) -> int:
        return 0 if self.behind_since_wall_ms is None else max(0, wall_ms - self.behind_since_wall_ms)

    def obstacle(self, image: MetadataImage) -> str | None:
        """Returns why the driver is stalled, or None."""
        if not is_migrating(image) or order_of(image) is MigrationOrder.ROLLED_BACK:
            return None
        if self._is_unreachable:
            return "ZooKeeper cannot be reached"
        if self.state is _S.CLAIM_LOST:
            return self.why
        return "writes to ZooKeeper are failing" if self.is_failing else None

    def problem(self, image: MetadataImage, wall_ms: int) -> str | None:
        """Returns the stall or excessive lag that needs an operator's attention, or None."""
        return self.obstacle(image) or self._lag_text(wall_ms, _HARMFUL_LAG_MS)

    def _lag_text(self, wall_ms: int, from_ms: int) -> str | None:
        lag_ms = self.lag_ms(wall_ms)
        if lag_ms < from_ms or self.state not in (_S.DUAL_WRITE, _S.ROLLBACK_WAIT_FOR_BROKERS):
            return None
        return f"ZooKeeper is {lag_ms // 1000} s behind the log"

    def _what_to_do(self, order: MigrationOrder, kafka_brokers: Sequence[Finding]) -> str:
        if self._is_unreachable and self.state not in _FINAL_STATES:
            return _DISCONNECTED
        if self.is_failing and self.state is not _S.CLAIM_LOST:
            return _FAILING
        if kafka_brokers and order is not MigrationOrder.ROLL_BACK:
            return f"{kafka_brokers[0].message}. {kafka_brokers[0].remedy}."
        if self.state is _S.INACTIVE and self.is_active:
            return _CONNECTING
        if self.state is not _S.INACTIVE and not self.matches(order):
            return _ORDER_PENDING
        needs_order = self.state in (_S.WAIT_FOR_ORDER, _S.CLAIM_LOST)
        if needs_order and self.ownership is not None and not self.ownership.may_claim:
            return f"{self.ownership.description}. {self.ownership.remedy}"
        return _BLOCKED if self._is_only_blocked(order) else WHAT_TO_DO[self.state]

    def _is_only_blocked(self, order: MigrationOrder) -> bool:
        """Tells whether the last check has found blockers, and no node is awaited."""
        is_idle = order is MigrationOrder.WAIT and self.state is not _S.INACTIVE
        return is_idle and bool(self.blockers) and not self.waiting_for

    def _why(self, image: MetadataImage, wall_ms: int) -> str:
        state_reason = (
            "the last check has found blockers" if self._is_only_blocked(order_of(image)) else self.why
        )
        return self.obstacle(image) or self._lag_text(wall_ms, _NOTABLE_LAG_MS) or state_reason

    def move(self, to: DriverState, why: str, wall_ms: int, waiting_for: Iterable[str] = ()) -> bool:
        """Changes the state; returns whether it is a new one.

        Raises:
            InvariantViolated: `states.TRANSITIONS` does not have this move.
        """
        check_move(self.state, to)
        self.why = why
        self.waiting_for = tuple(waiting_for)
        if to is self.state:
            return False
        self.state = to
        self.since_wall_ms = wall_ms
        self.progress = {}
        if to in _FINAL_STATES:
            self.clear_lag()
        elif to is _S.CLAIM_LOST:
            self.is_failing = False
            self.fall_behind(wall_ms)
        return True

    def fall_behind(self, wall_ms: int) -> None:
        if self.behind_since_wall_ms is None:
            self.behind_since_wall_ms = wall_ms

    def clear_lag(self) -> None:
        """Resets the lag, because ZooKeeper is in sync or this driver no longer has to write to it."""
        self.behind_since_wall_ms = None
        self.is_failing = False

    @contextlib.contextmanager
    def connected(self, session_state: Callable[[], SessionState]) -> Iterator[None]:
        """Follows a session during the block. It reconnects by itself, so an idle driver gets no error in an outage."""
        self.is_disconnected = False
        self._session_state = session_state
        try:
            yield
        finally:
            self._session_state = None

    @property
    def _is_unreachable(self) -> bool:
        if self._session_state is None:
            return self.is_disconnected
        return self._session_state() is not SessionState.CONNECTED

    def begin(self, category: str, total: int, now_ms: int) -> Progress:
        """Starts counting a category."""
        progress = self.progress.get(category)
        if progress is None:
            progress = self.progress[category] = Progress(began_ms=now_ms, last_ms=now_ms)
        progress.total += total
        return progress

    def failed(self, text: str, path: str, wall_ms: int) -> None:
        self.last_failure = FailedStep(state=self.state, text=text, path=path, wall_ms=wall_ms)
        self.failures += 1

    def document(self, image: MetadataImage, wall_ms: int, voters: Sequence[int]) -> dict[str, Any]:
        """Returns the status as a JSON object. Keys may be added, but never change their meaning."""
        order = image.migration_order
        kafka_brokers = self.kafka_brokers(image)
        return {
            "state": self.state.value,
            "since_ms": self.since_wall_ms,
            "for_seconds": max(0, wall_ms - self.since_wall_ms) // 1000,
            "why": self._why(image, wall_ms),
            "problem": self.problem(image, wall_ms),
            "waiting_for": list(self.waiting_for),
            "what_to_do": self._what_to_do(order_of(image), kafka_brokers),
            "claim": None if self.ownership is None else self.ownership.document(),
            "standstill": self.downtime,
            "log": {
                "migration_state": image.migration.name,
                "offset": image.offset,
                "order": order_of(image).name,
                "attempt": None if order is None else uuid_to_text(order.attempt),
                "ordered_by": None if order is None else order.operator,
                "ordered_ms": None if order is None else order.time_ms,
            },
            "zookeeper": {
                "controller_epoch": self.controller_epoch,
                "written_offset": self.written_offset,
                "lag_records": self.lag_records(image),
                "lag_ms": self.lag_ms(wall_ms),
                "transactions": self.writes,
            },
            "progress": {name: progress.document() for name, progress in self.progress.items()},
            "copied": self.copied,
            "verified": self.verified,
            "blockers": [
                dict(blocker) for blocker in (*map(readiness.blocker_document, kafka_brokers), *self.blockers)
            ],
            "warnings": [dict(warning) for warning in self.warnings],
            "kept": [dict(znode) for znode in self.kept],
            "last_error": None
            if self.last_failure is None
            else {
                "state": self.last_failure.state.value,
                "text": self.last_failure.text,
                "path": self.last_failure.path,
                "ms": self.last_failure.wall_ms,
                "errors": self.failures,
            },
            "controllers": [_controller(image, voter_id) for voter_id in voters],
            "brokers": [
                {
                    "id": broker.id,
                    "mode": "zookeeper" if broker.is_migrating_zk_broker else "kraft",
                    "fenced": broker.fenced,
                }
                for broker in sorted(image.cluster.brokers.values(), key=lambda broker: broker.id)
            ],
        }


def _controller(image: MetadataImage, node_id: int) -> dict[str, Any]:
    registration = image.cluster.registered_controllers.get(NodeId(node_id))
    return {
        "id": node_id,
        "registered": registration is not None,
        "ready": registration is not None and registration.zk_migration_ready,
    }
