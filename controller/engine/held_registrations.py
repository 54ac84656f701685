"""Holds BrokerRegistration requests while the controller removes their brokers from ISRs and eligible leader
replicas, or while a recovered quorum waits for running brokers to report (the roll call). It then releases them to
run again.

A registration erases the evidence of an unclean shutdown, so it is written last. The request is held meanwhile, and
runs again when the partitions are changed. The broker gets one response, as from Kafka's controller.

Registrations also wait here during the roll call of a recovery, which can last indefinitely. Those time out soon, and
the broker retries.
"""

from collections.abc import Callable, Iterator
from typing import Final

from quorate.controller.engine.faults import Situation
from quorate.controller.engine.requests import OutboundResponse, PendingRequest
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import BrokerRegistrationResponse

ROLL_CALL_HOLD_MS: Final = 3_000
"""How long a registration is held during a roll call. This is shorter than a Kafka broker's request timeout, so
that the broker logs the response.
"""


def roll_call_hold_reason(broker_id: int) -> str:
    return (
        f"Broker {broker_id} cannot register yet, because the recovery is waiting for the brokers that were left "
        "running. Restart no further broker. If this lasts, make a former controller's name or address lead to this "
        "controller, or stop all brokers and repeat the recovery with inventories (docs/recovery.md)."
    )


class HeldRegistrations:
    """Broker registration requests that are on hold, at most one per broker."""

    def __init__(self) -> None:
        self._held: dict[int, PendingRequest] = {}

    def __len__(self) -> int:
        return len(self._held)

    def __iter__(self) -> Iterator[PendingRequest]:
        return iter(self._held.values())

    def hold_if_deferred(
        self, pending: PendingRequest, response: object, responses: list[OutboundResponse]
    ) -> bool:
        """Holds the request if it is a registration that its handler has deferred, and returns whether it did. The
        rejection of a request that it replaces is appended to `responses`.
        """
        if not (
            type(response) is BrokerRegistrationResponse
            and response.error_code is ErrorCode.request_timed_out
        ):
            return False
        self.hold(pending, responses)
        return True

    def hold(self, pending: PendingRequest, responses: list[OutboundResponse]) -> None:
        """Holds a registration. The rejection of a request that it replaces is appended to `responses`."""
        if (replaced := self._held.get(pending.request.broker_id)) is not None:
            responses.append(replaced.reject_for(Situation.EXPIRED))
        self._held[pending.request.broker_id] = pending

    def release(self, are_partitions_done: Callable[[int], bool], now_ms: int) -> list[PendingRequest]:
        """Removes and returns the requests that can run again, or whose deadline has passed."""
        ready = [
            id
            for id, pending in self._held.items()
            if are_partitions_done(id) or pending.deadline_ms <= now_ms
        ]
        return [self._held.pop(id) for id in ready]
