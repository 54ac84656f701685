"""Builds the metrics of a migration from ZooKeeper, and reports a stalled migration in `quorum status` (pure)."""

from collections.abc import Iterator
from typing import Final

from quorate.controller.findings import HealthProblem
from quorate.controller.handlers.migration_guard import is_controlled_by_broker
from quorate.controller.migration.states import DriverState
from quorate.controller.migration.status import MigrationStatus, needs_dual_write
from quorate.metadata.image.image import MetadataImage
from quorate.server.metrics.families import Sample, counter, gauge, state_set

STATE: Final = state_set(
    "migration_state",
    "The state that `quorate migrate status` shows; INACTIVE unless this controller is active.",
    (state.value for state in DriverState),
)
BROKER_CONTROLS: Final = gauge(
    "migration_broker_is_controller",
    "1 before the copy and after a rollback, when the cluster's controller is a broker, and not the quorum's leader.",
)
STALLED: Final = gauge(
    "migration_stalled", "1 while ZooKeeper cannot be reached, writes to it fail, or the claim is lost."
)
LAG_RECORDS: Final = gauge(
    "migration_lag_records",
    "Records of the log that ZooKeeper may lack.",
    unit="records",
    kafka="ZkWriteBehindLag",
)
LAG_TIME: Final = gauge(
    "migration_lag_seconds", "How long ZooKeeper has lagged behind the log.", unit="seconds"
)
FAILURES: Final = counter("migration_failures", "Steps of the migration that failed, and were retried.")


def migration_samples(status: MigrationStatus, image: MetadataImage, wall_ms: int) -> Iterator[Sample]:
    yield STATE.of(status.state.value)
    yield BROKER_CONTROLS.of(is_controlled_by_broker(image))
    yield STALLED.of(status.obstacle(image) is not None)
    yield LAG_RECORDS.of(status.lag_records(image))
    yield LAG_TIME.of(status.lag_ms(wall_ms) / 1000)
    yield FAILURES.of(status.failures)


def migration_findings(
    status: MigrationStatus, image: MetadataImage, wall_ms: int
) -> Iterator[HealthProblem]:
    """Reports a stalled migration. Before the copy that is only a warning, because the cluster does not depend on
    the quorum yet.
    """
    problem = status.problem(image, wall_ms)
    if problem is not None:
        text = f"The migration is stalled in {status.state}: {problem}. Run `quorate migrate status`."
        yield HealthProblem("migration", text, is_outage=needs_dual_write(image))
