"""An outdated backup meets the brokers' disks: what `storage restore` makes of the inventories, and what it reports."""

import attrs
import pytest

from quorate.cli.entry import main
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.records import ConfigRecord
from tests.cli.command import check_golden
from tests.cli.commands.documented_json import check_documented
from tests.controller.cluster_state import directory
from tests.procedures.offline_migration.hosts import FIRST, HEX, batch, id_of, tree
from tests.procedures.recovery.site import FAR_FUTURE_MS

NEVER = str(2**63 - 1)
UNLIMITED = {"cleanup.policy": "delete", "retention.bytes": "-1", "retention.ms": "-1"}


@pytest.mark.parametrize(
    ("logs", "isr"),
    [
        ({1: (0, 2), 2: (0, 5), 3: (0, 5)}, (2, 3)),
        ({1: (3, 9), 2: (3, 1), 3: (4, 4)}, (3,)),
    ],
)
def test_the_highest_epoch_and_then_the_longest_log_form_the_isr(site, logs, isr):
    site.cluster.add_topic("t", [1, 2, 3], isr=(1,))
    for broker, (epoch, end) in logs.items():
        site.store(broker, "t-0", epoch=epoch, end=end)
    remarks = site.compare()

    assert (site.partition("t").isr, site.partition("t").leader) == (isr, -1)
    assert list(remarks) == ([("truncated", "t-0")] if isr == (3,) else [])


@pytest.mark.parametrize(
    ("state", "holders", "replicas"),
    [
        ({}, (1, 2), (2, 1)),
        ({}, (1, 3), (1, 3)),
        ({}, (3,), (3,)),
        ({}, (1,), (1,)),
        ({"isr": (2,)}, (2,), (2, 1)),
        ({"directories": (directory(2), directory(1, 7))}, (2,), (2, 1)),
        ({"adding_replicas": (1,), "removing_replicas": (2,)}, (1, 2), (2, 1)),
    ],
    ids=["same", "one moved", "all moved", "reduced", "never copied", "disk replaced", "reassigning"],
)
def test_replicas_are_assigned_where_they_are(site, state, holders, replicas):
    site.cluster.add_topic("t", [2, 1], **state)
    for broker in holders:
        site.store(broker, "t-0")
    remarks = site.compare()
    partition = site.partition("t")

    assert (partition.replicas, partition.is_reassigning) == (replicas, False)
    assert sorted(partition.isr) == list(holders)
    assert [partition.directory(one) for one in holders] == [directory(one) for one in holders]
    assert (("moved", "t-0") in remarks) == (replicas != (2, 1) or "adding_replicas" in state)


def test_later_topics_partitions_and_brokers_are_taken_back_except_deleted_directories(site):
    site.cluster.add_topic("old", [1])
    site.cluster.add_topic("deleted", [1, 2])
    site.configure("old", "segment.ms", "5")
    site.format_broker(4)
    for broker, name in [(1, "old-0"), (2, "old-1"), (4, "new-0"), (4, "new-3"), (1, f"gone-0.{HEX}-delete")]:
        site.store(broker, name)
    remarks = site.compare(brokers=(1, 2, 3, 4))
    image = site.image()

    assert {one.name: one.partition_count for one in image.topics} == {"deleted": 1, "new": 4, "old": 2}
    assert uuid_to_text(image.topics.by_name("new").id) == id_of("new")
    assert site.partition("new", 3).replicas == (4,)
    assert dict(image.configs.of(2, "new")) == UNLIMITED
    assert dict(image.configs.of(2, "old")) == {"segment.ms": "5"}
    assert remarks["taken_back", "old"] == "partition 1"
    assert remarks["on_no_disk", "new"] == "partitions 1-2"
    assert remarks["on_no_disk", "deleted"] == "the whole topic"


def test_internal_topics_get_kafkas_configs_and_their_whole_size(site):
    site.format_broker(1, "offsets.topic.num.partitions=4\ntransaction.state.log.min.isr=1")
    for name in ("__consumer_offsets-1", "__transaction_state-0", "__share_group_state-0"):
        site.store(1, name)
    remarks = site.compare("--lost-broker", 3, brokers=(1, 2))
    image = site.image()

    assert [one.partition_count for one in image.topics] == [4, 50, 50]
    assert dict(image.configs.of(2, "__consumer_offsets")) == {
        "cleanup.policy": "compact",
        "compression.type": "producer",
        "segment.bytes": "104857600",
    }
    assert image.configs.of(2, "__transaction_state")["min.insync.replicas"] == "1"
    assert image.configs.of(2, "__share_group_state")["retention.ms"] == "-1"
    assert "compaction" not in {kind for kind, _ in remarks}


