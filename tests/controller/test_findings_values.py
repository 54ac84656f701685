"""Values that brokers cannot parse: new ones are rejected or warned of, and stored ones are named."""

import uuid
import weakref
from unittest import mock

import pytest
import trio
import trio.testing
from structlog.testing import capture_logs

from quorate.controller.engine.events import LeaderChanged
from quorate.controller.findings_values import InvalidValues
from quorate.controller.findings_watch import FindingsWatch
from quorate.controller.handlers.configs import config_record, incremental_alter_configs
from quorate.metadata.configs import validation
from quorate.metadata.configs.java_syntax import check_pattern
from quorate.metadata.configs.keys import BROKER_KEYS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.protocol.configs import IncrementalAlterConfigsRequest
from quorate.metadata.records import ClientQuotaRecord, QuotaEntity, TopicRecord, ZkMigrationStateRecord
from quorate.raft.core.messages import LeaderAndEpoch
from tests.controller.cluster_state import ClusterState, config
from tests.controller.handlers import quota_requests
from tests.controller.handlers.config_requests import (
    BROKER,
    CLIENT_METRICS,
    DELETE,
    GROUP,
    SET,
    TOPIC,
    alter,
    resource,
)
from tests.controller.hosted_controller import HostedController
from tests.controller.stepped_controller import data_batch

RESET = "share.auto.offset.reset"


def scanned(values: InvalidValues, cluster: ClusterState) -> list[str]:
    list(values.scan(cluster.image.configs, cluster.image.quotas))
    return [one.text for one in values.findings]


@pytest.mark.parametrize("mend", [SET, DELETE])
@pytest.mark.parametrize(
    ("kind", "key", "bad", "good"),
    [
        (GROUP, RESET, "EARLIEST", "earliest"),
        (GROUP, RESET, "by_duration:P106751991167301D", "by_duration:P106751991167300D"),
        (CLIENT_METRICS, "match", "client_id=app-{id}", r"client_id=\Qa.b\E(?<n>a)\h"),
        (TOPIC, "leader.replication.throttled.replicas", "0:1,,1:1", "0:1,1:1,"),
        (TOPIC, "leader.replication.throttled.replicas", "0:1, 1:1", " 0:1,1:1 "),
        (BROKER, "log.roll.ms", "0", "1"),
        (BROKER, "log.roll.ms", "${env:ROLL}ms", "${env:ROLL}000"),
        (BROKER, "listeners", "A://:1,a://:2", "A://:0,B://:0"),
        (BROKER, "listeners", "A://a:1,B://b:1", "A://127.0.0.1:1,B://[::1]:1"),
        (BROKER, "listeners", "A://:1\nB://:2", "A://:1,\nB://:2"),
        (BROKER, "listeners", "A://:65536", "A://:65535"),
        (BROKER, "listener.security.protocol.map", ",,", "A:SSL,"),
        (BROKER, "metric.reporters", "a.B;a.C", "a.B, a.C$D"),
        (BROKER, "max.connections.per.ip.overrides", "[::1]:5", "::1:5"),
    ],
)
def test_a_stored_invalid_config_is_named_until_it_is_mended(
    kind: int, key: str, bad: str, good: str, mend: int
) -> None:
    cluster, values = ClusterState(), InvalidValues()
    cluster.add_broker(1)
    cluster.add_topic("1", (1,))
    cluster.replay([config_record(kind, "1", key, bad), config_record(kind, "1", "former.key", "x")])
    (text,) = scanned(values, cluster)
    assert text.startswith(f"The stored {key} of ")
    assert bad not in text
    assert alter(cluster, resource(kind, "1", (SET, key, bad))) != [ErrorCode.none]
    assert scanned(values, cluster) == [text]
    assert alter(cluster, resource(kind, "1", (DELETE, "former.key", None))) == [ErrorCode.none]

    assert alter(cluster, resource(kind, "1", (mend, key, good))) == [ErrorCode.none]
    assert scanned(values, cluster) == []


