"""Defines, formats and parses the position from which a metadata change feed resumes: an offset and epoch, with the
ids that identify the metadata log (pure).

Programs store the text, so every later release must read it:

    v1:EPOCH:END_OFFSET:RECOVERY_ID:HISTORY_ID:CLUSTER_ID        an absent id is empty
"""

import re
import uuid
from typing import Final

import attrs

from quorate.cluster.log_identity import LogIdentity
from quorate.library.errors import InvalidArgument
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch

_TEXT: Final = re.compile(
    r"v1:(?P<epoch>[0-9]{1,10}):(?P<offset>[0-9]{1,19}):(?P<recovery>[0-9a-f]{32})?:(?P<history>[0-9]{1,19})?"
    r":(?P<cluster>.+)"
)


@attrs.frozen
class Position:
    """A log's identity, and the end of a batch or a snapshot in that log."""

    log: LogIdentity
    end: OffsetAndEpoch

    def text(self) -> str:
        recovery = "" if self.log.recovery_id is None else self.log.recovery_id.hex
        history = "" if self.log.history_id is None else self.log.history_id
        return f"v1:{self.end.epoch}:{self.end.offset}:{recovery}:{history}:{self.log.cluster_id}"


def parse_position(text: object) -> Position:
    """Reads a position's text. It may have the line break of the file in which it was stored.

    Raises:
        InvalidArgument: no feed has given out this text.
    """
    match = _TEXT.fullmatch(text.strip()) if isinstance(text, str) else None
    if match is None:
        remedy = "pass the `position` of an update, or None"
        raise InvalidArgument(f"Invalid position: {text!r:.200}.", remedy=remedy)
    log = LogIdentity(
        cluster_id=match["cluster"],
        recovery_id=None if match["recovery"] is None else uuid.UUID(match["recovery"]),
        history_id=None if match["history"] is None else int(match["history"]),
    )
    return Position(log, OffsetAndEpoch(Offset(int(match["offset"])), Epoch(int(match["epoch"]))))