def test_the_id_on_the_disks_replaces_the_backups_topic_and_its_configs(site):
    site.cluster.add_topic("t", [1], [1])
    site.configure("t", "segment.ms", "1000")
    site.store(2, "t-0", topic_id=id_of("again"))
    site.compare()
    topic = site.image().topics.by_name("t")

    assert (uuid_to_text(topic.id), topic.partition_count) == (id_of("again"), 1)
    assert dict(site.image().configs.of(2, "t")) == UNLIMITED


def test_two_ids_of_one_name_need_the_operators_choice(site):
    site.cluster.add_topic("t", [1, 2])
    site.store(1, "t-0", end=9, epoch=5)
    site.store(2, "t-0", topic_id=id_of("again"))
    given = [*site.inventories(), "--yes"]

    assert f"t={id_of('again')} is on broker 2" in site.restore(*given, code=1)["why"]
    assert "No disk has" in site.restore(*given, "--topic-id", f"t={id_of('typo')}", code=1)["what"]
    assert "not valid" in site.restore(*given, "--topic-id", "t", code=2)["what"]
    assert ("set_aside", "t-0") in site.compare("--topic-id", f"t={id_of('again')}")
    assert site.partition("t").replicas == (2,)


def test_a_broker_without_an_inventory_must_be_named_as_lost(site):
    site.cluster.add_topic("t", [3, 1], [3])
    site.store(1, "t-0")

    assert "no inventory of broker 3" in site.restore(*site.inventories(1, 2), "--yes", code=1)["what"]
    assert "named as lost" in site.restore(*site.inventories(), "--lost-broker", 3, code=1)["what"]
    assert "need --inventory" in site.restore("--lost-broker", 3, code=2)["what"]
    remarks = site.compare("--lost-broker", 3, brokers=(1, 2))
    assert site.image().topics.brokers_with_replicas() == [1, 2, 3]
    assert remarks["on_no_disk", "t"] == "partition 1"
    assert site.image().awaited_brokers == (1, 2)


def test_each_config_that_would_remove_messages_is_suspended_and_reported(site):
    site.format_broker(2, "log.retention.hours=-1")
    site.cluster.replay(
        [ConfigRecord(resource_type=4, resource_name="3", name="log.cleanup.policy", value="compact")]
    )
    for broker, name in enumerate(["aged", "kept", "compacted"], 1):
        site.cluster.add_topic(name, [broker])
        site.store(broker, f"{name}-0", time_ms=1)
    site.store(1, "guessed-0", time_ms=1)
    for name, limit in (("large", len(batch(1))), ("small", len(batch(1)) + 1)):
        site.cluster.add_topic(name, [1])
        site.configure(name, "retention.bytes", str(limit))
        (site.store(1, f"{name}-0") / f"{1:020}.log").write_bytes(batch(1))
    remarks = site.compare()
    del remarks["taken_back", "guessed"]

    assert remarks == {
        ("retention", "aged"): "retention.ms=604800000 from Kafka's defaults, in partition 0",
        ("retention", "large"): f"retention.bytes={len(batch(1))} from the topic, in partition 0",
        (
            "compaction",
            "compacted",
        ): "min.compaction.lag.ms=0 from Kafka's defaults, in partition 0",
    }
    assert {name: dict(site.image().configs.of(2, name)) for name in site.image().topics.names()} == {
        "aged": {"retention.ms": "-1"},
        "kept": {},
        "compacted": {"min.compaction.lag.ms": NEVER},
        "guessed": UNLIMITED,
        "large": {"retention.bytes": "-1"},
        "small": {"retention.bytes": str(len(batch(1)) + 1)},
    }


@pytest.mark.parametrize(
    ("in_file", "suspended"),
    [
        ("log.retention.hours=${env:HOURS}", {"retention.ms": "-1"}),
        ("log.cleanup.policy=${env:POLICY}", {"min.compaction.lag.ms": NEVER}),
        (
            "log.cleanup.policy=compact,delete\nlog.retention.ms=5\nlog.cleaner.max.compaction.lag.ms=9",
            {"retention.ms": "-1", "min.compaction.lag.ms": NEVER, "max.compaction.lag.ms": NEVER},
        ),
    ],
    ids=["unknown retention", "unknown policy", "both policies"],
)
def test_the_defaults_of_any_broker_with_a_replica_are_suspended(site, in_file, suspended):
    site.format_broker(2, in_file)
    site.cluster.add_topic("t", [1, 2])
    for broker in (1, 2):
        site.store(broker, "t-0", time_ms=FAR_FUTURE_MS if broker == 1 or "$" in in_file else 1)
    site.compare()

    assert dict(site.image().configs.of(2, "t")) == suspended


