"""The real engine behind requests and committed records, with failovers that lose uncommitted batches."""

import random
from collections.abc import Callable
from uuid import UUID

from quorate.controller.engine.events import SnapshotLoaded
from quorate.controller.engine.limits import EngineLimits
from quorate.metadata.image.writer import packed_snapshot_records
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.batching import LOG_BATCH, BatchLimit
from quorate.server.voter_kinds import Fetchers
from tests.controller.cluster_state import config
from tests.controller.stepped_controller import OTHER, SteppedController, registration
from tests.metadata.image.snapshots import loaded, snapshot

SESSION_MS = 100_000
SCANS_MS = 1_000 * SESSION_MS
"""The interval of the periodic elections. It passes only where a history says so, since they hide overlooked work."""
_SOON_MS = 100
_MAX_TURNS = 10_000


class Quorum:
    def __init__(self, rng: random.Random, on_committed: Callable[[list], None], *, is_mixed: bool) -> None:
        self._fetchers = Fetchers(joining=frozenset({OTHER})) if is_mixed else Fetchers()
        self._on_committed = on_committed
        self._epoch = 1
        batch = rng.choice([1, 2, 5, None])
        self._limits = EngineLimits(
            partitions_per_slice=rng.choice([2, 2, 3, 5, 8, 2_000]),
            record_group=BatchLimit(batch, 100_000) if batch else LOG_BATCH,
            batch_records=batch or 10_000,
        )
        self._config = config(
            broker_session_timeout_ms=SESSION_MS,
            early_fencing_assumes_no_proxy=True,  # the model's registrations are not probed
            max_idle_interval_ms=0,
            leader_imbalance_check_interval_ms=SCANS_MS,
            unclean_leader_election_interval_ms=SCANS_MS,
        )
        self.node = SteppedController(self._config, limits=self._limits, fetchers=self._fetchers)
        self.node.elect(self._epoch)
        self._activate()
        if is_mixed:
            features = registration().features
            self.submit(
                ControllerRegistrationRequest(
                    controller_id=OTHER, incarnation_id=UUID(int=1), features=features
                )
            )

    def __str__(self) -> str:
        return f"slices of {self._limits.partitions_per_slice}, batches of {self._limits.batch_records}"

    @property
    def offset(self) -> int:
        """Of the last committed record."""
        return self.node.controller.committed_end - 1

    @property
    def committed_log(self) -> list[RecordBatch]:
        return self.node.log[: self.node.committed]

    @property
    def uncommitted_batches(self) -> int:
        return len(self.node.log) - self.node.committed

    def submit(self, request, connected: Callable[[], bool] = lambda: True) -> int:
        return self.node.submit(request, connected=connected)

    def response(self, token: int):
        """None while there is none."""
        return self.node.responses.get(token)

    def turn(self) -> None:
        effects = self.node.turn()
        assert not effects.faults, effects.faults

    def commit(self, batches: int | None = None) -> None:
        node = self.node
        first = node.committed
        node.commit(batches)
        for batch in node.log[first : node.committed]:
            self._on_committed([*batch.records()])

    def finish(self) -> None:
        """Takes turns until no work is due soon."""
        node = self.node
        for _ in range(_MAX_TURNS):
            self.commit()
            due_ms = node.controller.next_deadline()
            if due_ms > node.now_ms + _SOON_MS:
                return
            node.now_ms = max(node.now_ms, due_ms)
            self.turn()
        raise AssertionError("the controller never finishes its work")

    def pass_time(self, ms: int) -> None:
        """Turns are taken on time, but their records are not committed."""
        node, end_ms = self.node, self.node.now_ms + ms
        while (due_ms := node.controller.next_deadline()) <= end_ms:
            node.now_ms = max(node.now_ms, due_ms)
            self.turn()
            if node.controller.next_deadline() <= node.now_ms:
                return
        node.now_ms = end_ms

    def pause_until_the_scans_are_due(self) -> None:
        """The controller does not count its own pause against the brokers' sessions."""
        self.node.now_ms += SCANS_MS

    def fail_over(self, *, from_snapshot: bool) -> None:
        """Another node leads. It has the committed batches; the others are lost, and no request gets a response."""
        old = self.node
        self.node = node = SteppedController(
            self._config,
            limits=self._limits,
            fetchers=self._fetchers,
            now_ms=old.now_ms,
            log=old.log[: old.committed],
        )
        node.controller._rng.seed(self._epoch + 1)  # or it would repeat the topic ids of the former one
        if from_snapshot:
            image = loaded(snapshot(packed_snapshot_records(old.controller.committed_image))).image()
            node.step(SnapshotLoaded(node.log[-1].end, image))
            node.committed = len(node.log)
        else:
            node.commit()
        self._epoch += 1
        node.elect(self._epoch)
        self._activate()

    def _activate(self) -> None:
        self.commit()
        self.node.activate()
