"""The rules of `convert`: one test for each trap."""

import json

import attrs
import pytest

from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.inventory import Replica
from quorate.metadata.findings import Severity
from quorate.metadata.ids import MIGRATING_DIRECTORY, uuid_to_text
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records import NO_LEADER, PartitionRecord, TopicRecord
from quorate.procedures.offline_migration import survey
from quorate.procedures.offline_migration.formats import Controller, ControllersOf, Target
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, encode_secret
from tests.procedures.offline_migration.stopped import (
    CONFIG,
    ORDERS,
    ORDERS_ID,
    OTHER_ID,
    STATE,
    STOPPED_MS,
    TOPIC,
    blockers,
    broker,
    config,
    converting,
    directory,
    found,
    partition,
    state,
    topic,
    tree,
    warnings,
)
from tests.zookeeper.kafka_znodes.trees import BROKER as REGISTRATION
from tests.zookeeper.kafka_znodes.trees import SECRET, real

BEHIND = ORDERS._replace(end_offset=90)
WITHOUT_ID = ORDERS._replace(topic_id=None)
SETTINGS_OF_2 = "broker 2, server.properties"
DEFAULTS = "/config/brokers/<default>"


def test_a_healthy_cluster_converts_without_issues_and_in_any_order() -> None:
    done = converting()

    assert done.issues == ()
    assert dict(done.image.features.levels) == done.manifest.features == {"metadata.version": 21}
    assert done.manifest.topics["orders"].id == ORDERS_ID
    assert done.manifest.broker(1).directories[0].replicas == {"orders": (0,)}
    assert converting(tree(), broker(2), broker(1, taken_at_ms=STOPPED_MS + 9)) == done


# --- ids


def test_a_topic_without_id_gets_the_same_one_until_it_is_recreated() -> None:
    def id_in(znodes):
        return converting(znodes, broker(1, WITHOUT_ID), broker(2, WITHOUT_ID)).manifest.topics["orders"].id

    old = tree({TOPIC: '{"version":1,"partitions":{"0":[1,2]}}'})
    recreated = old | {TOPIC: attrs.evolve(old[TOPIC], stat=attrs.evolve(old[TOPIC].stat, czxid=999))}

    assert id_in(old) == id_in(dict(old)) != id_in(recreated)


def test_derived_ids_never_begin_with_a_dash() -> None:
    assert not any(uuid_to_text(survey.derived_id(number)).startswith("-") for number in range(1000))


def test_another_topic_id_on_a_disk_blocks() -> None:
    done = converting(tree(), broker(1), broker(2, ORDERS._replace(topic_id=OTHER_ID)))

    assert blockers(done) == [("topic-id-differs", "broker 2, /data/orders-0")]


@pytest.mark.parametrize(
    ("in_zookeeper", "second", "taken"),
    [
        (None, ORDERS, True),
        (None, WITHOUT_ID, True),
        (OTHER_ID, ORDERS, True),
        (OTHER_ID, WITHOUT_ID, False),
        (None, ORDERS._replace(topic_id=OTHER_ID), False),
    ],
)
def test_the_topic_id_on_which_the_disks_agree_is_taken(in_zookeeper, second, taken: bool) -> None:
    znode = topic(topic_id=in_zookeeper) if in_zookeeper else '{"version":1,"partitions":{"0":[1,2]}}'

    done = converting(tree({TOPIC: znode}), broker(1), broker(2, second))

    if taken:
        assert (done.manifest.topics["orders"].id, warnings(done)) == (
            ORDERS_ID,
            [("topic-id-from-disks", TOPIC)],
        )
    else:
        assert {code for code, _ in blockers(done)} == {"topic-id-differs"}
        assert not any("out of log.dirs" in one.remedy for one in done.issues)


def test_directory_ids_are_kept_or_drawn() -> None:
    two = (directory(ORDERS, directory_id=OTHER_ID), directory(path="/more"))
    done = converting(tree(), broker(1), broker(2, directories=two))

    ids = [one.directory_id for plan in done.manifest.brokers for one in plan.directories]
    assert ids[1] == OTHER_ID
    assert len(set(ids)) == 3
    assert partition(done).directories == (MIGRATING_DIRECTORY,) * 2


def test_a_directory_id_that_two_directories_have_blocks() -> None:
    cloned = (directory(ORDERS, directory_id=OTHER_ID),)

    done = converting(tree(), broker(1, directories=cloned), broker(2, directories=cloned))

    assert blockers(done) == [("directory-id-twice", "broker 2, /data")]


