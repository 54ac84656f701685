"""A controller that was formatted with --standalone by mistake must not serve an empty log to Kafka's nodes."""

import contextlib
import random

import pytest

from quorate.metadata.ids import Endpoint, NodeId
from quorate.metadata.protocol.cluster import DescribeClusterRequest, DescribeClusterResponse
from quorate.metadata.records import FeatureLevelRecord
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.errors import StorageRefused
from tests.controller.recorded_kafka import CLUSTER_ID, RecordedKafka, standby_of


class DescribedKafka(RecordedKafka):
    serves = RecordedKafka.serves | {DescribeClusterRequest.api_key}

    def __init__(self, cluster_id):
        super().__init__()
        self.voter_ids.append(71)
        self._cluster_id = cluster_id

    def handle(self, call):
        if isinstance(call.request, DescribeClusterRequest):
            call.respond(DescribeClusterResponse(cluster_id=self._cluster_id))
        else:
            super().handle(call)


@pytest.mark.parametrize(("kafkas_cluster_id", "stops"), [(CLUSTER_ID, True), ("x" * 21 + "A", False)])
async def test_a_founder_stops_beside_kafkas_quorum_of_its_own_cluster(tmp_path, kafkas_cluster_id, stops):
    plan = FormatPlan(
        directory=tmp_path / "founder",
        cluster_id=CLUSTER_ID,
        node_id=NodeId(1),
        listener="C0",
        is_controller=True,
        quorum=Quorum.STANDALONE,
        endpoint=Endpoint("C0", "127.0.0.1", 1),
        first_records=(FeatureLevelRecord(name="metadata.version", feature_level=21),),
    )
    format_directory(plan, random.Random(1))
    kafka = DescribedKafka(kafkas_cluster_id)
    refusal = pytest.RaisesGroup(pytest.RaisesExc(StorageRefused, match="already has another quorum"))

    async with kafka.serving():
        with refusal if stops else contextlib.nullcontext():
            async with standby_of(kafka, plan.directory, controller_quorum_request_timeout_ms="60000"):
                pass
