"""Defines the error codes and messages for requests that fail inside the controller, for example through a timeout, a
full queue, a lost leadership or a bug. The table shows the consequences of each failure.

                                             response                  counted   the controller
    rejected by the handler                  Kafka's error code                  continues
    not the active controller                NOT_CONTROLLER                      -
    timed out in the queue                   REQUEST_TIMED_OUT         yes       continues; nothing was done
    the queue is full                        REQUEST_TIMED_OUT         yes       continues; nothing was done
    a bug in a handler or in its records     UNKNOWN_SERVER_ERROR      yes       continues; nothing was done
    its records were replaced                NOT_CONTROLLER                      -
    timed out with an unknown outcome        REQUEST_TIMED_OUT                   -
    a bug after the records were appended    -                         yes       resigns
    a committed record cannot be replayed    -                         yes       exits

After a bug the leader resigns only if records were appended: clients retry at the next controller, and one bad request
would make each of them resign.

Unlike Kafka, a full queue rejects requests at once instead of letting them time out.
"""

import enum

from quorate.metadata.errors import ErrorCode, RequestRejected


class Situation(enum.Enum):
    """Why an operation has no ordinary outcome: the error code and the message."""

    NOT_ACTIVE = (ErrorCode.not_controller, "This node is not the active controller; nothing was done.")
    EXPIRED = (
        ErrorCode.request_timed_out,
        (
            "The request waited in the controller's queue until its timeout passed; nothing was done. "
            "Send it again."
        ),
    )
    TOO_BUSY = (
        ErrorCode.request_timed_out,
        "The controller has too many requests waiting; nothing was done. Send it again later.",
    )
    FAULT = (
        ErrorCode.unknown_server_error,
        (
            "The controller failed to carry out the request because of a bug; nothing was done. "
            "Its log has the details."
        ),
    )
    REPLACED = (
        ErrorCode.not_controller,
        "The controller lost its leadership and the change was not committed; nothing was done. Send it again.",
    )
    OUTCOME_UNKNOWN = (
        ErrorCode.request_timed_out,
        (
            "The controller lost its leadership and it is not known whether the change was committed. Check it "
            "before sending it again."
        ),
    )


def rejection(situation: Situation, detail: str = "") -> RequestRejected:
    """Returns the error that the client gets in this situation."""
    code, message = situation.value
    return RequestRejected(code, f"{message} {detail}".rstrip())
