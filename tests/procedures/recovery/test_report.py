"""The report names every danger, leaves out what is none, and is followed by steps with the cluster's values."""

import pytest

from quorate.metadata.records import ConfigRecord
from quorate.network.addresses import parse_server
from tests.controller.cluster_state import directory
from tests.procedures.recovery.site import DAY_MS, NOW_MS


def named(document):
    return {(one["kind"], one["subject"]) for one in document["remarks"]}


@pytest.mark.parametrize(
    ("state", "holders", "is_named"),
    [
        pytest.param({"isr": (1,)}, (2,), True, id="its disk does not mount"),
        pytest.param({"isr": (1,)}, (1, 2), True, id="made anew on the other disk"),
        pytest.param({"isr": (1, 2)}, (2,), False, id="another is in sync"),
    ],
)
def test_a_partition_without_a_complete_replica_is_named(site, state, holders, is_named):
    site.cluster.add_broker(1, directories=2)
    site.cluster.add_topic("t", [1, 2], directories=(directory(1, 1), directory(2)), **state)
    for broker in holders:
        site.store(broker, "t-0", end=broker - 1)
    from_backup = site.compare().keys()
    from_logs = named(site.recover(*map(site.keep_log, (1, 2, 3)), *site.inventories()))

    assert from_logs == ({("no_complete_replica", "t-0")} if is_named else set())
    assert from_backup == (from_logs or {("missing_disk", "t-0")}) | {("missing_disk", "broker 1")}


def test_a_partition_that_is_newer_than_the_backup_is_named_if_a_missing_disk_may_have_had_it(site):
    site.cluster.add_broker(1, directories=2)
    site.cluster.add_topic("t", [2])
    for broker, name in ((2, "t-0"), (2, "t-1"), (2, "t-2"), (1, "t-2")):
        site.store(broker, name)

    assert {subject for kind, subject in site.compare() if kind == "missing_disk"} == {"t-1", "broker 1"}


def test_a_partition_that_has_moved_since_the_backup_is_not_called_incomplete(site):
    site.cluster.add_topic("t", [1])
    site.store(2, "t-0", epoch=1)

    assert site.compare().keys() == {("moved", "t-0")}


def test_the_lines_that_do_not_lead_to_the_new_quorum_are_printed(site):
    site.format_broker(
        1,
        "process.roles=broker,controller\ncontroller.listener.names=C\nlisteners=A://:1,C://:2\n"
        "controller.quorum.voters=1@old:2",
    )
    site.format_broker(2, "controller.quorum.bootstrap.servers=old:2")
    site.format_broker(3, "controller.quorum.bootstrap.servers=old:2, 127.0.0.1:3000")
    changes = {subject: text.split(", ", 1)[1].split("; ") for (_, subject), text in site.compare().items()}
    servers = "set controller.quorum.bootstrap.servers=127.0.0.1:3000,127.0.0.1:9"

    assert changes == {
        "broker 1": [
            "set process.roles=broker, or the combined nodes bootstrap an EMPTY cluster",
            "set listeners=A://:1",
            "remove controller.quorum.voters",
            servers,
        ],
        "broker 2": [servers],
        "broker 3": [servers],
    }


def test_a_day_of_retention_is_suspended_unless_the_brokers_logs_confirm_the_configs(site, monkeypatch):
    for module in ("inspect", "recovery"):
        monkeypatch.setattr(f"quorate.cli.commands.storage.{module}.wall_ms", lambda: NOW_MS)
    for name, key, value in [
        ("today", "retention.ms", DAY_MS - 1),
        ("tomorrow", "retention.ms", DAY_MS + 1),
        ("compacted", "cleanup.policy", "compact"),
    ]:
        site.cluster.add_topic(name, [1])
        site.configure(name, key, str(value))
        site.store(1, f"{name}-0", time_ms=NOW_MS)

    assert site.compare().keys() == {("retention", "today"), ("compaction", "compacted")}
    assert site.image().configs.of(2, "today")["retention.ms"] == "-1"
    assert site.image().configs.of(2, "tomorrow")["retention.ms"] == str(DAY_MS + 1)
    assert named(site.recover(*map(site.keep_log, (1, 2, 3)), *site.inventories())) == set()
    assert site.image().configs.of(2, "today")["retention.ms"] == str(DAY_MS - 1)


def test_a_dropped_reassignment_is_named_with_its_target(site):
    site.cluster.add_topic("t", [2, 1], adding_replicas=(2,), removing_replicas=(1,))
    site.store(1, "t-0")
    site.store(2, "t-0")

    assert site.compare()["moved", "t-0"].startswith(
        "its reassignment to [2] is dropped, and it keeps [2, 1]."
    )


def test_the_steps_have_real_values_and_leave_running_brokers_alone(site):
    config, inventories = site.controller_config(), site.inventories(1, 2)
    stopped = site.recover(site.backup(), *inventories, "--absent-broker", 3, config=config)
    commands = [one.partition("  #")[0].strip() for step in stopped["next_steps"] for one in step["commands"]]

    assert commands == [
        *(
            f"quorate storage set-aside {site.broker_config(one)} --epoch {stopped['epoch']}"
            for one in (1, 2)
        ),
        f"quorate controller start {config}",
        "quorate storage join CONFIG",
        "quorate controller start CONFIG",
        f"quorate quorum check-recovery --wait --bootstrap 127.0.0.1:3000 {' '.join(map(str, inventories))}",
    ]
    assert f"quorate.stop.former.voters={stopped['recovery_id']}" in str(stopped["next_steps"])
    assert "brokers unregister --id 3" in str(stopped["next_steps"])
    assert "set-aside" not in str(site.recover_running()["next_steps"])


@pytest.mark.parametrize(
    ("old", "new", "silent"),
    [
        (["127.0.0.1:3000", "127.0.0.1:9"], set(), {"127.0.0.1:9"}),
        (["127.0.0.1:3000", "old:2"], {"127.0.0.1:9"}, {"old:2"}),
        (["old:1"], {"127.0.0.1:3000", "127.0.0.1:9"}, {"old:1"}),
    ],
)
def test_a_live_recovery_names_new_addresses_and_hosts_that_may_be_silent(
    site, monkeypatch, old, new, silent
):
    voters = dict(enumerate(map(parse_server, old), 3000))
    monkeypatch.setattr("quorate.procedures.recovery.plan.voter_addresses", lambda _: voters)
    document = site.recover_running()
    steps = [step["text"] for step in document["next_steps"]]

    assert {subject for kind, subject in named(document) if kind == "controller_address"} == new
    assert {subject for kind, subject in named(document) if kind == "silent_host"} == silent
    assert "reset connections" in str(steps[: steps.index("Start controller 3000:")])
    assert "30 s per attempt" in str(steps)
    assert ("stopped brokers" in steps[0]) == ("127.0.0.1:3000" in new)
    assert ("rolling restart" in steps[-1]) == bool(new)


def test_a_live_recovery_names_throttles_and_duplicates(site):
    rate = "leader.replication.throttled.rate"
    site.cluster.replay([ConfigRecord(resource_type=4, resource_name="2", name=rate, value="1")])

    assert named(site.recover_running()) >= {("throttle", "broker 2"), ("leader_alone", "duplicates")}
