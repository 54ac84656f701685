"""Commands that destroy something name it first, on a running cluster."""

import sys

import pytest
import typer

from quorate.local.cluster_files import ClusterSpec
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.command import dev_cluster
from tests.cli.commands.documented_json import check_documented
from tests.rigs.commands import quorate as run_process


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Only the broker's file has the retention of two hours."""
    guarded = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    spec = ClusterSpec(
        controllers=1,
        brokers=1,
        controller_settings=guarded | {"broker.session.timeout.ms": "120000"},
        broker_settings=guarded | {"log.retention.hours": "2"},
    )
    with dev_cluster(tmp_path_factory.mktemp("reach") / "cluster", spec) as ready:
        yield ready


@pytest.fixture
def quorate(run, cluster):
    def run_line(line, code=0):
        ran = run(*line.split(), "--bootstrap", cluster["bootstrap_controllers"], "--timeout", "60")
        assert ran.code == code, ran.err
        return ran

    return run_line


def test_an_internal_topic_is_changed_with_a_warning(quorate):
    quorate("topics create __consumer_offsets plain --partitions 2")

    assert "lose track" in quorate("topics alter __consumer_offsets --partitions 3").err
    planned = quorate("topics delete plain --dry-run -o json").json()
    check_documented("topics delete --dry-run", planned)
    assert planned["would"] == ["delete topic plain, and the messages of its 2 partitions"]
    assert "all consumer groups" in quorate("kafka-topics.sh --delete --topic __consumer_offsets").err
    assert quorate("topics delete plain").messages == ""
    quorate("topics delete plain --dry-run", code=1)
    quorate("topics delete plain --dry-run --if-exists")


@pytest.mark.parametrize(
    ("own", "change", "said"),
    [
        ("retention.ms=-1", "--add-config retention.ms=7", "falls from unlimited to 7,"),
        ("retention.ms=86400000", "--delete-config retention.ms", "falls from 86400000 to 7200000,"),
        ("retention.ms=1000", "--delete-config retention.ms", None),
        ("retention.ms=1000", "--add-config retention.ms=-1", None),
        ("retention.ms=1000", "--add-config retention.bytes=5", "retention.bytes falls"),
        ("retention.ms=1000", "--add-config unclean.leader.election.enable=TRUE", "lacks messages"),
        (
            "unclean.leader.election.enable=false",
            "--delete-config unclean.leader.election.enable",
            "controller's default",
        ),
        ("message.timestamp.type=LogAppendTime", "--delete-config message.timestamp.type", "expire early"),
        ("retention.ms=1000", "--add-config message.timestamp.type=CreateTime", None),
        ("retention.ms=1000", "--add-config remote.log.delete.on.disable=true", "deletes its messages"),
        ("cleanup.policy=delete", "--add-config retention.ms=86400000", None),
        ("cleanup.policy=delete", "--append-config cleanup.policy=compact", "all but the last"),
        ("cleanup.policy=compact", "--add-config retention.ms=7", None),
        ("cleanup.policy=compact", "--delete-config cleanup.policy", "compaction ends"),
        ("cleanup.policy=compact", "--subtract-config cleanup.policy=compact", "compaction ends"),
        ("cleanup.policy=compact", "--append-config cleanup.policy=delete", "beyond retention.ms=7200000"),
    ],
)
def test_configs_alter_warns_only_of_a_change_that_loses_messages(quorate, own, change, said):
    quorate(f"topics create orders --config {own}")
    planned = quorate(f"configs alter --topic orders {change} --dry-run")
    done = quorate(f"kafka-configs.sh --alter --entity-type topics --entity-name orders {change}")
    quorate("topics delete orders")

    assert planned.err == done.err
    assert said in done.err if said else done.messages == ""


def test_a_value_with_a_unit_gets_advice(run, cluster):
    ran = run(
        "topics", "create", "weekly", "--config", "retention.ms=7d", "--bootstrap", cluster["bootstrap"]
    )

    assert "a day is 86400000 ms" in ran.checked(1).err