@pytest.mark.parametrize("id", [2, 1001])
def test_a_controller_with_the_id_of_a_broker_blocks(id: int) -> None:
    empty = broker(1001, directories=(directory(),))

    done = converting(tree(), broker(1), broker(2), empty, controllers=(Controller(id=id, host="c", port=1),))

    assert blockers(done) == [("id-taken", f"/brokers/ids/{id}")]


@pytest.mark.parametrize(("used", "following"), [(5999, 6000), (6000, 7000), (80_000, 81_000)])
def test_producer_ids_go_above_zookeeper_and_the_logs(used: int, following: int) -> None:
    done = converting(tree(), broker(1), broker(2, ORDERS._replace(producer_id=used)))

    assert done.image.producer_ids.next_producer_id == following


def test_numbers_that_are_used_up_block() -> None:
    for replica in (ORDERS._replace(producer_id=2**63 - 1), ORDERS._replace(leader_epoch=2**31 - 1)):
        assert blockers(converting(tree(), broker(1), broker(2, replica)))


# --- leaders


def test_no_partition_has_a_leader_and_both_epochs_rise() -> None:
    made = partition(converting())

    assert (made.leader, made.leader_epoch, made.partition_epoch) == (NO_LEADER, 10, 32)


def test_the_leader_epoch_goes_above_the_logs() -> None:
    ahead = ORDERS._replace(leader_epoch=40)

    assert partition(converting(tree(), broker(1), broker(2, ahead))).leader_epoch == 41


def test_an_isr_is_never_widened_and_its_broker_is_named() -> None:
    done = converting(tree({STATE: state(isr=[2])}))

    assert partition(done).isr == (2,)
    assert [one.sole_copies for one in done.manifest.brokers] == [0, 1]


def test_equal_members_stay_in_sync_on_quorates_controllers() -> None:
    assert partition(converting()).isr == (2, 1)


def test_kafkas_controllers_get_only_the_last_leader() -> None:
    assert partition(converting(controllers_of=ControllersOf.KAFKA)).isr == (2,)


@pytest.mark.parametrize("controllers_of", ControllersOf)
def test_the_member_with_the_most_complete_log_leads(controllers_of: ControllersOf) -> None:
    done = converting(tree(), broker(1), broker(2, BEHIND), controllers_of=controllers_of)

    assert partition(done).isr == (1,)
    assert done.manifest.topics["orders"].partitions == ((1, 100),)


def test_a_longer_log_of_an_older_epoch_is_announced_as_truncated() -> None:
    done = converting(tree(), broker(1, ORDERS._replace(leader_epoch=8, end_offset=120)), broker(2))

    assert partition(done).isr == (2,)
    assert warnings(done) == [("truncated", "broker 1, /data/orders-0")]


def test_a_crashed_leader_with_a_shorter_log_than_a_member_blocks() -> None:
    crashed = broker(2, directories=(directory(BEHIND, clean_shutdown=False),))

    done = converting(tree(), broker(1, ORDERS._replace(leader_epoch=8)), crashed)

    assert blockers(done) == [("replicas-disagree", STATE)]


@pytest.mark.parametrize("epoch", [9, 12])
def test_a_replica_outside_the_isr_that_is_ahead_blocks(epoch: int) -> None:
    newer = ORDERS._replace(leader_epoch=epoch, end_offset=500)

    done = converting(tree({STATE: state(isr=[2])}), broker(1, newer), broker(2))

    assert blockers(done) == [("state-outdated", STATE)]


def test_an_isr_without_a_directory_blocks() -> None:
    done = converting(tree({STATE: state(isr=[2])}), broker(1), broker(2, directories=(directory(),)))

    assert blockers(done) == [("replica-missing", STATE)]


def test_a_member_without_a_directory_leaves_the_isr() -> None:
    assert partition(converting(tree(), broker(1), broker(2, directories=(directory(),)))).isr == (1,)


def test_the_inventories_decide_a_partition_without_state() -> None:
    empty = (directory(),)
    stateless = tree(None, STATE)

    assert partition(converting(stateless, broker(1, BEHIND), broker(2))).isr == (2,)
    assert partition(converting(stateless, *(broker(id, directories=empty) for id in (1, 2)))).isr == (1, 2)


def test_a_partition_without_state_whose_replicas_disagree_blocks() -> None:
    done = converting(tree(None, STATE), broker(1, BEHIND._replace(leader_epoch=10)), broker(2))

    assert blockers(done) == [("replicas-disagree", STATE)]


