"""The judgement of `quorum check-recovery`. tests/e2e/test_recovery.py runs the command at every node."""

from types import SimpleNamespace

import trio

from quorate.admin.client.quorum_health import QuorumView, Replica
from quorate.admin.recovery import completion_check
from quorate.admin.recovery.completion import expected_ends, missing_messages, unfinished_steps
from quorate.admin.recovery.disks import Disks
from quorate.admin.recovery.inventories import read_inventories
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.offsets import EARLIEST
from tests.admin.offline_migration.hosts import CLUSTER


def steps(image, *, voters=3, fetching=(1, 2, 3), wanted=None):
    roles = dict.fromkeys(range(3000, 3000 + voters), "voter") | dict.fromkeys(fetching, "observer")
    replicas = tuple(
        Replica(id=id, role=role, address=None, caught_up_ms_ago=0) for id, role in roles.items()
    )
    view = QuorumView(cluster_id=CLUSTER, leader_id=3000, leader_epoch=1, high_watermark=1, replicas=replicas)
    return [one.partition(". ")[0] for one in unfinished_steps(view, image, wanted)]


def test_each_step_of_the_runbook_is_named_until_it_is_done(site):
    assert steps(site.cluster.image) == ["This quorum was never recovered or restored"]
    site.store(3, "t-0")
    site.compare()
    assert "The active controller has not raised all epochs yet" in steps(site.image())
    controller = site.start()
    controller.start_broker(1)
    assert steps(controller.image, voters=1) == [
        "The quorum has 1 of 3 voters",
        "Broker 2, 3 does not serve under the new quorum",
        "There is no leader for 1 partition",
    ]
    controller.start_broker(2)
    controller.start_broker(3)
    assert steps(controller.image) == steps(controller.image, voters=1, wanted=1) == []


def test_a_copied_registration_and_a_replica_that_lags_are_not_enough(site):
    site.cluster.add_topic("t", [1, 2], isr=(1,))
    site.restore("--accept-message-loss")

    assert steps(site.start().image, fetching=(1, 2)) == [
        "Broker 3 does not serve under the new quorum",
        "Broker 2 has replicas that are not in sync yet",
    ]


def test_brokers_that_are_held_back_are_not_called_absent(site):
    site.restore()

    (held,) = steps(site.start().image, fetching=())
    assert "held back" in held


def test_partitions_that_are_shorter_than_on_the_disks_or_unknown_are_named(site):
    site.cluster.add_topic("t", [1, 2], [1], [1])
    site.store(2, "t-0", end=9)
    for name in ("t-0", "t-1", "t-2", "late-0"):
        site.store(1, name, end=5, epoch=1)
    disks = Disks(inventories=read_inventories(site.inventories()[1::2], CLUSTER))
    ends = {("t", 0): 5, ("t", 1): 4, ("t", 2): ErrorCode.not_leader_or_follower}
    unknown, short, unanswered = missing_messages(expected_ends(site.cluster.image, disks), ends)

    assert "lacks: late-0." in unknown
    assert "missing: t-1 ends at offset 4 instead of 5." in short
    assert "t-2 (NOT_LEADER_OR_FOLLOWER)" in unanswered


def test_the_leaders_are_asked_for_both_ends_of_their_partitions(site, monkeypatch):
    """Drawn disasters ask Kafka's own brokers."""
    site.cluster.add_topic("t", [1], [2], [2])
    for broker, name in ((1, "t-0"), (2, "t-1"), (2, "t-2")):
        site.store(broker, name, end=5)
    disks = Disks(inventories=read_inventories(site.inventories()[1::2], CLUSTER))
    served = {0: range(5), 1: range(4), 2: range(3, 9)}

    def answer(asked):
        offsets = served[asked.partition_index]
        offset = offsets.start if asked.timestamp == EARLIEST else offsets.stop
        return SimpleNamespace(
            partition_index=asked.partition_index, error_code=ErrorCode.none, offset=offset
        )

    async def list_offsets(address, request, options):
        (topic,) = request.topics
        return SimpleNamespace(topics=[SimpleNamespace(name="t", partitions=map(answer, topic.partitions))])

    monkeypatch.setattr(completion_check, "call_node", list_offsets)
    (problem,), (warning,) = trio.run(completion_check.compare_offsets, site.cluster.image, disks, None)

    assert "missing: t-1 ends at offset 4 instead of 5." in problem
    assert "inventories: t-2 begins at offset 3 instead of 0." in warning
