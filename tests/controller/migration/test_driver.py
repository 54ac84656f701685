"""The driver on real trees of Kafka 3.9: readiness, the copy, dual write, finalization and rollback."""

import itertools
import json
from typing import Any

import attrs
import pytest
import trio
import trio.testing

from quorate.controller.migration.verify import VerifyOptions, verify
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from quorate.metadata.protocol.topics import DeleteTopicsRequest, DeleteTopicState
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.nodes import MigrationZnode, decode_controller, encode_migration
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from quorate.zookeeper.znodes import SetData
from tests.controller.migration.rig import SECRETS, Crashes, Migration, real_tree
from tests.controller.migration.stages import (
    NO_BROKERS,
    SMALL,
    S,
    both_sides_are_equal,
    copied,
    migrate,
    migration,
    roll_back,
)
from tests.controller.stepped_controller import create, set_config
from tests.zookeeper.faulty import Call, Fault


def topics_there(made: Migration) -> set[str]:
    return {
        paths.name(path)
        for path in made.znodes()
        if path.startswith("/brokers/topics/") and path.count("/") == 3
    }


# --- waiting


async def test_driver_reports_waiting_for_brokers_and_then_for_an_order(autojump_clock: object) -> None:
    made = Migration(tree=SMALL)
    made.quorum.register(1, 3)
    await made.until(S.WAIT_FOR_BROKERS)
    assert made.driver.document()["waiting_for"] == [
        "broker 2 is in ZooKeeper and has not registered with the quorum"
    ]

    made.quorum.register(2)
    await made.until(S.WAIT_FOR_ORDER)
    status = made.driver.document()
    assert status["waiting_for"] == []
    assert "quorate migrate run" in status["what_to_do"]
    assert made.quorum.image.migration is MigrationState.PRE_MIGRATION
    assert decode_controller(made.znodes()["/controller"].data).kraft_epoch == -1


async def test_forced_run_does_not_wait_for_brokers(autojump_clock: object) -> None:
    made = Migration(tree=SMALL)
    made.quorum.order(MigrationOrder.RUN, forced=True)
    await made.until(S.DUAL_WRITE)
    both_sides_are_equal(made)


async def test_driver_waits_for_a_controller_without_the_migration_flag(autojump_clock: object) -> None:
    made = migration()
    made.quorum.order(MigrationOrder.RUN)
    made.quorum.lacks_flag()
    await made.until(S.WAIT_FOR_CONTROLLER_QUORUM)
    assert made.driver.document()["waiting_for"] == [
        "controller 3000 was started without zookeeper.metadata.migration.enable"
    ]


# --- the copy


@pytest.mark.parametrize("name", ["small.jsonl", "before-copy.jsonl.gz"])
async def test_copy_makes_the_image_equal_to_zookeeper(name: str, autojump_clock: object) -> None:
    tree = real_tree(name)
    made = Migration(tree=tree)
    made.quorum.order(MigrationOrder.RUN, forced=True)
    await made.until(S.DUAL_WRITE)

    image = made.quorum.image
    assert image.migration is MigrationState.MIGRATION
    assert not verify(tree, image, VerifyOptions(secrets=SECRETS, facts=NO_BROKERS)).differences
    both_sides_are_equal(made)
    value = made.driver.document()["copied"]
    level = image.features.metadata_version
    records = list(read(tree, ReadOptions(metadata_version=level, secrets=SECRETS)).records())
    assert value["records"] == len(records)


async def test_driver_claims_an_epoch_above_every_partition_state(autojump_clock: object) -> None:
    """Brokers ignore a controller with a lower epoch. `plan` predicts the same epoch."""
    path = f"/brokers/topics/{some_topic()}/partitions/0/state"
    state = {**json.loads(SMALL[path].data or b""), "controller_epoch": 99}
    tree = {**SMALL, path: attrs.evolve(SMALL[path], data=json.dumps(state).encode())}
    made = await copied(tree)
    assert made.znodes()["/controller_epoch"].data == b"100"
    assert made.driver.status.controller_epoch == 100


async def test_first_sync_does_not_rewrite_equal_znodes(autojump_clock: object) -> None:
    """Kafka's first reconcile rewrote quotas, credentials and tokens, and told every broker of each."""
    made = await copied()
    before = {path: node.stat.mzxid for path, node in SMALL.items()}
    touched = {path for path, node in made.znodes().items() if before.get(path) != node.stat.mzxid}
    assert touched == {"/controller", "/controller_epoch", "/migration"}


# --- dual write