@pytest.mark.parametrize("path", [CONFIG, DEFAULTS])
def test_unclean_elections_block_if_a_replica_is_behind(path: str) -> None:
    znodes = tree({path: config({"unclean.leader.election.enable": "true"})})

    assert blockers(converting(znodes, broker(1, BEHIND), broker(2))) == [("unclean-election", STATE)]
    assert warnings(converting(znodes)) == []
    forecast = survey.forecast(survey.survey(znodes, Target.KAFKA_4_4, (), ()), {})
    assert found(forecast, Severity.WARNING) == [("unclean-election", path)]


@pytest.mark.parametrize(
    ("file", "stored", "is_blocked"),
    [
        ("true", {}, True),
        ("true", {DEFAULTS: "false"}, False),
        ("true", {CONFIG: "false"}, False),
        ("false", {"/config/brokers/2": "true"}, True),
        ("true", {DEFAULTS: "true", "/config/brokers/1": "false", "/config/brokers/2": "false"}, False),
    ],
)
def test_unclean_elections_are_judged_by_the_effective_value(file: str, stored, is_blocked: bool) -> None:
    key = "unclean.leader.election.enable"
    znodes = tree({path: config({key: value}) for path, value in stored.items()})

    done = converting(znodes, broker(1, BEHIND), broker(2, settings={key: file}))

    assert found(done.issues, Severity.BLOCKER) == [("unclean-election", STATE)] * is_blocked


@pytest.mark.parametrize(
    ("replicas", "isr", "first", "end", "cost"),
    [
        ([9, 1], [9, 1], (ORDERS,), 100, None),
        ([9, 1, 2], [9], (ORDERS,), 100, "lost-tail"),
        ([9, 1], [9], (), 0, "lost-tail"),
        ([9], [9], (), 0, "lost-partition"),
        ([9], [9], (ORDERS,), 100, "lost-partition"),  # from a copy that was a stray
    ],
)
def test_a_lost_broker_leaves_its_partitions_and_the_cost_is_listed(replicas, isr, first, end, cost) -> None:
    znodes = tree({TOPIC: topic(replicas), STATE: state(9, isr)})
    inventories = [
        broker(1, directories=(directory(*first),)),
        *([broker(2, BEHIND)] if 2 in replicas else []),
    ]
    assert ("inventory-missing", "broker 9") in blockers(converting(znodes, *inventories))

    done = converting(znodes, *inventories, lost={9})

    assert (partition(done).isr, 9 in partition(done).replicas) == ((1,), False)
    assert done.manifest.topics["orders"].partitions == ((1, end),)
    assert warnings(done) == [("lost-broker", "broker 9"), *([(cost, STATE)] if cost else [])]


@pytest.mark.parametrize("id", [2, 7])
def test_only_an_absent_broker_with_replicas_can_be_lost(id: int) -> None:
    assert ("not-lost", f"broker {id}") in blockers(converting(lost={id}))


def test_the_tree_of_another_chroot_blocks() -> None:
    def old(id: int, *replicas: Replica):
        return broker(id, *replicas, cluster_id=None, settings={"zookeeper.connect": "z:1,y:1/kafka"})

    unknown, other_tree = Replica("payments", 0), [("other-tree", "/brokers/topics")]

    assert blockers(converting(tree(None, TOPIC, STATE, CONFIG), broker(1, unknown))) == other_tree
    assert blockers(converting(tree(), old(1, ORDERS, unknown), old(2), zookeeper="z:1")) == other_tree
    assert converting(tree(), old(1, ORDERS, unknown), old(2), zookeeper="y:1/kafka/").manifest


# --- what stays behind


def test_unassigned_replicas_and_pending_deletions_are_announced_strays() -> None:
    znodes = tree({"/brokers/topics/gone": topic(topic_id=OTHER_ID), "/admin/delete_topics/gone": None})

    done = converting(znodes, broker(1, ORDERS, Replica("gone", 0)), broker(2), broker(3))

    assert done.image.topics.names() == ["orders"]
    assert [one.directories[0].strays for one in done.manifest.brokers] == [("gone-0",), (), ("orders-0",)]
    assert done.manifest.broker(3).directories[0].replicas == {}
    assert warnings(done) == [("stray", "broker 1, /data/gone-0"), ("stray", "broker 3, /data/orders-0")]


def test_a_pending_deletion_blocks_if_deletion_is_disabled() -> None:
    done = converting(
        tree({"/admin/delete_topics/orders": None}),
        broker(1),
        broker(2, settings={"delete.topic.enable": "false"}),
    )

    assert blockers(done) == [("deletion-disabled", "/admin/delete_topics/orders")]


