"""AlterPartition requests in groups, and the requests that overtake them."""

import random
import uuid
from collections import Counter

import attrs
import pytest

from quorate.controller.engine import leadership, uncommitted
from quorate.controller.engine.limits import EngineLimits
from quorate.controller.handlers import alter_partition, isr
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.former_isrs import FormerIsr, former_isr_records
from quorate.metadata.image.writer import image_records
from quorate.metadata.protocol import brokers
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from quorate.server.kafka_brokers.fetch import KafkaBatches
from quorate.server.kafka_brokers.service import MAX_INLINE_RECORDS
from tests.controller.cluster_state import ClusterState
from tests.controller.model.planted_bugs import Bug
from tests.controller.probed_brokers import Connection
from tests.controller.server_rig import FakeBackend, Sent, leads, serving
from tests.controller.stepped_controller import SteppedController, create, data_batch, set_config

BROKERS = range(1, 7)
SEEDS = range(16)
LARGE = 100
"""A request for so many partitions is overtaken."""


def cluster_with_brokers(min_isr: str | None = None) -> ClusterState:
    cluster = ClusterState()
    if min_isr is not None:
        cluster.replay([
            FeatureLevelRecord(name=METADATA_VERSION, feature_level=23),
            FeatureLevelRecord(name=ELR_VERSION, feature_level=1),
            ConfigRecord(resource_type=4, resource_name="", name="min.insync.replicas", value=min_isr),
        ])  # fmt: skip
    for id in BROKERS:
        cluster.add_broker(id)
    return cluster


def leader_of(cluster: ClusterState, **limits) -> SteppedController:
    log = [data_batch(0, 1, [*image_records(cluster.image)])]
    return SteppedController(limits=EngineLimits(**limits), log=log).lead()


def records_of(node: SteppedController) -> list:
    return [record for batch in node.log[2:] for record in batch.records()]


@pytest.fixture
def group_sizes(monkeypatch) -> list[int]:
    """How many requests each group has finished."""
    sizes, run_group = [], leadership.Leadership.run_group

    def spy(*arguments):
        finished = run_group(*arguments)
        sizes.append(len(finished))
        return finished

    monkeypatch.setattr(leadership.Leadership, "run_group", spy)
    return sizes


# ---- random queues


def random_cluster(rng: random.Random) -> ClusterState:
    cluster = cluster_with_brokers(rng.choice([None, "2", "4", "4"]))
    cluster.add_topic("usual", *[rng.sample(BROKERS, rng.randint(1, 5)) for _ in range(40)])
    for name in "abcd":  # the end of partition 0's move lowers the topic's min.insync.replicas
        moves = {"adding_replicas": (2,), "removing_replicas": (3, 4)}
        cluster.add_topic(name, *[(1, 2, 3, 4)] * 4, isr=(1, 3, 4), **moves)
    cluster.add_topic("recovering", *[(2, 3, 4)] * 3, isr=(2,), leader_recovery_state=1)
    cluster.add_topic("odd", (5, 1, 6), (5, 6, 6), isr=(5, 6), adding_replicas=(1,), removing_replicas=(5,))
    shrunk = cluster.add_topic("shrunk", *[(3, 4, 5)] * 4, isr=(3,))
    if rng.random() < 0.5:
        entries = [(shrunk.id, index, FormerIsr(3, (3, 4, 5), (4, 5))) for index in range(4)]
        cluster.replay(former_isr_records(entries))
    if rng.random() < 0.3:
        cluster.replay(isr.fence(cluster.context(), cluster.broker(6)).records)
    return cluster


