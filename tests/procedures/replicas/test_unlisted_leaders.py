"""Elections and demotions beside a broker that lacks the client's listener."""

import pytest

from quorate.cli.commands.partitions.longest_log import elect_longest_logs
from quorate.metadata.command_errors import Refused
from quorate.procedures.replicas.demotion import Demoter
from quorate.procedures.replicas.demotion_file import DemotionFile
from tests.controller.cluster_state import ClusterState, permit_only
from tests.procedures.replicas.rig import LaggingCluster


@pytest.fixture
def cluster(tmp_path, autojump_clock):
    state = ClusterState()
    for broker in (1, 2, 3):
        state.add_broker(broker, fenced=broker == 1)
    return LaggingCluster(state, tmp_path / "state.json", unlisted={3}, logs={2: (100, 0), 3: (200, 0)})


@pytest.mark.parametrize("may_create_topics", [True, False])
async def test_a_shorter_log_is_not_elected_beside_an_unlisted_running_broker(cluster, may_create_topics):
    cluster.state.add_topic("a", [1, 2, 3], isr=(1,), leader=-1)
    if not may_create_topics:
        cluster.state.permits = permit_only()
    image = cluster.state.image
    with pytest.raises(Refused, match=r"broker 3 .* did not report"):
        await elect_longest_logs(cluster, None, allows_uncertain=False, dry_run=False, yes=True)
    assert cluster.state.image.topics == image.topics


async def test_an_unlisted_fenced_broker_does_not_block_the_election(cluster):
    cluster.unlisted = {1}
    cluster.state.add_topic("a", [1, 2, 3], isr=(1,), leader=-1)
    await elect_longest_logs(cluster, None, allows_uncertain=False, dry_run=False, yes=True)
    assert cluster.state.partition("a").leader == 3


async def test_a_partition_with_an_unlisted_leader_needs_no_election(cluster):
    cluster.state.add_topic("a", [3, 2])
    await elect_longest_logs(cluster, [("a", 0)], allows_uncertain=False, dry_run=False, yes=True)
    assert not cluster.shown[0]["partitions"][0]["needed"]


@pytest.mark.parametrize(("demoted", "successor"), [(2, 3), (3, 2)])
async def test_a_demotion_moves_leadership_to_and_from_an_unlisted_broker(cluster, demoted, successor):
    cluster.state.add_topic("a", [demoted, successor], [demoted])
    file = DemotionFile(cluster.state_file, "cluster")
    demoter = Demoter(session=cluster, file=file, brokers=frozenset([demoted]), undo=False)
    for result in (await demoter.preview(), await demoter.run()):
        assert result.left == {("a", 1): "it has no other replica"}
    assert cluster.state.partition("a").leader == successor
