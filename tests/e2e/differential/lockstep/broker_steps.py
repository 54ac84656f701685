"""What brokers do, and what happens to them."""

from typing import Final
from uuid import UUID

from quorate.controller.engine.events import BrokerFetched, ConnectionClosed, PortState
from quorate.metadata.ids import LOST_DIRECTORY
from quorate.metadata.image.cluster import RegistrationState
from quorate.metadata.protocol import brokers
from tests.controller.cluster_state import CLUSTER_ID
from tests.controller.probed_brokers import Connection
from tests.e2e.differential.comparison import EXPIRY, Event
from tests.e2e.differential.lockstep.cluster import Broker, Cluster, new_id
from tests.e2e.differential.side import Key, by_topic
from tests.e2e.differential.stand_ins import supported_features
from tests.e2e.differential.world import NotNow

_FEATURES: Final = supported_features(is_kafka_3=False)
_MOST_DISKS: Final = 3

# ---- heartbeats


def _heartbeat(cluster: Cluster, broker: Broker, *, may_follow_kafka: bool = True) -> None:
    request = brokers.BrokerHeartbeatRequest(
        broker_id=broker.id,
        broker_epoch=cluster.epoch_of(broker.id),
        current_metadata_offset=cluster.image.offset,
        want_fence=broker.wants_fence,
        want_shut_down=broker.wants_shutdown,
        offline_log_dirs=tuple(broker.failed),
    )
    cluster.send(request, broker, may_follow_kafka=may_follow_kafka)
    if broker.wants_shutdown and not cluster.is_unfenced(broker):
        broker.stop(cleanly=cluster.chance(0.9))


def send_heartbeats(cluster: Cluster) -> None:
    """Brokers that shut down come last, because they wait for the others."""
    for broker in sorted(cluster.running, key=lambda broker: broker.wants_shutdown):
        _heartbeat(cluster, broker)


def ask_for_fence(cluster: Cluster) -> None:
    broker = cluster.some_broker(lambda broker: not broker.wants_shutdown)
    broker.wants_fence = True
    _heartbeat(cluster, broker)


def ask_for_unfencing(cluster: Cluster) -> None:
    broker = cluster.some_broker(lambda broker: not cluster.is_unfenced(broker))
    broker.wants_fence = False
    _heartbeat(cluster, broker)


def shut_down(cluster: Cluster) -> None:
    broker = cluster.some_broker()
    broker.wants_shutdown = True
    _heartbeat(cluster, broker)
    if broker.is_running and cluster.chance(0.7):
        send_heartbeats(cluster)


def deliver_late_heartbeat(cluster: Cluster) -> None:
    """It was sent before the broker asked to shut down."""

    def has_shut_down(broker: Broker) -> bool:
        return getattr(cluster.image.cluster.broker(broker.id), "state", None) is RegistrationState.STOPPED

    broker = cluster.some_broker(has_shut_down, is_running=False)
    broker.wants_fence = broker.wants_shutdown = False
    _heartbeat(cluster, broker, may_follow_kafka=False)


# ---- crashes


def crash(cluster: Cluster) -> None:
    cluster.some_broker().stop()


def lose_session(cluster: Cluster) -> None:
    """The broker has crashed, or is only cut off for a while."""
    broker = cluster.some_broker(cluster.is_unfenced, is_running=cluster.chance(0.7))
    if cluster.chance(0.8):
        broker.stop()
    _expire(cluster, broker)


def _expire(cluster: Cluster, broker: Broker, *, is_killed: bool = False) -> None:
    pair = cluster.pair

    def act() -> None:
        if is_killed:
            _show_refusal(cluster, broker)
        pair.leader.expire_session(broker.id)

    for registration in cluster.image.cluster.brokers.values():
        if registration.fenced:
            pair.oracle.forget_session(registration.id)
    pair.step(Event(EXPIRY, broker.id), act)


def kill(cluster: Cluster) -> None:
    """Whether Quorate fences the broker early or at the end of its session, the records must be those of an expiry."""
    if not cluster.pair.quorum.fences_early:
        raise NotNow
    _fetch(cluster)
    for _ in range(2):  # these prove that the fetches came from the registered processes
        send_heartbeats(cluster)
    broker = cluster.some_broker(cluster.is_unfenced)
    broker.stop()
    _expire(cluster, broker, is_killed=True)


