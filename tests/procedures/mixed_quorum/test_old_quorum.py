"""The first commands of an operator on a Kafka quorum below metadata.version 3.7-IV0."""

import re
import shlex

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import raft
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch, read_batch
from tests.controller.recorded_kafka import LEADER_ID
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, json_beside, run_beside


def old_leader(level=7):
    kafka = DescribedKafka()
    kafka.old_level = level
    record = FeatureLevelRecord(name="metadata.version", feature_level=7)
    batch = KafkaBatch(base_offset=0, epoch=1, append_time_ms=5, is_control=False, records=(record,))
    kafka.make_static()
    kafka.batches = [read_batch(encode_batch(batch))]
    return kafka


class OldFollower(DescribedKafka):
    """It names the leader only in its response to a Fetch, as Kafka 3.9 does."""

    def __init__(self, leader, fetch_error=ErrorCode.none):
        super().__init__()
        self.old_level = 7
        known = (
            []
            if leader is None
            else [raft.NodeEndpoint(node_id=LEADER_ID, host="127.0.0.1", port=leader.port)]
        )
        self._fetched = raft.FetchResponse(error_code=fetch_error, node_endpoints=tuple(known))

    def handle(self, call):
        if isinstance(call.request, raft.FetchRequest):
            call.respond(self._fetched)
        else:
            super().handle(call)

    def _quorum(self):
        partition = raft.DescribeQuorumResponsePartitionData(
            partition_index=0,
            error_code=ErrorCode.not_leader_or_follower,
            leader_id=0,
            leader_epoch=0,
            high_watermark=0,
        )
        topic = raft.DescribeQuorumResponseTopicData(topic_name="__cluster_metadata", partitions=(partition,))
        return raft.DescribeQuorumResponse(topics=(topic,))


async def test_the_status_is_healthy_even_through_a_follower(run):
    leader = old_leader()
    async with leader.serving(), OldFollower(leader).serving() as follower:
        for kafka in (leader, follower):
            ran = await run_beside(run, "quorum", "status", "--bootstrap", kafka.address)
            assert ran.code == 0, ran.out + ran.err
            assert ran.out.startswith(f"Cluster (unknown): controller {LEADER_ID} leads")


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (ErrorCode.none, "no active controller"),
        (ErrorCode.cluster_authorization_failed, "name all controllers"),
    ],
)
async def test_only_a_follower_that_may_be_asked_shows_an_outage(run, error, text):
    async with OldFollower(None, error).serving() as follower:
        ran = await run_beside(run, "quorum", "status", "--bootstrap", follower.address, "--timeout", "2")
    assert ran.code != 0
    assert text in ran.out + ran.err


@pytest.mark.parametrize("level", [1, 21])
async def test_a_controller_that_is_still_loading_does_not_hide_the_cluster_id(run, level):
    async with old_leader(level).serving() as loading, DescribedKafka().serving() as loaded:
        ran = await run_beside(run, "cluster", "id", "--bootstrap", f"{loading.address},{loaded.address}")
    assert (ran.code, len(ran.out.strip())) == (0, 22)


async def test_commands_that_need_the_cluster_id_ask_for_a_broker(run, tmp_path):
    async with old_leader().serving() as kafka:
        for command in (("cluster", "id"), ("snapshot", "save", tmp_path / "backup")):
            ran = await run_beside(run, *command, "--bootstrap", kafka.address)
            assert (ran.code, "name a broker" in ran.err) == (1, True)


async def test_the_check_names_the_level_and_a_complete_upgrade_command(run, tmp_path):
    async with old_leader().serving() as kafka:
        kafka.file["controller.quorum.voters"] = f"{LEADER_ID}@{kafka.address}"
        source = kafka.saved(tmp_path / "kafka.properties")
        code, document = await json_beside(
            run, "quorum", "check-controller", tmp_path / "new.properties", "--write-from", source
        )

    (finding,) = [
        finding for finding in document["findings"] if finding["severity"] in ("no-vote", "refused")
    ]
    assert (code, finding["what"]) == (10, "metadata.version is at level 7 (3.3-IV3).")
    assert shlex.split(re.search("`(.*)`", finding["what_to_do"])[1]) == [
        *("quorate", "features", "upgrade", "--feature", "metadata.version=21", "--bootstrap", kafka.address)
    ]
    assert {request.cluster_id for request in kafka.received(raft.FetchRequest)} == {None}
