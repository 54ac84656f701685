"""The controller in ZooKeeper mode: its election, its writes, and that a deposed one cannot write."""

import json

import pytest
import trio
from structlog.testing import capture_logs
from trio.testing import MockClock

from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest
from quorate.metadata.protocol.coordinators import InitProducerIdRequest
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.metadata.records import NO_LEADER
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.nodes import ControllerZnode, encode_controller
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, encode_secret
from quorate.zookeeper.znodes import Create, Delete, MultiFailed
from quorate.zookeeper.znodes import ErrorCode as ZooKeeperCode
from quorate.zookeeper_mode.claim import ControllerTaken, claim_controller
from quorate.zookeeper_mode.core import WRITE_REQUESTS
from tests.zookeeper.faulty import Call, Fault, FaultyServer
from tests.zookeeper_mode.cluster import (
    SESSION_MS,
    Broker,
    NotController,
    broker_cluster,
    claim_as_another_controller,
    run_until,
    same_but_for_ids,
)

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def image_of(broker: Broker) -> MetadataImage:
    image = broker.controller.image()
    assert image is not None
    return image


def _creating(name: str) -> CreateTopicsRequest:
    topic = CreatableTopic(name=name, num_partitions=1, replication_factor=1)
    return CreateTopicsRequest(topics=(topic,), timeout_ms=30_000)


# ---- election --------------------------------------------------------------------------------------------