async def test_dual_write_copies_changes_to_zookeeper(autojump_clock: object) -> None:
    made = await copied()
    made.quorum.call(create("later", partitions=3))
    made.quorum.call(set_config("later", "retention.ms", "1000"))
    made.quorum.call(DeleteTopicsRequest(topics=(DeleteTopicState(name=some_topic()),), timeout_ms=1_000))
    await made.until_in_sync()

    assert "later" in topics_there(made)
    assert some_topic() not in topics_there(made)
    assert b"retention.ms" in made.znodes()["/config/topics/later"].data
    both_sides_are_equal(made)
    lag = made.driver.document()["zookeeper"]
    assert (lag["lag_records"], lag["lag_ms"]) == (0, 0)


async def test_unknown_quota_keys_stay_in_zookeeper_through_changes_and_failovers(
    autojump_clock: object,
) -> None:
    path = "/config/users/alice"
    settings = {**json.loads(SMALL[path].data or b"")["config"], "misspelt": "10"}
    data = json.dumps({"version": 1, "config": settings}).encode()
    made = await copied({**SMALL, path: attrs.evolve(SMALL[path], data=data)})

    entity = (EntityData(entity_type="user", entity_name="alice"),)
    for number in (1.0, 2.0):
        op = OpData(key="consumer_byte_rate", value=number, remove=False)
        async with made.running():
            made.quorum.call(AlterClientQuotasRequest(entries=(AlteredEntry(entity=entity, ops=(op,)),)))
            while made.driver.status.written_offset < made.quorum.image.offset:  # noqa: ASYNC110  virtual time
                await trio.sleep(0.05)
        there = json.loads(made.znodes()[path].data or b"")["config"]
        assert (there["consumer_byte_rate"], there.get("misspelt")) == (str(int(number)), "10")
        made.quorum.fail_over()

    assert [one["path"] for one in made.driver.document()["kept"]] == [path]
    both_sides_are_equal(made)


async def test_config_and_its_notification_share_a_transaction(autojump_clock: object) -> None:
    """If a transaction ended between a config and its notification, brokers could read the old value and keep it."""
    made = await copied()
    for number in range(150):
        made.quorum.call(create(f"topic-{number}", partitions=1))
    await made.until_in_sync()
    made.quorum.call(create("later", partitions=1))
    for number in range(150):
        made.quorum.call(set_config(f"topic-{number}", "retention.ms", "1000"))
    sent: list[tuple[str, ...]] = []
    made.server.fault = lambda call: sent.append(call.paths) if call.name == "multi" else None
    await made.until_in_sync()

    reported = 0
    for multi in sent:
        configs = [path for path in multi if path.startswith("/config/topics/topic-")]
        reported += len(configs)
        assert multi.count("/config/changes/config_change_") == len(configs)
    assert reported == 150
    assert any(len(multi) > 200 for multi in sent), "nothing was gathered"


async def test_no_op_records_cause_no_zookeeper_writes(autojump_clock: object) -> None:
    """Kafka rewrites /migration twice a second while nothing happens."""
    made = await copied()
    async with made.running():
        before = made.driver.status.writes, made.znodes()["/migration"].stat.version
        offset = made.quorum.image.offset
        made.quorum.node.pass_time(5_000)
        made.quorum.notify()
        await trio.sleep(1)
        assert made.quorum.image.offset > offset
        assert made.driver.status.written_offset == made.quorum.image.offset
        assert (made.driver.status.writes, made.znodes()["/migration"].stat.version) == before


async def test_new_leader_claims_a_higher_epoch_and_synchronizes(autojump_clock: object) -> None:
    made = await copied()
    old_epoch = made.driver.status.controller_epoch
    made.quorum.fail_over()
    made.quorum.call(create("by-the-new-one"))
    made.replace_driver()
    await made.until(S.DUAL_WRITE)

    assert made.driver.status.controller_epoch > old_epoch
    both_sides_are_equal(made)


async def test_new_leader_restores_znodes_that_were_deleted_by_hand(autojump_clock: object) -> None:
    """A topic deleted in ZooKeeper by hand comes back with the next leader."""
    made = await copied()
    session = made.server.connect()
    for path in sorted(made.znodes(), reverse=True):
        if path.startswith(f"/brokers/topics/{some_topic()}"):
            await session.delete(path)
    made.quorum.fail_over()
    made.replace_driver()
    await made.until(S.DUAL_WRITE)
    both_sides_are_equal(made)