@pytest.mark.parametrize(
    ("in_file", "cluster_default", "own", "is_rejected"),
    [("8", "2", None, True), ("4", "2", None, False), (None, "3", None, True), ("8", "2", "16", False)],
)
def test_the_report_lists_a_broker_that_will_reject_its_dynamic_retention(
    site, in_file, cluster_default, own, is_rejected
):
    """Kafka accepts a dynamic number of threads only within half and double of the file's (KAFKA-20890)."""
    for broker in (1, 2, 3):
        fetchers = in_file if broker == 1 else cluster_default
        site.format_broker(broker, f"num.replica.fetchers={fetchers}" if fetchers else "")
    stored = [("", "log.retention.ms", "-1"), ("", "num.replica.fetchers", cluster_default)]
    stored += [("1", "num.replica.fetchers", own)]
    site.cluster.replay(
        [ConfigRecord(resource_type=4, resource_name=of, name=key, value=value) for of, key, value in stored]
    )
    site.cluster.add_topic("t", [1])
    site.store(1, "t-0", time_ms=1)

    harms = {("rejected_configs", "broker 1"), ("retention", "t")}
    assert site.compare().keys() == (harms if is_rejected else set())


@pytest.mark.parametrize(
    ("epoch_starts", "cut_at"),
    [
        ([(90, 0)], 0),
        ([(5, 0), (90, 15)], 15),
        ([(5, 0), (90, 20)], None),
        ([(epoch, epoch - 70) for epoch in range(70, 91)], 0),
    ],
    ids=["served anew", "diverged", "only behind", "a long history"],
)
def test_the_report_lists_a_shorter_replica_that_its_leader_will_cut(site, epoch_starts, cut_at):
    site.cluster.add_topic("t", [1, 2])
    lines = ["0", str(len(epoch_starts)), *(f"{epoch} {start}" for epoch, start in epoch_starts)]
    (site.store(1, "t-0", end=25, epoch=90) / "leader-epoch-checkpoint").write_text("\n".join(lines))
    site.store(2, "t-0", end=20, epoch=5)
    remarks = site.compare()

    if cut_at is None:
        assert remarks == {}
    else:
        assert remarks["truncated", "t-0"].endswith(f"offset 20, and broker 1 will truncate it at {cut_at}")


def test_nothing_is_written_before_the_report_is_confirmed(site, capsys, monkeypatch):
    monkeypatch.setattr("socket.gethostname", lambda: "host")
    for module in ("inspect", "recovery"):
        monkeypatch.setattr(f"quorate.cli.commands.storage.{module}.wall_ms", lambda: 10**12)
    site.cluster.add_topic("orders", [1, 2], [1, 2])
    site.store(3, "orders-0", time_ms=1)
    site.store(1, f"orders-1.{HEX}-stray")
    site.store(1, "refunds-0")
    site.store(2, "__cluster_metadata-0", end=30, epoch=7)
    given = site.inventories()
    words = ["storage", "restore", site.backup(), site.controller_config(), *given]

    assert "Confirmation is needed" in site.run(*words, code=2)["what"]
    assert main([*map(str, words), "--dry-run"]) == 0
    check_golden("restore-report", capsys.readouterr().out.partition("\n\n")[2], {str(site.root): "DIR"})
    assert not site.directory.exists()
    done = site.run(*words, "--yes")
    assert done["snapshot_id"] == "1000030@1007", "above the broker's metadata log"
    check_documented("storage restore --dry-run, with inventories", site.run(*words, "--dry-run"))


def test_voters_form_one_quorum_only_with_the_same_inventories(site):
    site.store(1, "t-0")
    given = site.inventories()
    initial = [
        "--initial-controllers",
        f"3000@127.0.0.1:3000:{id_of('a')},3001@127.0.0.1:3001:{id_of('b')}",
        "--yes",
    ]

    def restored(node_id, inventories):
        recovery_id = site.restore(*initial, *inventories, node_id=node_id)["recovery_id"]
        return recovery_id, next(site.directory.glob("0*.checkpoint")).read_bytes()

    first = restored(3000, given)
    assert restored(3001, given[2:] + given[:2]) == first
    assert restored(3001, [])[0] != first[0]