async def test_first_candidate_is_elected_and_writes_kafkas_znodes(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        leader = await cluster.leader()

        assert leader.id == 1
        znode = cluster.tree[paths.CONTROLLER]
        found = json.loads(znode.data or b"")
        assert (found["version"], found["brokerid"], found["kraftControllerEpoch"]) == (2, 1, -1)
        assert isinstance(found["timestamp"], str)
        assert znode.stat.ephemeral_owner == leader.session.session_id
        assert (cluster.data(paths.CONTROLLER_EPOCH), cluster.tree[paths.CONTROLLER_EPOCH].stat.version) == (
            b"1",
            1,
        )


async def test_acl_host_that_matches_no_client_is_logged_at_creation_and_election(
    autojump_clock: MockClock,
) -> None:
    allowing = AclCreation(
        resource_type=Resource.TOPIC,
        resource_name="orders",
        principal="User:alice",
        host="db.example",
        operation=Operation.READ,
        permission_type=Permission.ALLOW,
    )
    async with broker_cluster(
        [1, 2], authorizer_class_name=AUTHORIZER, super_users="User:ANONYMOUS"
    ) as cluster:
        leader = await cluster.leader()
        with capture_logs() as logs:
            await leader.ask(CreateAclsRequest(creations=(allowing,)))
            cluster.kill(leader)
            await cluster.leader()

    warnings = [line["event"] for line in logs if line["log_level"] == "warning" and "ACLs" in line["event"]]
    assert len(warnings) == 2
    assert {text.partition(":")[0] for text in warnings} == {"ACLs allow nothing for the host 'db.example'"}


async def test_next_candidate_is_elected_with_a_higher_epoch_when_the_controller_dies(
    autojump_clock: MockClock,
) -> None:
    async with broker_cluster() as cluster:
        cluster.kill(await cluster.leader())

        leader = await cluster.leader()

        assert leader.id == 2
        assert (cluster.controller, cluster.data(paths.CONTROLLER_EPOCH)) == (2, b"2")


async def test_controller_resigns_at_once_at_a_clean_shutdown(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        first = await cluster.leader()
        await first.controller.leave()
        first.scope.cancel()

        assert (await cluster.leader(other_than=first)).id == 2
        assert cluster.server.is_alive(first.session.session_id)


async def test_other_brokers_respond_not_controller(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        await cluster.leader()

        with pytest.raises(NotController):
            await cluster.brokers[2].create("orders")


async def test_after_a_lost_connection_the_same_session_is_elected_again(
    autojump_clock: MockClock,
) -> None:
    """Its earlier writes may still be in flight: they must not pass the fence of the new claim."""
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        leader.session.disconnect()
        await run_until(lambda: not leader.controller.is_active)
        leader.session.reconnect()
        await cluster.leader()

        assert (cluster.controller, cluster.data(paths.CONTROLLER_EPOCH)) == (1, b"2")


async def test_while_a_controller_of_a_quorum_is_active_no_broker_is_elected(
    autojump_clock: MockClock,
) -> None:
    async with broker_cluster() as cluster:
        leader = await cluster.leader()
        client = cluster.server.connect()
        znode = encode_controller(ControllerZnode(broker_id=3000, timestamp_ms=0, kraft_epoch=4))
        cluster.server.multi(client.session_id, [Delete(paths.CONTROLLER), Create(paths.CONTROLLER, znode)])

        await run_until(lambda: not leader.controller.is_active)
        await trio.sleep(60)
        assert cluster.controller == 3000
        assert cluster.data(paths.CONTROLLER_EPOCH) == b"1"

        await client.delete(paths.CONTROLLER)
        assert (await cluster.leader()).id == 1
        assert cluster.data(paths.CONTROLLER_EPOCH) == b"2"


async def test_a_controller_znode_without_a_session_is_reported_and_not_replaced(
    autojump_clock: MockClock,
) -> None:
    """A tree that was loaded from a dump has one; so might one whose controller runs elsewhere."""
    server = FaultyServer()
    client = server.connect()
    await client.create(paths.CONTROLLER, encode_controller(ControllerZnode(broker_id=1, timestamp_ms=0)))
    taken = await claim_controller(server.connect(), 2, 0, lambda _: None)

    assert isinstance(taken, ControllerTaken)
    assert "belongs to no session" in taken.why


# ---- what is written --------------------------------------------------------------------------------------


async def test_created_topic_is_stored_in_kafkas_format(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        assert await (await cluster.leader()).create("orders", partitions=2, replicas=3) == [ErrorCode.none]

        topic = json.loads(cluster.data(paths.topic("orders")) or b"")
        assert topic["version"] == 3
        assert sorted(topic["partitions"]) == ["0", "1"]
        assert sorted(topic["partitions"]["0"]) == [1, 2, 3]
        assert json.loads(cluster.data(paths.topic_config("orders")) or b"") == {"version": 1, "config": {}}
        assert cluster.data(paths.partitions("orders")) is None
        assert cluster.data(paths.partition("orders", 0)) is None
        state, version = cluster.state("orders", 0)
        assert (state.leader, list(state.isr)) == (topic["partitions"]["0"][0], topic["partitions"]["0"])
        assert (state.leader_epoch, state.controller_epoch, version) == (0, 1, 0)
        assert not cluster.reading().issues


async def test_image_equals_the_one_that_a_new_controller_loads(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        leader = await cluster.leader()
        await leader.create("orders", "payments", partitions=3)
        await leader.set_config(ResourceType.TOPIC, "orders", "retention.ms", "1000")
        await leader.set_config(ResourceType.BROKER, "2", "log.cleaner.threads", "2")
        await leader.set_config(ResourceType.BROKER, "", "log.cleaner.threads", "3")
        cluster.kill(cluster.brokers[3])
        await run_until(lambda: len(image_of(leader).cluster.brokers) == 2)
        await leader.delete("payments")

        assert same_but_for_ids(image_of(leader), cluster.loaded().image) == []
        assert not cluster.loaded().repairs


async def test_a_config_that_was_emptied_can_be_set_again(autojump_clock: MockClock) -> None:
    """Its znode stays, empty, as Kafka leaves it: the image alone does not show that."""
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        for value in ("2", "3"):
            assert (
                await leader.set_config(ResourceType.BROKER, "1", "log.cleaner.threads", value)
                is ErrorCode.none
            )
            await leader.unset_config(ResourceType.BROKER, "1", "log.cleaner.threads")

        assert json.loads(cluster.data(paths.broker_config("1")) or b"")["config"] == {}
        assert cluster.data(paths.CONTROLLER_EPOCH) == b"1"


async def test_config_change_writes_a_notification_and_causes_no_reload(
    autojump_clock: MockClock,
) -> None:
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        await leader.create("orders", replicas=1)
        loads = leader.controller.loads
        await leader.set_config(ResourceType.TOPIC, "orders", "retention.ms", "1000")
        await trio.sleep(1)

        changes = [path for path in cluster.tree if path.startswith(paths.CONFIG_CHANGE_PREFIX)]
        assert json.loads(cluster.data(changes[-1]) or b"") == {"version": 2, "entity_path": "topics/orders"}
        assert leader.controller.loads == loads


async def test_unstorable_change_is_rejected_and_writes_nothing(
    autojump_clock: MockClock,
) -> None:
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        before = set(cluster.tree)

        rejected = await leader.set_config(ResourceType.CLIENT_METRICS, "m", "interval.ms", "1000")

        assert rejected is ErrorCode.invalid_request
        assert set(cluster.tree) == before


# ---- brokers come and go ------------------------------------------------------------------------------------


async def test_dead_broker_leaves_every_isr_and_rejoins_on_return(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        leader = await cluster.leader()
        await leader.create("orders", partitions=6, replicas=3)
        cluster.kill(cluster.brokers[3])
        await run_until(lambda: all(3 not in cluster.state("orders", i)[0].isr for i in range(6)))

        assert all(cluster.state("orders", i)[0].leader in (1, 2) for i in range(6))
        await cluster.start(3)
        await run_until(lambda: all(3 in cluster.state("orders", i)[0].isr for i in range(6)))
        for i in range(6):
            topic = image_of(leader).topics.by_name("orders")
            partition = None if topic is None else topic.partition(i)
            assert partition is not None
            assert partition.partition_epoch == cluster.state("orders", i)[1]


async def test_last_isr_member_stays_in_the_isr_when_it_dies(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        leader = await cluster.leader()
        await leader.create("orders", partitions=3, replicas=1)
        cluster.kill(cluster.brokers[3])
        states = [cluster.state("orders", i)[0] for i in range(3)]
        mine = next(i for i, state in enumerate(states) if state.leader == 3)
        await run_until(lambda: cluster.state("orders", mine)[0].leader == NO_LEADER)

        assert list(cluster.state("orders", mine)[0].isr) == [3]


async def test_unclean_election_is_logged_and_counted(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A lightweight broker is outside an ISR only until its slice is changed; here it stays outside.
    monkeypatch.setattr(BrokerRegistration, "is_lightweight", False)
    async with broker_cluster() as cluster:
        leader = await cluster.leader()
        await leader.create("orders", partitions=3, replicas=2)
        await leader.set_config(ResourceType.TOPIC, "orders", "unclean.leader.election.enable", "true")
        index = next(i for i in range(3) if set(cluster.state("orders", i)[0].isr) == {2, 3})
        cluster.kill(cluster.brokers[3])
        await run_until(lambda: list(cluster.state("orders", index)[0].isr) == [2])
        await cluster.start(3)
        with capture_logs() as logs:
            cluster.kill(cluster.brokers[2])
            await run_until(lambda: any("Unclean" in one["event"] for one in logs))

        assert cluster.state("orders", index)[0].leader == 3
        assert sum(f"orders-{index} (broker 3)" in one["event"] for one in logs) == 1
        assert leader.controller._counters.unclean_elections == 1


async def test_new_controller_removes_a_broker_that_died_with_the_old_one(
    autojump_clock: MockClock,
) -> None:
    async with broker_cluster([1, 2, 3, 4]) as cluster:
        await (await cluster.leader()).create("orders", partitions=4, replicas=4)
        dying = cluster.brokers[4]
        cluster.kill(cluster.brokers[1])
        cluster.kill(dying)
        await cluster.leader()

        await run_until(lambda: all(set(cluster.state("orders", i)[0].isr) == {2, 3} for i in range(4)))


# ---- split brain ----------------------------------------------------------------------------------------------


async def test_deposed_controller_cannot_write(autojump_clock: MockClock) -> None:
    """It has decided, and is about to write, when it is stopped; when it goes on another controller is active."""
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        before = {path for path in cluster.tree if path.startswith(paths.TOPICS)}

        def stopped_before_writing(call: Call) -> None:
            if call.name == "multi" and paths.topic("orders") in call.paths:
                cluster.server.fault = lambda _: None
                claim_as_another_controller(cluster)

        cluster.server.fault = stopped_before_writing
        with pytest.raises(NotController):
            await leader.create("orders", replicas=1)

        assert {path for path in cluster.tree if path.startswith(paths.TOPICS)} == before
        assert cluster.controller == 77
        assert not leader.controller.is_active


async def test_deposed_controller_serves_no_read(autojump_clock: MockClock) -> None:
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        await leader.create("orders", replicas=1)

        def stopped_before_it_asked(call: Call) -> None:
            if call.name == "sync":
                cluster.server.fault = lambda _: None
                claim_as_another_controller(cluster)

        cluster.server.fault = stopped_before_it_asked
        with pytest.raises(NotController):
            await leader.metadata("orders")


async def test_controller_on_a_lagging_server_syncs_before_it_responds(
    autojump_clock: MockClock,
) -> None:
    """Its server lags behind, so that no watch has fired yet."""
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        await leader.create("orders", replicas=1)
        leader.session.lag()
        claim_as_another_controller(cluster)

        assert leader.controller.is_active
        with pytest.raises(NotController):
            await leader.metadata("orders")


async def test_disconnected_controller_serves_neither_reads_nor_writes(
    autojump_clock: MockClock,
) -> None:
    async with broker_cluster() as cluster:
        first = await cluster.leader()
        await first.create("orders")
        first.session.disconnect()
        with pytest.raises(NotController):
            await first.metadata("orders")
        cluster.server.advance(3 * SESSION_MS)
        second = await cluster.leader(other_than=first)
        await second.create("made-meanwhile", replicas=1)
        first.session.reconnect()

        with pytest.raises(NotController):
            await first.create("too-late", replicas=1)
        names = {topic.name for topic in (await second.metadata()).topics}
        assert names == {"orders", "made-meanwhile"}
        assert cluster.controller == second.id


# ---- unknown outcomes -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("fault", list(Fault))
async def test_write_with_an_unknown_outcome_gets_request_timed_out(
    fault: Fault, autojump_clock: MockClock
) -> None:
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()

        def inject(call: Call) -> Fault | None:
            if call.name != "multi" or paths.topic("orders") not in call.paths:
                return None
            cluster.server.fault = lambda _: None
            return fault

        cluster.server.fault = inject

        assert await leader.create("orders", replicas=1) == [ErrorCode.request_timed_out]

        leader = await cluster.leader()
        done = fault in (Fault.LOSS_AFTER, Fault.EXPIRY_AFTER)
        again = ErrorCode.topic_already_exists if done else ErrorCode.none
        assert await leader.create("orders", replicas=1) == [again]
        assert same_but_for_ids(image_of(leader), cluster.loaded().image) == []


async def test_write_to_a_full_ensemble_gets_a_retriable_error(autojump_clock: MockClock) -> None:
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()

        def be_full(call: Call) -> None:
            if call.name == "multi" and paths.topic("orders") in call.paths:
                raise MultiFailed(ZooKeeperCode.QUOTA_EXCEEDED, paths.topic("orders"), 1)

        cluster.server.fault = be_full
        assert await leader.create("orders", replicas=1) == [ErrorCode.kafka_storage_error]

        cluster.server.fault = lambda _: None
        leader = await cluster.leader()
        assert await leader.create("orders", replicas=1) == [ErrorCode.none]


# ---- what others leave and do ---------------------------------------------------------------------------------


async def test_topic_created_by_another_client_gets_states_and_is_served(autojump_clock: MockClock) -> None:
    async with broker_cluster() as cluster:
        leader = await cluster.leader()
        client = cluster.server.connect()
        topic = {"version": 3, "partitions": {"0": [2, 1]}, "topic_id": "o9HJ8Ft-TCKaEAwvbo1LFw"}
        await client.create(paths.topic("legacy"), json.dumps(topic).encode())
        await run_until(lambda: paths.state("legacy", 0) in cluster.tree)

        state, version = cluster.state("legacy", 0)
        assert (state.leader, list(state.isr), version) == (2, [2, 1], 0)
        found = (await leader.metadata("legacy")).topics[0]
        assert (found.error_code, found.partitions[0].leader_id) == (ErrorCode.none, 2)
        assert cluster.data(paths.CONTROLLER_EPOCH) == b"1"


async def test_config_written_by_a_tool_is_loaded_after_its_notification(autojump_clock: MockClock) -> None:
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        await leader.create("orders", replicas=1)
        client = cluster.server.connect()
        written = {"version": 1, "config": {"retention.ms": "77"}}
        await client.set(paths.topic_config("orders"), json.dumps(written).encode())
        notification = b'{"version":2,"entity_path":"topics/orders"}'
        await client.create(paths.CONFIG_CHANGE_PREFIX, notification, sequential=True)

        await run_until(lambda: leader.controller.loads == 2 and leader.controller.is_active)
        assert dict(image_of(leader).configs.of(ResourceType.TOPIC, "orders")) == {"retention.ms": "77"}


@pytest.mark.parametrize("enabled", [True, False])
async def test_deletion_markers_delete_topics_only_if_deletion_is_enabled(
    *, enabled: bool, autojump_clock: MockClock
) -> None:
    async with broker_cluster([1], delete_topic_enable=str(enabled).lower()) as cluster:
        leader = await cluster.leader()
        await leader.create("doomed", "kept", replicas=1)
        client = cluster.server.connect()
        await client.create(f"{paths.DELETE_TOPICS}/doomed")
        await client.create(f"{paths.DELETE_TOPICS}/unknown")
        await run_until(lambda: not any(path.startswith(f"{paths.DELETE_TOPICS}/") for path in cluster.tree))

        assert (paths.topic("doomed") in cluster.tree) is not enabled
        assert (paths.topic_config("doomed") in cluster.tree) is not enabled
        leader = await cluster.leader()
        names = {topic.name for topic in (await leader.metadata()).topics}
        assert names == ({"kept"} if enabled else {"doomed", "kept"})


async def test_a_topic_without_an_id_gets_one(autojump_clock: MockClock) -> None:
    async with broker_cluster([1]) as cluster:
        client = cluster.server.connect()
        await client.create(paths.topic("ancient"), b'{"version":1,"partitions":{"0":[1]}}')
        await run_until(lambda: paths.state("ancient", 0) in cluster.tree)

        assert len(json.loads(cluster.data(paths.topic("ancient")) or b"")["topic_id"]) == 22
        leader = await cluster.leader()
        assert same_but_for_ids(image_of(leader), cluster.loaded().image) == []


async def test_undecodable_topic_is_not_overwritten_and_blocks_no_other(
    autojump_clock: MockClock,
) -> None:
    async with broker_cluster([1]) as cluster:
        leader = await cluster.leader()
        client = cluster.server.connect()
        await client.create(paths.topic("broken"), b"no json")
        await run_until(lambda: leader.controller.loads > 1)
        leader = await cluster.leader()
        broken = leader.submit(_creating("broken"))
        fine = leader.submit(_creating("fine"))

        assert (await broken.outcome()).topics[0].error_code is ErrorCode.unknown_server_error
        assert (await fine.outcome()).topics[0].error_code is ErrorCode.none
        assert cluster.data(paths.topic("broken")) == b"no json"
        assert cluster.data(paths.CONTROLLER_EPOCH) == b"1"


async def test_change_that_would_lose_undecodable_configs_is_rejected(autojump_clock: MockClock) -> None:
    """A password whose secret this controller was not given: a write of the whole znode would lose it."""
    async with broker_cluster([1]) as cluster:
        client = cluster.server.connect()
        password = encode_secret("clear", "secret", EncoderSettings(), entropy=bytes)
        config = {"version": 1, "config": {"listener.name.a.ssl.key.password": password}}
        await client.create(paths.broker_config("1"), json.dumps(config).encode())
        await client.create(paths.topic("orders"), b'{"version":1,"partitions":{"0":[1]}}')
        await client.create(paths.topic_config("orders"), b'{"version":1,"config":{"retention.ms":7}}')
        await run_until(lambda: paths.state("orders", 0) in cluster.tree)
        leader = await cluster.leader()

        for kind, name, key in (
            (ResourceType.BROKER, "1", "log.cleaner.threads"),
            (ResourceType.TOPIC, "orders", "segment.ms"),
        ):
            assert await leader.set_config(kind, name, key, "60000") is ErrorCode.invalid_request
            leader = await cluster.leader()
        assert await leader.set_config(ResourceType.BROKER, "", "log.cleaner.threads", "2") is ErrorCode.none
        assert json.loads(cluster.data(paths.broker_config("1")) or b"") == config
        assert await leader.delete("orders") == [ErrorCode.none]
        assert paths.topic_config("orders") not in cluster.tree


async def test_state_written_by_another_client_is_reloaded_before_a_write(
    autojump_clock: MockClock,
) -> None:
    """The epoch of a partition is the version of its state: a write that expects another one changes nothing."""
    async with broker_cluster() as cluster:
        leader = await cluster.leader()
        await leader.create("orders", partitions=1, replicas=3)
        path = paths.state("orders", 0)
        client = cluster.server.connect()
        await client.set(path, cluster.data(path))  # the same data, but a new version
        cluster.kill(cluster.brokers[3])

        await run_until(lambda: 3 not in cluster.state("orders", 0)[0].isr)
        assert cluster.state("orders", 0)[1] == 2
        await run_until(lambda: leader.controller.is_active)
        assert same_but_for_ids(image_of(leader), cluster.loaded().image) == []


def test_init_producer_id_is_not_served() -> None:
    """Given an id, a producer would look for a leader that takes its messages, for ever."""
    assert CreateTopicsRequest in WRITE_REQUESTS
    assert InitProducerIdRequest not in WRITE_REQUESTS
