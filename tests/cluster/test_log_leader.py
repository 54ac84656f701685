"""A backup is confirmed by the voters of a mixed quorum, each asked in its own form."""

import pytest

from quorate.admin.client.session import open_session
from quorate.cluster.log_leader import Leader
from quorate.network.addresses import Address
from tests.controller.recorded_kafka import CLUSTER_ID, RecordedKafka, standby_of
from tests.disks.standby_directories import WITHIN_S, until_fetched


@pytest.mark.parametrize("is_kafka", [False, True])
async def test_replicas_of_both_kinds_confirm_the_epoch_of_either_kind_of_leader(tmp_path, is_kafka):
    kafka = RecordedKafka()
    kafkas = Address("127.0.0.1", kafka.port)
    async with (
        kafka.serving(),
        standby_of(kafka, tmp_path / "standby") as ours,
        open_session([kafkas], reporter=None, timeout_ms=WITHIN_S * 1000) as session,
    ):
        await until_fetched(kafka)
        leader = Leader(
            session=session,
            address=kafkas if is_kafka else ours,
            epoch=kafka.end.epoch,
            cluster_id=CLUSTER_ID,
            is_kafka=is_kafka,
            high_watermark=kafka.end.offset,
            voters=(kafkas, ours),
        )

        assert await leader.has_majority()
