"""The errors of operations that have no ordinary outcome."""

import pytest

from quorate.controller.engine.faults import Situation, rejection
from quorate.metadata.errors import ErrorCode


@pytest.mark.parametrize(
    ("situation", "code", "words"),
    [
        (Situation.NOT_ACTIVE, ErrorCode.not_controller, "nothing was done"),
        (Situation.EXPIRED, ErrorCode.request_timed_out, "nothing was done"),
        (Situation.TOO_BUSY, ErrorCode.request_timed_out, "nothing was done"),
        (Situation.FAULT, ErrorCode.unknown_server_error, "nothing was done"),
        (Situation.REPLACED, ErrorCode.not_controller, "nothing was done"),
        (Situation.OUTCOME_UNKNOWN, ErrorCode.request_timed_out, "not known"),
    ],
)
def test_rejection_has_the_code_and_message_of_its_situation(
    situation: Situation, code: ErrorCode, words: str
) -> None:
    refusal = rejection(situation, "And more.")

    assert refusal.code is code
    assert words in refusal.message
    assert refusal.message.endswith("And more.")
