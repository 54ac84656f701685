"""Checks that the controller has accepted every change of a load."""

from collections.abc import Sequence
from typing import Any

from benchmarks.controllers.channel import Prepared
from benchmarks.load import LoadFailed
from quorate.metadata.errors import ErrorCode

Exchanges = list[tuple[Prepared, bytes]]
"""Requests with their responses."""


def check_isr_changes(exchanges: Exchanges, expected: int) -> None:
    responses = [request.decode(response) for request, response in exchanges]
    results = [result for response in responses for topic in response.topics for result in topic.partitions]
    check_results("ISR changes", responses, results, expected)


def check_results(what: str, responses: Sequence[Any], results: Sequence[Any], expected: int) -> None:
    if errors := {outcome.error_code for outcome in (*responses, *results)} - {ErrorCode.none}:
        raise LoadFailed(f"{what} were rejected: {', '.join(sorted(error.name for error in errors))}")
    if len(results) != expected:
        raise LoadFailed(f"the responses have {len(results):,} of {expected:,} {what}")