def test_equal_values_are_parsed_once_and_every_invalid_one_is_named() -> None:
    stored = [
        *[(TOPIC, name, "retention.ms", text) for name, text in zip("abcde", "1x1x1", strict=True)],
        (TOPIC, "a", "cleanup.policy", "1"),
        *[(BROKER, name, "listeners", "A://:1") for name in ("", "1")],
        (BROKER, "", "retention.ms", "x"),
    ]
    cluster, plain = ClusterState(), validation.is_invalid_alone
    cluster.replay([config_record(*one) for one in stored])
    with mock.patch("quorate.controller.findings_values.is_invalid_alone", wraps=plain) as parse:
        values, parsed = InvalidValues(), 0
        for _ in values.scan(cluster.image.configs, cluster.image.quotas):
            assert parse.call_count <= parsed + 1
            parsed = parse.call_count

    assert parsed == len(stored) - 3
    named = sorted(one.text.split("'")[1] for one in values.findings)
    assert named == sorted(one[1] or "<default>" for one in stored if plain(*one)) == ["<default>", *"abd"]


@pytest.mark.parametrize(("address", "findings"), [("::1%nosuch", 1), ("host.example", 0)])
def test_a_stored_quota_without_a_valid_address_can_only_be_removed(address: str, findings: int) -> None:
    cluster, who = ClusterState(), quota_requests.entity(ip=address)
    entity = (QuotaEntity(entity_type="ip", entity_name=address),)
    cluster.replay(
        [ClientQuotaRecord(entity=entity, key="connection_creation_rate", value=1.0, remove=False)]
    )
    assert len(scanned(InvalidValues(), cluster)) == findings
    assert quota_requests.alter(cluster, quota_requests.entry(who, connection_creation_rate=2)) == [
        ErrorCode.invalid_request
    ]
    assert quota_requests.alter(cluster, quota_requests.entry(who, connection_creation_rate=None)) == [
        ErrorCode.none
    ]
    assert len(cluster.image.quotas) == 0