def _show_refusal(cluster: Cluster, broker: Broker) -> None:
    leader = cluster.pair.leader
    broker.port = PortState.REFUSED
    leader.step(ConnectionClosed())
    leader.settle()
    _fetch(cluster)
    leader.settle()
    broker.port = PortState.UNKNOWN
    cluster.pair.tally.counts["early fences"] += leader.is_fenced(broker.id)


def _fetch(cluster: Cluster) -> None:
    leader = cluster.pair.leader
    end = leader.log[-1].end
    for broker in cluster.running:
        position = {"offset": end.offset, "last_epoch": end.epoch}
        leader.step(
            BrokerFetched(broker_id=broker.id, is_kafka_format=True, connected=broker.fetches, **position)
        )


# ---- starts


def start(cluster: Cluster) -> None:
    broker = cluster.some_broker(is_running=False)
    if cluster.is_unfenced(broker) and cluster.chance(0.7):
        _expire(cluster, broker)
    elif cluster.is_unfenced(broker):
        send_heartbeats(cluster)
    if not _register(cluster, broker):
        return
    _heartbeat(cluster, broker)
    if cluster.chance(0.6):
        _report_new_replicas(cluster, broker)
    if cluster.chance(0.9):
        broker.wants_fence = False
        _heartbeat(cluster, broker)
    if cluster.chance(0.8):
        _report_new_replicas(cluster, broker)


def _register(cluster: Cluster, broker: Broker) -> bool:
    """The new process may lack disks, and have a new or a repaired one."""
    disks = [disk for disk in broker.disks if not cluster.chance(0.5 if disk in broker.failed else 0.06)]
    is_clean = broker.has_stopped_cleanly and set(disks).isdisjoint(broker.failed)
    if not disks or (cluster.has_several_disks and len(disks) < _MOST_DISKS and cluster.chance(0.15)):
        disks.append(new_id(cluster.rng))
        is_clean = False
    request = brokers.BrokerRegistrationRequest(
        broker_id=broker.id,
        cluster_id=CLUSTER_ID,
        incarnation_id=new_id(cluster.rng),
        features=_FEATURES,
        log_dirs=tuple(disks),
        listeners=(
            brokers.Listener(name="PLAINTEXT", host="broker", port=9_000 + broker.id, security_protocol=0),
        ),
        previous_broker_epoch=cluster.epoch_of(broker.id) if is_clean else -1,
    )
    broker.heartbeats, broker.fetches, broker.port = Connection(), Connection(), PortState.REFUSED
    cluster.send(request, broker)
    if getattr(cluster.image.cluster.broker(broker.id), "incarnation_id", None) != request.incarnation_id:
        broker.stop(cleanly=broker.has_stopped_cleanly)
        return False
    broker.disks, broker.failed, broker.port = disks, [], PortState.ACCEPTED
    broker.is_running, broker.wants_fence, broker.wants_shutdown = True, True, False
    return True


# ---- disks


def fail_disk(cluster: Cluster) -> None:
    """The heartbeat that reports it may also ask for another state."""
    broker = cluster.some_broker(lambda broker: len(broker.online) > 1)
    broker.failed.append(cluster.rng.choice(broker.online))
    if cluster.chance(0.15):
        broker.wants_shutdown = True
    elif cluster.chance(0.5):
        broker.wants_fence = False
    _heartbeat(cluster, broker)


def fail_all_disks(cluster: Cluster) -> None:
    broker = cluster.some_broker(lambda broker: not broker.wants_shutdown)
    broker.failed = [*broker.disks]
    _heartbeat(cluster, broker, may_follow_kafka=False)
    broker.stop()


def report_directories(cluster: Cluster) -> None:
    _report_new_replicas(cluster, cluster.some_broker())


def move_replicas(cluster: Cluster) -> None:
    broker = cluster.some_broker(lambda broker: len(broker.disks) > 1)
    disk = LOST_DIRECTORY if cluster.chance(0.05) else cluster.rng.choice(broker.disks)
    _assign(
        cluster, broker, disk, cluster.some_partitions(0.3, lambda partition: broker.id in partition.replicas)
    )