def random_request(rng: random.Random, image) -> brokers.AlterPartitionRequest:
    def error() -> int:
        return rng.choice([0] * 40 + [-1, 1])

    def member(id: int) -> brokers.BrokerState:
        epoch = image.cluster.broker(id).epoch + error()
        return brokers.BrokerState(broker_id=id, broker_epoch=rng.choice([epoch] * 9 + [-1]))

    def proposal(index: int, now) -> brokers.AlterPartitionRequestPartitionData:
        members = [id for id in dict.fromkeys(now.replicas) if id == sender or rng.random() < 0.75]
        if index and rng.random() < 0.7:  # most moves stay unfinished
            members = [id for id in members if id not in now.adding_replicas]
        members += rng.choices(BROKERS, k=rng.choice([0] * 40 + [1, 14]))
        return brokers.AlterPartitionRequestPartitionData(
            partition_index=index + 200 * error(),
            leader_epoch=now.leader_epoch + error(),
            partition_epoch=now.partition_epoch + error(),
            leader_recovery_state=rng.choice([now.leader_recovery_state] * 19 + [0, 0, 1, 2]),
            new_isr_with_epochs=tuple(map(member, members[error() != 0 :])),
        )

    sender, topics = rng.choice([*BROKERS, 1, 1, 1, 3]), []
    for topic in rng.sample(sorted(image.topics, key=lambda topic: topic.name), rng.randint(1, 4)):
        led = [(index, now) for index, now in topic.partitions() if now.leader == sender or error()]
        chosen = rng.choices(led, k=rng.choice([1, 1, 1, 2])) if led else ()
        topics.append(
            brokers.AlterPartitionRequestTopicData(
                topic_id=uuid.UUID(int=9) if error() else topic.id,
                partitions=tuple(proposal(*partition) for partition in chosen),
            )
        )
    epoch = image.cluster.broker(sender).epoch + error()
    return brokers.AlterPartitionRequest(broker_id=sender, broker_epoch=epoch, topics=tuple(topics))


def compare_queues(seed: int) -> Counter[ErrorCode]:
    """Gives random queues to one controller at once, and to another one by one. Returns the partitions' results."""
    rng = random.Random(seed)
    cluster = random_cluster(rng)
    together, alone = leader_of(cluster), leader_of(cluster, isr_cost=0)
    for _ in range(5):
        for _ in range(rng.randint(2, 20)):
            request = random_request(rng, alone.controller.newest_image)
            if rng.random() < 0.05:
                request = set_config("usual", "min.insync.replicas", rng.choice("123"))
            how = {"api_version": rng.choice([2, 3, 3, 3]), "timeout_ms": rng.choice([0] + [1_000] * 20)}
            together.submit(request, **how)
            alone.submit(request, **how)
        for node in together, alone:
            assert not node.turn().faults
            node.commit()
        assert records_of(together) == records_of(alone)
        assert together.responses == alone.responses
    assert together.controller.counters == alone.controller.counters
    topics = [topic for response in alone.responses.values() for topic in getattr(response, "topics", ())]
    return Counter(partition.error_code for topic in topics for partition in topic.partitions)


def test_random_queues_get_the_same_records_and_responses_in_groups_as_one_by_one(group_sizes):
    codes = sum(map(compare_queues, SEEDS), Counter())

    assert sum(size > 1 for size in group_sizes) > 50
    assert codes[ErrorCode.none] > 300
    assert len(codes) >= 8


BUGS = {
    "a partition is changed twice": ("not named_rows.isdisjoint(alteration.named_rows)", "False"),
    "only the last request's partitions count": ("named_rows |= ", "named_rows = "),
    "the old replication factor counts": (" or alteration.has_changed_replicas", ""),
    "former ISRs are lost": ("if former_isrs or ", "if "),
    "only the first sender is checked": (
        "broker.epoch != request.broker_epoch",
        "not responses and broker.epoch != request.broker_epoch",
    ),
}


@pytest.mark.parametrize("name", BUGS)
def test_random_queues_find_a_planted_bug(name):
    with Bug(alter_partition.alter_partitions, *BUGS[name], seed=0).planted(), pytest.raises(AssertionError):
        [*map(compare_queues, SEEDS)]


# ---- failures in a group


def storm_leader(**limits) -> SteppedController:
    """Broker 1 leads all partitions of the topic `t`."""
    cluster = cluster_with_brokers()
    cluster.add_topic("t", *[(1, 2, 3)] * 10 * LARGE)
    return leader_of(cluster, **limits)


def shrink(node: SteppedController, first: int, count: int = 1) -> brokers.AlterPartitionRequest:
    image = node.controller.newest_image
    members = (brokers.BrokerState(broker_id=1), brokers.BrokerState(broker_id=3))
    partitions = tuple(
        brokers.AlterPartitionRequestPartitionData(
            partition_index=index, leader_epoch=0, partition_epoch=0, new_isr_with_epochs=members
        )
        for index in range(first, first + count)
    )
    topic = brokers.AlterPartitionRequestTopicData(
        topic_id=image.topics.by_name("t").id, partitions=partitions
    )
    return brokers.AlterPartitionRequest(
        broker_id=1, broker_epoch=image.cluster.broker(1).epoch, topics=(topic,)
    )


