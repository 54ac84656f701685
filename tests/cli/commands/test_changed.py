"""The commands for ACLs, configs and quotas tell a change from a repetition, on a running cluster."""

import pytest

from quorate.cli.commands.acls import group as acl_commands
from quorate.local.cluster_files import ClusterSpec
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.command import dev_cluster
from tests.rigs.commands import call_main
from tests.rigs.repeated_writes import (
    BROKER_WRITES,
    CONTROLLER_WRITES,
    SECRET_WRITE,
    changes_at,
    check_changes_once,
)
from tests.rigs.waiting import wait_until

pytestmark = pytest.mark.e2e


@pytest.fixture(
    scope="module", params=["bootstrap_controllers", pytest.param("bootstrap", marks=pytest.mark.slow)]
)
def options(request, tmp_path_factory):
    guarded = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    patient = {"broker.session.timeout.ms": "120000"}
    spec = ClusterSpec(
        controllers=1, brokers=1, controller_settings=guarded | patient, broker_settings=guarded
    )
    with dev_cluster(tmp_path_factory.mktemp("changed") / "cluster", spec) as ready:
        options = ("--bootstrap", ready[request.param], "--timeout", "60")
        call_main("topics", "create", "orders", "blind", "a", "b", *options).checked()
        for topic in ("orders", "a", "b"):
            call_main(
                "acls", "add", "--topic", topic, "--allow-principal", "User:ANONYMOUS", *options
            ).checked()
        wait_until(lambda: "3 ACLs" in call_main("acls", "list", *options).out, lambda: "ACLs", within_s=60)
        yield options


def test_a_write_changes_its_item_once(options):
    guardrails = ("guardrails set min.insync.replicas=1", "guardrails set min.insync.replicas=2")
    for line in (*CONTROLLER_WRITES, *BROKER_WRITES, *guardrails, "guardrails remove min.insync.replicas"):
        check_changes_once(changes_at(options), line)


def test_the_repetition_of_a_secret_cannot_be_told(options):
    check_changes_once(changes_at(options), SECRET_WRITE, repeated=None)


def test_each_item_has_its_own_answer_in_json_and_text(options):
    changes = changes_at(options)
    alter, grant = (
        "configs alter --add-config segment.ms=9999999",
        "acls add --allow-principal User:x --operation Read",
    )
    for line in (alter, grant):
        check_changes_once(changes, f"{line} --topic a")

    def text(line):
        return call_main(*line.split(), *options).checked().out.splitlines()

    assert changes(f"{alter} --topic a,b --dry-run") == [False, True]
    assert text(f"{alter} --topic a,b --dry-run")[1] == "Could alter the configs of topic b (would change)."
    assert text(f"{alter} --topic a,b") == [
        "Nothing to alter in the configs of topic a (unchanged).",
        "Altered the configs of topic b (changed).",
    ]
    *rows, summary = text(f"{grant} --topic a,b")
    assert [row.split()[-1] for row in rows] == ["RESULT", "unchanged", "changed"]
    assert summary == "Added 1 ACL; 1 existed already."


@pytest.mark.parametrize(("groups", "users"), [(2, 5), (5, 2), (3, 3)])
def test_acls_add_reads_once_for_each_item_of_its_shorter_list(options, monkeypatch, groups, users):
    filters, describe_acls = [], acl_commands.describe_acls

    async def noting(send, asked):
        filters[:] = asked
        return await describe_acls(send, filters)

    def add(groups_now, users_now):
        words = [f"--group=g-{groups}-{users}-{number}" for number in range(groups_now)]
        words += [f"--allow-principal=User:u{number}" for number in range(users_now)]
        return (
            call_main("acls", "add", "--operation", "Read", *words, *options).checked().out.splitlines()[-1]
        )

    monkeypatch.setattr(acl_commands, "describe_acls", noting)
    add(2, 2)
    wait_until(lambda: add(2, 2) == "Added 0 ACLs; 4 existed already.", lambda: "ACLs", within_s=60)

    assert add(groups, users) == f"Added {groups * users - 4} ACLs; 4 existed already."
    assert len(filters) == min(groups, users)


def test_a_rejected_write_has_changed_nothing(options):
    ran = call_main(
        "configs", "alter", "--topic", "a,missing", "--add-config", "segment.ms=x", *options, "--json"
    )

    assert [item["changed"] for item in ran.checked(1).json()["resources"]] == [False, False]


@pytest.mark.parametrize(
    ("resource", "denied", "line", "reading"),
    [
        (
            "--topic blind",
            "DescribeConfigs",
            "configs alter --topic blind --add-config segment.ms=7777777",
            "configs describe --topic blind",
        ),
        (
            "--cluster",
            "DescribeConfigs",
            "quotas alter --user blind --add-config producer_byte_rate=7777777",
            "quotas list",
        ),
        ("--cluster", "Describe", "acls add --allow-principal User:7777777 --group blind", "acls list"),
    ],
)
def test_a_write_needs_no_right_to_read(options, resource, denied, line, reading):
    def quorate(words):
        return call_main(*words.split(), *options)

    deny = f"{resource} --deny-principal User:ANONYMOUS --operation {denied}"
    quorate(f"acls add {resource} --allow-principal User:ANONYMOUS").checked()
    quorate(f"acls add {deny}").checked()
    wait_until(lambda: quorate(reading).code == 1, lambda: "the DENY", within_s=60)

    assert changes_at(options)(line) == [None]
    assert "could not read the earlier value" in quorate(line).checked().out

    quorate(f"acls remove {deny} --yes").checked()
    wait_until(lambda: "7777777" in quorate(reading).out, lambda: "the write", within_s=60)
