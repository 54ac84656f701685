"""What earlier releases of Quorate can replay, and what a directory has beyond that.

A starting node loads its newest snapshot and replays the log after it. So a feature level that was raised and lowered
again still stops a release that does not know it, until a later snapshot covers both records.
"""

import pathlib
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.directories.offline_log import LogFiles
from quorate.metadata.ids import LOG_START, Offset
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.features import METADATA_VERSION, SHARE_VERSION, metadata_changed_between


@attrs.frozen
class Release:
    """`highest`: its highest level of each feature that this release supports further.

    Records and their versions follow from metadata.version, so the levels say all.
    """

    title: str
    highest: Mapping[str, int] = attrs.Factory(dict)
    needs_conversion: bool = True
    """False if it reads all that this release stores."""


FIRST_RELEASE: Final = Release("the first 0.1.0", {METADATA_VERSION: 30, SHARE_VERSION: 1})
RELEASES: Final[Mapping[str, Release]] = {
    "0.1.0": FIRST_RELEASE,  # Two releases have this number, and the check must hold for both.
    "0491d6f": FIRST_RELEASE,
    "2c718cc": Release("the second 0.1.0"),
    "0.2.0": Release("0.2.0"),
    "7ec3180": Release("0.2.0"),
    "0.3.0": Release("0.3.0"),
    "2ff1c58": Release("0.3.0"),
    "0.4.0": Release("0.4.0", needs_conversion=False),
    "4263cba": Release("0.4.0", needs_conversion=False),
    "0.5.0": Release("0.5.0", needs_conversion=False),
    "57de777": Release("0.5.0", needs_conversion=False),
}


@attrs.frozen(kw_only=True)
class Obstacle:
    """A level that a release lacks. `offset`: of its record, or the last one of the snapshot that has it."""

    release: Release
    feature: str
    level: int
    offset: int
    lowered_at: int | None = None
    """The offset of the record that ended it; None: the level is in force."""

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
    """At most one for each feature: the last level that is too high."""
    found: dict[str, Obstacle] = {}
    for offset, feature, level in _levels(directory) if release.highest else ():
        if level > release.highest.get(feature, level):
            found[feature] = Obstacle(release=release, feature=feature, level=level, offset=offset)
        elif feature in found and feature != METADATA_VERSION:
            del found[feature]  # any level of it is replayed; only a node's registration checks the last one
        elif feature in found and found[feature].lowered_at is None:
            found[feature] = attrs.evolve(found[feature], lowered_at=offset)
    return sorted(found.values(), key=lambda one: (one.lowered_at is not None, one.feature))


def _levels(directory: pathlib.Path) -> Iterator[tuple[int, str, int]]:
    """Offset, feature and level, as a starting node meets them."""
    files = LogFiles.at(directory)
    start = (files.snapshots[-1] if files.snapshots else LOG_START).offset
    if start:
        for feature, level in files.image(Offset(start - 1)).features.levels.items():
            yield start - 1, feature, level
    for batch in files.batches(start):
        for offset, record in enumerate(batch.records(), batch.base_offset):
            if isinstance(record, FeatureLevelRecord):
                yield offset, record.name, record.feature_level


def release_needed_by_recovery(directory: pathlib.Path) -> str | None:
    """Returns the first release that can replay the directory's RecoveryStateRecord, or None if it has none.

    That record begins in a snapshot, and stays in all later ones.
    """
    files = LogFiles.at(directory)
    if not files.snapshots or not files.snapshots[-1].offset:
        return None
    state = files.image(Offset(files.snapshots[-1].offset - 1)).recovery_state
    if state is None:
        return None
    return "0.4.0" if state.version == 0 else "0.5.0"
