"""The records of an operator's commands (*orders*) for the ZooKeeper migration. `flow` has Kafka's state record.

Kafka's migration starts automatically when the last broker has registered, and is rolled back by deleting znodes by
hand. In Quorate both are orders in the log, which survive leader changes and name their operator. Kafka's record
format has a NoOp at their offsets.
"""

import enum
import uuid
from typing import ClassVar

from attrs import field

from quorate.metadata.records.declare import BOOL, INT8, INT64, STRING, UUID, DataRecord, quorate_only
from quorate.metadata.values import value_class


class MigrationOrder(enum.IntEnum):
    """The orders, as numbered in MigrationOrder records."""

    WAIT = 0
    """No order, or a cancelled one: no new step begins."""
    RUN = 1
    """Copy, then write to both sides."""
    ROLL_BACK = 2
    """Give the cluster back to ZooKeeper, as soon as no broker needs the quorum any more."""
    HAND_BACK = 3
    """The quorum accepts no more changes, so that ZooKeeper can be synchronized, verified and released."""
    ROLLED_BACK = 4
    """ZooKeeper has the cluster again. This quorum's log is obsolete."""


@value_class(kw_only=True)
class MigrationOrderRecord(DataRecord):
    """An operator's order, or a step that the driver takes to carry one out.

    The driver never orders RUN by itself: such a record of its own notes a claim (`image.migration_claims`), and an
    order follows it in the same batch, since the last one counts.
    """

    api_key: ClassVar = 20_002
    versions: ClassVar = (0, 0)
    in_kafka: ClassVar = False

    order: int = field(metadata=quorate_only(INT8, "A number of MigrationOrder."))
    attempt: uuid.UUID = field(
        metadata=quorate_only(UUID, "Names this attempt at a migration; the znode /migration carries it too.")
    )
    forced: bool = field(
        metadata=quorate_only(BOOL, "Do not wait for brokers that still need the side that is given up.")
    )
    time_ms: int = field(metadata=quorate_only(INT64, "When, wall clock ms."))
    operator: str = field(
        metadata=quorate_only(STRING, "Who: a principal; empty for the driver's own steps.")
    )

    @property
    def is_claim(self) -> bool:
        """Whether the record notes a claim of this quorum in ZooKeeper."""
        return self.order == MigrationOrder.RUN and not self.operator

    @classmethod
    def of_claim(cls, name: uuid.UUID) -> MigrationOrderRecord:
        """The record that notes a claim: that of an attempt, or the one that preceded it."""
        return cls(order=MigrationOrder.RUN.value, attempt=name, forced=False, time_ms=0, operator="")
