"""Absent, lost and awaited brokers in a recovery with inventories."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import OffsetAndEpoch, ReplicaKey
from quorate.metadata.protocol import configs
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResource
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records.features import ELR_VERSION, format_records
from quorate.raft.core.messages import FetchSnapshotRequest
from quorate.server.queries.configs import DescribingNode, describe_configs_response
from tests.controller.cluster_state import directory
from tests.controller.stepped_controller import registration
from tests.procedures.recovery.site import fetch, guard_of


def compare_without_3(site, option, *, has_current_log=True, epoch_on_disk=0):
    site.cluster.add_topic("led", [3, 1, 2])
    site.cluster.add_topic("followed", [1, 3])
    site.cluster.add_topic("stale", [3, 1], isr=(3,))
    site.cluster.add_topic("only", [3])
    for name in ("led-0", "followed-0", "stale-0"):
        site.store(1, name)
    site.store(2, "led-0", end=5, epoch=epoch_on_disk)
    if has_current_log:
        site.store(1, "__cluster_metadata-0", end=site.cluster.next_offset, epoch=1)
    remarks = site.compare(option, 3, brokers=(1, 2))
    controller = site.start()
    controller.start_broker(1)
    controller.start_broker(2)
    return remarks, controller


def leaders(controller):
    controller.pass_time(100)
    return {name: controller.partition(name).leader for name in controller.image.topics.names()}


@pytest.mark.parametrize("is_clean", [True, False])
def test_partitions_that_need_an_absent_broker_wait_for_it(either_site, is_clean):
    remarks, controller = compare_without_3(either_site, "--absent-broker")

    assert {subject for kind, subject in remarks if kind == "waits"} == {"led-0", "stale-0", "only-0"}
    assert {kind for kind, _ in remarks}.isdisjoint({"on_no_disk", "moved"})
    assert leaders(controller) == {"led": -1, "followed": 1, "stale": -1, "only": -1}
    epoch = controller.image.cluster.broker(3).epoch if is_clean else -1
    controller.finish(attrs.evolve(registration(3, life=1), previous_broker_epoch=epoch))
    controller.hear(1, 2, 3)
    unless_held = 3 if is_clean else -1
    assert leaders(controller) == {"led": unless_held, "followed": 1, "stale": unless_held, "only": 3}


@pytest.mark.parametrize("disks", [{"has_current_log": False}, {"epoch_on_disk": 1}])
def test_an_outdated_copy_holds_an_absent_broker_back_until_it_is_given_up(site, disks):
    _, controller = compare_without_3(site, "--absent-broker", **disks)

    assert set(leaders(controller).values()) == {-1}
    assert "is blocked" in guard_of(controller.image).check_fetch(controller.image, fetch(broker=3), 0)
    assert controller.finish(registration(3, life=1)).error_code is ErrorCode.broker_id_not_registered
    controller.finish(UnregisterBrokerRequest(broker_id=3))
    assert leaders(controller) == {"led": 2, "followed": 1, "stale": -1, "only": -1}


def test_partitions_that_an_outdated_copy_lacks_or_misplaces_wait_for_an_absent_broker(site):
    site.cluster.add_topic("unmoved", [1])
    site.cluster.add_topic("moved", [1])
    site.cluster.add_topic("half-moved", [1, 2])
    for name in ("unmoved-0", "unmoved-1", "half-moved-0"):
        site.store(1, name)

    remarks, controller = compare_without_3(site, "--absent-broker", has_current_log=False)

    assert {subject for kind, subject in remarks if kind == "waits"} >= {
        "unmoved-1",
        "moved-0",
        "half-moved-0",
    }
    assert {name for name, leader in leaders(controller).items() if leader != -1} == {"unmoved"}
    assert controller.partition("unmoved", 1).leader == -1
    controller.finish(UnregisterBrokerRequest(broker_id=3))
    assert leaders(controller)["half-moved"] == controller.partition("unmoved", 1).leader == 1


def test_a_lost_broker_stays_a_replica_outside_the_isr(either_site):
    _, controller = compare_without_3(either_site, "--lost-broker")

    assert controller.partition("led").replicas == (3, 1, 2)
    assert controller.leader_and_isr("led") == (2, (2,))
    assert controller.partition("followed").replicas == (1, 3)
    assert controller.partition("only").replicas == (1,)


def test_the_old_disks_of_a_lost_broker_are_refused_and_new_ones_are_served(site):
    _, controller = compare_without_3(site, "--lost-broker")
    image, old, new = controller.image, directory(3), directory(3, 5)
    snapshot = FetchSnapshotRequest(
        replica=ReplicaKey(3, old), epoch=1, snapshot_id=OffsetAndEpoch(1, 1), position=0, max_bytes=1
    )
    for asked in (fetch(broker=3, disk=old), fetch(2, 1, broker=3), snapshot):
        guard = guard_of(image)
        why = guard.check_fetch(image, asked, 0)
        assert "Broker 3 is refused" in why
        assert [(one.text, one.is_outage) for one in guard.findings(image, 0)] == [(why, True)]
        assert guard.check_fetch(image, fetch(broker=3, disk=new), 0) is None

    assert controller.finish(registration(3, life=1)).error_code is ErrorCode.broker_id_not_registered
    assert controller.finish(attrs.evolve(registration(3), log_dirs=(new,))).error_code is ErrorCode.none


@pytest.mark.parametrize("broker", ["1", "4"], ids=["in the copy", "added later"])
def test_the_configs_of_an_awaited_broker_are_changed_and_described(site, broker):
    site.format_broker(4)
    site.compare(brokers=(1, 2, 3, 4))
    controller = site.start()
    change = configs.IncrementalAlterableConfig(name="log.retention.ms", config_operation=0, value="-1")
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=4, resource_name=broker, configs=(change,)
    )
    controller.finish(configs.IncrementalAlterConfigsRequest(resources=(resource,)))

    request = DescribeConfigsRequest(
        resources=(DescribeConfigsResource(resource_type=4, resource_name=broker),)
    )
    node = DescribingNode(node_id=3000, static={"num.io.threads": "3"}, own_keys={})
    (result,) = describe_configs_response(controller.image, request, node).results
    assert {one.name: one.value for one in result.configs} == {"log.retention.ms": "-1"}


@pytest.mark.parametrize(
    ("level", "why"), [(1, "Broker 1 does not support"), (0, "Broker 4 has not registered")]
)
def test_a_feature_level_is_checked_against_awaited_brokers(site, level, why):
    site.cluster.replay(format_records(25, {ELR_VERSION: 1 - level}))
    site.format_broker(4)
    site.compare(brokers=(1, 2, 3, 4))
    update = FeatureUpdateKey(feature=ELR_VERSION, max_version_level=level, upgrade_type=2 - level)

    assert why in site.start().finish(UpdateFeaturesRequest(feature_updates=(update,))).error_message
