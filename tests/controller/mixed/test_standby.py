"""A controller follows a leader of Apache Kafka: what it stores, what it sends, and a record that it cannot replay."""

import pytest
import structlog.testing

from quorate.controller.mixed import peer_settings
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.image.writer import digest
from quorate.metadata.protocol import brokers
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.network.cluster_client import open_client
from quorate.server.kafka_brokers.fetch import in_kafka_format
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.controller.recorded_kafka import RecordedKafka, caught_up, fetches, standby_of
from tests.disks.standby_directories import append, append_unknown, make_static
from tests.metadata.records.kafka_logs import ARTEFACTS, load
from tests.rigs.waiting import until

WITHIN_S = 60


async def ask(address, request):
    async with open_client([address], client_id="test") as client:
        return await client.call_at(address, request, WITHIN_S * 1000)


@pytest.mark.parametrize("offers_snapshot", [False, True])
@pytest.mark.parametrize("release", ["3.9.2", "4.3.1"])
async def test_a_standby_stores_kafkas_bytes_and_writes_nothing(tmp_path, release, offers_snapshot):
    kafka = RecordedKafka(release, offers_snapshot=offers_snapshot)
    async with kafka.serving(), standby_of(kafka, tmp_path / "standby"):
        await caught_up(kafka)

    files = LogFiles.at(tmp_path / "standby")
    start = kafka.snapshot_id.offset if offers_snapshot else 0
    kafkas = [batch.data for batch in kafka.batches if batch.base_offset >= start]
    assert [in_kafka_format(batch) for batch in files.batches(start)] == kafkas
    replayed = load(ARTEFACTS / f"log-{release}" / f"{0:020}.log", kafka.end.offset)
    assert files.image().topics.topic_count == replayed.topics.topic_count > 0
    assert offers_snapshot or digest(files.image()) == digest(replayed)
    assert not kafka.received(brokers.ControllerRegistrationRequest)


async def test_a_standby_with_the_id_of_a_static_voter_never_acknowledges_for_it(tmp_path):
    kafka = RecordedKafka()
    make_static(kafka)
    kafka.voter_ids.append(1)
    with structlog.testing.capture_logs() as lines:
        async with kafka.serving(), standby_of(kafka, tmp_path / "standby"):
            await until(
                lambda: any("follows anonymously" in line["event"] for line in lines), within_s=WITHIN_S
            )
            append(kafka, NoOpRecord())
            await caught_up(kafka, replica_id=-1)

    assert {replica_id for replica_id, _ in fetches(kafka)} == {-1}


async def test_a_standby_of_a_static_quorum_names_itself_once_its_id_is_known_to_be_unused(tmp_path):
    kafka = RecordedKafka()
    make_static(kafka)
    async with kafka.serving(), standby_of(kafka, tmp_path / "standby"):
        await caught_up(kafka)

    assert fetches(kafka)[0] == (-1, 0)


async def test_a_standby_copies_past_an_unknown_record_reports_it_and_cannot_be_added(tmp_path):
    kafka = RecordedKafka()
    unknown_at = kafka.end.offset
    append_unknown(kafka)
    async with kafka.serving(), standby_of(kafka, tmp_path / "standby") as address:
        await caught_up(kafka)
        append(kafka, *[NoOpRecord()] * 12_000)
        await caught_up(kafka)
        remarks = (await ask(address, DESCRIBE_QUORUM)).remarks
        versions = await ask(address, ApiVersionsRequest())

    assert f"has stopped replaying: the committed batch at offset {unknown_at}" in remarks
    assert "api key 127" in remarks
    assert KRAFT_VERSION not in [feature.name for feature in versions.supported_features]
    stored = LogFiles.at(tmp_path / "standby").batches(unknown_at)
    assert [in_kafka_format(batch) for batch in stored] == [batch.data for batch in kafka.batches[-2:]]


async def test_a_standby_of_a_static_quorum_asks_a_leader_that_its_log_does_not_name(tmp_path, monkeypatch):
    asked_ids = []
    ask = peer_settings.ask_controller

    async def note_and_ask(config, endpoint, key, *arguments, **options):
        asked_ids.append(key.id)
        return await ask(config, endpoint, key, *arguments, **options)

    def faults():
        return [line for line in lines if line["event"] == "unexpected error"]

    monkeypatch.setattr(peer_settings, "ask_controller", note_and_ask)
    kafka = RecordedKafka()
    make_static(kafka)
    with structlog.testing.capture_logs() as lines:
        async with kafka.serving(), standby_of(kafka, tmp_path / "standby"):
            await until(lambda: asked_ids or faults(), within_s=WITHIN_S)

    assert faults() == []
    assert asked_ids[0] in kafka.voter_ids