async def test_the_log_names_the_first_invalid_values_once(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    former, node = HostedController(), HostedController()
    former.lead()
    node.log = [*former.log]
    node.log.append(
        data_batch(node.log_end, 1, [config_record(GROUP, f"g{n}", RESET, "LATEST") for n in range(12)])
    )
    node.commit()
    node.lead(2)
    watch = FindingsWatch(node.config, node.machine)
    with capture_logs() as logs:
        nursery.start_soon(watch.run)
        await trio.sleep(60)
        lines = [one["event"] for one in logs]
    assert lines[0].startswith(f"The stored {RESET} of group 'g0' is invalid.")
    assert lines[10:] == ["2 more stored values are invalid."]

    node.call(IncrementalAlterConfigsRequest(resources=(resource(GROUP, "g0", (DELETE, RESET, None)),)))
    await trio.sleep(60)
    assert "'g1'" in watch.findings()[0].text


async def test_valid_values_are_scanned_again_only_after_another_leader_has_written(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    node = HostedController()
    node.lead()
    watch = FindingsWatch(node.config, node.machine)
    with mock.patch.object(InvalidValues, "scan", autospec=True, side_effect=InvalidValues.scan) as scan:
        nursery.start_soon(watch.run)
        await trio.sleep(61)
        node.call(IncrementalAlterConfigsRequest(resources=(resource(GROUP, "g", (SET, RESET, "latest")),)))
        await trio.sleep(60)
    assert scan.call_count == 1

    node.step(LeaderChanged(LeaderAndEpoch(2, 2)))
    node.log.append(data_batch(node.log_end, 2, [config_record(GROUP, "g", RESET, "LATEST")]))
    node.commit()
    node.lead(3)
    await trio.sleep(60)
    assert "'g' is invalid" in watch.findings()[0].text


async def test_values_that_a_migration_has_copied_are_scanned(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    node = HostedController()
    node.lead()
    delta = MetadataDelta(node.machine.caught_up_image)
    delta.replay(config_record(GROUP, "g", RESET, "LATEST"))
    delta.replay(ZkMigrationStateRecord(zk_migration_state=1))
    watch = FindingsWatch(node.config, node.machine)
    nursery.start_soon(watch.run)
    await trio.sleep(60)
    assert watch.findings() == []

    with mock.patch.object(type(node.machine), "caught_up_image", delta.apply(delta.image.provenance)):
        await trio.sleep(60)
        assert "'g' is invalid" in watch.findings()[0].text


@pytest.mark.parametrize(
    ("assignors", "is_accepted", "is_warned"),
    [("sticky", False, False), ("sticky,custom", True, False), ("sticky,com.example.Custom", True, True)],
)
def test_a_custom_assignor_needs_its_name_or_a_class(
    assignors: str, is_accepted: bool, is_warned: bool
) -> None:
    context = ClusterState().context(config=config(static={"group.streams.assignors": assignors}))
    change = resource(GROUP, "g", (SET, "streams.assignor.name", "custom"))
    result = incremental_alter_configs(context, IncrementalAlterConfigsRequest(resources=(change,)))
    assert bool(result.records) == is_accepted
    assert ("Only a broker can check streams.assignor.name of 'g'" in (result.warning or "")) == is_warned


def test_the_patterns_of_one_request_are_limited() -> None:
    changes = [resource(CLIENT_METRICS, name, (SET, "match", "client_id=" + "a" * 16_000)) for name in "abc"]
    assert alter(ClusterState(), *changes) == [ErrorCode.none, ErrorCode.none, ErrorCode.policy_violation]


def test_a_pattern_is_read_once_for_its_check_and_its_warning() -> None:
    change = resource(CLIENT_METRICS, "a", (SET, "match", r"client_id=\p{IsLatin}"))
    request = IncrementalAlterConfigsRequest(resources=(change,))
    with mock.patch.object(validation, "check_pattern", wraps=check_pattern) as check:
        result = incremental_alter_configs(ClusterState().context(), request)
    assert "Only a broker can check match of 'a'" in (result.warning or "")
    assert check.call_count == 1


def test_a_double_that_overflows_is_described_as_infinity() -> None:
    assert BROKER_KEYS["log.cleaner.io.max.bytes.per.second"].canonical("1e999") == "Infinity"


@pytest.mark.parametrize("idle_s", [0, 61], ids=["while it scans", "while it waits"])
async def test_the_watch_keeps_no_former_topics_alive(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock, idle_s: int
) -> None:
    async def scan_slowly(*_: object) -> None:
        await trio.sleep(10)

    node = HostedController()
    node.lead()
    delta = MetadataDelta(node.machine.caught_up_image)
    delta.replay(TopicRecord(name="former", topic_id=uuid.UUID(int=77)))
    images = [delta.apply(delta.image.provenance)]
    former = weakref.ref(images[0].topics)
    with (
        mock.patch.object(type(node.machine), "caught_up_image", property(lambda _: images[0])),
        mock.patch("quorate.controller.findings_watch.in_slices", scan_slowly),
    ):
        nursery.start_soon(FindingsWatch(node.config, node.machine).run)
        await trio.sleep(1.5 + idle_s)
        images[0] = delta.image
        del delta

        assert former() is None


async def test_a_value_of_3_9_is_named_once_a_broker_of_kafka_4_is_registered(
    nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    node, cluster = HostedController(), ClusterState()
    node.lead()
    cluster.add_broker(1, features={"metadata.version": (1, 21)})
    cluster.replay([config_record(BROKER, "", "log.segment.bytes", "1000")])
    watch = FindingsWatch(node.config, node.machine)
    with mock.patch.object(type(node.machine), "caught_up_image", property(lambda _: cluster.image)):
        nursery.start_soon(watch.run)
        await trio.sleep(60)
        assert "log.segment.bytes" not in str(watch.findings())

        cluster.add_broker(2, features={"metadata.version": (7, 25)})
        await trio.sleep(60)
        assert "log.segment.bytes" in str(watch.findings())
