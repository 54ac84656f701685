"""A voter whose lost directory is created again with the same id does not destroy an acknowledged write."""

import json
import shutil

import attrs
import pytest

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import uuid_to_text
from quorate.raft.log.layout import DISCARDED, FLUSHED, unpack_flushed_offset, unpack_high_watermark
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.testing import cluster as local_cluster
from tests.paper.rig import KEYS
from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

WITH_ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


class InitialVoters:
    """Stops the three controllers of a cluster, and creates their directories with `--initial-controllers`."""

    def __init__(self, cluster, command, backup):
        self.cluster = cluster
        self.files = {node_id: cluster._node(node_id).files for node_id in (1, 2, 3)}
        self.bootstrap = ("--bootstrap", ",".join(str(node.address) for node in self.files.values()))
        voters = [
            f"{node.id}@{node.address}:{uuid_to_text(KEYS[node.id].directory_id)}"
            for node in self.files.values()
        ]
        source = [backup] if command == "restore" else ["--cluster-id", uuid_to_text(KEYS[5].directory_id)]
        self._command = ("storage", command, "--initial-controllers", ",".join(voters), *source)
        self.run("snapshot", "save", backup)
        for step in (cluster.kill, self.create):
            for node_id in self.files:
                step(node_id)

    def create(self, node_id):
        shutil.rmtree(self.files[node_id].data)
        call_main(*self._command, self.files[node_id].config).checked()

    def launch(self, *node_ids):
        for node_id in node_ids:
            self.cluster._call(self.cluster._node(node_id).start)

    def state(self, node_id):
        return json.loads((self.files[node_id].data / "quorum-state").read_text())

    def run(self, *arguments):
        return call_main(*arguments, *self.bootstrap).checked().out

    def add_acl(self, topic):
        self.run("acls", "add", "--topic", topic, "--allow-principal", "User:a", "--operation", "read")


@pytest.mark.parametrize("command", ["restore", "format"])
def test_a_write_survives_when_a_stopped_quorums_voter_is_created_again(tmp_path, command):
    with local_cluster(controllers=3, brokers=0, controller_config=WITH_ACLS) as cluster:
        voters = InitialVoters(cluster, command, tmp_path / "backup")
        state = voters.state
        for node_id in voters.files:
            cluster.start(node_id)
        wait_until(
            lambda: len(state(2).get("participants", "").split(",")) == 3, "controller 2 misses a participant"
        )
        cluster.kill(2)
        cluster.wait_until_ready()
        voters.add_acl("acknowledged")
        cluster.kill(1)
        cluster.kill(3)

        voters.create(3)
        voters.launch(2, 3)
        wait_until(lambda: "hasLostLog" in state(3) or state(3)["votedId"] == 2, "no election")
        cluster.start(1)

        assert "acknowledged" in voters.run("acls", "list")
        wait_until(lambda: "hasLostLog" not in state(3), "controller 3 does not catch up")
        cluster.kill_leader()
        cluster.wait_until_ready()


def test_the_last_copy_of_a_write_is_kept_when_the_reused_id_cannot_be_detected(tmp_path):
    with local_cluster(controllers=3, brokers=0, processes=True, controller_config=WITH_ACLS) as cluster:
        voters = InitialVoters(cluster, "format", tmp_path / "backup")
        survivor = voters.files[1]
        mark = survivor.data / FLUSHED
        voters.launch(1, 2)
        cluster.wait_until_ready()
        cluster.kill(2)  # it never hears that controller 3 took part
        cluster.start(3)
        voters.add_acl("acknowledged")
        voters.add_acl("later")
        end = unpack_flushed_offset(mark.read_bytes())
        wait_until(lambda: unpack_high_watermark(mark.read_bytes()) >= end, "the commit is not stored")
        cluster.kill(1)
        cluster.kill(3)
        voters.create(3)
        # Controller 2 skips the epochs of controller 1, whose records then look like a deposed leader's.
        elections = QuorumStateFile(RealFiles(), voters.files[2].data)
        epoch = voters.state(1)["leaderEpoch"] + 1
        elections.write(attrs.evolve(elections.read(), epoch=epoch, leader_id=None, voted=None))
        voters.launch(2, 3)
        cluster.wait_until_ready()
        assert "acknowledged" not in voters.run("acls", "list")

        voters.launch(1)
        wait_until(lambda: "lacks its committed records" in survivor.log.read_text(), "it does not object")
        assert cluster._call(cluster._node(1).wait) == 1
        assert "acknowledged" in call_main("log", "dump", survivor.data).checked().out

        mark.unlink()  # now it does not know that the records were committed
        cluster.start(1)
        wait_until(lambda: "saved a copy" in survivor.log.read_text(), "it saves nothing")
        dumps = [
            call_main("log", "dump", copy).checked().out for copy in (survivor.data / DISCARDED).iterdir()
        ]
        assert "acknowledged" in "".join(dumps)
