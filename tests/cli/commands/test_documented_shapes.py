"""The JSON of each command has the members that its reference page shows, at every depth."""

import json
import os
import re
import signal

import pytest

from quorate.lab.lessons import menu
from quorate.local.cluster_files import ClusterSpec
from tests import ROOT
from tests.cli.command import dev_cluster
from tests.cli.commands.documented_json import EXAMPLES, check_documented, documents_in, fixed_members
from tests.disks.directories import BATCHES, ENDS, Disk, topic
from tests.rigs.json_examples import members
from tests.rigs.sizes import size
from tools.pages.commands import commands, has_json

pytestmark = pytest.mark.e2e

_LINES = {
    "topics list": "topics list",
    "topics create": "topics create --topic fresh --if-not-exists",
    "topics describe": "topics describe --topic shapes",
    "topics sizes": "topics sizes",
    "topics alter": "topics alter --topic shapes --partitions 2 --validate-only",
    "topics delete": "topics delete --topic none --if-exists",
    "brokers list": "brokers list",
    "brokers describe": "brokers describe",
    "partitions elect-leaders": "partitions elect-leaders --election-type preferred --topic shapes --partition 0",
    "configs describe": "configs describe --topic shapes",
    "configs alter": "configs alter --topic shapes --add-config retention.ms=1000",
    "acls list": "acls list",
    "acls add": "acls add --topic shapes --allow-principal User:alice --operation Read",
    "acls remove": "acls remove --topic shapes --dry-run",
    "quotas describe": "quotas describe --user shapes",
    "quotas alter": "quotas alter --user shapes --add-config producer_byte_rate=1024",
    "users describe": "users describe --user shapes",
    "users alter": "users alter --user shapes --add-config SCRAM-SHA-512=[password=x]",
    "features describe": "features describe",
    "features upgrade": "features upgrade --metadata 21 --dry-run",
    "quorum status": "quorum status",
    "cluster id": "cluster id",
    "quorum describe": "quorum describe",
    "quorum remove-controller": "quorum remove-controller 3 --dry-run",
    "image ls": "image ls /topics",
    "image cat": "image cat /features/metadataVersion",
    "image tree": "image tree /features",
    "log tail": "log tail -n 1 --type topic_record",
}

_REASSIGN = "--reassignment-json-file move.json"
_IN_ORDER = {
    "quotas list": "",
    "users create": "bob --password x",
    "users list": "",
    "users delete": "bob",
    "features downgrade": "--metadata 33 --dry-run",
    "features disable": "--feature group.version --dry-run",
    "quorum watch": "--count 1",
    "quorum unregister-controller": "--id 9",
    "partitions reassign generate": "--topics-to-move-json-file topics.json --broker-list 101",
    "partitions reassign execute": _REASSIGN,
    "partitions reassign list": "",
    "partitions reassign verify": _REASSIGN,
    "partitions reassign cancel": _REASSIGN,
    "brokers unregister": "--id 102",
    "snapshot save": "backup",
}
"""The arguments of commands that get a cluster of their own, in which broker 102 is down."""
_AFTER_THE_STOP = {"snapshot verify": "backup", "storage restore": "backup node.properties"}
_ON_FILES = {
    "storage random-uuid": "",
    "storage version-mapping": "",
    "storage feature-dependencies": "--feature eligible.leader.replicas.version=1",
    "storage format": "node.properties --standalone --cluster-id MkU3OEVBNTcwNTJENDM2Qg",
    "storage format --kafka-broker": "kafka.properties --cluster-id MkU3OEVBNTcwNTJENDM2Qg",
    "storage info": "node.properties",
    "storage downgrade": "one",
    "log dump": "one",
    "log dump --batches-only": "one",
    "log verify": "one",
    "log diff": "one other",
    "log export": "one",
    "lab export": "pages",
}
_NODE = """\
process.roles=controller
node.id=1
listeners=CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:9093
metadata.log.dir=data
"""
_TRIES = 100


def _check_all(run, lines):
    for title, arguments in lines.items():
        check_documented(title, *documents_in(run(*title.split(), *arguments.split(), "-o", "json").out))


