"""Finds the replicas that lost messages because a broker started in KRaft mode before `migrate offline prepare`,
and the -stray directories that still have those messages. It changes nothing.

A log is complete if its messages from ZooKeeper mode reach the manifest's end offset. Its length alone does not
show that, because clients may have refilled an emptied log. Their messages have a leader epoch from KRaft mode.
"""

import os
import zlib
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.disks.kafka_disks import log_dirs, segments
from quorate.disks.kafka_disks.log_dirs import Broker, Progress
from quorate.metadata.ids import uuid_to_text
from quorate.procedures.offline_migration.formats import BrokerPlan, Manifest

LEAVING: Final = ".quorate-leaving"
"""The suffix of a directory that is about to be moved out. Kafka does not start with it, so an unfinished repair
serves nothing.
"""

_KEPT_OF_NAME: Final = 220


@attrs.frozen(kw_only=True)
class Expected:
    """A partition's state when the old cluster was stopped, according to the manifest."""

    topic_id: str
    start_offset: int
    end_offset: int
    first_kraft_epoch: int


@attrs.frozen(kw_only=True)
class Log:
    """How far a replica, a stray or a copy reaches, with messages from ZooKeeper mode and from KRaft mode."""

    path: str
    old_end: int
    """Where the messages of ZooKeeper mode end."""
    new_messages: int
    """The number of offsets after that."""


@attrs.frozen(kw_only=True)
class PartitionLogs:
    """The replica and the strays that one broker has for a partition that the manifest assigns to it."""

    name: str
    expected: Expected
    directory: str
    """The log directory that held the replica when the old cluster stopped."""
    replica: Log | None
    strays: tuple[Log, ...]

    @property
    def is_complete(self) -> bool:
        return self.replica is not None and self.replica.old_end >= self.expected.end_offset

    @property
    def source(self) -> Log | None:
        """A log that can replace a short one. A longer one has messages that the old leader never had."""
        logs = filter(None, (self.replica, *self.strays))
        return next((log for log in logs if log.old_end == self.expected.end_offset), None)


def read_log(path: str, expected: Expected, recovery_point: int | None) -> Log:
    """Finds where a log's messages from ZooKeeper mode end. Raises `Unreadable` if its files are damaged."""
    end = segments.read_log_end(path, os.listdir(path), recovery_point).end_offset
    new_starts = [start for epoch, start in segments.read_epochs(path) if epoch >= expected.first_kraft_epoch]
    old_end = min([end, *new_starts])
    return Log(path=path, old_end=old_end, new_messages=end - old_end)


def read_partition_logs(
    broker: Broker, plan: BrokerPlan, manifest: Manifest, progress: Progress
) -> Iterator[PartitionLogs]:
    """Yields a broker's logs for each assigned partition, except those deleted or reassigned in KRaft mode.

    Raises:
        Unreadable
    """
    homes = {name: log_dir for log_dir in broker.directories for name in log_dir.replicas}
    strays = _new_strays(broker, plan)
    leaving = {name for log_dir in broker.directories for name in log_dir.unknown}
    with progress(f"Reading broker {broker.id}", broker.replicas) as advance:
        for position, (directory, name, expected) in enumerate(_assigned(plan, manifest)):
            advance(position)
            replica = None
            if (home := homes.get(name)) is not None:
                if not _is_of_topic(f"{home.path}/{name}", expected):
                    continue
                recovery_point = None if home.clean_shutdown else segments.LAST_SEGMENT
                replica = read_log(f"{home.path}/{name}", expected, recovery_point)
            own_strays = tuple(
                read_log(path, expected, segments.LAST_SEGMENT)
                for path in strays.get(log_dirs.name_in_stray(name), ())
                if _is_of_topic(path, expected)
            )
            if replica is not None or own_strays or leaving_name(name) in leaving:
                yield PartitionLogs(
                    name=name, expected=expected, directory=directory, replica=replica, strays=own_strays
                )


def leaving_name(name: str) -> str:
    """Returns the name with the `LEAVING` suffix. A long name is truncated, and gets a checksum to stay unique."""
    if len(name) > _KEPT_OF_NAME:
        name = f"{name[:_KEPT_OF_NAME]}.{zlib.crc32(name.encode()):08x}"
    return name + LEAVING


def _assigned(plan: BrokerPlan, manifest: Manifest) -> Iterator[tuple[str, str, Expected]]:
    """Yields the log directory, name and expected state of each assigned replica."""
    for directory in plan.directories:
        for name, indexes in directory.replicas.items():
            topic = manifest.topics[name]
            for index in indexes:
                expected = Expected(
                    topic_id=topic.id,
                    start_offset=topic.start_offsets[index],
                    end_offset=topic.partitions[index].end_offset,
                    first_kraft_epoch=topic.leader_epochs[index],
                )
                yield directory.path, f"{name}-{index}", expected


def _new_strays(broker: Broker, plan: BrokerPlan) -> Mapping[str, Sequence[str]]:
    """Returns the paths of the strays that appeared after the inventory, by replica name."""
    earlier = {name for log_dir in plan.directories for name in log_dir.earlier_strays}
    strays: defaultdict[str, list[str]] = defaultdict(list)
    for directory in broker.directories:
        for name in directory.strays:
            if name not in earlier:
                strays[log_dirs.replica_of(name)].append(f"{directory.path}/{name}")
    return strays


def _is_of_topic(path: str, expected: Expected) -> bool:
    topic_id = segments.read_topic_id(path)
    return topic_id is None or uuid_to_text(topic_id) == expected.topic_id
