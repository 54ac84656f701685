"""What happens to the brokers of a `Cluster` after broker 2 has taken over from broker 1."""

import attrs

from quorate.controller.engine.events import PortState
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers, configs, features
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.engine.guarded_cluster import DELAY, MIN_ISR, Cluster
from tests.controller.probed_brokers import ports_of, with_ports
from tests.controller.stepped_controller import directory, registration, set_config

NEW_DISK = (directory(99),)


def leads(broker_id):
    return broker_id, (broker_id,)


def offline(last_member):
    return -1, (last_member,)


def waits_for_operator(cluster, last_member):
    """Tells whether the partition is offline, and the last warning names no broker that could end the wait."""
    advice = cluster.log_lines.rpartition("stay offline")[2]
    return cluster.state() == offline(last_member) and "Start all their replicas" in advice


def taken_over(*replica_lists, own_min_isr="2", **settings):
    cluster = Cluster(*replica_lists, **settings)
    cluster.configure(DELAY, None)
    if own_min_isr:
        cluster.send(set_config("t", MIN_ISR, own_min_isr))
    assert cluster.drop()[0] == 2
    cluster.run(2)
    return cluster


def stop(cluster, *broker_ids):
    for broker_id in broker_ids:
        cluster.stop(broker_id)
        cluster.run(10, round_ms=1_000)
        cluster.stopping.remove(broker_id)
        cluster.kill(broker_id)


def cut_off(cluster, broker_id):
    cluster.responding.remove(broker_id)
    cluster.run(10, round_ms=1_000)


def kill(cluster, broker_id):
    cluster.kill(broker_id)
    cluster.run(10, round_ms=1_000)


def register(cluster, broker_id, *, is_clean, life=1, **changes):
    epoch = cluster.node.controller.newest_image.cluster.broker(broker_id).epoch if is_clean else -1
    request = with_ports(registration(broker_id, life), ports_of(broker_id))
    return attrs.evolve(request, previous_broker_epoch=epoch, **changes)


def restart(cluster, broker_id, **options):
    token = cluster.send(register(cluster, broker_id, **options))
    assert cluster.node.responses[token].error_code is ErrorCode.none
    cluster.ports |= dict.fromkeys(ports_of(broker_id), PortState.ACCEPTED)
    cluster.connect(broker_id)
    cluster.run(4)
    assert not cluster.node.is_fenced(broker_id)


def crash(cluster, broker_id, **options):
    kill(cluster, broker_id)
    restart(cluster, broker_id, is_clean=False, **options)


def lose_power(cluster, broker_id, **options):
    cut_off(cluster, broker_id)
    restart(cluster, broker_id, is_clean=False, **options)


def add_disk_to_3(cluster):
    stop(cluster, 3)
    cluster.run(10, round_ms=1_000)
    restart(cluster, 3, is_clean=True, log_dirs=(directory(3), *NEW_DISK))
    cluster.set_isr("t", (1, 2, 3))


def unregister(cluster, broker_id):
    cluster.responding.discard(broker_id)
    cluster.send(brokers.UnregisterBrokerRequest(broker_id=broker_id))


def left_to_3(*replica_lists, **options):
    cluster = taken_over(*replica_lists, **options)
    stop(cluster, 1, 2)
    assert cluster.state() == leads(3)
    return cluster


def waiting_for_2(*replica_lists):
    cluster = left_to_3(*replica_lists)
    crash(cluster, 3)
    assert cluster.state() == offline(3)
    return cluster


def reconnect(cluster, broker_id):
    cluster.connect(broker_id)
    cluster.run(2)


def delete_own_min_isr(cluster):
    request = set_config("t", MIN_ISR, "")
    change = configs.IncrementalAlterableConfig(name=MIN_ISR, config_operation=1, value=None)
    cluster.send(attrs.evolve(request, resources=(attrs.evolve(request.resources[0], configs=(change,)),)))


def enable_elr(cluster):
    for name, level in ((METADATA_VERSION, 25), (ELR_VERSION, 1)):
        update = features.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=1)
        cluster.send(features.UpdateFeaturesRequest(feature_updates=(update,)))
    assert cluster.node.controller.newest_image.features.level(ELR_VERSION) == 1


def remembered(cluster):
    return cluster.node.controller.sessions.complete_replicas.by_topic


def former_members(cluster):
    shrinks = [shrink for partitions in remembered(cluster).values() for shrink in partitions.values()]
    return {id for shrink in shrinks for id in shrink.members if id != shrink.last_member}


def assign(cluster, broker_id, directory_id):
    image = cluster.node.controller.newest_image
    partition = brokers.AssignReplicasToDirsRequestPartitionData(partition_index=0)
    topic = brokers.AssignReplicasToDirsRequestTopicData(
        topic_id=image.topics.by_name("t").id, partitions=(partition,)
    )
    assigned = brokers.AssignReplicasToDirsRequestDirectoryData(id=directory_id, topics=(topic,))
    epoch = image.cluster.broker(broker_id).epoch
    cluster.send(
        brokers.AssignReplicasToDirsRequest(broker_id=broker_id, broker_epoch=epoch, directories=(assigned,))
    )


def with_dropped_followers(*replica_lists):
    cluster = taken_over(*replica_lists)
    stop(cluster, 1)
    assert cluster.drop() == leads(2)
    return cluster
