"""Tracks the roll call after a disaster recovery of the quorum: the wait for the brokers that were left running to
report to the new controller. Epochs are raised only afterwards, because that cannot be undone.
"""

from typing import Final

from quorate.metadata.image.image import MetadataImage

ROLL_CALL_MS: Final = 15_000
"""How long the other brokers have to report after the first one. This outlasts a Kafka broker's attempt to connect
to a dead host.
"""


def roll_call_brokers(image: MetadataImage) -> tuple[int, ...]:
    """Returns the running brokers that the roll call waits for, or none once the new epochs are chosen."""
    state = image.recovery_state
    return () if state is None or state.is_decided else state.running_brokers


class RollCall:
    """Tracks which running brokers have reported to the recovered quorum.

    The timeout starts at the first response, because brokers that cannot find the new quorum yet are not dead.
    """

    def __init__(self) -> None:
        self._answered: set[int] = set()
        self._ends_ms: int | None = None

    def note_answer(self, broker_id: int, now_ms: int) -> None:
        self._answered.add(broker_id)
        if self._ends_ms is None:
            self._ends_ms = now_ms + ROLL_CALL_MS

    def silent(self, image: MetadataImage) -> list[int]:
        return [broker_id for broker_id in roll_call_brokers(image) if broker_id not in self._answered]

    def is_over(self, image: MetadataImage, now_ms: int) -> bool:
        is_late = self._ends_ms is not None and now_ms >= self._ends_ms
        return is_late or not self.silent(image)
