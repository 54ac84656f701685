"""Checks a node before a downgrade: finds the feature levels and records that an earlier Quorate release cannot
replay, and the settings that it rejects.

A starting node loads its newest snapshot and replays the log after it. So a feature level that was raised and lowered
again still stops a release that does not know it, until a later snapshot covers both records.
"""

import pathlib
from collections.abc import Iterator, Mapping
from itertools import chain
from typing import Final, TypeAlias

import attrs

from quorate.disks.metadata_logs.offline_log import LogFiles, read_consistently
from quorate.metadata.ids import LOG_START, Offset
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.declare import DataRecord
from quorate.metadata.records.features import METADATA_VERSION, SHARE_VERSION, metadata_changed_between
from quorate.server.access.authorizer import is_python_class
from quorate.server.config.settings import OWN_PREFIX

ReleaseNumber: TypeAlias = tuple[int, int, int]

RECORDS_SINCE: Final[Mapping[tuple[int, int], ReleaseNumber]] = {
    (20_004, 0): (0, 4, 0),  # RecoveryStateRecord
    (20_004, 1): (0, 5, 0),
    (20_005, 0): (0, 6, 0),  # FormerIsrRecord
}
"""The first release that replays a Quorate record, by type and version. Kafka records follow metadata.version."""

_OWN_KEYS_ADDED: Final[Mapping[ReleaseNumber, str]] = {
    (0, 1, 0): """
        controlled.shutdown.grace.ms free.space.floor.bytes log.format log.level max.connections
        max.frame.bytes max.in.flight.requests.per.connection max.parked.requests max.queued.requests
        max.records.per.operation max.unread.bytes metrics.listener migration.max.deleted.percent
        shutdown.timeout.ms slow.flush.ms zookeeper.digest zookeeper.sasl.mechanism zookeeper.sasl.password
        zookeeper.sasl.username
    """,
    (0, 2, 0): "zookeeper.jute.maxbuffer",
    (0, 3, 0): "authorizer.timeout.ms former.principal.spelling.enable",
    (0, 4, 0): """
        audit.log.file zookeeper.sasl.keytab zookeeper.sasl.principal zookeeper.sasl.server.principal
    """,
    (0, 5, 0): "accepted.differences lead.when.unfit stop.former.voters",
    (0, 6, 0): "auto.format bootstrap.cluster.id bootstrap.voters early.fencing.enable",
    (0, 7, 0): "sasl.jaas.file",
    (0, 8, 0): "metrics.jmx.exporter.config ssl.keystore.alias",
}
"""The `quorate.*` keys that each earlier release added. It rejects all later ones, so a new key needs no entry."""


@attrs.frozen
class Release:
    """An earlier Quorate release.

    `highest` has its maximum level of each feature for which the current release supports a higher level.
    """

    title: str
    number: ReleaseNumber
    highest: Mapping[str, int] = attrs.Factory(dict)
    needs_conversion: bool = True
    """False if it reads the current formats of snapshots and batches."""

    def rejects(self, key: str, value: str = "") -> bool:
        """Tells whether a node of this release refuses to start with a setting that the current release accepts."""
        if key == "authorizer.class.name":
            return self.number < (0, 3, 0) and is_python_class(value.strip())
        if key == "controller.quorum.voters":
            return self.number < (0, 7, 0) and bool(value.strip())
        known = " ".join(keys for number, keys in _OWN_KEYS_ADDED.items() if number <= self.number)
        return key.startswith(OWN_PREFIX) and key.removeprefix(OWN_PREFIX) not in known.split()


FIRST_RELEASE: Final = Release("the first 0.1.0", (0, 1, 0), {METADATA_VERSION: 30, SHARE_VERSION: 1})
RELEASES: Final[Mapping[str, Release]] = {
    "0.1.0": FIRST_RELEASE,  # Two releases have this number, and the check must hold for both.
    "0491d6f": FIRST_RELEASE,
    "2c718cc": Release("the second 0.1.0", (0, 1, 0)),
    "0.2.0": Release("0.2.0", (0, 2, 0)),
    "7ec3180": Release("0.2.0", (0, 2, 0)),
    "0.3.0": Release("0.3.0", (0, 3, 0)),
    "2ff1c58": Release("0.3.0", (0, 3, 0)),
    "0.4.0": Release("0.4.0", (0, 4, 0), needs_conversion=False),
    "4263cba": Release("0.4.0", (0, 4, 0), needs_conversion=False),
    "0.5.0": Release("0.5.0", (0, 5, 0), needs_conversion=False),
    "57de777": Release("0.5.0", (0, 5, 0), needs_conversion=False),
    "0.6.0": Release("0.6.0", (0, 6, 0), needs_conversion=False),
    "0378281": Release("0.6.0", (0, 6, 0), needs_conversion=False),
    "0.7.0": Release("0.7.0", (0, 7, 0), needs_conversion=False),
    "9e7bcc3": Release("0.7.0", (0, 7, 0), needs_conversion=False),
    "0.8.0": Release("0.8.0", (0, 8, 0), needs_conversion=False),
    "ea72297": Release("0.8.0", (0, 8, 0), needs_conversion=False),
}