def test_a_running_reassignment_continues_and_an_unstarted_one_is_announced() -> None:
    request = json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1]}]})
    moving = topic(adding_replicas={"0": [1]}, removing_replicas={"0": [2]})

    done = converting(tree({TOPIC: moving, STATE: state(isr=[2]), "/admin/reassign_partitions": request}))

    assert (partition(done).adding_replicas, partition(done).removing_replicas) == ((1,), (2,))
    assert warnings(done) == [("request-dropped", "/admin/reassign_partitions")]


def test_offsets_in_zookeeper_are_announced() -> None:
    done = converting(tree({"/consumers/billing/offsets/orders/0": "7"}))

    assert warnings(done) == [("zookeeper-offsets", "/consumers")]


@pytest.mark.parametrize(
    ("changed", "code"),
    [
        (directory(ORDERS, clean_shutdown=False), "unclean-stop"),
        (directory(ORDERS._replace(message_format=1)), "old-format"),
    ],
    ids=["unclean-stop", "old-format"],
)
def test_risks_of_a_directory_are_announced(changed, code: str) -> None:
    assert warnings(converting(tree(), broker(1), broker(2, directories=(changed,)))) == [
        (code, "broker 2, /data")
    ]


# --- configs


@pytest.mark.parametrize(
    ("path", "values"),
    [
        (CONFIG, {"segment.bytes": "100000"}),
        (CONFIG, {"min.compaction.lag.ms": "9", "max.compaction.lag.ms": "5"}),
        (DEFAULTS, {"log.segment.bytes": "100000"}),
        (DEFAULTS, {"advertised.listeners": "PLAINTEXT://b1.example:9092"}),
    ],
)
def test_a_config_that_the_target_rejects_blocks(path: str, values: dict[str, str]) -> None:
    done = converting(tree({path: config(values)}))

    assert blockers(done) == [("invalid-config", path)]
    assert next(iter(values)) in done.issues[0].message


def test_kafka_3_9_keeps_what_only_4_rejects() -> None:
    values = {"segment.bytes": "100000", "message.timestamp.difference.max.ms": "5"}

    assert (
        converting(tree({CONFIG: config(values)}), target=Target.KAFKA_3_9).manifest.topics["orders"].configs
        == values
    )
    assert blockers(converting(tree({CONFIG: config({"segment.bytes": "3"})}), target=Target.KAFKA_3_9))


def test_only_kafka_3_9_keeps_a_repeated_entry_in_a_brokers_list() -> None:
    repeated, wrong = (
        tree({DEFAULTS: config({"log.cleanup.policy": one})}) for one in ("delete, delete", "a,a")
    )

    assert converting(repeated, target=Target.KAFKA_3_9).manifest is not None
    assert blockers(converting(wrong, target=Target.KAFKA_3_9))
    assert blockers(converting(repeated))


def test_removed_keys_are_dropped_or_renamed_and_announced() -> None:
    of_topic = {
        "message.format.version": "0.10.2",
        "message.timestamp.difference.max.ms": "5",
        "message.timestamp.after.max.ms": "7",
    }
    of_brokers = {"log.message.downconversion.enable": "false", "plugin.password": "hunter2"}

    done = converting(tree({CONFIG: config(of_topic), DEFAULTS: config(of_brokers)}))

    kept = {"message.timestamp.before.max.ms": "5", "message.timestamp.after.max.ms": "7"}
    assert dict(done.image.configs.of(2, "orders")) == kept
    assert dict(done.image.configs.of(BROKER, "")) == {"plugin.password": "hunter2"}
    assert done.manifest.broker_configs == {"": {"plugin.password": None}}
    assert warnings(done) == [
        ("config-dropped", CONFIG),
        ("config-renamed", CONFIG),
        ("config-dropped", DEFAULTS),
    ]


def test_dynamic_listeners_and_the_keys_of_the_hold_move_into_the_files() -> None:
    own = {
        "advertised.listeners": "A://b:1",
        "listener.security.protocol.map": "A:SSL",
        "log.cleaner.backoff.ms": "5",
    }

    done = converting(tree({"/config/brokers/1": config(own | {"num.io.threads": "2"})}))

    assert dict(done.image.configs.of(BROKER, "1")) == {"num.io.threads": "2"}
    assert done.manifest.old_config(done.manifest.broker(1)).dynamic == own | {"num.io.threads": "2"}
    assert done.manifest.old_config(done.manifest.broker(2)).dynamic == {}


