"""The brokers whose registration the active controller rejects, and the reasons.

The response to a broker has an error code and no message. The reason is therefore in the controller's log, once a
minute while the broker retries, and in `brokers describe`. It is lost with leadership, like the sessions: a rejected
broker retries at the next controller.
"""

from typing import Final

import attrs

LOG_EVERY_MS: Final = 60_000
FORGET_AFTER_MS: Final = 30_000
"""A rejected broker retries within its session timeout."""
MAX_REJECTIONS: Final = 100
"""A limit, because a client that may register can use any number of ids."""


@attrs.define
class _Rejection:
    why: str
    logged_ms: int
    last_ms: int
    is_foreign: bool
    """The process belongs to another cluster."""
    is_too_old: bool
    """Its release does not support the cluster's metadata.version."""


class RejectedBrokers:
    """Tracks why registrations were rejected, by broker id and address: several processes may try to register the
    same id.
    """

    def __init__(self) -> None:
        self._rejections: dict[tuple[int, str], _Rejection] = {}

    def add(
        self,
        broker_id: int,
        address: str,
        why: str,
        now_ms: int,
        *,
        is_foreign: bool = False,
        is_too_old: bool = False,
    ) -> bool:
        """Adds a rejected broker; returns whether to log it now."""
        previous = self._rejections.get((broker_id, address))
        if previous is not None and previous.why == why and now_ms < previous.logged_ms + LOG_EVERY_MS:
            previous.last_ms = now_ms
            return False
        if previous is None and len(self._rejections) >= MAX_REJECTIONS:
            del self._rejections[min(self._rejections, key=lambda key: self._rejections[key].last_ms)]
        self._rejections[broker_id, address] = _Rejection(why, now_ms, now_ms, is_foreign, is_too_old)
        return True

    def accepted(self, broker_id: int) -> None:
        """Removes the reasons for a broker id that was registered."""
        self._rejections = {
            key: rejection for key, rejection in self._rejections.items() if key[0] != broker_id
        }

    def contested_ids(self, now_ms: int) -> set[int]:
        """Returns the ids that a rejected process of this cluster still uses, so that it may also fetch with them."""
        return {
            broker_id
            for (broker_id, _), rejection in self._rejections.items()
            if not rejection.is_foreign and now_ms < rejection.last_ms + FORGET_AFTER_MS
        }

    def too_old(self, now_ms: int) -> set[int]:
        """Returns the brokers that still retry, and do not support the cluster's metadata.version."""
        rejections = list(self._rejections.items())  # a copy, for callers in worker threads
        return {
            broker_id
            for (broker_id, _), rejection in rejections
            if rejection.is_too_old and now_ms < rejection.last_ms + FORGET_AFTER_MS
        }

    def recent(self, now_ms: int) -> dict[int, str]:
        """The reasons by id, for brokers that still retry."""
        reasons: dict[int, str] = {}
        for (broker_id, _), rejection in list(
            self._rejections.items()
        ):  # a copy, for callers in worker threads
            if now_ms < rejection.last_ms + FORGET_AFTER_MS:
                reasons[broker_id] = " ".join(
                    [*([reasons[broker_id]] if broker_id in reasons else []), rejection.why]
                )
        return reasons