@attrs.frozen(kw_only=True)
class Obstacle:
    """A feature level that prevents a downgrade to `release`.

    `offset` is that of the level's record, or the last offset of the snapshot that contains it.
    """

    release: Release
    feature: str
    level: int
    offset: int
    lowered_at: int | None = None
    """The offset of the record that lowered the level, or None if the level is still in force."""

    @property
    def why(self) -> str:
        state = "is in force" if self.lowered_at is None else f"was lowered only at offset {self.lowered_at}"
        return (
            f"{self.feature} {self.level} at offset {self.offset} {state}, "
            f"and that release supports {self.release.highest[self.feature]} at most"
        )

    @property
    def remedy(self) -> str:
        highest = self.release.highest[self.feature]
        if self.lowered_at is not None:
            return (
                "start this node with the current release and metadata.log.max.snapshot.interval.ms=1000 until it "
                f"logs `has snapshot` with an offset above {self.lowered_at}. Then stop it, remove that setting, and "
                "run this command again"
            )
        if self.feature == METADATA_VERSION and metadata_changed_between(highest, self.level):
            return (
                "that level changed the metadata and cannot be lowered: stay on this release, or restore a backup "
                "from before the level was raised"
            )
        return (
            f"start this node with the current release, and run `quorate features downgrade --feature "
            f"{self.feature}={highest}`. Then stop it, and run this command again"
        )


def obstacles(directory: pathlib.Path, release: Release) -> list[Obstacle]:
    """Returns, for each feature that prevents a downgrade to `release`, the last level that is too high."""
    by_feature: dict[str, Obstacle] = {}
    for offset, feature, level in _levels(directory) if release.highest else ():
        if level > release.highest.get(feature, level):
            by_feature[feature] = Obstacle(release=release, feature=feature, level=level, offset=offset)
        elif feature in by_feature and feature != METADATA_VERSION:
            del by_feature[
                feature
            ]  # any level of it is replayed; only a node's registration checks the last one
        elif feature in by_feature and by_feature[feature].lowered_at is None:
            by_feature[feature] = attrs.evolve(by_feature[feature], lowered_at=offset)
    return sorted(
        by_feature.values(), key=lambda obstacle: (obstacle.lowered_at is not None, obstacle.feature)
    )


def _levels(directory: pathlib.Path) -> Iterator[tuple[int, str, int]]:
    """Yields (offset, feature, level) in the order in which a starting node replays them."""
    files = LogFiles.at(directory)
    start = (files.snapshots[-1] if files.snapshots else LOG_START).offset
    if start:
        for feature, level in files.image(Offset(start - 1)).features.levels.items():
            yield start - 1, feature, level
    for batch in files.batches(start):
        for offset, record in enumerate(batch.records(), batch.base_offset):
            if isinstance(record, FeatureLevelRecord):
                yield offset, record.name, record.feature_level


def release_needed_by_recovery(directory: pathlib.Path, release: Release) -> str | None:
    """Returns the first release that can replay the directory's recovery records, or None if `release` can."""
    needed = read_consistently(
        directory, lambda: max(_releases_of_records(directory), default=release.number)
    )
    return ".".join(map(str, needed)) if needed > release.number else None


def _releases_of_records(directory: pathlib.Path) -> Iterator[ReleaseNumber]:
    """Yields the entry of `RECORDS_SINCE` for each such record that a starting node replays."""
    files = LogFiles.at(directory)
    start = files.snapshots[-1] if files.snapshots else LOG_START
    snapshot = files.snapshot_batches(start) if start.offset else ()
    for batch in chain(snapshot, files.batches(start.offset)):
        if batch.is_control or batch.wraps_kafka_batch:
            continue
        for record in batch.records():
            if isinstance(record, DataRecord) and (record.api_key, record.version) in RECORDS_SINCE:
                yield RECORDS_SINCE[record.api_key, record.version]
