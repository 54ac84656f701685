"""What keeps `brokers wait` waiting."""

import pytest
import trio

from quorate.admin.client.broker_wait import Look, replica_obstacles, wait_until_stable
from quorate.metadata.protocol.cluster import MetadataResponsePartition


@pytest.mark.parametrize(
    ("leader", "isr", "adding", "obstacles"),
    [
        (1, (1, 2), (), []),
        (1, (1,), (), ["broker 2 is not in sync in 1 partition (a-0)"]),
        (1, (1,), (2,), []),
        (-1, (1,), (2,), ["there is no leader in 1 partition (a-0)"]),
    ],
)
def test_a_partition_needs_a_leader_and_its_established_replicas(leader, isr, adding, obstacles):
    partition = MetadataResponsePartition(
        partition_index=0, leader_id=leader, replica_nodes=(1, 2), isr_nodes=isr
    )
    assert [*replica_obstacles({("a", 0): partition}, {("a", 0): adding})] == obstacles


@pytest.mark.parametrize(("wait_s", "ended", "obstacles"), [(60, 25, []), (10, 10, ["down"])])
async def test_a_broker_that_is_about_to_stop_does_not_end_the_wait(autojump_clock, wait_s, ended, obstacles):
    async def look():
        return Look(["down"] if 3 <= trio.current_time() < 20 else [])

    reports = []
    seen = await wait_until_stable(look, reports.append, wait_s=wait_s, stable_s=5)

    assert (trio.current_time(), seen.obstacles, reports) == (ended, obstacles, ["Waiting: down."])
