"""The reasons why a request to another node got no response, with messages for operators."""

import errno
from enum import Enum
from typing import Final

import attrs

from quorate.metadata.explained import ErrorKind, ExplainedError, one_line
from quorate.network.addresses import Address


class FailureKind(Enum):
    """Why there is no response."""

    REFUSED = "refused"
    """The connection was refused."""
    RESET = "reset"
    """The connection was open and broke."""
    TIMED_OUT = "timed out"
    UNREACHABLE = "unreachable"
    """No route, or a name that does not resolve."""
    NOT_KAFKA = "not Kafka"
    """The other side does not speak the Kafka protocol."""
    UNSUPPORTED_VERSION = "unsupported version"
    """The node does not support the API, or no version with the required fields."""
    TOO_MANY = "too many"
    """`MAX_IN_FLIGHT` requests are in flight."""
    CLOSED = "closed"
    """This side closed the connection."""
    AUTHENTICATION_FAILED = "authentication failed"
    """Authentication failed on either side: a password, a certificate, a mechanism."""
    DISCONNECTED = "disconnected"
    """The other side disconnected during authentication: it expects another security protocol, or it crashed."""
    WRONG_REPLICA = "wrong replica"
    """Another node than the expected one responds."""

    @property
    def error_kind(self) -> ErrorKind:
        """REFUSED if the other side was reached and is incompatible, so that the same attempt would fail again."""
        refusals = (FailureKind.NOT_KAFKA, FailureKind.UNSUPPORTED_VERSION, FailureKind.AUTHENTICATION_FAILED)
        return ErrorKind.REFUSED if self in refusals else ErrorKind.NO_ANSWER


@attrs.frozen(kw_only=True)
class Failure:
    """Describes a request that got no response: why, whether it may have been received, and what to do."""

    kind: FailureKind
    written: bool
    """False: no byte of the request was sent. True: it may have been executed, or may be later."""
    text: str
    rejected_user: str | None = None
    """The SASL user whose credentials the other side has rejected, if that is the cause."""

    def __str__(self) -> str:
        return self.text


class ConnectFailed(ExplainedError):
    """Connecting failed, or the other side is not a Kafka node."""

    def __init__(
        self,
        kind: FailureKind,
        what: str,
        *,
        why: str | None = None,
        remedy: str | None = None,
        rejected_user: str | None = None,
    ) -> None:
        text = one_line(what, why, remedy)
        super().__init__(what, why=why, remedy=remedy, kind=kind.error_kind, brief=text)
        self.failure = Failure(kind=kind, written=False, text=text, rejected_user=rejected_user)

    def copy(self) -> ConnectFailed:
        """Returns this error without its traceback. An error that is both stored and raised is a reference cycle."""
        return self._with_why(self.why)

    def with_remark(self, sentence: str) -> ConnectFailed:
        """Returns this error with a further sentence in its reason."""
        why = sentence if self.why is None else f"{self.why}. {sentence}"
        return self._with_why(why.rstrip("."))

    def _with_why(self, why: str | None) -> ConnectFailed:
        kind, user = self.failure.kind, self.failure.rejected_user
        return ConnectFailed(kind, self.what, why=why, remedy=self.remedy, rejected_user=user)


class ConnectAgain(ConnectFailed):
    """The credentials were rejected, and one more attempt is worthwhile, because it presents another form of them."""


class CallFailed(ExplainedError):
    """A call ended without a response."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.text, kind=failure.kind.error_kind, brief=failure.text)
        self.failure = failure


class AuthenticationFailed(CallFailed):
    """A call failed in authentication or the TLS handshake. A node that only disconnects may be full or restarting."""

    def __init__(self, address: Address, cause: ConnectFailed) -> None:
        super().__init__(cause.failure)
        self.what, self.where, self.why, self.remedy = cause.what, str(address), cause.why, cause.remedy


_KINDS: Final = {
    errno.ECONNREFUSED: FailureKind.REFUSED,
    errno.ECONNRESET: FailureKind.RESET,
    errno.ECONNABORTED: FailureKind.RESET,
    errno.EPIPE: FailureKind.RESET,
    errno.ETIMEDOUT: FailureKind.TIMED_OUT,
}
_REASONS: Final = {
    FailureKind.REFUSED: "the connection was refused",
    FailureKind.RESET: "the connection was reset at once",
    FailureKind.TIMED_OUT: "the attempt timed out",
}
_ADVICE: Final = {
    FailureKind.REFUSED: "Check that the node is running and listens on this port.",
    FailureKind.RESET: "The node may be starting or stopping.",
    FailureKind.TIMED_OUT: "Check that the host is up and that no firewall blocks the port.",
    FailureKind.UNREACHABLE: "Check the name and the network.",
}


def connect_error(address: Address, error: OSError) -> ConnectFailed:
    """Converts a socket error to ConnectFailed."""
    kind = _KINDS.get(error.errno or 0, FailureKind.UNREACHABLE)
    why = _REASONS.get(kind) or error.strerror or str(error)
    return ConnectFailed(kind, f"cannot connect to {address}", why=why, remedy=_ADVICE[kind])