def test_an_inventory_of_another_cluster_or_of_changed_disks_is_refused(site):
    site.store(1, "t-0")
    given = [*site.inventories(), "--yes"]

    assert "belongs to cluster" in site.restore(*given, "--cluster-id", id_of("other"), code=1)["why"]
    site.store(1, "t-0", end=2)
    assert "broker 1 is outdated" in site.restore(*given, code=1)["what"]


@pytest.mark.parametrize(("name", "words"), [("copy-0", "the same id"), ("t-999999999", "would have")])
def test_a_renamed_directory_is_refused(site, name, words):
    site.store(1, "t-0")
    site.store(1, name, topic_id=id_of("t"))

    assert words in site.restore(*site.inventories(), "--yes", code=1)["what"]


def test_inspect_changes_nothing_and_blocks_only_what_would_lose_messages(site):
    replica = site.store(1, "t-0", end=2)
    site.store(1, f"t-0.{HEX}-future")
    (replica / FIRST).write_bytes((replica / FIRST).read_bytes()[:-3])
    words = ["storage", "inspect", site.broker_config(1), "--out", site.root / "out.json"]
    before = tree(replica.parent)

    check_documented("storage inspect", site.run(*words))
    assert tree(replica.parent) == before
    (replica / "partition.metadata").unlink()
    assert [one["code"] for one in site.run(*words, code=1)["blockers"]] == ["no-topic-id"]


@pytest.mark.parametrize(("leaders_end", "isr"), [(4, (2,)), (9, (1,))])
def test_an_epoch_counts_only_if_the_log_reaches_its_start(site, leaders_end, isr):
    """A power loss takes the end of a log, and leaves the checkpoint."""
    site.store(2, "t-0", epoch=4, end=9)
    replica = site.store(1, "t-0", epoch=4, end=leaders_end)
    (replica / "leader-epoch-checkpoint").write_text("0\n2\n4 0\n5 9\n")
    site.compare()

    assert site.partition("t").isr == isr


def test_an_old_inventory_is_reported_and_refused_if_its_broker_has_served_since(site, monkeypatch):
    monkeypatch.setattr("quorate.cli.commands.storage.inspect.wall_ms", lambda: 0)
    assert ("old_inventory", "broker 1") in site.compare()
    image = site.cluster.image
    site.cluster.image = attrs.evolve(
        image, provenance=attrs.evolve(image.provenance, append_time_ms=660_000)
    )

    assert "serving 11 minutes after" in site.restore(*site.inventories(), "--yes", code=1)["why"]


def test_a_topic_with_remote_segments_keeps_tiered_storage(site):
    site.format_broker(1, "remote.log.storage.system.enable=true")
    for name in ("tiered-0", "local-0"):
        replica = site.store(1, name, end=0)
        (replica / FIRST).rename(replica / f"{50:020}.log")
    (replica.parent / "log-start-offset-checkpoint").write_text("0\n1\ntiered 0 0\n")
    site.compare()

    assert dict(site.image().configs.of(2, "tiered")) == {**UNLIMITED, "remote.storage.enable": "true"}
    assert dict(site.image().configs.of(2, "local")) == UNLIMITED


def test_the_losses_of_a_lost_broker_are_named_and_its_partitions_replicated_like_the_others(site):
    site.cluster.add_topic("t", [3, 1], isr=(3,))
    for broker, name in [(1, "t-0"), (1, "new-1"), (2, "new-1")]:
        site.store(broker, name)

    assert "may be LOST" in site.compare("--lost-broker", 3, brokers=(1, 2))["lost_broker", "t-0"]
    assert site.partition("new", 0).replicas == (1, 2)


def test_inspect_reads_relative_paths_and_the_epoch_before_an_empty_metadata_segment(site, monkeypatch):
    monkeypatch.chdir(site.root)
    site.broker_config(1).write_text("node.id=1\nlog.dirs=broker-1\n")
    log = site.store(1, "__cluster_metadata-0", end=0)
    (log / f"{7:020}.log").touch()
    (log / f"{7:020}-{5000:010}.checkpoint").touch()

    assert (
        site.run("storage", "inspect", site.broker_config(1), "--out", "out")["metadata_log_end"] == "7@5000"
    )


def test_an_unreadable_inventory_names_the_command_that_a_recovery_needs(site):
    empty = site.root / "empty.json"
    empty.touch()

    assert "`quorate storage inspect`" in str(site.restore("--inventory", empty, code=1))
