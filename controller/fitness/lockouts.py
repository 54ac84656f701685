"""Notices running brokers that cannot reach this controller, although another voter serves them (pure).

No comparison shows a hidden `super.users`, a missing authority or a firewall rule. So the active controller hands over
before it would fence a broker that runs, and *suspects* itself. If the next leader serves that broker, the lockout is
*confirmed*. If it does not, the fault is the broker's or that of all voters, and this voter is fit again.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

import attrs

from quorate.controller.engine.sessions import BrokerSessions
from quorate.controller.wording import one_line
from quorate.metadata.ids import Epoch
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest, BrokerRegistrationRequest

_SESSIONS_OF_TRIAL: Final = 2
"""A new leader grants each broker one session, so only a longer time shows that it gets heartbeats."""
SILENCE_COUNTS_MS: Final = 3_600_000
"""The network may have been mended since, and brokers do not call followers. A new trial costs no broker."""


class Denial(NamedTuple):
    principal: str
    host: str


@attrs.define
class Lockout:
    """One broker that has not reached this controller while it was active."""

    denial: Denial | None
    since_ms: int
    is_confirmed: bool = False
    sent_away_ms: int | None = None
    """When a request of this broker has last shown that it runs."""

    def is_over(self, admits: Callable[[Denial], bool], now_ms: int) -> bool:
        return now_ms >= self.since_ms + SILENCE_COUNTS_MS if self.denial is None else admits(self.denial)

    @property
    def cause(self) -> str:
        if self.denial is None:
            return "did not reach it"
        return f"was denied there as {one_line(self.denial.principal)}"


class Lockouts:
    """The state is in memory, so a restart with a corrected file clears it. Only registered brokers have entries."""

    def __init__(self, session_timeout_ms: int) -> None:
        self._session_ms = session_timeout_ms
        self.brokers: dict[int, Lockout] = {}
        self.unheard: set[int] = set()
        """The brokers whose next authorized request matters. It is usually empty, and the server then reports none."""
        self._denials: dict[int, Denial] = {}
        self._excused: dict[int, int] = {}
        """The epochs of the fenced brokers that the next leader has not served either."""
        self._following: tuple[Epoch | None, int] = (None, 0)
        """The epoch of the leader that this controller follows, and since when."""

    def on_active(self, cluster: ClusterImage) -> None:
        self._denials.clear()
        self.unheard = {broker.id for broker in cluster.brokers.values() if not broker.fenced}

    def clear(self, broker_id: int) -> None:
        """Forgets a broker, for example because an authorized request of it has arrived."""
        self.unheard.discard(broker_id)
        self._denials.pop(broker_id, None)
        self.brokers.pop(broker_id, None)

    def on_denied(self, request: object, denial: Denial, cluster: ClusterImage) -> None:
        broker = _sender(request, cluster)
        if broker is not None:
            self._denials[broker.id] = denial
            self.unheard.add(broker.id)

    def on_sent_away(self, request: object, cluster: ClusterImage, now_ms: int, *, is_admitted: bool) -> None:
        broker = _sender(request, cluster)
        if broker is None or broker.id not in self.brokers:
            return
        if is_admitted:
            self.clear(broker.id)
        else:
            self.brokers[broker.id].sent_away_ms = now_ms

    def endangered(self, cluster: ClusterImage, sessions: BrokerSessions, now_ms: int) -> list[int]:
        """Returns the unheard brokers that have a third of their session left, and the denied ones without any."""
        found = set(sessions.expired(now_ms + self._session_ms // 3)) & self.unheard
        for broker in filter(None, map(cluster.broker, self._denials)):
            if broker.fenced and self._excused.get(broker.id) != broker.epoch:
                found.add(broker.id)
        return sorted(found)

    def is_known_to_run(self, broker_id: int, now_ms: int) -> bool:
        lockout = self.brokers.get(broker_id)
        if lockout is None:
            return broker_id in self._denials
        return lockout.sent_away_ms is not None and now_ms < lockout.sent_away_ms + self._session_ms

    def suspect(self, broker_ids: Iterable[int], now_ms: int) -> None:
        for broker_id in self.unheard.intersection(broker_ids):
            self.brokers[broker_id] = Lockout(self._denials.get(broker_id), now_ms)

    def review(
        self, cluster: ClusterImage, followed: Epoch | None, admits: Callable[[Denial], bool], now_ms: int
    ) -> None:
        """Confirms or clears the suspicions. `followed` is the epoch of another leader that responds now."""
        if followed != self._following[0]:
            self._following = followed, now_ms
        is_tried = (
            followed is not None and now_ms - self._following[1] >= _SESSIONS_OF_TRIAL * self._session_ms
        )
        for broker_id in list(self.unheard):
            broker = cluster.broker(broker_id)
            lockout = self.brokers.get(broker_id)
            if broker is None:
                self.clear(broker_id)
                self._excused.pop(broker_id, None)
            elif lockout is None:
                if followed is not None or (broker.fenced and broker_id not in self._denials):
                    self.clear(broker_id)
            elif lockout.is_over(admits, now_ms):
                self.clear(broker_id)
            elif is_tried and not broker.fenced:
                lockout.is_confirmed = True
            elif is_tried:
                self.clear(broker_id)
                if not lockout.is_confirmed:
                    self._excused[broker_id] = broker.epoch


def _sender(request: object, cluster: ClusterImage) -> BrokerRegistration | None:
    """Returns the broker whose epoch or directory the request names. A stray client must not cause an election."""
    if not isinstance(request, BrokerHeartbeatRequest | BrokerRegistrationRequest):
        return None
    broker = cluster.broker(request.broker_id)
    if broker is None:
        return None
    if isinstance(request, BrokerHeartbeatRequest):
        return broker if request.broker_epoch == broker.epoch else None
    return None if set(broker.log_dirs).isdisjoint(request.log_dirs) else broker