def test_dynamic_reporters_keep_jmx_on_kafka_4() -> None:
    done = converting(tree({DEFAULTS: config({"metric.reporters": "a.B"})}))

    assert (
        done.image.configs.of(BROKER, "")["metric.reporters"]
        == "a.B,org.apache.kafka.common.metrics.JmxReporter"
    )


def test_a_password_that_the_old_broker_ignored_does_not_come_into_force() -> None:
    key, path = "listener.name.a.ssl.key.password", "/config/brokers/2"
    encrypted = tree({path: config({key: encode_secret("hunter2", SECRET, EncoderSettings(), bytes)})})

    clear = converting(tree({path: config({key: "hunter2"})}))

    assert (warnings(clear), clear.manifest.broker_configs) == ([("clear-password", path)], {})
    assert blockers(converting(encrypted, secrets=(SECRET,))) == [("password-ignored", SETTINGS_OF_2)]


@pytest.mark.parametrize(
    ("everyone", "operation", "warns"),
    [("true", None, True), ("true", "Describe", False), ("false", None, False), ("false", "All", True)],
)
def test_rights_on_the_cluster_that_will_delete_every_topic_are_a_warning(
    everyone: str, operation: str | None, warns: bool
) -> None:
    file = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
    file["allow.everyone.if.no.acl.found"] = everyone
    acl = {"principal": "User:a", "permissionType": "Allow", "operation": operation, "host": "*"}
    acls = {"/kafka-acl/Cluster/kafka-cluster": json.dumps({"version": 1, "acls": [acl]})}

    done = converting(tree(acls if operation else {}), broker(1, config=file), broker(2, config=file))

    assert [code for code, _ in warnings(done)].count("deletes-all-topics") == warns


@pytest.mark.parametrize(
    ("file", "dynamic", "warns"),
    [
        ({"log.retention.hours": "24"}, {"log.segment.bytes": "2000000"}, True),
        ({"log.retention.hours": "999", "log.retention.minutes": "60"}, {"compression.type": "lz4"}, True),
        ({"log.retention.hours": "168"}, {"log.segment.bytes": "2000000"}, False),
        ({"log.retention.hours": "-1"}, {"log.segment.bytes": "2000000"}, False),
        ({"log.retention.hours": "24"}, {"num.io.threads": "12"}, False),
        ({"log.retention.hours": "24"}, {"log.retention.ms": "3600000"}, False),
        ({"log.retention.ms": "3600000"}, {"log.segment.bytes": "2000000"}, False),
    ],
)
def test_a_short_retention_that_the_old_broker_may_have_forgotten_is_a_warning(file, dynamic, warns) -> None:
    znodes = tree({"/config/brokers/<default>": config(dynamic)})

    done = converting(znodes, broker(1, config=file), broker(2, config=file))

    assert [code for code, _ in warnings(done)].count("retention-in-doubt") == 2 * warns


@pytest.mark.parametrize(
    ("authorizer", "prefix", "warns"),
    [("auth.Simple", "a", True), ("auth.Simple", "ab", False), ("authorizer.", "a", False)],
)
def test_a_prefix_that_kafka_2_0_ignores_is_a_warning(authorizer, prefix, warns) -> None:
    file = {"authorizer.class.name": f"kafka.security.{authorizer}AclAuthorizer"}
    acl = {"principal": "User:a", "permissionType": "Allow", "operation": "Read", "host": "*"}
    acls = {f"/kafka-acl-extended/prefixed/Topic/{prefix}": json.dumps({"version": 1, "acls": [acl]})}

    done = converting(tree(acls), broker(1, config=file), broker(2, config=file))

    assert [code for code, _ in warnings(done)].count("short-prefix") == warns


def test_the_start_offset_is_the_highest_in_the_isr() -> None:
    one, two = (
        broker(id, directories=(directory(ORDERS, start_offsets={"orders-0": 10 * id}),)) for id in (1, 2)
    )

    assert converting(tree(), one, two).manifest.topics["orders"].start_offsets == (20,)
    assert converting(tree({STATE: state(1, [1])}), one, two).manifest.topics["orders"].start_offsets == (10,)


# --- what is refused


