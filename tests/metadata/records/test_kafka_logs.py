"""Replaying a log of Kafka gives the image of Kafka's own snapshot."""

import pytest

from quorate.metadata.image.changes import difference
from quorate.metadata.image.writer import digest, image_records
from quorate.metadata.records import MigrationState
from quorate.metadata.records.kafka_format import decode_batches
from tests.metadata.records.kafka_logs import ARTEFACTS, CASES, load


@pytest.mark.parametrize(("release", "end", "epoch", "level"), CASES)
def test_replaying_kafkas_log_gives_the_image_of_its_snapshot(
    release: str, end: int, epoch: int, level: int
) -> None:
    directory = ARTEFACTS / f"log-{release}"
    replayed = load(directory / "00000000000000000000.log", end)
    snapshot = load(directory / f"{end:020}-{epoch:010}.checkpoint", 10**9)
    assert replayed.features.metadata_version == snapshot.features.metadata_version == level
    assert not difference(replayed, snapshot)
    assert replayed.same_metadata(snapshot)
    assert digest(replayed) == digest(snapshot)
    assert replayed.provenance.offset == end - 1
    assert replayed.topics.topic_count == 2
    assert replayed.migration is MigrationState.NONE


@pytest.mark.parametrize(("release", "end", "epoch", "level"), CASES)
def test_a_snapshot_has_the_same_records_as_kafkas(release: str, end: int, epoch: int, level: int) -> None:
    """The same records and versions in the same order of subjects; within one Kafka's order is that of its maps."""
    path = ARTEFACTS / f"log-{release}" / f"{end:020}-{epoch:010}.checkpoint"
    theirs = [r for batch in decode_batches(path.read_bytes()) if not batch.is_control for r in batch.records]
    ours = list(image_records(load(path, 10**9)))
    named = [(type(r).__name__, r.version) for r in theirs]
    # 3.9 writes the migration state NONE; 4.x and Quorate omit it.
    assert [(type(r).__name__, r.version) for r in ours] == [
        n for n in named if n[0] != "ZkMigrationStateRecord"
    ]
    assert ours[0] == theirs[0]
