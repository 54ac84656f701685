"""Formats the log directories in `quorate brokers describe`."""

from collections.abc import Iterator, Mapping
from typing import Any

from quorate.admin.text.table import Table
from quorate.admin.text.wording import byte_size
from quorate.procedures.replicas.disk_report import log_dir_document
from quorate.procedures.replicas.disks import Disks
from quorate.procedures.replicas.volumes import LogDir


def documents(disks: Disks | None) -> list[dict[str, Any]] | None:
    """Returns None if the directories are unknown. A lightweight broker has no `Disks`, and so no directories."""
    if disks is None:
        return []
    return [*map(log_dir_document, disks.directories)] or None


def parts(disks: Mapping[int, Disks]) -> Iterator[str | Table]:
    """Yields a table of all log directories, and why those of some brokers are unknown."""
    rows = [_row(id, log_dir) for id in sorted(disks) for log_dir in disks[id].directories]
    if rows:
        yield ""
        yield Table(("BROKER", "LOG-DIR", "USED", "FREE", "FILL", "STATE"), rows)
    for id in sorted(disks):
        if not disks[id].directories:
            yield f"The log directories of broker {id} are unknown: {disks[id].why_incomplete}"


def _row(broker: int, log_dir: LogDir) -> tuple[object, ...]:
    state = "offline" if log_dir.is_offline else "cordoned" if log_dir.is_cordoned else "online"
    if log_dir.error:
        state = f"unreadable ({log_dir.error.name.upper()})"
    if (space := log_dir.space) is None:
        return broker, log_dir.path, "unknown", "unknown", "unknown", state
    return (
        broker,
        log_dir.path,
        byte_size(space.used),
        byte_size(space.usable),
        f"{100 * space.fill:.0f} %",
        state,
    )