async def test_metadata_version_cannot_change_during_dual_write(autojump_clock: object) -> None:
    made = await copied()
    update = FeatureUpdateKey(feature="metadata.version", max_version_level=22, upgrade_type=1)
    response = made.quorum.call(UpdateFeaturesRequest(feature_updates=(update,), timeout_ms=1_000))
    assert "finalize the migration first" in response.error_message


# --- blockers


async def test_sync_stops_if_it_would_delete_most_topics(autojump_clock: object) -> None:
    """In a second attempt after a rollback, with the first one's /migration, Kafka deleted everything (Strimzi
    #11262)."""
    tree = real_tree("rich.jsonl.gz")
    made = Migration(tree=tree)
    made.quorum.order(MigrationOrder.RUN, forced=True)
    await made.until(S.DUAL_WRITE)
    before = topics_there(made)
    deleted = [DeleteTopicState(name=name) for name in sorted(before)]
    made.quorum.call(DeleteTopicsRequest(topics=tuple(deleted), timeout_ms=1_000))
    made.quorum.fail_over()
    made.replace_driver()
    await made.until_failure()

    assert topics_there(made) == before
    assert "would delete" in made.driver.document()["last_error"]["text"]


async def test_migration_znode_of_another_attempt_blocks_the_copy(autojump_clock: object) -> None:
    made = migration()
    session = made.server.connect()
    await session.create("/migration", encode_migration(MigrationZnode(controller_id=9, offset=812, epoch=3)))
    made.quorum.order(MigrationOrder.RUN)
    await made.until_blocked()

    [blocker] = made.driver.document()["blockers"]
    assert blocker["code"] == "leftover"
    assert made.quorum.image.migration is MigrationState.PRE_MIGRATION
    assert decode_controller(made.znodes()["/controller"].data).kraft_epoch == -1
    assert made.quorum.image.migration_order.order == MigrationOrder.WAIT  # type: ignore[union-attr]


async def test_topic_without_an_id_blocks_the_copy_before_the_claim(
    autojump_clock: object,
) -> None:
    """Kafka's driver stays in WAIT_FOR_BROKERS forever, or halts."""
    path = f"/brokers/topics/{some_topic()}"
    tree = dict(SMALL)
    members = json.loads(tree[path].data or b"")
    del members["topic_id"]
    tree[path] = attrs.evolve(tree[path], data=json.dumps(members).encode())
    made = migration(tree)
    made.quorum.order(MigrationOrder.RUN)
    await made.until_blocked()
    assert path in {one["path"] for one in made.driver.document()["blockers"]}
    assert decode_controller(made.znodes()["/controller"].data).kraft_epoch == -1


async def test_value_too_long_for_a_record_blocks_the_copy_before_the_claim(autojump_clock: object) -> None:
    """The copy would make one leader after the other resign, while the quorum holds the claim."""
    path = f"/config/topics/{some_topic()}"
    huge = {"version": 1, "config": {"cleanup.policy": "x" * 40_000}}
    tree = {**SMALL, path: attrs.evolve(SMALL[path], data=json.dumps(huge).encode())}
    made = migration(tree)
    made.quorum.order(MigrationOrder.RUN)
    await made.until_blocked()

    assert [one["code"] for one in made.driver.document()["blockers"]] == ["malformed-record"]
    assert made.quorum.resigned == []
    assert decode_controller(made.znodes()["/controller"].data).kraft_epoch == -1


async def test_blocker_written_just_before_the_claim_makes_the_driver_release_it(
    autojump_clock: object,
) -> None:
    """/controller is released again: otherwise the brokers would have no controller."""
    made = migration()
    path, data = f"/config/topics/{some_topic()}", b"{"
    other_session = made.server.connect().session_id

    def write_first(call: Call) -> None:
        if call.name == "multi" and made.znodes()[path].data != data:
            made.server.write(other_session, SetData(path, data))

    made.server.fault = write_first
    made.quorum.order(MigrationOrder.RUN)
    await made.until_blocked()
    await made.until(S.WAIT_FOR_ORDER)

    assert path in {one["path"] for one in made.driver.document()["blockers"]}
    assert made.quorum.resigned == []
    assert "/controller" not in made.znodes()
    assert "/migration" not in made.znodes()


async def test_different_cluster_id_blocks_the_copy(autojump_clock: object) -> None:
    made = migration(formatted_for="another-cluster-id-000")
    made.quorum.order(MigrationOrder.RUN)
    await made.until_blocked()
    assert "another-cluster" in {one["code"] for one in made.driver.document()["blockers"]}


# --- finalization


