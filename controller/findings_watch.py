"""Tracks a controller's health problems, and logs new ones (shell).

Detecting them takes a pass over all brokers, so a background task does it, outside the write path. No task holds an
image while it waits, because that would keep every changed or deleted partition in memory.
"""

from typing import Final

import structlog
import trio

from quorate.controller import findings
from quorate.controller.config import ControllerConfig
from quorate.controller.findings import FindingsLog, HealthProblem
from quorate.controller.findings_values import InvalidValues
from quorate.controller.handlers.migration_guard import is_controlled_by_broker
from quorate.controller.recovery_guard import RecoveryGuard
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.image.cluster import ClusterImage
from quorate.metadata.slices import in_slices

_PAUSE_RATIO: Final = 19
"""The ratio of pause to work: each task uses about a twentieth of the event loop at most."""
_SCAN_EVERY_S: Final = 2.0
"""Stored values are polled, so that a stream of config changes does not start a scan each."""

_log = structlog.get_logger("controller")


class FindingsWatch:
    """Recomputes the findings whenever a registration, an ACL or the active controller changes."""

    def __init__(
        self, config: ControllerConfig, machine: ControllerMachine, guard: RecoveryGuard | None = None
    ) -> None:
        self._guard = guard or RecoveryGuard(None)
        self._config = config
        self._machine = machine
        self._logged = FindingsLog()
        self._changed = trio.Event()
        self._last_checked: tuple[object, object, object] = (None, None, None)
        self._addresses: tuple[ClusterImage, tuple[HealthProblem, ...]] = (ClusterImage.EMPTY, ())
        self._values = InvalidValues()
        machine.follow(self._on_change)

    def findings(self) -> list[HealthProblem]:
        """Returns the current findings, or none while the node replays old records."""
        image, sessions, config = self._machine.caught_up_image, self._machine.active.sessions, self._config
        if image is None:
            return []
        problems = [*findings.unenforced_acls(image, config)]
        if sessions is not None and not is_controlled_by_broker(image):
            if self._addresses[0] is not image.cluster:
                self._addresses = image.cluster, tuple(findings.shared_addresses(image.cluster))
            all_fenced = [*findings.all_fenced(image.cluster, sessions, config)]
            problems += all_fenced or findings.unserved_partitions(image)
            problems += findings.rare_heartbeats(sessions, config, self._machine.node.now_ms())
            problems += self._guard.findings(image, self._machine.node.now_ms())
            problems += self._addresses[1]
            problems += self._values.findings
        return problems

    async def run(self) -> None:
        """Scans stored values and logs new findings until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._scan_values)
            await self._log_new_problems()

    async def _scan_values(self) -> None:
        """Scans the stored values whenever they may have become invalid.

        The active controller validates what it writes, except data copied from ZooKeeper. So a clean scan is
        repeated only after an activation, a migration or a change of the brokers' Kafka release.
        """
        sessions: object = None
        migration: object = None
        configs: object = None
        quotas: object = None
        while True:
            image, before, scan = self._machine.caught_up_image, self._values.findings, None
            if image is None or self._machine.active.sessions is None:
                self._values, sessions, configs, quotas = InvalidValues(), None, None, None
            elif (
                self._machine.active.sessions is not sessions
                or image.migration is not migration
                or image.cluster.kafka_release is not self._values.release
                or (before and (image.configs is not configs or image.quotas is not quotas))
            ):
                sessions, migration = self._machine.active.sessions, image.migration
                configs, quotas = image.configs, image.quotas
                if image.cluster.kafka_release is not self._values.release:
                    self._values = InvalidValues(image.cluster.kafka_release)
                scan = self._values.scan(image.configs, image.quotas)
            del image
            if scan is not None:
                await in_slices(scan, _PAUSE_RATIO)
                if self._values.findings != before:
                    self._changed.set()
            await trio.sleep(_SCAN_EVERY_S)

    async def _log_new_problems(self) -> None:
        while True:
            self._changed, began, machine = trio.Event(), trio.current_time(), self._machine
            if (image := machine.caught_up_image) is not None:
                self._last_checked = image.cluster, image.acls, machine.active.sessions
                for warning in self._logged.news(self.findings(), machine.node.now_ms()):
                    _log.warning(warning)
            del image
            await trio.sleep((trio.current_time() - began) * _PAUSE_RATIO)
            await self._changed.wait()

    def _on_change(self) -> None:
        active, (cluster, acls, sessions) = self._machine.active, self._last_checked
        image = active.committed_image
        if image.cluster is not cluster or image.acls is not acls or active.sessions is not sessions:
            self._changed.set()
