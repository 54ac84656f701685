"""The four letter words that list sessions, ephemeral znodes and watches: `dump`, `wchc` and `wchp` (pure).

A member may have millions of entries, and builds a response without yielding to its event loop. So each list has a
limit, and nothing beyond it is visited. A truncated list ends with a line that says so.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from quorate.ensemble.inspection.status import Status

MAX_LINES: Final = 10_000
MAX_CHARACTERS: Final = 256 * 1024
TRUNCATION_NOTICE: Final = "(the list is cut here)\n"


def dump(status: Status) -> str:
    """Returns the sessions and ephemeral znodes of the whole ensemble, and this member's connections.

    Only the leader knows when a session expires. So sessions have the form in which Apache's followers list them.
    """
    state = status.member.state
    sessions = (f"{session_id:#x}\t{session.timeout_ms}ms" for session_id, session in state.sessions.items())
    connections = (f"\tip: /{client.address} sessionId: {client.session:#x}" for client in status.connections)
    return (
        f"SessionTracker dump:\nGlobal Sessions({len(state.sessions)}):\n{_limited(sessions)}"
        f"ephemeral nodes dump:\nSessions with Ephemerals ({len(state.tree.owned)}):\n"
        f"{_limited(_ephemeral_lines(status))}"
        f"Connections dump:\n{_limited(connections)}"
    )


def watches_by_session(status: Status) -> str:
    """Returns the response to `wchc`. Like Apache ZooKeeper, it leaves out the watches of children."""
    paths_by_session: dict[str, list[str]] = {}
    for path, session in _first_watches(status):
        paths_by_session.setdefault(session, []).append(path)
    return _limited(_grouped_lines(paths_by_session)) + "\n"


def watches_by_path(status: Status) -> str:
    """Returns the response to `wchp`, which has the same watches."""
    sessions_by_path: dict[str, list[str]] = {}
    for path, session in _first_watches(status):
        sessions_by_path.setdefault(path, []).append(session)
    return _limited(_grouped_lines(sessions_by_path)) + "\n"


def _first_watches(status: Status) -> Iterator[tuple[str, str]]:
    """Yields the path and the session of enough watches to exceed the limit, because a heading takes a line too."""
    for path, connection in islice(status.member.state.watches.data_watches(), MAX_LINES):
        yield path, f"{connection.session:#x}"


def _grouped_lines(groups: dict[str, list[str]]) -> Iterator[str]:
    for heading, entries in groups.items():
        yield heading
        for entry in entries:
            yield f"\t{entry}"


def _ephemeral_lines(status: Status) -> Iterator[str]:
    for session_id, paths in status.member.state.tree.owned.items():
        yield f"{session_id:#x}:"
        for path in paths:
            yield f"\t{path}"


def _limited(lines: Iterable[str]) -> str:
    output: list[str] = []
    characters = 0
    for line in lines:
        characters += len(line) + 1
        if len(output) == MAX_LINES or characters > MAX_CHARACTERS:
            output.append(TRUNCATION_NOTICE)
            break
        output.append(f"{line}\n")
    return "".join(output)
