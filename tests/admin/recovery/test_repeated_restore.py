"""A voter whose lost directory is created again with the same id does not elect a leader that lacks a commit."""

import json
import shutil

import pytest

from quorate.metadata.ids import uuid_to_text
from quorate.testing import cluster as local_cluster
from tests.paper.rig import KEYS
from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

WITH_ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


@pytest.mark.parametrize("command", ["restore", "format"])
def test_a_write_survives_when_a_stopped_quorums_voter_is_created_again(tmp_path, command):
    with local_cluster(controllers=3, brokers=0, controller_config=WITH_ACLS) as cluster:
        files = {node_id: cluster._node(node_id).files for node_id in (1, 2, 3)}
        bootstrap = ("--bootstrap", ",".join(str(node.address) for node in files.values()))
        voters = [
            f"{node.id}@{node.address}:{uuid_to_text(KEYS[node.id].directory_id)}" for node in files.values()
        ]
        backup = tmp_path / "backup"
        source = [backup] if command == "restore" else ["--cluster-id", uuid_to_text(KEYS[5].directory_id)]

        def create(node_id):
            shutil.rmtree(files[node_id].data)
            initial = ("--initial-controllers", ",".join(voters))
            call_main("storage", command, *source, files[node_id].config, *initial).checked()

        def state(node_id):
            return json.loads((files[node_id].data / "quorum-state").read_text())

        call_main("snapshot", "save", backup, *bootstrap).checked()
        for step in (cluster.kill, create, cluster.start):
            for node_id in files:
                step(node_id)
        wait_until(
            lambda: len(state(2).get("participants", "").split(",")) == 3, "controller 2 misses a participant"
        )
        cluster.kill(2)
        cluster.wait_until_ready()
        acl = ("--topic", "acknowledged", "--allow-principal", "User:a", "--operation", "read")
        call_main("acls", "add", *acl, *bootstrap).checked()
        cluster.kill(1)
        cluster.kill(3)

        create(3)
        for node_id in (2, 3):
            cluster._call(cluster._node(node_id).start)
        wait_until(lambda: "hasLostLog" in state(3) or state(3)["votedId"] == 2, "no election")
        cluster.start(1)

        assert "acknowledged" in call_main("acls", "list", *bootstrap).checked().out
        wait_until(lambda: "hasLostLog" not in state(3), "controller 3 does not catch up")
        cluster.kill_leader()
        cluster.wait_until_ready()
