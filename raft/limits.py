"""Defines how much time, and how many records and bytes, a Raft replica may spend on one pass of its event loop
(pure).

Such a pass is called a *turn*. One more setting lets an observer survive a record that it cannot replay.

Nodes use the defaults, and the simulator uses small random values.
"""

import attrs

from quorate.metadata.records.batching import SNAPSHOT_BATCH, BatchLimit
from quorate.raft.core.log_interface import MAX_BATCHES_PER_READ


@attrs.frozen(kw_only=True)
class ReplicaLimits:
    """Time and size limits for a replica's turn. It makes at least one step of each kind, even with a limit of 0."""

    events_ms: int = 50
    """How long a turn takes events from the inbox."""
    apply_ms: int = 2
    """How long a turn applies committed records, or loads a snapshot."""
    reads_ms: int = 5
    """How long a turn serves confirmed reads."""
    bytes_per_read: int = 256 * 1024
    batches_per_read: int = MAX_BATCHES_PER_READ
    """The maximum number of batches in one read of the log by the applier."""
    records_at_once: int = 64
    """The state machine gets this many records in one call, or one larger batch that it has prepared in steps."""
    far_behind_records: int = 50_000
    """The backlog at which a replica is far behind: its replay outlasts an election (`safeguards.handover`)."""
    suspended_inbox: int = 1_000
    """A suspended replica drops the requests beyond this many: their senders have timed out long ago."""
    observer_outlives_replay: bool = False
    """Whether an observer keeps copying the log after a record that it cannot replay, instead of exiting."""
    snapshot_batch: BatchLimit = SNAPSHOT_BATCH
