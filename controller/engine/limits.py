"""Limits on how much work the active controller does at a time. Nodes use the defaults; the simulator picks small
random values.
"""

import attrs

from quorate.controller.handlers.context import PARTITIONS_PER_SLICE
from quorate.controller.handlers.cost import LONG_REQUEST_COST
from quorate.metadata.protocol.sizes import LARGE_REQUEST_BYTES
from quorate.metadata.records.batch import MAX_BATCH_RECORDS
from quorate.metadata.records.batching import LOG_BATCH, BatchLimit


@attrs.frozen(kw_only=True)
class EngineLimits:
    operations_per_turn: int = 128
    records_per_turn: int = 2_500
    """Beyond either limit the rest of the queue waits for the next turn, so that Raft's requests are not delayed."""
    partitions_per_slice: int = PARTITIONS_PER_SLICE
    """How many partitions an operation or a task checks; requests are served between the slices."""
    uncommitted_records: int = 20_000
    """An incremental operation pauses while this many records are uncommitted, because each batch keeps an image
    alive.
    """
    long_cost: int = LONG_REQUEST_COST
    """A request that costs more runs in a worker thread."""
    isr_cost: int = LONG_REQUEST_COST // 2
    """No further AlterPartition request joins a group of this cost, and no large one joins a turn of this cost.

    A fence or a config waits for several such turns until it has reached the brokers.
    """
    large_isr_bytes: int = LARGE_REQUEST_BYTES
    """Short requests overtake an AlterPartition request above this size."""
    record_group: BatchLimit = LOG_BATCH
    """The records of an operation that is not atomic are replayed in groups of this size."""
    batch_records: int = MAX_BATCH_RECORDS
    """Groups share a batch up to this many records."""


DEFAULT_LIMITS = EngineLimits()