def test_the_page_has_exactly_the_commands_that_print_json():
    documented = {re.split(r",| --| [A-Z]", title)[0] for title in EXAMPLES}

    assert documented == {words for words, command in commands().items() if has_json(command)}


def test_every_documented_json_example_has_a_test():
    """A command that needs more than a plain cluster is checked by its own tests, which name the example."""
    sources = (path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    users = "".join(text for text in sources if "documented_json import" in text)
    tested = {example for title, example in EXAMPLES.items() if f'"{title}"' in users}

    assert [title for title, example in EXAMPLES.items() if example not in tested] == []


@pytest.mark.slow
def test_commands_on_files_print_the_documented_members(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "node.properties").write_text(_NODE)
    (tmp_path / "kafka.properties").write_text("process.roles=broker\nnode.id=7\nlog.dirs=kafka\n")
    one = Disk(tmp_path / "one")
    other = Disk.copy_of(one, tmp_path / "other")
    other.write([topic("refunds")])
    one.lead(2)
    with one.opened() as log:
        one.snapshot(log, ENDS[0], BATCHES[0])
    lessons = menu.lessons()[: size(2, full=None)]  # tests/lab/test_captions.py replays all of them
    monkeypatch.setattr(menu, "lessons", lambda: lessons)

    _check_all(run, _ON_FILES)


@pytest.mark.slow
def test_commands_that_change_a_cluster_print_the_documented_members(run, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    move = {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [102]}]}
    (tmp_path / "move.json").write_text(json.dumps(move))
    (tmp_path / "topics.json").write_text('{"version": 1, "topics": [{"topic": "orders"}]}')
    spec = ClusterSpec(controllers=1, controller_settings={"broker.session.timeout.ms": "120000"})
    with dev_cluster(tmp_path / "cluster", spec, in_process=False) as ready:
        address = ready["bootstrap_controllers"]
        monkeypatch.setenv("QUORATE_BOOTSTRAP", address)
        os.kill(ready["brokers"][1]["pid"], signal.SIGTERM)  # so the reassignment cannot end
        assert any('"fenced": true' in run("brokers", "list", "-o", "json").out for _ in range(10 * _TRIES))
        run("topics", "create", "orders", "--partitions", "1", "--replication-factor", "1")
        run("quotas", "alter", "--user", "bob", "--add-config", "producer_byte_rate=1000")

        _check_all(run, _IN_ORDER)

    (tmp_path / "node.properties").write_text(_NODE.replace("127.0.0.1:9093", address))
    _check_all(run, _AFTER_THE_STOP)


@pytest.mark.parametrize("command", _LINES)
def test_json_output_has_the_documented_members(command, run, cluster):
    there = ["--bootstrap", cluster["bootstrap_controllers"], "--output", "json"]
    run("topics", "create", "--topic", "shapes", "--if-not-exists", "--config", "retention.ms=1000", *there)
    run(
        *["acls", "add", "--topic", "shapes", "--allow-principal", "User:alice", "--operation", "Read"],
        *there,
    )
    run("quotas", "alter", "--user", "shapes", "--add-config", "producer_byte_rate=1000", *there)
    run(
        "users", "alter", "--create", "--user", "shapes", "--add-config", "SCRAM-SHA-256=[password=x]", *there
    )
    example = fixed_members(members(json.loads(EXAMPLES[command])))
    for _ in range(_TRIES):  # a controller that does not have the topic yet shows less
        shown = fixed_members(members(json.loads(run(*_LINES[command].split(), *there).out)))
        if shown == example:
            break

    assert shown == example


def test_the_ready_line_has_its_documented_shape(cluster):
    check_documented("dev", cluster)
    assert [node["id"] for node in cluster["controllers"]] == [1, 2, 3]
    assert [node["id"] for node in cluster["brokers"]] == [101, 102]
    for node in (*cluster["controllers"], *cluster["brokers"]):
        assert node.keys() == {"id", "address", "pid", "config"}
        assert os.path.exists(node["config"])
    assert cluster["bootstrap"] == ",".join(node["address"] for node in cluster["brokers"])
