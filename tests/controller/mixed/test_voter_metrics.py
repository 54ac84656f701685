"""What a follower of Kafka's leader exports about the voters. tests/deploy/test_monitoring.py has real ones."""

import pytest

from quorate.controller.mixed.voter_metrics import reported_samples
from quorate.metadata.protocol.raft import DescribeQuorumReplicaState, DescribeQuorumResponsePartitionData
from quorate.network.addresses import Address
from tests.controller.recorded_kafka import LEADER_ID, RecordedKafka, caught_up, standby_of
from tests.deploy.monitoring import screen_of
from tests.disks.standby_directories import make_static
from tests.rigs.ports import free_port
from tests.rigs.waiting import until


def test_lag_and_silence_are_measured_against_the_leaders_own_entry():
    voters = (
        DescribeQuorumReplicaState(replica_id=1, log_end_offset=70, last_fetch_timestamp=6_500),
        DescribeQuorumReplicaState(replica_id=2, log_end_offset=100, last_caught_up_timestamp=9_000),
        DescribeQuorumReplicaState(replica_id=3, log_end_offset=-1),
    )
    report = DescribeQuorumResponsePartitionData(
        partition_index=0, leader_id=2, leader_epoch=1, high_watermark=70, current_voters=voters
    )

    samples = [
        (sample.labels[0], sample.value, sample.family.unit) for sample in reported_samples(report, 40)
    ]

    assert samples == [("1", 30, "records"), ("1", 2.5, "seconds"), ("3", 40, "seconds")]


@pytest.mark.slow
async def test_a_standby_shows_kafkas_leader_and_alerts_on_a_voter_that_does_not_fetch(tmp_path):
    kafka, target = RecordedKafka(), Address("127.0.0.1", free_port())
    make_static(kafka)
    kafka.voter_ids.append(71)

    async def alerts_on_the_voter():
        screen = await screen_of([target])
        return screen if "VoterMissing" in screen.alerts else None

    async with kafka.serving(), standby_of(kafka, tmp_path / "standby", quorate_metrics_listener=str(target)):
        await caught_up(kafka)
        screen = await until(alerts_on_the_voter, within_s=120, every_s=4)

    assert (screen.panels["Leader"], screen.panels["Active controllers"]) == (LEADER_ID, 1)
    assert not screen.alerts & {"NoActiveController", "VoterWithoutTarget"}
