"""Quorate's side: a stepped controller that begins on any image, and finishes all its work within a step."""

import contextlib
import math
import random
from collections.abc import Callable, Iterator, Mapping
from typing import Final
from unittest import mock

import attrs

from quorate.controller.engine import active, tasks
from quorate.controller.engine.events import (
    ControllerEffects,
    ControllerEvent,
    PortsProbed,
    PortState,
    SnapshotLoaded,
    Submitted,
)
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import BrokerRegistrationRequest
from quorate.metadata.records import AnyDataRecord
from tests.controller.cluster_state import config
from tests.controller.mixed_controller import KAFKA_FETCHES, VOTERS
from tests.controller.stepped_controller import SteppedController

_SESSION_MS: Final = 10**6
_NEVER_MS: Final = 10**13


@attrs.frozen(kw_only=True)
class Quorum:
    """What stays the same through all failovers."""

    settings: Mapping[str, str]
    """The static configuration of both controllers."""
    is_mixed: bool
    partitions_per_slice: int
    fences_early: bool


@contextlib.contextmanager
def without_pauses() -> Iterator[None]:
    """Otherwise a jump of the clock would extend all sessions, and a scan would outlast its step."""
    with mock.patch.object(active, "LATE_MS", math.inf), mock.patch.object(tasks, "SLICE_PAUSE_MS", 0):
        yield


class Leader(SteppedController):
    """One leadership. `port_state` answers the probes of a broker."""

    def __init__(self, quorum: Quorum, image: MetadataImage, port_state: Callable[[int], PortState]) -> None:
        settings = config(
            static=quorum.settings,
            early_fencing_enabled=quorum.fences_early,
            broker_session_timeout_ms=_SESSION_MS,
            max_idle_interval_ms=0,
            leader_imbalance_check_interval_ms=_NEVER_MS,
            unclean_leader_election_interval_ms=_NEVER_MS,
        )
        voters = {"voters": VOTERS, "fetchers": KAFKA_FETCHES} if quorum.is_mixed else {}
        super().__init__(config=settings, **voters)
        self._start, self._port_state = image.offset + 1, port_state
        self.controller._rng = random.Random(image.offset)  # for topic ids, which must not repeat
        self.use_slices_of(quorum.partitions_per_slice)
        self.step(SnapshotLoaded(OffsetAndEpoch(self._start, image.provenance.epoch), image))
        self.elect(image.provenance.epoch + 1)
        self.commit()
        self.activate()

    @property
    def log_end(self) -> int:
        return self.log[-1].end_offset if self.log else self._start

    @property
    def image(self) -> MetadataImage:
        return self.controller.committed_image

    def step(self, event: ControllerEvent) -> ControllerEffects:
        """A registration comes directly from its broker, so that its ports are probed."""
        if type(event) is Submitted and type(event.pending.request) is BrokerRegistrationRequest:
            event = Submitted(attrs.evolve(event.pending, direct=True))
        return super().step(event)

    def records_since(self, batch_count: int) -> list[AnyDataRecord]:
        return [record for batch in self.log[batch_count:] for record in batch.records()]

    def settle(self) -> None:
        """Takes turns, commits and answers probes until nothing is due."""
        while True:
            self.turn()
            self.commit()
            effects, self.effects = self.effects, []
            faults = [fault for effect in effects for fault in effect.faults]
            assert not faults, faults
            probes = [probe for effect in effects for probe in effect.probes]
            for probe in probes:
                self.step(PortsProbed(probe, dict.fromkeys(probe.ports, self._port_state(probe.broker_id))))
            if not probes and self.controller.next_deadline() > self.now_ms:
                return

    def expire_session(self, broker_id: int | None) -> None:
        """Lets a session timeout pass, in which all other unfenced brokers stay in contact."""
        self.now_ms += _SESSION_MS
        for broker in self.image.cluster.brokers.values():
            if broker.id != broker_id and not broker.fenced:
                self.controller._leadership.sessions.renew(broker.id, broker.epoch, self.now_ms)

    def start_periodic_check(self, *, is_balancing: bool) -> None:
        leadership = self.controller._leadership
        leaderless, *balancing = leadership.tasks._scans
        for scan in balancing if is_balancing else [leaderless]:
            scan.restart(self.now_ms)
        leadership.idle_until_ms = 0