@pytest.mark.parametrize(
    ("znodes", "code", "path"),
    [
        ({"/brokers/ids/2": REGISTRATION}, "broker-running", "/brokers/ids/2"),
        (
            {"/controller": '{"version":2,"brokerid":1,"kraftControllerEpoch":-1}'},
            "broker-running",
            "/controller",
        ),
        (
            {"/controller": '{"version":2,"brokerid":9,"kraftControllerEpoch":4}'},
            "other-migration",
            "/controller",
        ),
        ({"/migration": "unreadable"}, "other-migration", "/migration"),
        ({CONFIG: config({"remote.storage.enable": "true"})}, "tiered-storage", CONFIG),
        ({CONFIG: config({"confluent.tier.enable": "true"})}, "tiered-storage", CONFIG),
        ({TOPIC: topic([1, 2, 2])}, "double-replica", STATE),
        ({STATE: "{"}, "not-json", STATE),
    ],
)
def test_znodes_block(znodes, code: str, path: str) -> None:
    assert (code, path) in blockers(converting(tree(znodes)))


@pytest.mark.parametrize(
    ("changes", "code", "where"),
    [
        ({"taken_at_ms": STOPPED_MS - 1}, "inventory-outdated", SETTINGS_OF_2),
        ({"after_start": True}, "already-started", SETTINGS_OF_2),
        ({"cluster_id": "another"}, "other-cluster", SETTINGS_OF_2),
        ({"settings": {"authorizer.zookeeper.url": "z.example:2181"}}, "acls-elsewhere", SETTINGS_OF_2),
        ({"settings": {"remote.log.storage.system.enable": "true"}}, "tiered-storage", SETTINGS_OF_2),
        (
            {"directories": (directory(ORDERS, futures=("t-0.a-future",)),)},
            "future-replica",
            "broker 2, /data/t-0.a-future",
        ),
        (
            {"directories": (directory(ORDERS), directory(ORDERS, path="/b"))},
            "replica-twice",
            "broker 2, /b/orders-0",
        ),
    ],
)
def test_an_inventory_blocks(changes, code: str, where: str) -> None:
    assert blockers(converting(tree(), broker(1), broker(2, **changes))) == [(code, where)]


def test_every_broker_with_replicas_needs_one_inventory() -> None:
    assert blockers(converting(tree(), broker(1))) == [("inventory-missing", "broker 2")]
    assert blockers(converting(tree(), broker(1), broker(2), broker(2))) == [
        ("inventory-twice", SETTINGS_OF_2)
    ]


# --- a tree of a real cluster


def rich() -> tuple[dict, list]:
    """Its brokers are stopped, and every replica is on a disk."""
    znodes = {
        path: node
        for path, node in real("rich").items()
        if not node.stat.ephemeral_owner and path != "/migration"
    }
    reading = survey.survey(znodes, Target.KAFKA_4_4, (SECRET,), ()).reading
    names = {one.topic_id: one.name for one in reading.records() if isinstance(one, TopicRecord)}
    states = [one for one in reading.records() if isinstance(one, PartitionRecord)]
    return znodes, [
        broker(
            id,
            *(Replica(names[one.topic_id], one.partition_id) for one in states if id in one.replicas),
            cluster_id=None,
            taken_at_ms=2**50,
            config={
                "password.encoder.secret": None,
                "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            },
            token_secret="abcdef",
        )
        for id in reading.assigned
    ]


def test_a_real_tree_keeps_its_security_and_the_manifest_has_no_password() -> None:
    znodes, inventories = rich()

    done = converting(znodes, *inventories, secrets=(SECRET,))

    manifest = done.manifest
    assert min(len(manifest.acls), len(manifest.users), len(manifest.quotas), manifest.tokens) > 0
    assert ("tokens", "/delegation_token/tokens") in warnings(done)
    passwords = [
        done.image.configs.of(BROKER, name)[key]
        for name, configs in manifest.broker_configs.items()
        for key in configs
        if "password" in key or "jaas" in key
    ]
    assert passwords
    assert not any(password in repr(manifest) or "encryptedPassword" in password for password in passwords)
    assert content_digest(converting(znodes, *inventories, secrets=(SECRET,)).manifest) == content_digest(
        manifest
    )


def test_encrypted_configs_need_the_secret() -> None:
    znodes, inventories = rich()

    done = converting(znodes, *inventories)

    assert {code for code, _ in blockers(done)} == {"no-secret"}
    assert "--zookeeper-config" in done.issues[0].remedy


def test_tokens_need_one_secret_on_all_brokers() -> None:
    znodes, (*others, last) = rich()

    done = converting(znodes, *others, attrs.evolve(last, token_secret="123456"), secrets=(SECRET,))

    assert blockers(done) == [("token-secret", f"broker {last.broker_id}, server.properties")]