async def test_finalize_succeeds_only_without_brokers_in_zookeeper_mode(autojump_clock: object) -> None:
    made = await copied()
    assert made.driver.finalize_blockers() == (
        "broker 1 runs in ZooKeeper mode",
        "broker 2 runs in ZooKeeper mode",
        "broker 3 runs in ZooKeeper mode",
    )
    await made.finalize()
    assert made.state is S.DUAL_WRITE

    await made.restart_brokers_in_kraft_mode()
    assert made.driver.finalize_blockers() == ()
    await made.finalize()

    assert made.state is S.FINISHED
    assert made.quorum.image.migration is MigrationState.POST_MIGRATION
    assert decode_controller(made.znodes()["/controller"].data).broker_id == 3000
    assert b"finished" in made.znodes()["/migration"].data


async def test_finalize_fails_while_zookeeper_and_the_log_differ(autojump_clock: object) -> None:
    made = await copied()
    await made.restart_brokers_in_kraft_mode()
    session = made.server.connect()
    async with made.running():
        await session.set(f"/config/topics/{some_topic()}", b'{"version":1,"config":{"retention.ms":"7"}}')
        await made.driver.finalize()

    assert made.state is S.DUAL_WRITE
    verified = made.driver.document()["verified"]
    assert not verified["equal"]
    assert made.quorum.image.migration is MigrationState.MIGRATION


# --- rollback


async def test_rollback_writes_all_changes_and_releases_the_claim(autojump_clock: object) -> None:
    made = await copied()
    made.quorum.call(create("since", partitions=2))
    made.quorum.order(MigrationOrder.ROLL_BACK)
    await made.until(S.ROLLED_BACK)

    assert "since" in topics_there(made)
    both_sides_are_equal(made)
    nodes = made.znodes()
    assert "/controller" not in nodes
    assert "/migration" not in nodes
    highest = read(nodes, ReadOptions(secrets=SECRETS)).highest_controller_epoch
    assert int(nodes["/controller_epoch"].data) > highest
    assert made.quorum.call(create("too-late")).topics[0].error_code.name == "not_controller"


async def test_rollback_waits_for_brokers_in_kraft_mode(autojump_clock: object) -> None:
    made = await copied()
    made.quorum.register(2, migrating=False)
    made.quorum.order(MigrationOrder.ROLL_BACK)
    await made.until(S.ROLLBACK_WAIT_FOR_BROKERS)
    assert made.driver.document()["waiting_for"] == ["broker 2 runs in KRaft mode"]
    made.quorum.call(create("while-waiting"))
    await made.until_in_sync()
    assert "while-waiting" in topics_there(made)

    made.quorum.order(MigrationOrder.RUN)
    await made.until(S.DUAL_WRITE)
    made.quorum.order(MigrationOrder.ROLL_BACK, forced=True)
    await made.until(S.ROLLED_BACK)


def keep_zookeeper_behind(made: Migration) -> None:
    """From now on a client's change is committed during every write to ZooKeeper."""
    values, topic = itertools.count(1), some_topic()

    def change() -> None:
        value = next(values)
        if value > 50:
            pytest.fail(f"the driver stays in {made.state}: {made.driver.status.waiting_for}")
        made.quorum.call(set_config(topic, "retention.ms", str(value)))

    made.server.fault = lambda call: change() if call.writes else None
    change()


async def test_rollback_notices_the_last_broker_while_clients_keep_writing(autojump_clock: object) -> None:
    made = await copied()
    made.quorum.register(1, migrating=False, life=1)
    async with made.running():
        made.quorum.order(MigrationOrder.ROLL_BACK)
        await made.driver.order_applied()
        keep_zookeeper_behind(made)
        made.quorum.call(made.quorum.node.heartbeat(1, want_fence=True, want_shut_down=True))
        await trio.testing.wait_all_tasks_blocked()

    assert made.state is S.ROLLED_BACK
    both_sides_are_equal(made)


async def test_rollback_is_ordered_and_withdrawn_while_clients_keep_writing(autojump_clock: object) -> None:
    made = await copied()
    made.quorum.register(1, migrating=False, life=1)
    async with made.running():
        keep_zookeeper_behind(made)
        made.quorum.order(MigrationOrder.ROLL_BACK)
        await made.driver.order_applied()
        assert made.state is S.ROLLBACK_WAIT_FOR_BROKERS

        made.quorum.order(MigrationOrder.RUN)
        await made.driver.order_applied()
        assert made.state is S.DUAL_WRITE


