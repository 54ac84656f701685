"""`acls check`, and the list of the ACLs that apply to a principal, on a running cluster."""

import shlex

import pytest

from quorate.local.cluster_files import ClusterSpec
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.command import check_golden, dev_cluster
from tests.cli.commands.documented_json import check_documented
from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

pytestmark = pytest.mark.e2e

_ACLS = (
    "--allow-principal User:ANONYMOUS --cluster",
    "--allow-principal User:shop --producer --topic shop. --resource-pattern-type prefixed",
    "--deny-principal User:* --operation Write --topic shop.orders",
    "--allow-principal User:till --allow-host 10.0.0.1 --operation Read --topic shop.orders",
)


@pytest.fixture(scope="module")
def ready(tmp_path_factory):
    """The caller is no super user at the broker, and User:ops is one only there."""
    guarded = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    spec = ClusterSpec(
        controllers=1,
        brokers=1,
        controller_settings=guarded
        | {"super.users": "User:ANONYMOUS", "broker.session.timeout.ms": "120000"},
        broker_settings=guarded | {"super.users": "User:ops"},
    )
    with dev_cluster(tmp_path_factory.mktemp("check") / "cluster", spec) as ready:
        for acl in _ACLS:
            _run(f"acls add {acl}", ready["bootstrap_controllers"]).checked()
        wait_until(
            lambda: "User:till" in _run("acls list", ready["bootstrap"]).out, "the broker has the ACLs"
        )
        yield ready


@pytest.fixture(params=["bootstrap", "bootstrap_controllers"])
def servers(request, ready):
    return ready[request.param]


def _run(line, servers):
    return call_main(*line.split(), "--bootstrap", servers, "--timeout", "60")


@pytest.mark.parametrize(
    ("name", "code", "options"),
    [
        ("allowed", 0, "User:shop --producer --topic shop.returns"),
        ("deny", 10, "User:shop --producer --topic shop.orders"),
        ("missing", 10, "User:bob --consumer --topic shop.orders --group billing"),
        ("host", 1, "User:till --operation Read --topic shop.orders"),
        ("differs", 10, "User:ops --operation Read,Alter --topic shop.orders"),
    ],
)
def test_check_explains_each_verdict(servers, name, code, options):
    ran = _run(f"acls check --principal {options}", servers).checked(code)

    check_golden(f"acl-check-{name}", ran.output, {servers: "HOST:PORT"})


def test_the_printed_commands_work(ready):
    servers = ready["bootstrap_controllers"]
    line = "acls check --principal User:o'neil --host 10.0.0.2 --operation Read,Alter --topic shop.a --json"
    document = _run(line, servers).checked(10).json()
    (addition,), (history,) = document["add_commands"], document["history_commands"]

    call_main(*shlex.split(addition)[1:]).checked()

    wait_until(lambda: _run(line, servers).code == 0, "the ACLs allow it")
    assert _run(line.replace("10.0.0.2", "10.0.0.3"), servers).code == 10
    assert "User:o'neil" in call_main(*shlex.split(history)[1:]).checked().out


def test_the_json_is_documented_and_has_all_operations_by_default(servers):
    line = "acls check --principal User:shop --topic shop.orders --json"
    check_documented("acls check", _run(f"{line} --producer", servers).checked(10).json())

    ran = _run(line, servers).checked(10)
    assert [each["operation"] for each in ran.json()["operations"] if each["verdict"] == "allowed"] == [
        "CREATE",
        "DESCRIBE",
    ]


def test_a_caller_who_may_not_read_the_settings_gets_the_verdict_of_the_acls(ready):
    controllers, broker = ready["bootstrap_controllers"], ready["bootstrap"]
    deny = "--deny-principal User:ANONYMOUS --operation DescribeConfigs --cluster"
    line = "acls check --principal User:shop --operation Write --topic shop.returns --group new"
    _run(f"acls add {deny}", controllers).checked()
    try:
        wait_until(lambda: _run(line, broker).code == 1, "the broker has the DENY")
        ran = _run(line.replace("Write", "Describe"), broker).checked(1)
        check_golden("acl-check-unread", ran.output, {broker: "HOST:PORT"})
    finally:
        _run(f"acls remove --yes {deny}", controllers).checked()
        wait_until(lambda: _run(line, broker).code == 0, "the DENY is gone")


@pytest.mark.parametrize(
    "options",
    ["User:* --topic a", "User:a --topic *", "User:a --topic a --resource-pattern-type prefixed", "alice --topic a",
     "User:a --topic a --host example.org", "User:a"],
)  # fmt: skip
def test_check_needs_one_client_and_named_resources(ready, options):
    _run(f"acls check --principal {options}", ready["bootstrap"]).checked(2)


def test_only_a_list_with_match_includes_the_acls_of_all_users(servers):
    def principals(line):
        return {acl["principal"] for acl in _run(f"acls {line} --json", servers).checked().json()["acls"]}

    match = "--topic shop.orders --resource-pattern-type match"
    assert principals(f"list --principal User:shop {match}") == {"User:shop", "User:*"}
    assert principals("list --principal User:shop") == {"User:shop"}
    assert principals(f"remove --dry-run --deny-principal User:shop --operation Write {match}") == set()


@pytest.mark.slow
def test_a_broker_without_an_authorizer_allows_all_but_forwarded_operations(tmp_path):
    guarded = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    spec = ClusterSpec(controllers=1, brokers=1, controller_settings=guarded)
    with dev_cluster(tmp_path / "cluster", spec) as ready:
        _run(
            "acls add --allow-principal User:a --operation Create --topic a", ready["bootstrap_controllers"]
        ).checked()
        line = "acls check --principal User:a --topic a --operation"

        assert "no authorizer is configured" in _run(f"{line} Read", ready["bootstrap"]).checked().out
        assert "ALLOW Create" in _run(f"{line} Create", ready["bootstrap"]).checked().out
        assert "only by some nodes" in _run(f"{line} Alter", ready["bootstrap"]).checked(10).out
