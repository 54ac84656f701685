"""Parses the manual's command lines, and runs those that need only a healthy cluster."""

import contextlib
import functools
import pathlib
import re
import shlex

import pytest
import typer

from quorate.admin.client.zookeeper_settings import check_hosts
from quorate.cli import app
from quorate.cli.commands.migrate.offline.convert import _controllers
from quorate.cli.commands.storage.downgrade import _target
from quorate.cli.commands.storage.kraft import _ids
from quorate.cli.terminal.initial_voter_options import initial_voters
from quorate.cli.terminal.lazy import Entry
from quorate.disks.metadata_logs.identity import check_cluster_id
from quorate.local.cluster_files import ClusterSpec
from quorate.network.addresses import parse_server, parse_servers
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.command import dev_cluster
from tests.rigs.commands import call_main

ONLY_PARSED = re.compile(
    r"quorate (demo|dev|lab|controller|broker|kafka|console|migrate|zookeeper|quorum check-controller"
    r"|storage (?!info|random-uuid|version-mapping|feature-dependencies)\S+|log tail --follow"
    r"|partitions rebalance --by size"
    r"|quorum check-recovery --wait|cluster ok-to-stop --rack|brokers unregister --id 104$)( |$)"
)
"""These serve until they are stopped, or need Kafka, ZooKeeper, racks, a recovery or a stopped node."""
VALUE_PARSERS = {
    "--address": parse_server,
    "--bootstrap": parse_servers,
    "--cluster-id": lambda text: check_cluster_id(text, lambda warnings: pytest.fail(str(warnings))),
    "--controllers ID@HOST:PORT,…": _controllers,
    "--initial-controllers": initial_voters,
    "--static": _ids,
    "--zookeeper HOST:PORT,…/CHROOT": check_hosts,
    "downgrade --release": _target,
}
"""The functions with which those commands read their structured values once they run."""
REFUSALS = {
    "quorum add-controller": "has no observer 4",
    "quorum replace-controller": "no new directory of node 3",
    "quorum unregister-controller": "CONTROLLER_ID_NOT_REGISTERED",
    **{f"tokens {verb}": "DELEGATION_TOKEN_" for verb in ("create", "renew", "expire", "describe")},
}
"""The examples that the test's cluster must refuse, each with the reason."""
FILES = {
    "admin.properties": "security.protocol=SSL\n",
    "bob.scram": "SCRAM-SHA-512=password=secret\n",
    "topics.json": '{"version": 1, "topics": [{"topic": "orders"}]}',
    "plan.json": '{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [101, 102, 103]}]}',
}
_root, _load = functools.cache(app.root), functools.cache(Entry.load)


@pytest.fixture(autouse=True)
def build_each_command_once(monkeypatch):
    monkeypatch.setattr(app, "root", _root)
    monkeypatch.setattr(Entry, "load", _load)
    for name in ("QUORATE_BOOTSTRAP", "QUORATE_PROFILE", "QUORATE_ZOOKEEPER"):
        monkeypatch.delenv(name, raising=False)


def parse(line):
    """Converts and checks a command line's values as a run would, without calling the command."""
    command, context, (name, *rest) = app.root(), None, shlex.split(line)
    while True:
        context = command.make_context(name, rest, parent=context)
        if not (rest := [*context._protected_args, *context.args]):
            break
        name, command, rest = command.resolve_command(context, rest)
    for param in command.params:
        option = param.opts[0]
        keys = (option, f"{option} {param.metavar}", f"{name} {option}")
        parser = next((VALUE_PARSERS[key] for key in keys if key in VALUE_PARSERS), None)
        if parser and (value := context.params[param.name]):
            for text in value if param.multiple else [value]:
                parser(text)
    return context.command_path


@contextlib.contextmanager
def _operator(tmp_path, monkeypatch):
    """Starts a cluster, works in its directory, and answers the prompts."""
    guarded = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    patient = {"broker.session.timeout.ms": "120000"}
    spec = ClusterSpec(brokers=4, controller_settings=guarded | patient, broker_settings=guarded)
    with dev_cluster(tmp_path / "cluster", spec) as ready:
        # One broker gets all requests, so each command sees the changes of those before it.
        monkeypatch.setenv("QUORATE_BOOTSTRAP", ready["brokers"][0]["address"])
        monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
        monkeypatch.chdir(tmp_path / "cluster")
        monkeypatch.setattr("sys.stdin.isatty", lambda: True)
        monkeypatch.setattr(typer, "confirm", lambda *_, **__: True)
        monkeypatch.setattr(typer, "prompt", lambda *_, **__: "secret")
        pathlib.Path("backups").mkdir()
        for name, text in FILES.items():
            pathlib.Path(name).write_text(text)
        yield


def _is_expected(ran):
    if reason := REFUSALS.get(" ".join(ran.argv[1:3])):
        return ran.code == 1 and reason in ran.err
    if "cancel" in ran.argv and "NO_REASSIGNMENT_IN_PROGRESS" in ran.err:
        return ran.code == 1  # the move ended between the command's two requests
    return ran.code in (0, 10)  # a check may find a problem, such as a move that is still running


def check_on_a_cluster(lines, tmp_path, monkeypatch):
    runnable = [line.replace("$HMAC", "c2VjcmV0") for line in lines if not ONLY_PARSED.match(line)]
    assert len(runnable) > len(lines) / 2

    with _operator(tmp_path, monkeypatch):
        for line in runnable:
            ran = call_main(*shlex.split(line)[1:])
            assert _is_expected(ran), ran.transcript
