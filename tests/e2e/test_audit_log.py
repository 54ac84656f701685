"""The audit logs of real controllers, after changes through a broker and changes of the voters."""

import json
import pathlib
from typing import Any

import pytest

from quorate.local.cluster_files import ClusterSpec
from tests.cli.command import dev_cluster
from tests.rigs.commands import quorate
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_the_leader_writes_each_change_once_with_its_client(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "audit.log"
    settings = {"quorate.audit.log.file": str(path), "broker.session.timeout.ms": "120000"}

    def lines(operation: str) -> list[Any]:
        documents = [json.loads(line) for line in path.read_text().split("\n")[:-1]]
        return [document for document in documents if document["operation"] == operation]

    with dev_cluster(tmp_path / "c", ClusterSpec(brokers=1, controller_settings=settings)) as cluster:
        at_broker = ("--bootstrap", cluster["bootstrap"], "--timeout", "50")
        at_controllers = ("--bootstrap", cluster["bootstrap_controllers"], "--timeout", "50")
        assert quorate("topics", "create", "--topic", "t", *at_broker).code == 0
        wait_until(lambda: lines("CreateTopics"), "no line about the topic")
        (created,) = lines("CreateTopics")
        follower = next(str(node["id"]) for node in cluster["controllers"] if node["id"] != created["node"])
        removed = quorate("quorum", "remove-controller", follower, *at_controllers)
        assert removed.code == 0, removed.err
        added = quorate("quorum", "add-controller", follower, *at_controllers)
        assert added.code == 0, added.err

    assert (created["forwarded"], created["client_address"]) == (True, "127.0.0.1")
    assert created["changes"][0]["topic"] == "t"
    (removal,) = lines("RemoveRaftVoter")
    (addition,) = lines("AddRaftVoter")
    assert [(change["change"], change["id"]) for change in removal["changes"] + addition["changes"]] == [
        ("remove_voter", int(follower)),
        ("add_voter", int(follower)),
    ]
    assert created["last_offset"] < removal["offset"] < addition["offset"]
    assert (removal["principal"], removal["client_id"]) == ("User:ANONYMOUS", created["client_id"])
