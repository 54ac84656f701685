"""Defines and compares the ids of a metadata log, so that a reader notices when the same offsets and epochs belong
to another cluster's log, or to a recovered or reformatted one (pure).
"""

import uuid

import attrs


@attrs.frozen(kw_only=True)
class LogIdentity:
    """The ids that identify a metadata log. A Kafka leader reports only the cluster id.

    `raft.core.safeguards.recovery_ids` and `history_ids` explain the others.
    """

    cluster_id: str
    recovery_id: uuid.UUID | None
    """The id of the last recovery or restore, or None if there was none."""
    history_id: int | None
    """The history id, or None if the leader does not know it. None matches any id."""

    def contradicts(self, other: LogIdentity) -> bool:
        """Tells whether the two are certainly different logs."""
        if (self.cluster_id, self.recovery_id) != (other.cluster_id, other.recovery_id):
            return True
        return None not in (self.history_id, other.history_id) and self.history_id != other.history_id
