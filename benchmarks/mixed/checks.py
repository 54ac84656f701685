"""Checks that a reader has got the whole cluster (pure). They match patterns, since decoding would take minutes."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from benchmarks.controllers.clusters import Topic
from benchmarks.controllers.partitions import Partitions
from benchmarks.load import LoadFailed

_LISTED_NAME: Final = re.compile(rb"(benchmark-[\w-]+\.)")
_HEALTHY_PARTITION: Final = re.compile(rb"\0\0.{4}(.{4}).{4}\x04(\1.{8})\x04\2\x01\0", re.DOTALL)
"""In a Metadata response: no error, the first of three replicas leads, all are in the ISR, and none is offline."""
_NO_BROKER: Final = 2**31 - 1


def check_listing(response: bytes, topics: Sequence[Topic]) -> None:
    """Raises LoadFailed unless a Metadata response has these topics, and all their partitions are healthy."""
    _, *pieces = _LISTED_NAME.split(response)
    sizes = {
        name.decode(): len(_HEALTHY_PARTITION.findall(rest))
        for name, rest in zip(pieces[::2], pieces[1::2], strict=True)
    }
    check_sizes("the Metadata response", sizes, topics)


def check_snapshot(records: bytes, topics: Sequence[Topic]) -> None:
    """Raises LoadFailed unless the records of a snapshot in Kafka's format have these topics and their partitions."""
    partitions = Partitions(watched=[_NO_BROKER])
    partitions.apply(records)
    check_sizes("the snapshot", partitions.sizes(), topics)


def check_sizes(what: str, sizes: Mapping[str, int], topics: Sequence[Topic]) -> None:
    """Raises LoadFailed unless `sizes` has the number of partitions of each topic."""
    for topic in topics:
        size = sizes.get(topic.name, 0)
        if size != topic.partitions:
            raise LoadFailed(f"{what} has {size} of the {topic.partitions} partitions of {topic.name}")