def _report_new_replicas(cluster: Cluster, broker: Broker) -> None:
    keys = cluster.some_partitions(
        1, lambda partition: partition.directory(broker.id) not in (None, *broker.disks)
    )
    _assign(cluster, broker, cluster.rng.choice(broker.online), keys)


def _assign(cluster: Cluster, broker: Broker, disk: UUID, assigned: list[Key]) -> None:
    entries = tuple(
        brokers.AssignReplicasToDirsRequestTopicData(
            topic_id=cluster.topic_id(name),
            partitions=tuple(
                brokers.AssignReplicasToDirsRequestPartitionData(partition_index=key.partition)
                for key in keys
            ),
        )
        for name, keys in by_topic(assigned)
    )
    if entries:
        directory = brokers.AssignReplicasToDirsRequestDirectoryData(id=disk, topics=entries)
        sender = {"broker_id": broker.id, "broker_epoch": cluster.epoch_of(broker.id)}
        cluster.send(brokers.AssignReplicasToDirsRequest(directories=(directory,), **sender), broker)


# ---- replication


def change_isrs(cluster: Cluster) -> None:
    leaders = {partition.leader for partition in cluster.partitions.values()}
    leader = cluster.some_broker(lambda broker: broker.id in leaders)
    request = _isr_request(cluster, leader)
    if request.topics:
        cluster.send(request, leader)


def change_isrs_together(cluster: Cluster) -> None:
    """The requests of all leaders run as a group."""
    requests = [_isr_request(cluster, broker) for broker in cluster.running]
    events = [Event("AlterPartition", request.broker_id, request) for request in requests if request.topics]
    if len(events) < 2:
        raise NotNow
    cluster.pair.step_together(
        events, lambda event: cluster.submit(event.request, cluster.brokers[event.broker])
    )


def _isr_request(cluster: Cluster, leader: Broker) -> brokers.AlterPartitionRequest:
    led = cluster.some_partitions(0.8, lambda partition: partition.leader == leader.id)
    entries = tuple(
        brokers.AlterPartitionRequestTopicData(
            topic_id=cluster.topic_id(name), partitions=tuple(_isr_change(cluster, key) for key in keys)
        )
        for name, keys in by_topic(led)
    )
    return brokers.AlterPartitionRequest(
        broker_id=leader.id, broker_epoch=cluster.epoch_of(leader.id), topics=entries
    )


def _isr_change(cluster: Cluster, key: Key) -> brokers.AlterPartitionRequestPartitionData:
    """Now and then the leader has not heard that a follower has failed, or that the partition has changed."""
    partition = cluster.partitions[key]

    def seems_in_sync(id: int) -> bool:
        has_disk = partition.directory(id) not in cluster.brokers[id].failed
        return (cluster.image.cluster.is_active(id) and has_disk) or cluster.chance(0.04)

    followers = [id for id in partition.replicas if id != partition.leader and seems_in_sync(id)]
    if partition.leader_recovery_state:
        followers = []
    elif cluster.chance(0.35):
        followers = cluster.rng.sample(followers, cluster.rng.randint(0, len(followers)))
    members = [
        brokers.BrokerState(broker_id=id, broker_epoch=cluster.epoch_of(id))
        for id in (partition.leader, *followers)
    ]
    return brokers.AlterPartitionRequestPartitionData(
        partition_index=key.partition,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch - cluster.chance(0.02),
        leader_recovery_state=0,
        new_isr_with_epochs=tuple(members),
    )


STEPS: Final = {
    start: 22,
    change_isrs: 22,
    change_isrs_together: 8,
    send_heartbeats: 2,
    ask_for_fence: 1.5,
    ask_for_unfencing: 8,
    shut_down: 4,
    deliver_late_heartbeat: 0.3,
    crash: 1.5,
    lose_session: 4,
    kill: 3,
    fail_disk: 2,
    fail_all_disks: 0.2,
    report_directories: 4,
    move_replicas: 2,
}