def run_all(node: SteppedController, requests: list) -> list[ErrorCode]:
    tokens = [*map(node.submit, requests)]
    node.turn()
    assert not node.responses.keys() & tokens, "responses wait for the commit"
    node.commit()
    assert [*node.responses] == tokens
    return [node.responses[token].error_code for token in tokens]


def changed_partitions(node: SteppedController) -> list[int]:
    return [record.partition_id for record in records_of(node)]


def test_queued_requests_run_as_one_operation(group_sizes):
    node = storm_leader()

    assert run_all(node, [shrink(node, index) for index in range(5)]) == [ErrorCode.none] * 5
    assert (group_sizes, changed_partitions(node)) == ([5], [0, 1, 2, 3, 4])


def test_a_request_with_a_stale_broker_epoch_fails_alone():
    node = storm_leader()
    requests = [shrink(node, 0), attrs.evolve(shrink(node, 1), broker_epoch=0), shrink(node, 2)]

    assert run_all(node, requests) == [ErrorCode.none, ErrorCode.stale_broker_epoch, ErrorCode.none]
    assert changed_partitions(node) == [0, 2]


def test_an_unauthorized_request_fails_alone_and_never_reaches_a_group():
    node, backend = storm_leader(), FakeBackend()
    leads(backend)
    server = serving(backend)
    principals = "User:alice", "User:mallory", "User:alice"
    sent = [Sent(shrink(node, index), principal=principal) for index, principal in enumerate(principals)]
    for each in sent:
        server.handle(each.call)

    assert sent[1].response.error_code is ErrorCode.cluster_authorization_failed
    assert run_all(node, [pending.request for pending in backend.submitted]) == [ErrorCode.none] * 2
    assert changed_partitions(node) == [0, 2]


def test_a_request_that_meets_a_bug_in_the_handler_fails_alone():
    node = storm_leader()

    with Bug(
        alter_partition._Alteration._alter,
        "partition_epoch = epoch_after(partition_epoch)",
        "1 / (index - 1)",
        0,
    ).planted():
        codes = run_all(node, [shrink(node, index) for index in range(3)])

    assert codes == [ErrorCode.none, ErrorCode.unknown_server_error, ErrorCode.none]
    assert changed_partitions(node) == [0, 2]
    assert node.controller.counters.faults == 2  # of the group, and of the request


def test_a_request_whose_record_is_too_large_fails_alone(monkeypatch):
    node, kafka_size = storm_leader(), uncommitted.kafka_size

    def inflated_size(records, size):
        return 2**30 if any(record.partition_id == 1 for record in records) else kafka_size(records, size)

    monkeypatch.setattr(uncommitted, "kafka_size", inflated_size)

    codes = run_all(node, [shrink(node, index) for index in range(3)])

    assert codes == [ErrorCode.none, ErrorCode.policy_violation, ErrorCode.none]
    assert (changed_partitions(node), node.controller.counters.faults) == ([0, 2], 0)


def test_a_group_is_rejected_while_the_metadata_is_in_zookeeper(monkeypatch):
    node = storm_leader()
    monkeypatch.setattr(leadership.migration_guard, "rejection_reason", lambda *_: "Not yet.")
    tokens = [node.submit(shrink(node, index)) for index in range(2)]

    node.turn()

    assert [node.responses[token].error_code for token in tokens] == [ErrorCode.not_controller] * 2
    assert not records_of(node)


def test_the_leaders_own_changes_count_as_cheap_to_convert():
    node = storm_leader()
    node.call(shrink(node, 0, 10 * LARGE))
    node.call(create("other", partitions=10 * LARGE))
    changes, partitions = node.log[-2:]
    own = KafkaBatches(recent=node.controller.recent_batches)

    assert own.within([changes, partitions], MAX_INLINE_RECORDS) == [changes]
    assert not own.within([changes], 10)
    assert not KafkaBatches().within([changes], MAX_INLINE_RECORDS)


def test_changes_of_replicas_are_not_converted_at_once():
    cluster, count = cluster_with_brokers(), MAX_INLINE_RECORDS + 1
    cluster.add_topic("t", *[(1, 3, 4)] * count, isr=(1, 4), adding_replicas=(3,), removing_replicas=(4,))
    node = leader_of(cluster)
    node.call(shrink(node, 0, count))  # the new ISR completes each reassignment

    assert node.log[-1].record_count == count
    assert not KafkaBatches(recent=node.controller.recent_batches).within(node.log[-1:], MAX_INLINE_RECORDS)


