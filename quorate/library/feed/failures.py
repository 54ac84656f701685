"""Classifies the errors that the metadata change feed meets while it reads the metadata log, and translates them to
the library's public exceptions.

The text of a failure to decode or replay a record may quote its values, and so a secret. It is never passed on.
"""

import traceback
from typing import Final

from quorate.cluster.live_log import LeaderUnreachable
from quorate.cluster.refusals import LogRefused
from quorate.library.errors import Error, Rejected, public_error
from quorate.metadata.errors import RemoteProtocolError, RequestRejected, record_type_of
from quorate.metadata.explained import ExplainedError
from quorate.metadata.records.batch import CorruptBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import CallFailed
from quorate.raft.log.snapshot_format import BadSnapshot

READ_FAILURES: Final = (
    BadSnapshot,
    CallFailed,
    CorruptBatch,
    LogRefused,
    MalformedRecord,
    NoResponse,
    RemoteProtocolError,
    RequestRejected,
)
"""The errors that may be transient: another leader, or the same one later, may not cause them."""


def feed_error(failure: ExplainedError) -> Error:
    """Returns the exception that stands for one of `READ_FAILURES`."""
    what = "The server's response cannot be read."
    match failure:
        case BadSnapshot() | MalformedRecord():
            return Rejected(what, why=describe_bad_record("the log or its snapshot", failure))
        case CorruptBatch() | RemoteProtocolError():
            return Rejected(what, why=failure.why)
        case NoResponse() if not isinstance(failure, LeaderUnreachable):  # the caller knows no request's name
            what = "No leader of the cluster has responded in time"
            return public_error(NoResponse(what, failure.reasons, failure.kind, failure.discovered))
        case _:
            return public_error(failure)


def unreadable_log(why: str) -> Error:
    """Returns the exception for committed records that cannot be replayed."""
    remedy = "if a later release of Kafka or Quorate has written it, upgrade Quorate in this program"
    return Rejected("The metadata log cannot be read.", why=why, remedy=remedy)


def describe_bad_record(location: str, failure: Exception) -> str:
    """Returns where a record cannot be read, and its type if the failure names that."""
    record_type = record_type_of(failure)
    description = f"{location} has a record that is damaged, unknown, or does not fit"
    return description if record_type is None else f"{description} ({record_type})"


def trace_of(bug: BaseException) -> str:
    """Returns the class of an unexpected exception and the lines that have raised it, without its text."""
    if isinstance(bug, BaseExceptionGroup):
        return "\n".join(map(trace_of, bug.exceptions))
    lines = "".join(traceback.format_tb(bug.__traceback__))
    return f"{type(bug).__name__}, raised at\n{lines.rstrip()}"