async def test_rollback_deletes_the_topics_that_clients_deleted_just_before_it(
    autojump_clock: object,
) -> None:
    """A synchronization would refuse to delete so many."""
    made = Migration(tree=real_tree("rich.jsonl.gz"))
    made.quorum.order(MigrationOrder.RUN, forced=True)
    deleted = tuple(DeleteTopicState(name=name) for name in sorted(topics_there(made)))

    def delete_and_order(call: Call) -> None:
        if call.writes:
            made.server.fault = lambda _: None
            made.quorum.call(DeleteTopicsRequest(topics=deleted, timeout_ms=1_000))
            made.quorum.order(MigrationOrder.ROLL_BACK)

    async with made.running():
        made.server.fault = delete_and_order
        made.quorum.call(set_config(deleted[0].name, "retention.ms", "5"))
        await trio.testing.wait_all_tasks_blocked()

    assert (made.state, topics_there(made)) == (S.ROLLED_BACK, set())


async def test_rollback_before_the_copy_leaves_zookeeper_unchanged(autojump_clock: object) -> None:
    made = migration()
    await made.until(S.WAIT_FOR_ORDER)
    made.quorum.order(MigrationOrder.ROLL_BACK)
    await made.until(S.ROLLED_BACK)
    assert {path: node.data for path, node in made.znodes().items()} == {
        path: node.data for path, node in SMALL.items()
    }


# --- failures at every write


def some_topic() -> str:
    return min(
        paths.name(path) for path in SMALL if path.startswith("/brokers/topics/") and path.count("/") == 3
    )


def nothing_is_lost(made: Migration) -> None:
    """ZooKeeper still has every topic that it had."""
    before = {
        paths.name(path) for path in SMALL if path.startswith("/brokers/topics/") and path.count("/") == 3
    }
    assert before <= topics_there(made)


@pytest.mark.slow
async def test_migration_recovers_from_a_crash_at_every_write(autojump_clock: object) -> None:
    """After a crash between any two writes, to the log or to ZooKeeper, the next leader continues."""
    for moment in itertools.count(1):
        made = migration(crashes=Crashes(at=moment))
        if await made.completes(migrate):
            break
        nothing_is_lost(made)
        await made.recover(S.DUAL_WRITE)
        both_sides_are_equal(made)
        nothing_is_lost(made)
    assert moment > 20


@pytest.mark.slow
async def test_rollback_recovers_from_a_crash_at_every_write(autojump_clock: object) -> None:
    ready = await copied()
    ready.quorum.call(create("since", partitions=2))
    for moment in itertools.count(1):
        made = await copied()
        made.quorum.call(create("since", partitions=2))
        made.crashes.at = made.crashes.moments + moment
        if await made.completes(roll_back):
            break
        nothing_is_lost(made)
        await made.recover(S.ROLLED_BACK)
        both_sides_are_equal(made)
        assert "/controller" not in made.znodes()
        assert "/migration" not in made.znodes()
    assert moment > 8


@pytest.mark.slow
@pytest.mark.parametrize("fault", list(Fault))
async def test_migration_and_rollback_survive_a_failure_of_any_zookeeper_write(
    fault: Fault, autojump_clock: object
) -> None:
    for number in itertools.count(1):
        made = migration()
        made.fail(number, fault)
        await migrate(made)
        await made.until_in_sync()
        both_sides_are_equal(made)
        await roll_back(made)
        both_sides_are_equal(made)
        assert "/controller" not in made.znodes()
        if not made.failed:
            break
    assert number >= 10


async def test_paused_former_leader_writes_nothing_after_it_resumes(autojump_clock: object) -> None:
    """The older leader is paused before its write, and a newer one claims the cluster meanwhile."""
    made = await copied()
    async with made.paused_while_writing(lambda: made.quorum.call(create("from-the-old-log"))) as wake:
        made.quorum.fail_over()
        newer = made.another_driver()
        await made.until(S.DUAL_WRITE, driver=newer)
        after = {path: node.stat.mzxid for path, node in made.znodes().items()}
        await wake()
    assert {path: node.stat.mzxid for path, node in made.znodes().items()} == after
    both_sides_are_equal(made)


@pytest.mark.slow
async def test_bug_in_a_step_is_reported_and_the_copy_is_tried_again(
    autojump_clock, unexpected_errors
) -> None:
    made = migration()
    made.quorum.order(MigrationOrder.RUN)
    sync = made.driver._sync

    async def fails_once(*_: Any) -> None:
        made.driver._sync = sync
        raise RuntimeError("can't start new thread")

    made.driver._sync = fails_once
    await made.until(S.DUAL_WRITE)

    both_sides_are_equal(made)
    assert (made.driver.status.failures, len(unexpected_errors)) == (1, 1)
    unexpected_errors.clear()
