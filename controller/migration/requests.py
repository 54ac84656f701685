"""Handles the requests of `quorate migrate` on the active controller (shell)."""

import uuid
from collections.abc import Callable, Iterator
from typing import Final

import trio

from quorate.controller.findings import HealthProblem
from quorate.controller.migration import operations
from quorate.controller.migration.controller_access import ControllerAccess
from quorate.controller.migration.driver import MigrationDriver
from quorate.controller.migration.metrics import migration_findings, migration_samples
from quorate.controller.migration.preconditions import Reject, WriteOrder, decide
from quorate.controller.migration.states import DriverState
from quorate.controller.mixed.compared_settings import members
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import Epoch
from quorate.metadata.protocol.migration import (
    FINALIZE,
    REPLACE,
    ROLL_BACK,
    RUN,
    STATUS,
    SteerMigrationRequest,
    SteerMigrationResponse,
)
from quorate.metadata.records import MigrationOrder
from quorate.network.call import Call
from quorate.network.supervision import keep_running
from quorate.server.metrics.families import Sample

_FINALIZE_TIMEOUT_S: Final = 10.0
"""The timeout of a request to finalize. Its error says what the driver waits for; the client repeats the request, which
keeps it valid."""
_APPLY_TIMEOUT_S: Final = 5.0
"""How long the response to an order waits for the driver's new state."""
_MAX_QUEUED: Final = 100


class MigrationRequests:
    """Queues and handles SteerMigration requests. `run` responds to them, and also runs the driver.

    Implements `migration_interface.AttachedMigration`.
    """

    def __init__(
        self, driver: MigrationDriver, controller: ControllerAccess, new_attempt: Callable[[], uuid.UUID]
    ) -> None:
        self.driver: Final = driver
        self._controller = controller
        self._new_attempt = new_attempt
        self._send, self._receive = trio.open_memory_channel[Call](_MAX_QUEUED)

    def samples(self, wall_ms: int) -> Iterator[Sample]:
        return migration_samples(self.driver.status, self._controller.image, wall_ms)

    def findings(self, wall_ms: int) -> Iterator[HealthProblem]:
        return migration_findings(self.driver.status, self._controller.image, wall_ms)

    def submit(self, call: Call) -> None:
        try:
            self._send.send_nowait(call)
        except trio.WouldBlock:
            call.reject(
                ErrorCode.request_timed_out, f"{_MAX_QUEUED} migration requests are waiting. Try again later."
            )

    async def run(self) -> None:
        """Runs the driver and responds to requests until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.driver.run)
            nursery.start_soon(keep_running, "estimating the migration", self.driver.dry_run.run)
            async for call in self._receive:
                nursery.start_soon(self._respond, call)

    async def _respond(self, call: Call) -> None:
        try:
            call.respond(await self.steer(call.request, call.principal))
        except RequestRejected as rejection:
            call.reject(rejection.code, rejection.message)
        except Exception as error:  # noqa: BLE001  `fail` decides
            call.fail(error)

    async def steer(self, request: SteerMigrationRequest, principal: str) -> SteerMigrationResponse:
        """Carries out a step; the response has the status after it.

        Raises:
            RequestRejected: NOT_CONTROLLER, or INVALID_REQUEST with the reason.
        """
        epoch = self._controller.epoch
        if epoch is None:
            raise RequestRejected(
                ErrorCode.not_controller, "This node is not the active controller. Nothing was changed."
            )
        if request.step == FINALIZE:
            await self._finalize(epoch, validate_only=request.validate_only)
        elif request.step != STATUS:
            decision = decide(
                self._controller.image,
                request.step,
                forced=request.forced,
                attempt=request.attempt,
                new_attempt=self._new_attempt,
            )
            if request.step == ROLL_BACK and isinstance(decision, WriteOrder):
                await self.driver.require_rollback_fits()
            self._note_accepted(request)
            match decision:
                case Reject():
                    raise RequestRejected(ErrorCode.invalid_request, decision.why)
                case WriteOrder() if request.step in (RUN, REPLACE) and self.driver.has_kafka_brokers():
                    self.driver.dry_run.request()  # no order is given; the status has the blockers
                case WriteOrder() if not request.validate_only:
                    order = operations.write_order(
                        decision.order,
                        decision.attempt,
                        forced=decision.forced,
                        operator=principal,
                        expected=decision.expected,
                        replaces=decision.replaces,
                    )
                    await self._controller.write(epoch, f"migration order {decision.order.name}", order)
                    self.driver.status.blockers = ()  # of an earlier check
                    with trio.move_on_after(_APPLY_TIMEOUT_S):
                        await self.driver.order_applied()
                case _ if request.validate_only:
                    self.driver.dry_run.request()
                case _:
                    pass
        return SteerMigrationResponse(offset=self._controller.image.offset, status=self.driver.status_text())

    def _note_accepted(self, request: SteerMigrationRequest) -> None:
        """Stores the differences that the operator accepts. A dry run does not change those of a pending order."""
        is_pending = operations.order_of(self._controller.image) is MigrationOrder.RUN
        if request.step in (RUN, REPLACE) and not (request.validate_only and is_pending):
            self.driver.status.accepted = members(request.accepted, ",")

    async def _finalize(self, epoch: Epoch, *, validate_only: bool) -> None:
        if self._is_finished():
            return
        blockers = self.driver.finalize_blockers()
        if blockers:
            raise RequestRejected(
                ErrorCode.invalid_request, "The migration cannot be finalized yet: " + "; ".join(blockers)
            )
        if validate_only:
            return
        reason: str | None = None
        with trio.move_on_after(_FINALIZE_TIMEOUT_S) as limit:
            reason = await self.driver.finalize()
        if limit.cancelled_caught:
            status = self.driver.status
            reason = "; ".join(status.waiting_for) or status.why
            raise RequestRejected(ErrorCode.request_timed_out, f"Not finalized yet: {status.state}: {reason}")
        if self._controller.epoch != epoch:
            raise RequestRejected(ErrorCode.not_controller, "Another controller became active. Try again.")
        if reason is not None:
            raise RequestRejected(
                ErrorCode.invalid_request, f"Finalization failed, and nothing was changed: {reason}"
            )

    def _is_finished(self) -> bool:
        return self.driver.status.state is DriverState.FINISHED
