"""The JSON of each command has the members that docs/json.md shows, at every depth."""

import json
import os
import re

import pytest

from tests import ROOT
from tests.compatibility.record import members

pytestmark = pytest.mark.e2e

_PAGE = ROOT / "docs" / "json.md"
EXAMPLES = dict(
    re.findall(r"^### (.+?)\n.*?^```json\n(.+?)^```", _PAGE.read_text(), re.MULTILINE | re.DOTALL)
)
_LINES = {
    "topics list": "topics list",
    "topics create": "topics create --topic fresh --if-not-exists",
    "topics describe": "topics describe --topic shapes",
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
    "quorum describe": "quorum describe",
    "quorum add-controller": "quorum remove-controller 3 --dry-run",
    "image ls": "image ls /topics",
    "image cat": "image cat /features/metadataVersion",
    "image tree": "image tree /features",
    "log tail": "log tail -n 1 --type topic_record",
}

_ELSEWHERE = {
    *("tokens create", "tokens renew", "tokens expire", "tokens describe"),
    *("migrate plan", "migrate verify", "migrate status", "migrate rehearse"),
    *(
        "migrate offline convert",
        "migrate offline verify",
        "migrate offline undelete",
        "migrate offline revert",
    ),
    *("migrate offline inspect", "migrate offline prepare", "migrate offline revert SERVER_PROPERTIES"),
    *(
        "zookeeper ls",
        "zookeeper get",
        "zookeeper dump",
        "zookeeper load",
        "zookeeper start",
        "zookeeper import",
    ),
}
"""Commands that need a cluster with authentication, or a ZooKeeper. `test_tokens` and the tests in `migrate` and
`zookeeper` check their shapes."""


_TRIES = 100
_FREE = (".configs.", ".data.", ".quotas[].quotas.")
"""The member names below these come from users and records."""


def _fixed(members):
    return {one for one in members if not any(free in one for free in _FREE)}


def test_every_documented_json_example_has_a_test():
    assert EXAMPLES.keys() == _LINES.keys() | _ELSEWHERE


@pytest.mark.parametrize("command", _LINES)
def test_json_output_has_the_documented_members(command, run, cluster):
    there = ["--bootstrap", cluster["bootstrap_controllers"], "--output", "json"]
    run("topics", "create", "--topic", "shapes", "--if-not-exists", "--config", "retention.ms=1000", *there)
    run(
        *["acls", "add", "--topic", "shapes", "--allow-principal", "User:alice", "--operation", "Read"],
        *there,
    )
    run("quotas", "alter", "--user", "shapes", "--add-config", "producer_byte_rate=1000", *there)
    run("users", "alter", "--user", "shapes", "--add-config", "SCRAM-SHA-256=[password=x]", *there)
    example = _fixed(members(json.loads(EXAMPLES[command])))
    for _ in range(_TRIES):  # a controller that does not have the topic yet shows less
        shown = _fixed(members(json.loads(run(*_LINES[command].split(), *there).out)))
        if shown == example:
            break

    assert shown == example


def test_the_ready_line_has_its_documented_shape(cluster):
    assert cluster.keys() == {"cluster_id", "bootstrap", "bootstrap_controllers", "controllers", "brokers"}
    assert [node["id"] for node in cluster["controllers"]] == [1, 2, 3]
    assert [node["id"] for node in cluster["brokers"]] == [101, 102]
    for node in (*cluster["controllers"], *cluster["brokers"]):
        assert node.keys() == {"id", "address", "pid", "config"}
        assert os.path.exists(node["config"])
    assert cluster["bootstrap"] == ",".join(node["address"] for node in cluster["brokers"])
