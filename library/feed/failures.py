"""Translates the failures of the log's reader to the library's exceptions.

The text of a failure to decode or replay a record may quote its values, and so a secret. It is never passed on.
"""

import re
import traceback
from typing import Final

from quorate.library.cluster.live_log import LeaderSilent
from quorate.library.cluster.refusals import LeaderUnlisted, LogRefused, NoQuorum, NotAuthorized
from quorate.library.errors import Error, Rejected, Unreachable, explained
from quorate.metadata.errors import RemoteProtocolError, RequestRejected
from quorate.metadata.network.cluster_client import NoResponse
from quorate.metadata.network.failures import CallFailed
from quorate.metadata.raft.log.snapshot_format import BadSnapshot
from quorate.metadata.records.batch import CorruptBatch
from quorate.metadata.records.cbor_rows import FORMS
from quorate.metadata.records.codec import MalformedRecord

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
"""Another leader, or the same one later, may not cause these."""

_REMEDIES: Final[dict[type, str]] = {
    LeaderSilent: "make that listener reachable, and pass its client settings as `config`",
    LeaderUnlisted: "upgrade Kafka's controllers to release 3.9 or later",
    NoQuorum: "migrate the cluster to a quorum of controllers",
    NoResponse: "check that these are the addresses of running brokers or controllers, and not of ZooKeeper",
    NotAuthorized: "have an administrator allow it these two operations",
}
_RECORD_NAMES: Final = "|".join(sorted({form.record_class.__name__ for form in FORMS.values()}))
_RECORD_TYPE: Final = re.compile(
    rf"\b(?:{_RECORD_NAMES})\b|unknown record: (?:type|frame \d+ api key) \d+ version \d+"
)


def public_error(failure: Exception) -> Error:
    """Returns the exception that stands for one of `READ_FAILURES`."""
    remedy = _REMEDIES.get(type(failure))
    match failure:
        case LeaderSilent():
            return Unreachable(explained(f"{failure.what}.", why=_reasons(failure), remedy=remedy))
        case NoResponse():
            what = "No leader of the cluster has responded in time."
            return Unreachable(explained(what, why=_reasons(failure), remedy=remedy))
        case LogRefused():
            return Rejected(explained(failure.what, why=failure.why, remedy=remedy))
        case RequestRejected():
            return Rejected(f"{failure.code.name.upper()}: {failure.message}")
        case CallFailed():
            return Rejected(failure.failure.text)
        case BadSnapshot() | MalformedRecord():
            why = fault_in("the log or its snapshot", failure)
            return Rejected(explained("The server's response cannot be read.", why=why))
        case _:
            return Rejected(explained("The server's response cannot be read.", why=str(failure)))


def _reasons(failure: NoResponse) -> str:
    """Returns a line for each address. Most reasons name theirs already."""
    return "\n    ".join(
        reason if str(address) in reason else f"{address}: {reason}"
        for address, reason in failure.reasons.items()
    )


def unreadable_log(why: str) -> Error:
    """Returns the exception for committed records that cannot be replayed."""
    remedy = "if a later release of Kafka or Quorate has written it, upgrade Quorate in this program"
    return Rejected(explained("The metadata log cannot be read.", why=why, remedy=remedy))


def fault_in(place: str, failure: Exception) -> str:
    """Returns where a record cannot be read, and its type if the failure names that."""
    record_type = _RECORD_TYPE.search(str(failure))
    fault = f"{place} has a record that is damaged, unknown, or does not fit"
    return fault if record_type is None else f"{fault} ({record_type[0]})"


def trace_of(bug: BaseException) -> str:
    """Returns the class of an unexpected exception and the lines that have raised it, without its text."""
    if isinstance(bug, BaseExceptionGroup):
        return "\n".join(map(trace_of, bug.exceptions))
    lines = "".join(traceback.format_tb(bug.__traceback__))
    return f"{type(bug).__name__}, raised at\n{lines.rstrip()}"
