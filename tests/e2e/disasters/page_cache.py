"""Drops a killed broker's unflushed writes, as a power loss would. SIGKILL alone leaves them in the page cache."""

import os
import pathlib
from collections.abc import Collection, Mapping

from tests.e2e.disasters.servers import METADATA_LOG


def segment_sizes(home: pathlib.Path) -> dict[pathlib.Path, int]:
    """Returns the sizes of a broker's segments, except for the metadata log and for replicas that it is deleting."""
    return {
        segment: segment.stat().st_size
        for segment in home.glob("data*/*-*[0-9]/*.log")
        if segment.parent.name != METADATA_LOG
    }


def drop_unflushed(flushed: Mapping[pathlib.Path, int], other_homes: Collection[pathlib.Path]) -> list[str]:
    """Truncates segments to their `flushed` sizes, and returns the partitions that became shorter.

    A segment counts as flushed unless another broker has all of it. So every message survives somewhere, and any
    loss is the fault of the recovery.
    """
    truncated: list[str] = []
    for segment, size in flushed.items():
        partition, content = segment.parent.name, segment.read_bytes()
        copies = (copy for home in other_homes for copy in home.glob(f"data*/{partition}/{segment.name}"))
        if len(content) > size and any(copy.read_bytes().startswith(content) for copy in copies):
            os.truncate(segment, size)
            truncated.append(partition)
    return sorted(truncated)
