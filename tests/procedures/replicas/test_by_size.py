"""`partitions rebalance --by size` on a cluster whose brokers report their volumes."""

import attrs
import pytest
import trio

from quorate.cli.commands.partitions.rebalance import Measure, rebalance_topics
from quorate.cli.terminal import move_steps
from quorate.cli.terminal.move_balance import balance_lines
from quorate.cli.terminal.move_options import MoveOptions
from quorate.metadata import system
from quorate.metadata.command_errors import Refused
from quorate.metadata.protocol.log_dirs import DescribeLogDirsRequest
from quorate.metadata.protocol.topics import AlterPartitionReassignmentsRequest
from quorate.metadata.records import PartitionChangeRecord
from quorate.procedures.replicas.size_balance import Balance, Outlier
from tests.cli.commands.documented_json import check_documented
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.fake_volumes import Volume
from tests.procedures.replicas.rig import REPLICA_BYTES, Killed, LaggingCluster

DISK = Volume(total=10 * REPLICA_BYTES)


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Broker 1 is 90% full, and the two others 30%."""

    async def accept(*_, only_warns):
        """This check opens connections of its own."""

    monkeypatch.setattr(move_steps, "require_applied_configs", accept)
    monkeypatch.setattr(system, "fsync", lambda _: None)
    state = ClusterState()
    for id in (1, 2, 3):
        state.add_broker(id)
    state.add_topic("a", *[[1]] * 9, *[[2]] * 3, *[[3]] * 3)
    return LaggingCluster(state, tmp_path / "state.json", volumes={id: [DISK] for id in (1, 2, 3)})


async def rebalance(cluster, *, dry_run=False, **options):
    cluster.catch_up()
    options = MoveOptions(state_file=cluster.state_file, batch_size=1, **options)
    await rebalance_topics(cluster, None, options, by=Measure.SIZE, dry_run=dry_run, yes=True)
    return cluster.shown[-1]


def counts(cluster):
    replicas = [partition.replicas for _, partition in cluster.state.topic("a").partitions()]
    return [replicas.count((id,)) for id in (1, 2, 3)]


def keep_deleted_replicas(cluster, monkeypatch, seconds):
    """Broker 1 frees the space of its old replicas only so long after the first move."""
    describe, freed_at = LaggingCluster._log_dirs, trio.current_time() + seconds

    def late(self, broker: int, request: DescribeLogDirsRequest):
        held = sum(1 in partition.replicas for _, partition in self.state.topic("a").partitions())
        pending = (9 - held) * REPLICA_BYTES if trio.current_time() < freed_at else 0
        self.volumes[1] = [attrs.evolve(DISK, other_bytes=pending)]
        return describe(self, broker, request)

    monkeypatch.setattr(LaggingCluster, "_log_dirs", late)


async def test_it_waits_for_deletions_so_that_a_second_run_is_idle(cluster, autojump_clock, monkeypatch):
    keep_deleted_replicas(cluster, monkeypatch, 60)
    result = await rebalance(cluster)
    assert (result["state"], counts(cluster)) == ("complete", [5, 5, 5])
    assert result["balance"] == {"mean_fill": 0.5, "outside": [], "left_out": []}
    assert (await rebalance(cluster, dry_run=True))["partitions"] == []


async def test_space_that_does_not_return_is_no_success(cluster, autojump_clock, monkeypatch):
    keep_deleted_replicas(cluster, monkeypatch, 3600)
    with pytest.raises(Refused, match="outside the band"):
        await rebalance(cluster)
    assert (cluster.shown[-1]["state"], counts(cluster)) == ("incomplete", [5, 5, 5])
    check_documented("partitions rebalance --by size", cluster.shown[-1])
    assert "are not replicas" in cluster.shown[-1]["balance"]["outside"][0]["reason"]


async def test_a_resumed_run_makes_no_new_moves_for_space_that_is_yet_to_return(
    cluster, autojump_clock, monkeypatch
):
    keep_deleted_replicas(cluster, monkeypatch, 60)
    started = []

    def kill_at_third_move(request):
        if isinstance(request, AlterPartitionReassignmentsRequest):
            started.append(request)
            if len(started) == 3:
                raise Killed

    cluster.after_request = kill_at_third_move
    with pytest.raises(Killed):
        await rebalance(cluster)
    assert (await rebalance(cluster))["state"] == "complete"
    assert (counts(cluster), len(started)) == ([5, 5, 5], 4)


async def test_a_move_that_has_become_invalid_is_dropped(cluster, autojump_clock):
    first, *_, last = (await rebalance(cluster, dry_run=True))["partitions"]
    (target,) = last["replicas"]
    change = PartitionChangeRecord(
        version=1,
        topic_id=cluster.state.topic("a").id,
        partition_id=last["partition"],
        replicas=(target,),
        isr=(target,),
        leader=target,
    )

    def move_last_by_hand(request):
        if isinstance(request, AlterPartitionReassignmentsRequest):
            cluster.after_request = lambda _: None
            cluster.state.replay([change])

    cluster.after_request = move_last_by_hand
    assert first in (await rebalance(cluster))["partitions"]
    assert counts(cluster) == [5, 5, 5]


@pytest.mark.parametrize("volume", [Volume(), attrs.evolve(DISK, is_offline=True)], ids=["old", "offline"])
async def test_a_broker_of_an_unknown_fill_is_left_out_and_prevents_success(cluster, autojump_clock, volume):
    cluster.volumes[3] = [volume]
    with pytest.raises(Refused, match="not measured: broker 3"):
        await rebalance(cluster)
    assert (cluster.shown[-1]["state"], counts(cluster)) == ("incomplete", [6, 6, 3])


async def test_it_refuses_if_no_fill_is_known(cluster, autojump_clock):
    cluster.volumes = {id: [Volume()] for id in cluster.volumes}
    with pytest.raises(Refused, match="Cannot tell how full"):
        await rebalance(cluster, dry_run=True)


async def test_a_plan_names_the_broker_that_to_leaves_empty(cluster, autojump_clock):
    plan = await rebalance(cluster, dry_run=True, to="2")
    assert {tuple(move["replicas"]) for move in plan["partitions"]} == {(2,)}
    assert {"broker": 3, "fill": 0.3, "reason": "--to does not name it"} in plan["balance"]["outside"]
    assert counts(cluster) == [9, 3, 3]


async def test_a_plan_warns_that_identical_empty_disks_count_once(cluster, autojump_clock):
    cluster.state.add_broker(4)
    cluster.volumes[4] = [DISK, attrs.evolve(DISK, path="/other")]
    await rebalance(cluster, dry_run=True, to="2,3")
    assert sum("directories of broker 4 report the same space" in text for text in cluster.warnings) == 1


def test_the_verdict_speaks_of_every_broker_only_if_all_are_known_to_be_in_the_band():
    even = Balance(mean=0.5, outliers=[], left_out=[])
    assert balance_lines(even, is_forecast=False) == [
        "Every broker is within 5 points of the mean fill, 50.0 %."
    ]
    silent = attrs.evolve(even, outliers=[Outlier(broker=3, fill=None, why="it is not running")])
    assert balance_lines(silent, is_forecast=False) == [
        "The mean fill is 50.0 %, so the band is 45.0 % to 55.0 %.",
        "Broker 3 is left out, because its fill is unknown.",
        "  It is not running.",
    ]
