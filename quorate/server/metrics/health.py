"""The responses of /livez and /readyz, in the form of the Kubernetes API server (pure).

    [+]disk ok
    [-]quorum failed: no leader in epoch 4
    readyz check failed

`/readyz/NAME` runs one check, and `?exclude=NAME` leaves one out.
"""

from collections.abc import Mapping
from http import HTTPStatus
from typing import Final
from urllib.parse import parse_qs

Checks = Mapping[str, str | None]
"""For each check, why it fails; None: it passes."""

ALIVE: Final[Checks] = {"ping": None}
"""The liveness checks. A node exits when its disk or state fails, so it is alive while its event loop responds."""


def shutdown_check(*, stopping: bool) -> Checks:
    return {"shutdown": "the node is shutting down" if stopping else None}


def report(probe: str, checks: Checks, only: str = "", query: str = "") -> tuple[HTTPStatus, str]:
    """Returns the HTTP status and the body for the request `/<probe>/<only>?<query>`."""
    if only:
        if only not in checks:
            return HTTPStatus.NOT_FOUND, f"No such check. /{probe} has: {', '.join(checks)}.\n"
        checks = {only: checks[only]}
    excluded = set(parse_qs(query).get("exclude", ()))
    lines = [_line(name, why, excluded=name in excluded) for name, why in checks.items()]
    if excluded - checks.keys():
        lines.append("warn: exclude names a check that does not exist")
    passed = all(why is None or name in excluded for name, why in checks.items())
    lines.append(f"{probe} check {'passed' if passed else 'failed'}\n")
    return HTTPStatus.OK if passed else HTTPStatus.SERVICE_UNAVAILABLE, "\n".join(lines)


def _line(name: str, why: str | None, *, excluded: bool) -> str:
    if excluded:
        return f"[+]{name} excluded: ok"
    return f"[+]{name} ok" if why is None else f"[-]{name} failed: {why}"
