"""Refuses the requests that violate a guardrail: protected topics and limits."""

from typing import NoReturn

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import reject
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import refusal_message


def refuse(context: Context, key: str, what: str, code: ErrorCode = ErrorCode.policy_violation) -> NoReturn:
    """Rejects one item of a request, and says how to lift the guardrail. `what` is a sentence without its period."""
    reject(code, refusal_message(key, what))
