"""What ZooKeeper cannot hold is rejected by name before it is acknowledged: in dual write and in ZooKeeper mode."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.controller.handlers import migration_guard
from quorate.controller.migration.states import DriverState
from quorate.metadata.errors import ErrorCode
from quorate.metadata.findings import Category
from quorate.metadata.protocol import quotas, tokens, topics
from quorate.metadata.protocol.table import has_error
from quorate.metadata.records import MigrationOrder
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.writes import Notify, Put, Writer
from tests.controller.migration.stages import copied
from tests.extremes.client import SETTINGS, Client
from tests.extremes.large_requests import DELETE, LONG, new_acls, new_users, plugin_configs
from tests.extremes.scenarios import BROKER, CLIENT_METRICS, acl, alter, create, credential, quota
from tests.zookeeper_mode.cluster import broker_cluster


def new_quotas(entities):
    return quotas.AlterClientQuotasRequest(
        entries=tuple(quota(one, producer_byte_rate=1.0) for one in entities)
    )


REFUSED = {
    "the znode /config/brokers/<default> would need": plugin_configs(32),
    "the znode /kafka-acl/Topic/a would need": new_acls(*(acl("a", f"User:{n}{LONG}") for n in range(32))),
    "the znode /config/users/a would need": new_users(credential("a", 760_000)),
    "children of /config/users would need": new_users(*(credential(f"{n}{LONG}", 8) for n in range(130))),
    "children of /kafka-acl/Topic would need": new_acls(*(acl(f"{n}{LONG}", "User:a") for n in range(130))),
    "children of /config/users/a/clients would need": new_quotas(
        {"user": "a", "client-id": f"{n}{'%' * 32_000}"} for n in range(44)
    ),
    "a name with a slash in it ('a/b')": new_acls(acl("a/b", "User:a")),
    "configs of 'metrics'": alter(CLIENT_METRICS, "metrics", {"interval.ms": "1000"}),
    "the password listener.name.a.delegation.token.secret.key": alter(
        BROKER, "1", {"listener.name.a.delegation.token.secret.key": "a"}
    ),
}
each_refusal = pytest.mark.parametrize("words", REFUSED)


def assert_refused(response, words):
    assert has_error(response, ErrorCode.invalid_request)
    assert words in repr(response)


@each_refusal
async def test_dual_write_rejects_what_zookeeper_cannot_hold_and_names_it(words, autojump_clock):
    client = Client((await copied()).quorum.node)

    assert_refused(client.ask(REFUSED[words]), words)
    assert not client.wrote


@each_refusal
def test_a_quorum_without_zookeeper_accepts_writes_beyond_zookeepers_limits(words):
    client = Client.of_new_cluster()

    client.ask(REFUSED[words])

    assert client.wrote


@pytest.mark.slow
@pytest.mark.parametrize("words", [words for words in REFUSED if "/config" in words])
async def test_zookeeper_mode_rejects_what_zookeeper_cannot_hold_and_stays_active(words, autojump_clock):
    async with broker_cluster(brokers=(1,)) as cluster:
        leader = await cluster.leader()

        assert_refused(await leader.ask(REFUSED[words]), words)
        assert leader.controller.is_active


async def test_a_token_too_large_for_its_znode_is_rejected(autojump_clock):
    client = Client((await copied(settings=SETTINGS)).quorum.node)
    renewers = (tokens.TokenPrincipal(principal_type="User", principal_name=LONG),) * 32

    response = client.ask(tokens.CreateDelegationTokenRequest(renewers=renewers), principal="User:a")

    assert response.error_code is ErrorCode.invalid_request
    assert not client.wrote


@pytest.mark.slow
async def test_a_topic_that_outgrows_its_znode_is_rejected(autojump_clock):
    made = await copied()
    ids = tuple(range(2**31 - 100, 2**31))
    made.quorum.register(*ids, migrating=False)
    client = Client(made.quorum.node)
    placed = tuple(
        topics.CreatableReplicaAssignment(partition_index=index, broker_ids=ids) for index in range(890)
    )
    client.ask(create(topics.CreatableTopic(name="large", assignments=placed)))

    grown = topics.CreatePartitionsTopic(name="large", count=950)
    response = client.ask(topics.CreatePartitionsRequest(topics=(grown,), timeout_ms=1))

    assert_refused(response, "the znode /brokers/topics/large would need")
    assert client.image.topics.by_name("large").partition_count == 890


async def test_a_larger_jute_maxbuffer_admits_a_larger_znode(autojump_clock):
    client = Client((await copied(settings={"jute_maxbuffer": 2_000_000})).quorum.node)

    client.ask(plugin_configs(32))

    assert len(client.image.configs.of(BROKER, "")) >= 32


async def test_a_znode_that_an_earlier_release_accepted_is_named_and_can_shrink(autojump_clock, monkeypatch):
    made = await copied()
    with monkeypatch.context() as earlier:
        earlier.setattr(migration_guard, "is_dual_written", lambda image, request: False)
        made.quorum.call(plugin_configs(40))
    made.quorum.order(MigrationOrder.ROLL_BACK, forced=True)
    made.replace_driver()

    await made.until_failure()
    assert "while writing /config/brokers/<default>, which has" in made.driver.status.last_failure.text

    for count in (2, 10):  # the first step leaves it too large
        assert not has_error(made.quorum.call(plugin_configs(count, DELETE)), ErrorCode.invalid_request)
    made.replace_driver()
    await made.until(DriverState.ROLLED_BACK)
    assert made.driver.status.verified["equal"]


def test_a_notification_stays_in_the_multi_of_a_large_change():
    steps = [Put("/config/large", bytes(900_000)), Notify("/config/changes/change_", b"large")]

    (write,) = Writer(ChildIndex({})).write(Category.BROKER_CONFIGS, steps)

    assert write.steps == tuple(steps)


def test_multis_are_cut_by_the_bytes_of_their_paths():
    steps = [Put(f"/{number}{'€' * 10_000}", None) for number in range(45)]

    writes = Writer(ChildIndex({})).write(Category.ACLS, steps)

    assert [len(write.ops) for write in writes] == [16, 16, 13]


@given(st.text())
def test_the_length_of_a_sanitized_name_is_exact(name):
    assert paths.sanitized_length(name) == len(paths.sanitized(name))
