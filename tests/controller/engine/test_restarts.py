"""What stops, restarts and changed disks do to partitions, driven only by the requests that brokers send."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.protocol import brokers, features, topics
from quorate.metadata.records import NO_LEADER, RECOVERED, PartitionRecord, RecoveryStateRecord
from quorate.metadata.records.features import ELR_VERSION, LIGHTWEIGHT, METADATA_VERSION
from quorate.metadata.records.kafka_format import read_batches
from quorate.server.kafka_brokers.fetch import in_kafka_format
from tests.controller.cluster_state import SESSION_MS, directory
from tests.controller.stepped_controller import (
    SteppedController,
    create,
    data_batch,
    registration,
    set_config,
)

KEPT, RETIRED, NEW = range(3)


class Site:
    """Brokers with the disks KEPT and RETIRED, and topic t on all of them."""

    def __init__(self, *, has_elr=True, racks=(None, None), partitions=1, disk=KEPT) -> None:
        self.node = SteppedController().lead()
        self.node.use_slices_of(2)
        self.racks = dict(enumerate(racks, 1))
        self.lives = dict.fromkeys(self.racks, 0)
        self.running = set()
        for name, level in [(METADATA_VERSION, 25), (ELR_VERSION, 1)] * has_elr:
            update = features.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=1)
            self.call(features.UpdateFeaturesRequest(feature_updates=(update,)))
        for broker_id in self.racks:
            self.start(broker_id)
        assignments = tuple(
            topics.CreatableReplicaAssignment(partition_index=index, broker_ids=tuple(self.racks))
            for index in range(partitions)
        )
        self.call(
            topics.CreateTopicsRequest(topics=(topics.CreatableTopic(name="t", assignments=assignments),))
        )
        self.call(set_config("t", "min.insync.replicas", "2"))
        for broker_id in self.racks:
            self.assign(broker_id, disk)

    def call(self, request, **how):
        token = self.node.submit(request, **how)
        self.node.pass_time(1)
        return self.node.responses[token]

    def beat(self, broker_id, **fields):
        life = self.lives[broker_id]
        heartbeat = self.node.heartbeat(broker_id, **fields)
        return self.call(heartbeat, connected=lambda: self.lives[broker_id] == life)

    def start(self, broker_id, disks=(KEPT, RETIRED), *, cleanly=False) -> ErrorCode:
        request = attrs.evolve(
            registration(broker_id, self.lives[broker_id]),
            rack=self.racks[broker_id],
            log_dirs=tuple(directory(broker_id, disk) for disk in disks),
            previous_broker_epoch=self.node.heartbeat(broker_id).broker_epoch if cleanly else -1,
        )
        code = self.call(request).error_code
        if code is ErrorCode.none:
            self.running.add(broker_id)
            assert not self.beat(broker_id).is_fenced
        return code

    def kill(self, broker_id) -> None:
        self.running.remove(broker_id)
        self.lives[broker_id] += 1

    def wait(self, ms) -> None:
        for _ in range(3):
            for broker_id in sorted(self.running):
                self.beat(broker_id)
            self.node.pass_time(ms // 3)

    def crash(self, broker_id) -> None:
        self.kill(broker_id)
        self.wait(SESSION_MS)

    def stop(self, broker_id) -> None:
        if not self.beat(broker_id, want_shut_down=True).should_shut_down:
            self.wait(3)
        assert self.node.is_fenced(broker_id)
        self.kill(broker_id)

    def topic(self, name="t"):
        return self.node.controller.newest_image.topics.by_name(name)

    def partition(self, index=0):
        return self.topic().partition(index)

    def assign(self, broker_id, disk, index=0) -> None:
        partition = brokers.AssignReplicasToDirsRequestPartitionData(partition_index=index)
        topic = brokers.AssignReplicasToDirsRequestTopicData(
            topic_id=self.topic().id, partitions=(partition,)
        )
        place = brokers.AssignReplicasToDirsRequestDirectoryData(
            id=directory(broker_id, disk), topics=(topic,)
        )
        epoch = self.node.heartbeat(broker_id).broker_epoch
        self.call(
            brokers.AssignReplicasToDirsRequest(broker_id=broker_id, broker_epoch=epoch, directories=(place,))
        )

    def return_on(self, broker_id, disk, *, cleanly=False) -> None:
        assert self.start(broker_id, [disk], cleanly=cleanly) is ErrorCode.none
        self.assign(broker_id, disk)

    def set_isr(self, *members) -> None:
        now = self.partition()
        wanted = brokers.AlterPartitionRequestPartitionData(
            partition_index=0,
            leader_epoch=now.leader_epoch,
            partition_epoch=now.partition_epoch,
            new_isr_with_epochs=tuple(brokers.BrokerState(broker_id=one, broker_epoch=-1) for one in members),
        )
        topic = brokers.AlterPartitionRequestTopicData(topic_id=self.topic().id, partitions=(wanted,))
        epoch = self.node.heartbeat(now.leader).broker_epoch
        self.call(brokers.AlterPartitionRequest(broker_id=now.leader, broker_epoch=epoch, topics=(topic,)))
        assert self.partition().isr == members


# --- new partitions during a rolling restart


def test_a_stopped_broker_gets_new_replicas_but_is_not_in_sync():
    site = Site(racks=[None] * 3)
    site.stop(1)

    site.call(create("new", factor=3))
    site.call(
        topics.CreatePartitionsRequest(
            topics=(topics.CreatePartitionsTopic(name="t", count=2),), timeout_ms=1
        )
    )

    for partition in site.topic("new").partition(0), site.partition(1):
        assert (sorted(partition.replicas), sorted(partition.isr)) == ([1, 2, 3], [2, 3])


def test_new_partitions_keep_the_rack_of_a_stopped_broker():
    site = Site(racks="abbcc")
    site.stop(1)

    site.call(create("new", partitions=30, factor=3))

    assert all(1 in partition.replicas for _, partition in site.topic("new").partitions())


def test_too_few_brokers_are_explained_by_those_that_are_left_out():
    site = Site()
    site.beat(1, want_shut_down=True)
    request = registration(7)
    mark = brokers.Feature(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1)
    site.call(attrs.evolve(request, features=(*request.features, mark)))

    message = site.call(create("new", factor=2)).topics[0].error_message

    assert "only 1 broker(s) can take new replicas: 2." in message
    assert "1 are left out, because they are shutting down" in message
    assert "7 are left out, because lightweight brokers" in message


def test_the_error_for_a_single_stopped_broker_says_how_to_remove_it():
    site = Site(racks=[None])
    site.stop(1)

    assert "`quorate brokers unregister --id 1`" in site.call(create("new")).topics[0].error_message


# --- missing disks


@pytest.mark.parametrize("partitions", [2, 7], ids=["one slice", "several slices"])
@pytest.mark.parametrize("cleanly", [True, False])
def test_a_missing_disk_costs_only_its_own_replicas_and_the_unassigned_ones(partitions, cleanly):
    site = Site(partitions=partitions, disk=RETIRED)
    last = partitions - 1
    site.assign(2, KEPT, last)
    site.stop(2)
    site.crash(1)

    site.start(2, [KEPT], cleanly=cleanly)

    assert site.partition(last).leader == (2 if cleanly else NO_LEADER)
    assert site.partition(last).leader_recovery_state == RECOVERED
    for partition in map(site.partition, range(last)):
        assert (partition.leader, partition.eligible_leader_replicas) == (NO_LEADER, (1,))


@pytest.fixture
def offline():
    """Both replicas are eligible, and on the disks RETIRED. Broker 1 was the last leader."""
    site = Site(disk=RETIRED)
    site.stop(2)
    site.stop(1)
    site.wait(SESSION_MS)
    return site


@pytest.mark.parametrize(("disk", "leader"), [(RETIRED, 1), (NEW, 2)])
def test_a_doubtful_replica_leads_only_if_the_last_leader_has_lost_its_disk(offline, disk, leader):
    offline.return_on(2, KEPT, cleanly=True)
    assert offline.partition().leader == NO_LEADER

    offline.return_on(1, disk)

    assert offline.partition().leader == leader


def test_a_last_leader_that_is_back_empty_does_not_overwrite_a_doubtful_replica(offline):
    offline.return_on(1, NEW)
    offline.return_on(2, KEPT, cleanly=True)

    assert offline.partition().leader == NO_LEADER


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_of_two_doubtful_replicas_the_first_to_return_leads_as_in_kafka(offline, order):
    for broker_id in order:
        offline.return_on(broker_id, KEPT, cleanly=True)

    assert offline.partition().leader == order[0]


@pytest.mark.parametrize("has_failed", [True, False])
@pytest.mark.parametrize(("doubtful", "other"), [(1, 2), (2, 1)])
def test_a_replica_that_becomes_doubtful_under_a_leader_succeeds_that_leader(has_failed, doubtful, other):
    site = Site(disk=RETIRED)
    if has_failed:
        site.beat(doubtful, offline_log_dirs=(directory(doubtful, RETIRED),))
    site.stop(doubtful)
    site.wait(SESSION_MS)
    site.return_on(doubtful, KEPT, cleanly=True)

    site.crash(other)
    site.return_on(other, NEW)

    assert site.partition().leader == doubtful


def test_kafka_nodes_get_the_last_leader_without_its_successors():
    site = Site()
    site.beat(2, offline_log_dirs=(directory(2, KEPT),))
    site.crash(1)
    assert site.partition().last_known_elr == (1, 2)

    builder = ImageBuilder()
    for batch in read_batches(b"".join(map(in_kafka_format, site.node.log))):
        builder.add(batch)

    assert builder.image().topics.by_name("t").partition(0).last_known_elr == (1,)


def test_a_doubtful_replica_is_forgotten_when_commits_resume():
    site = Site(racks=[None] * 3)
    site.set_isr(1, 2)
    site.beat(2, offline_log_dirs=(directory(2, KEPT),))
    assert site.partition().last_known_elr == (1, 2)

    site.set_isr(1, 3)

    assert site.partition().last_known_elr == ()


@pytest.fixture
def recovered():
    """A recovery has found three equal replicas, and awaits their brokers."""
    site = Site(racks=[None] * 3)
    ids = tuple(site.racks)
    for broker_id in ids:
        site.crash(broker_id)
    partition = PartitionRecord(
        version=2,
        topic_id=site.topic().id,
        partition_id=0,
        replicas=ids,
        isr=ids,
        leader=NO_LEADER,
        leader_epoch=100,
        partition_epoch=100,
        directories=site.partition().directories,
    )
    state = RecoveryStateRecord(
        first_offset=0,
        former_voters=1,
        known_at_ms=0,
        highest_epoch=0,
        highest_producer_id=0,
        highest_broker_epoch=0,
        awaited_brokers=ids,
        first_epoch=100,
        is_raised=True,
    )
    site.node.lose_leadership()
    site.node.log.append(data_batch(site.node.log_end, 2, [partition, state]))
    site.node.lead(epoch=3)
    return site


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_an_awaited_broker_that_returns_on_a_new_disk_is_not_eligible(recovered, order):
    for broker_id in order:
        recovered.start(broker_id, [NEW if broker_id == 2 else KEPT])
    recovered.assign(2, NEW)

    assert (recovered.partition().isr, recovered.partition().eligible_leader_replicas) == ((1,), (3,))


def test_two_replicas_that_await_their_directories_are_not_taken_for_an_imported_isr():
    site = Site(racks=[None] * 3, has_elr=False)
    for broker_id in 2, 3:
        site.crash(broker_id)
        site.start(broker_id, [NEW])
    site.set_isr(1, 2, 3)
    site.crash(1)

    site.assign(2, NEW)

    assert site.partition().leader == 2


@pytest.mark.parametrize("has_elr", [True, False])
@pytest.mark.parametrize("reports_first", [True, False])
def test_a_replica_that_catches_up_before_its_new_directory_is_known_stays_in_sync(has_elr, reports_first):
    site = Site(has_elr=has_elr)
    site.crash(2)
    site.start(2, [NEW])
    site.set_isr(1, 2)

    if reports_first:
        site.node.lead(epoch=2)  # the report also precedes the first heartbeat at a new controller
        site.assign(2, NEW)
    site.crash(1)
    site.assign(2, NEW)

    assert (site.partition().leader, site.partition().leader_recovery_state) == (2, RECOVERED)


@pytest.mark.parametrize("fails_over", [True, False])
def test_a_replica_that_joins_the_isr_after_its_directory_has_failed_is_not_the_last_member(fails_over):
    site = Site(has_elr=False)
    failed = (directory(2, KEPT),)
    site.beat(2, offline_log_dirs=failed)
    if fails_over:
        site.node.lead(epoch=2)
        site.beat(2, offline_log_dirs=failed)
    site.set_isr(1, 2)

    site.crash(1)

    assert site.partition().isr == (1,)


# --- quick restarts


def test_a_quick_restart_waits_for_the_fence_of_a_broker_that_died_before():
    site = Site(has_elr=False)
    site.kill(2)
    site.wait(3_000)
    site.kill(1)

    assert site.start(1) is ErrorCode.duplicate_broker_registration
    assert "broker 2 stopped responding earlier" in site.node.controller.refused_brokers[1]
    site.wait(SESSION_MS - 3_000)
    assert not site.node.is_fenced(1)
    assert site.start(1) is ErrorCode.none
    assert site.partition().leader == 1


def test_a_quick_restart_waits_only_for_one_heartbeat_of_each_living_broker():
    site = Site(racks=[None] * 3)
    site.kill(3)

    for other in 1, 2:
        assert site.start(3) is ErrorCode.duplicate_broker_registration
        site.beat(other)

    assert site.start(3) is ErrorCode.none


def test_brokers_that_restart_together_do_not_wait_for_each_other_in_a_circle():
    site = Site(has_elr=False)
    site.kill(1)
    site.kill(2)

    codes = [site.start(broker_id) for broker_id in (2, 1, 2)]

    assert codes == [ErrorCode.duplicate_broker_registration, ErrorCode.none, ErrorCode.none]


@pytest.mark.parametrize("news", [{"want_shut_down": True}, {"offline_log_dirs": (directory(1, KEPT),)}])
def test_a_shutdown_and_a_failed_disk_do_not_wait_for_a_silent_broker(news):
    site = Site()
    site.kill(2)
    site.wait(3_000)

    site.beat(1, **news)

    assert site.partition().isr == (2,)
