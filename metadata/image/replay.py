"""The error for a record that is inconsistent with the image."""

from quorate.metadata.errors import UnreadableLog


class ReplayError(UnreadableLog):
    """Raised when a record changes something that does not exist, or creates something that already exists.

    Before an append, this is a bug in the handler. For a committed record, this node's state differs from the quorum's,
    and the process must exit.
    """
