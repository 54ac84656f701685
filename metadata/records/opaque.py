"""Declares `OpaqueRecord`, which carries bytes that the log does not interpret.

State machines other than Kafka's metadata, such as the ZooKeeper tree, store their changes in it. Compact metadata
snapshots use it for their blocks of partitions.
"""

from typing import ClassVar

from attrs import field

from quorate.metadata.records.declare import BYTES, SECRET, DataRecord, quorate_only
from quorate.metadata.values import value_class


@value_class(kw_only=True)
class OpaqueRecord(DataRecord):
    """Bytes that the log stores and replicates without interpreting them. The metadata image cannot replay them."""

    api_key: ClassVar = 20_003
    versions: ClassVar = (0, 0)
    in_kafka: ClassVar = False

    data: bytes = field(
        metadata=quorate_only(BYTES, "The state machine's own encoding of one change.", secret=SECRET)
    )
