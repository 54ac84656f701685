"""A write that would have no effect fails, unless it is meant. test_live_acls.py has the cases of ACLs."""

import shlex

import pytest

from quorate.local.cluster_files import ClusterSpec
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.command import dev_cluster
from tests.rigs.access_playbooks import check_playbooks
from tests.rigs.commands import call_main

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def options(tmp_path_factory):
    guarded = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    patient = {"broker.session.timeout.ms": "120000"}
    spec = ClusterSpec(
        controllers=1, brokers=1, controller_settings=guarded | patient, broker_settings=guarded
    )
    with dev_cluster(tmp_path_factory.mktemp("mistakes") / "cluster", spec) as ready:
        yield "--bootstrap", ready["bootstrap_controllers"], "--timeout", "60"


@pytest.fixture
def quorate(options):
    return lambda line, code=0: call_main(*shlex.split(line), *options).checked(code)


def test_playbooks_can_be_repeated(quorate, options):
    quorate("acls add --topic orders --allow-principal User:ANONYMOUS")  # or its first ACL locks the test out

    check_playbooks(options)


@pytest.mark.parametrize(
    ("write", "meaning", "removal", "listing", "stored"),
    [
        ("users create User:a --password x", "--user 'a'", "users delete User:a", "users list", "User:a"),
        ("users alter '*' --create --password x", "literal name", "users delete '*'", "users list", "*"),
        (
            "quotas alter --user User:a --add-config producer_byte_rate=1",
            "--user 'a'",
            "quotas alter --user User:a --delete-config producer_byte_rate",
            "quotas list",
            "User:a",
        ),
        (
            "quotas alter --client '*' --add-config producer_byte_rate=1",
            "--client-defaults",
            "quotas alter --client '*' --delete-config producer_byte_rate",
            "quotas list",
            "*",
        ),
        (
            "kafka-configs.sh --alter --entity-type brokers --entity-default --add-config segment.ms=1",
            "Did you mean log.roll.ms?",
            "configs alter --broker-defaults --delete-config segment.ms",
            "configs describe --broker-defaults",
            "segment.ms",
        ),
        (
            "configs alter --group 'app-*' --add-config consumer.session.timeout.ms=50000",
            "literal name",
            "configs alter --group 'app-*' --delete-config consumer.session.timeout.ms",
            "configs describe --group 'app-*'",
            "50000",
        ),
        (
            "guardrails set no.replicas.7",
            "The brokers are 101",
            "guardrails remove no.replicas.7",
            "guardrails list",
            "no.replicas.7",
        ),
    ],
)
def test_a_mistake_is_stored_only_as_typed_and_can_be_removed(
    quorate, write, meaning, removal, listing, stored
):
    refused = quorate(write, code=2).err
    assert (meaning in refused, "add --as-typed" in refused) == (True, True)
    assert stored not in quorate(listing).out

    assert meaning in quorate(f"{write} --as-typed").err
    assert stored in quorate(listing).out

    quorate(removal)
    assert stored not in quorate(listing).out


def test_a_guardrail_may_name_a_future_topic_but_not_a_misspelt_one(quorate):
    quorate("topics create payments-v1")

    refused = quorate("guardrails set max.partitions=999 protect.topic.paymnets-v1", code=2)

    assert "Did you mean protect.topic.payments-v1?" in refused.err
    assert "max.partitions" not in quorate("guardrails list").out
    quorate("guardrails set protect.topic.payments-v1 protect.topic.payments-v2 protect.prefix.new --dry-run")


@pytest.mark.parametrize(
    ("names", "meaning"),
    [
        ("--topic t --allow-principal user:a", "--allow-principal 'User:a'"),
        ("--topic t --allow-principal User:a,User:b", "--allow-principal User:a --allow-principal User:b"),
        ("--group 'app-*'", "--resource-pattern-type prefixed"),
    ],
)
def test_a_removal_that_matches_no_acl_names_the_likely_meaning(quorate, names, meaning):
    assert meaning in quorate(f"acls remove {names} --yes").err


def test_a_file_with_a_misspelt_broker_key_sets_nothing_but_a_plugins_key_is_set(quorate, tmp_path):
    file = tmp_path / "broker.properties"
    file.write_text("plugin.threads=2\nmin.insync.replica=2\n")
    alter = f"configs alter --broker-defaults --add-config-file {file}"

    for flag in ("--dry-run", ""):
        assert "Did you mean min.insync.replicas?" in quorate(f"{alter} {flag}", code=2).err
    assert "plugin.threads" not in quorate("configs describe --broker-defaults").out

    file.write_text("plugin.threads=2\n")
    quorate(alter)
    assert "plugin.threads" in quorate("configs describe --broker-defaults").out


@pytest.mark.parametrize("command", ["users alter --create", "users --alter --create", "users set --create"])
def test_users_alter_creates_a_user_only_on_request(quorate, command):
    name = command.split()[1].replace("-", "_")
    for flag in ("", "--dry-run", "--as-typed"):
        assert "add --create" in quorate(f"users alter --user {name} --password x {flag}", code=1).err
    quorate(f"users describe --user {name}", code=1)

    for _ in range(2):
        quorate(f"{command} --user {name} --password x")

    assert quorate(f"users alter --user {name} --password y").messages == ""
    refused = quorate(f"users alter --user {name} --user misspelt --password y", code=1)
    assert "these users do not exist: 'misspelt'\n" in refused.err


def test_users_alter_writes_without_the_right_to_describe_users(quorate):
    quorate("acls add --cluster --allow-principal User:ANONYMOUS")
    quorate("acls add --cluster --deny-principal User:ANONYMOUS --operation Describe")
    try:
        altered = quorate("users alter --user unchecked --password x")
        removed = quorate("acls remove --topic unchecked --allow-principal User:a --yes")
    finally:
        quorate("acls remove --cluster --yes")

    assert "could not check whether each user exists" in altered.err
    assert "could not check whether a similar ACL" in removed.err
    quorate("users describe --user unchecked")
