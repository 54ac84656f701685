"""Reading a running quorum's log. `tests/e2e/kafka/test_kafkas_controllers.py` reads it from Kafka's leader."""

import json
import time
import types

import pytest
import trio
import trio.testing

from quorate.cluster import live_log, log_leader
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.ids import METADATA_TOPIC_ID
from quorate.metadata.protocol import raft as wire
from quorate.network.cluster_client import NoResponse
from tests.cli.command import dev_cluster
from tests.e2e.conftest import WITHIN_S
from tests.metadata.records.kafka_logs import ARTEFACTS


@pytest.mark.parametrize(("committed", "cut", "expected"), [(5, 0, 5), (10, 3, 9), (10, 30, 9)])
def test_only_whole_committed_batches_of_kafkas_fetch_response_are_read(committed, cut, expected):
    batches = tuple(LogFiles.at(ARTEFACTS / "log-3.9.2").batches())[:10]
    data = b"".join(batch.data for batch in batches)
    partition = wire.FetchPartitionData(
        partition_index=0, high_watermark=batches[committed - 1].end_offset, records=data[: len(data) - cut]
    )
    topic = wire.FetchableTopicResponse(topic_id=METADATA_TOPIC_ID, partitions=(partition,))
    assert log_leader._from_kafka(wire.FetchResponse(responses=(topic,))).batches == batches[:expected]


def test_a_leader_that_only_brokers_can_reach_ends_in_a_timeout(monkeypatch):
    async def unreachable(_session):
        raise log_leader.LeaderMoved("no answer", {"leader": "refused"})

    async def read():
        with trio.fail_after(60):
            await live_log.LiveLog(types.SimpleNamespace(timeout_ms=1000)).next(wait=False)

    monkeypatch.setattr(live_log, "find_leader", unreachable)
    with pytest.raises(NoResponse, match="leader: refused") as raised:
        trio.run(read, clock=trio.testing.MockClock(autojump_threshold=0))

    assert "--" not in str(raised.value)
    assert raised.value.what == (
        "Only the leader's controller listener serves the metadata log, and it does not respond to this client."
    )
    assert (
        "client settings with --controller-command-config;\nor read a node's files (--directory)"
        in raised.value.remedy
    )


@pytest.mark.e2e
def test_the_log_before_the_newest_snapshot_is_read(run, tmp_path):
    settings = {"metadata.log.max.record.bytes.between.snapshots": "200"}
    with dev_cluster(
        tmp_path / "dev", ClusterSpec(controllers=1, brokers=1, controller_settings=settings)
    ) as ready:

        def ask(line):
            ran = run(*line.split(), "--bootstrap", ready["bootstrap_controllers"], "--timeout", "60")
            assert ran.code == 0, ran.err
            return ran.out

        ask("topics create --topic gone --replication-factor 1")
        ask("topics delete --topic gone")
        removed = json.loads(ask("log tail --type REMOVE_TOPIC_RECORD --output json"))["base_offset"]
        deadline = time.monotonic() + WITHIN_S
        while sum(int(file.name[:20]) > removed for file in tmp_path.rglob("0*.checkpoint")) < 2:
            assert time.monotonic() < deadline
            ask(f"quotas alter --user u --add-config producer_byte_rate={time.monotonic_ns() % 10**9 + 1}")

        assert "name=gone" in ask("log tail --type TOPIC_RECORD")
        assert "name=metadata.version" in ask("log tail --from 0")
        assert ask(f"image ls /topics/byName --offset {removed - 1}") == "gone/\n"