# ---- turns and overtaking


def take_turn(node: SteppedController) -> list[int]:
    """Returns the tokens of the requests that a turn finishes, in their order."""
    count = len(node.responses)
    effects = node.turn()
    if effects.run is not None:
        effects.run.run()
    node.commit()
    return [*node.responses][count:]


def submit_storm(node: SteppedController, count: int = 10) -> list[int]:
    return [node.submit(shrink(node, at * LARGE, LARGE), connected=Connection()) for at in range(count)]


def test_a_group_stays_within_the_operations_of_a_turn():
    node = storm_leader(operations_per_turn=3)
    tokens = [node.submit(set_config("t", "retention.ms", "1"))]
    tokens += [node.submit(shrink(node, index)) for index in range(5)]

    assert [take_turn(node), take_turn(node)] == [tokens[:3], tokens[3:]]


def test_large_requests_end_a_turn_early():
    node = storm_leader()
    tokens = submit_storm(node)

    assert [take_turn(node), take_turn(node)] == [tokens[:8], tokens[8:]]


def test_short_requests_of_other_connections_overtake_a_storm():
    node, connection = storm_leader(isr_cost=1), Connection()
    first, *_ = submit_storm(node, 3)
    own = [node.submit(request, connected=connection) for request in (shrink(node, 300, LARGE), create("a"))]
    short = [shrink(node, 999), node.heartbeat(2, want_fence=True), set_config("t", "retention.ms", "1")]
    tokens = [node.submit(request, connected=Connection()) for request in short]

    assert take_turn(node) == tokens
    assert take_turn(node) == [first]
    while node.controller.queue_length:
        take_turn(node)
    assert [*node.responses][-2:] == own


def test_large_requests_wait_until_a_fenced_broker_leads_no_partition():
    cluster = cluster_with_brokers()
    cluster.add_topic("t", *[(1, 2, 3)] * 3 * LARGE)
    cluster.add_topic("led by 4", *[(4, 5, 6)] * 100)
    node = leader_of(cluster, partitions_per_slice=10)
    node.submit(node.heartbeat(4, want_fence=True), connected=Connection())
    take_turn(node)
    short = node.submit(shrink(node, 2 * LARGE), connected=Connection())
    storm = submit_storm(node, 2)
    later = node.submit(set_config("t", "retention.ms", "1"), connected=Connection())

    while node.responses.keys().isdisjoint(storm):
        leaders = {
            part.leader for _, part in node.controller.newest_image.topics.by_name("led by 4").partitions()
        }
        assert 4 in leaders or node.responses.keys() >= {short, later}
        take_turn(node)

    moved = node.controller.newest_image.topics.by_name("led by 4")
    assert {partition.leader for _, partition in moved.partitions()} == {5}


def test_an_overtaken_change_is_rejected_if_its_partition_has_changed():
    node = storm_leader()
    (token,) = submit_storm(node, 1)
    node.submit(node.heartbeat(3, want_fence=True), connected=Connection())

    while token not in node.responses:
        take_turn(node)

    assert {one.error_code for one in node.responses[token].topics[0].partitions} == {
        ErrorCode.invalid_update_version
    }
    assert node.controller.newest_image.topics.by_name("t").partition(0).isr == (1, 2)


def test_a_controlled_shutdown_does_not_overtake_its_brokers_isr_changes():
    node = storm_leader()
    submit_storm(node, 3)
    token = node.submit(node.heartbeat(1, want_shut_down=True), connected=Connection())

    while token not in node.responses:
        take_turn(node)

    topic = node.controller.newest_image.topics.by_name("t")
    assert {topic.partition(index).leader for index in range(3 * LARGE)} == {3}


@pytest.mark.parametrize("is_long", [False, True])
def test_no_stream_of_overtaking_requests_starves_a_request(is_long):
    node = storm_leader(operations_per_turn=2, long_cost=100)
    node.controller._has_worker = True
    token = node.submit(shrink(node, 0, LARGE * (1 + is_long)), connected=Connection())

    for _ in range(10):
        node.submit(shrink(node, 900, LARGE), connected=Connection())
        node.submit(shrink(node, 899), connected=Connection())
        take_turn(node)

    assert token in node.responses