@pytest.mark.parametrize("entity", ["--broker-defaults", "--broker 101"])
def test_a_brokers_shorter_retention_names_the_topics_that_inherit_it(quorate, entity):
    quorate("topics create heir --if-not-exists")
    quorate("topics create exempt --config retention.ms=-1 --if-not-exists")

    warned = quorate(f"configs alter {entity} --add-config log.retention.ms=60000 --dry-run").err

    assert "heir" in warned
    assert "from 7200000 to 60000" in warned
    assert "exempt" not in warned
    assert quorate(f"configs alter {entity} --add-config log.retention.ms=86400000 --dry-run").messages == ""


def test_the_question_of_acls_remove_lists_what_the_filter_matches(quorate, monkeypatch):
    quorate("acls add --group old --allow-principal User:app")
    quorate("acls add --group * --allow-principal User:mirror --deny-principal User:retired")
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(typer, "confirm", lambda *_, **__: False)
    line = "acls remove --group old --resource-pattern-type match"

    assert quorate(line, code=1).err.count("Would remove") == 3
    warned = quorate(f"{line} --yes").err
    assert "group * for User:mirror" in warned
    assert "removing a DENY" in warned


def test_acls_remove_spares_an_acl_that_was_added_during_its_question(quorate, cluster, monkeypatch):
    def add_denial(*_, **__):
        denial = "acls add --group late --deny-principal User:retired --bootstrap"
        return run_process(*denial.split(), cluster["bootstrap"]).checked()

    quorate("acls add --group late --allow-principal User:app")
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(typer, "confirm", add_denial)

    assert "more ACLs match" in quorate("acls remove --group late", code=1).err
    assert "User:retired" in quorate("acls list --group late").out


def test_a_login_that_may_not_describe_still_destroys(quorate):
    quorate("topics create hidden")
    for resource in ("--topic hidden", "--cluster"):
        quorate(f"acls add {resource} --allow-principal User:*")
    quorate("acls add --topic hidden --deny-principal User:* --operation DescribeConfigs")
    quorate("acls add --cluster --deny-principal User:* --operation Describe")

    altered = quorate("configs alter --topic hidden --add-config retention.ms=7")
    removed = quorate("acls remove --topic hidden --cluster --yes")

    assert "could not read what this destroys in topic hidden" in altered.err
    assert "could not read what this destroys" in removed.err
    assert "Removed 4 ACLs" in removed.out


def test_a_password_change_warns_if_the_old_password_still_works(quorate, monkeypatch):
    quorate("users create carol --password first-secret")
    partly = quorate("users alter carol --add-config SCRAM-SHA-256=[password=second-secret]")
    assert partly.messages == "warning: user carol keeps the old password for SCRAM-SHA-512\n"

    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(typer, "prompt", lambda *args, **options: "third-secret")
    prompted = quorate("users alter carol")
    assert (prompted.out, prompted.messages) == ("Altered user carol.\n", "")
    monkeypatch.setattr(typer, "prompt", lambda *args, **options: b"caf\xe9".decode())
    assert "not valid UTF-8" in quorate("users alter carol", code=2).err


def test_the_removal_of_a_users_last_password_is_named(quorate):
    quorate("users create alice --password a-long-secret")

    assert quorate("users delete alice --dry-run").out.count("Would delete") == 2
    assert "Would replace" in quorate("users alter alice --password another-secret --dry-run").out
    assert quorate("users alter alice --delete-config SCRAM-SHA-256").messages == ""
    assert "last password" in quorate("users alter alice --delete-config SCRAM-SHA-512").err


@pytest.mark.parametrize("command", ["brokers unregister", "quorum unregister-controller"])
def test_a_dry_run_fails_for_an_unknown_node(quorate, command):
    assert quorate(f"{command} --id 999 --dry-run -o json", code=1).json()["missing"]


def test_unregister_goes_on_with_a_warning_if_the_cordon_cannot_be_lifted(quorate):
    assert "cordon" not in quorate("brokers unregister --id 999", code=1).err
    quorate("acls add --cluster --allow-principal User:ANONYMOUS")
    quorate("acls add --cluster --deny-principal User:ANONYMOUS --operation AlterConfigs")
    ran = quorate("brokers unregister --id 999 -o json", code=1)
    quorate("acls remove --cluster --yes")

    assert "could not lift the cordon of broker 999" in ran.err
    assert ran.json()["brokers"][0]["error"]["code"] == "BROKER_ID_NOT_REGISTERED"
