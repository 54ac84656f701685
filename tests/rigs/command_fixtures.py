"""A running cluster for the tests of commands, and fixtures that run commands against it."""

import json
import time

import pytest

from quorate.cli.entry import main
from quorate.local.cluster_files import ClusterSpec
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.command import dev_cluster
from tests.rigs.commands import Ran

_WITHIN_S = 60


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The ready line of a running cluster, which has an authorizer and allows every request."""
    directory = tmp_path_factory.mktemp("dev") / "cluster"
    guarded = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    patient = {"broker.session.timeout.ms": "120000"}  # a stalled machine must not fence a broker
    # The lowest level leaves features to upgrade.
    spec = ClusterSpec(controller_settings=guarded | patient, broker_settings=guarded, metadata_version=21)
    with dev_cluster(directory, spec) as ready:
        yield ready


@pytest.fixture(params=["brokers", "controllers"])
def bootstrap(request, cluster):
    """Every command must work against either."""
    return cluster["bootstrap"] if request.param == "brokers" else cluster["bootstrap_controllers"]


@pytest.fixture
def run(capsys):
    def run_command(*arguments):
        code = main(arguments)
        return Ran(code, *capsys.readouterr())

    return run_command


@pytest.fixture
def ask(run, bootstrap):
    """Runs a command against the cluster; returns (exit code, its JSON document)."""

    def ask_node(line, *more, node=bootstrap):
        ran = run(*line.split(), *more, "--bootstrap", node, "--output", "json")
        assert "Traceback" not in ran.err
        return ran.code, json.loads(ran.out)

    return ask_node


@pytest.fixture
def settled(ask, bootstrap):
    """Repeats a command until its document is as expected, and returns it. Fails with the last one otherwise.

    It asks every node, because the next command may reach one that is further behind.
    """

    def ask_until(line, expected, node):
        deadline = time.monotonic() + _WITHIN_S
        while time.monotonic() < deadline:
            code, document = ask(line, node=node)
            if code == 0 and expected(document):
                return document
        raise AssertionError(f"{line}: {code} {document}")

    return lambda line, expected: [ask_until(line, expected, node) for node in bootstrap.split(",")][-1]


@pytest.fixture
def topic(request):
    """A name that no other test uses."""
    return request.node.name.replace("[", "-").replace("]", "")
