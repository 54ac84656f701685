"""Brokers that restart, or return on other disks, while a partition still waits for its first leader."""

import attrs
import pytest

from quorate.metadata.protocol import brokers
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest
from quorate.metadata.protocol.topics import ElectLeadersRequest
from quorate.procedures.recovery.completion import accepted_losses
from tests.controller.cluster_state import directory
from tests.controller.stepped_controller import registration

UNCLEAN = ElectLeadersRequest(election_type=1, topic_partitions=None)


def recovered(site, *options):
    running = site.recover_running(*options)["running_brokers"]
    controller = site.start()
    controller.hear(*running)
    return controller


def start_on_a_new_disk(controller, broker):
    controller.finish(attrs.evolve(registration(broker, life=7), log_dirs=(directory(broker, 5),)))
    report_the_new_disk(controller, broker)
    controller.hear(broker)


def report_the_new_disk(controller, broker):
    topic = brokers.AssignReplicasToDirsRequestTopicData(
        topic_id=controller.image.topics.by_name("t").id,
        partitions=(brokers.AssignReplicasToDirsRequestPartitionData(partition_index=0),),
    )
    disk = brokers.AssignReplicasToDirsRequestDirectoryData(id=directory(broker, 5), topics=(topic,))
    epoch = controller.image.cluster.broker(broker).epoch
    controller.finish(
        brokers.AssignReplicasToDirsRequest(broker_id=broker, broker_epoch=epoch, directories=(disk,))
    )


def restart_cleanly(controller, broker):
    epoch = controller.image.cluster.broker(broker).epoch
    controller.finish(controller.heartbeat(broker, want_shut_down=True))
    controller.hear(*{1, 2} - {broker}, seconds=20)
    controller.finish(attrs.evolve(registration(broker, life=5), previous_broker_epoch=epoch))
    controller.hear(1, 2, broker)
    assert controller.image.cluster.broker(broker).epoch > epoch


@pytest.mark.parametrize("option", ["--absent-broker", "--lost-broker"])
def test_a_new_disk_does_not_empty_the_replicas_that_were_behind(either_site, option):
    either_site.cluster.add_topic("t", [3, 1], isr=(3,))
    controller = recovered(either_site, option, 3)
    controller.finish(UnregisterBrokerRequest(broker_id=3))
    start_on_a_new_disk(controller, 3)

    assert controller.partition("t").leader == -1
    controller.finish(UNCLEAN)
    assert controller.partition("t").leader == 1
    report_the_new_disk(controller, 3)
    assert controller.partition("t").directory(3) == directory(3, 5)


def test_a_partition_that_has_only_new_disks_can_get_a_leader(either_site):
    either_site.cluster.add_topic("t", [3, 2])
    controller = recovered(either_site, "--lost-broker", 2, "--lost-broker", 3)
    start_on_a_new_disk(controller, 2)
    start_on_a_new_disk(controller, 3)
    controller.finish(UNCLEAN)

    assert controller.partition("t").leader == 2


def test_a_rolling_restart_leaves_a_member_of_the_former_isr(either_site):
    either_site.cluster.add_topic("t", [3, 1, 2])
    controller = recovered(either_site, "--absent-broker", 3)
    restart_cleanly(controller, 1)
    restart_cleanly(controller, 2)
    controller.finish(UnregisterBrokerRequest(broker_id=3))
    controller.hear(1, 2)

    assert controller.partition("t").leader == 2


@pytest.mark.parametrize("is_given_up", [False, True])
def test_a_follower_whose_disks_nobody_has_read_gives_way(either_site, is_given_up):
    either_site.cluster.add_topic("t", [3, 2, 1], [3, 2])
    controller = recovered(either_site, "--absent-broker", 2, "--absent-broker", 3)
    if is_given_up:
        controller.finish(UnregisterBrokerRequest(broker_id=2))
    controller.start_broker(2)
    controller.finish(UnregisterBrokerRequest(broker_id=3))
    controller.hear(1, 2)

    assert controller.partition("t").leader == 1
    assert is_given_up or controller.partition("t", 1).leader == 2


@pytest.mark.parametrize("has_crashed", [False, True])
def test_a_leader_that_returns_from_a_crash_waits_and_no_loss_is_accepted(site, has_crashed):
    site.cluster.add_topic("t", [3, 1, 2])
    controller = recovered(site, "--absent-broker", 3)
    if has_crashed:
        controller.start_broker(3)
    else:
        restart_cleanly(controller, 3)

    assert controller.partition("t").leader == (-1 if has_crashed else 3)
    assert not list(accepted_losses(controller.image, None))
