"""Formats migration blockers and warnings as text and JSON, and fails the command if there is a blocker (pure).

Output is limited per code, since one cause can affect every partition.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.controller.migration.plan import issue_document
from quorate.metadata.command_errors import Unhealthy
from quorate.metadata.findings import Finding, Severity

_IN_TEXT: Final = 10
_IN_JSON: Final = 1000


def issues_document(issues: Sequence[Finding]) -> dict[str, Any]:
    """Returns the JSON members "counts" and "troubles"."""
    counts = Counter(issue.severity for issue in issues)
    return {
        "counts": {severity.value: counts[severity] for severity in Severity},
        "troubles": [issue_document(issue) for issue in _first(issues, _IN_JSON)],
    }


def issue_lines(issues: Sequence[Finding], *, limit: int | None = _IN_TEXT) -> Iterator[str | Table]:
    """Yields a table of issues, then the remedies. Path and message share a column, or a long path would widen all
    rows.
    """
    if not issues:
        yield "There are no blockers."
        return
    counts = Counter(issue.severity for issue in issues)
    yield ", ".join(plural(counts[severity], severity.value) for severity in Severity) + ":"
    shown = issues if limit is None else list(_first(issues, limit))
    rows = [(issue.severity.value, issue.code, f"{issue.path}: {issue.message}") for issue in shown]
    yield Table(("", "CODE", "PATH AND ISSUE"), rows)
    for code, more in (
        Counter(issue.code for issue in issues) - Counter(issue.code for issue in shown)
    ).items():
        yield f"… and {more:,} more of {code}."
    remedies = dict.fromkeys((issue.code, issue.remedy) for issue in shown if issue.remedy)
    if remedies:
        yield ""
        yield "Remedies:"
        for code, remedy in remedies:
            yield f"  {code}: {remedy}"


def raise_blockers(issues: Sequence[Finding]) -> None:
    """Raises `Unhealthy` with the first blocker, if there is one."""
    blockers = [issue for issue in issues if issue.severity is Severity.BLOCKER]
    if blockers:
        raise Unhealthy(
            f"{plural(len(blockers), 'blocker')} must be fixed first.",
            where=blockers[0].path,
            why=blockers[0].message,
            remedy=blockers[0].remedy or None,
        )


def _first(issues: Sequence[Finding], limit: int) -> Iterator[Finding]:
    seen: Counter[str] = Counter()
    for issue in issues:
        seen[issue.code] += 1
        if seen[issue.code] <= limit:
            yield issue
