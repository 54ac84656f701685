"""The exceptions of the library. Their classes are a promise; their texts may change."""


class Error(Exception):
    """The base of Quorate's exceptions."""


class InvalidArgument(Error, ValueError):
    """An address, a path, a setting or another argument cannot be used. Nothing was sent."""


class Unreachable(Error, ConnectionError):
    """No server responded in time. Trying again may help."""


class Rejected(Error):
    """A server refused the login or the request. Trying again does not help until an operator has acted."""


class Closed(Error):
    """The connection is not open: its `with` block has ended or has not begun, or the process was forked."""


class LockTimeout(Error, TimeoutError):
    """Another contender still held the lock when the timeout had passed."""


class LockLost(Error):
    """The tenure has ended, so another process may hold the lock."""


def explained(what: str, *, why: str | None = None, remedy: str | None = None) -> str:
    """Returns the text of an exception: what has happened, why, and what to do."""
    lines = [what]
    if why:
        lines.append(f"  why: {why}")
    if remedy:
        lines.append(f"  what to do: {remedy}")
    return "\n".join(lines)
