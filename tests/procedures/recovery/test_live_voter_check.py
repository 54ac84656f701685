"""`storage restore` refuses the address of a voter while the other voters are running."""

import shutil
import socketserver
import threading

import pytest

from quorate.cli.entry import main
from quorate.metadata.ids import uuid_to_text
from quorate.testing import cluster as local_cluster
from tests.ensemble.cluster import members
from tests.paper.rig import KEYS
from tests.rigs.commands import quorate_async
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_requests import create

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_restore_refuses_a_controllers_address_until_the_other_voters_are_stopped(tmp_path, capsys):
    backup, data = str(tmp_path / "backup"), tmp_path / "restored"

    def restore(address, servers, *options):
        shutil.rmtree(data, ignore_errors=True)
        config = tmp_path / "controller.properties"
        config.write_text(
            f"process.roles=controller\nnode.id=3\ncontroller.listener.names=CONTROLLER\nmetadata.log.dir={data}\n"
            f"listeners=CONTROLLER://{address}\ncontroller.quorum.bootstrap.servers={servers}\n"
        )
        code = main(["storage", "restore", backup, str(config), *options])
        assert data.exists() is (code == 0)
        assert ("--ignore-live-voters" in capsys.readouterr().err) is (code != 0)
        return code

    with local_cluster(controllers=3, brokers=0) as cluster:
        first, second, lost = (cluster._node(node_id).files for node_id in (1, 2, 3))
        servers = f"{first.address},{second.address},{lost.address}"
        assert main(["snapshot", "save", backup, "--bootstrap", servers]) == 0
        cluster.kill(3)

        assert restore(lost.address, servers) == 1
        assert restore(lost.address, servers, "--dry-run") == 1
        assert restore(lost.address, lost.address) == 1
        assert restore(f"localhost:{lost.port}", servers) == 1
        assert restore(lost.address, servers, "--ignore-live-voters") == 0
        assert restore(f"127.0.0.1:{free_port()}", servers) == 0

        cluster.kill(2)
        assert restore(lost.address, servers) == 1
        cluster.kill(1)
        assert restore(lost.address, servers) == 0

        # A listener that requires other credentials hangs up like this one.
        with socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            assert restore(lost.address, f"127.0.0.1:{server.server_address[1]}") == 1
            server.shutdown()

        voters = [
            f"{node.id}@{node.address}:{uuid_to_text(KEYS[node.id].directory_id)}" for node in (first, lost)
        ]
        together = ("--initial-controllers", ",".join(voters))
        shutil.rmtree(first.data)
        assert main(["storage", "restore", backup, str(first.config), *together]) == 0
        cluster._call(cluster._node(1).start)
        wait_until(lambda: restore(lost.address, servers) == 1, "controller 1 does not respond")
        assert restore(lost.address, servers, *together) == 0


async def test_restore_refuses_a_members_address_while_other_members_run(tmp_path):
    async with members(tmp_path) as ensemble:
        lines, backup = {**ensemble.lines([1, 2, 3]), "quorate.fetch.timeout.ms": 10_000}, tmp_path / "backup"
        await ensemble.start_all(lines, 1, 2, 3)
        await (await ensemble.client(3)).do(create("/old"))
        await ensemble.kill(3)
        (await quorate_async("snapshot", "save", backup, "--directory", ensemble.directory(3))).checked()
        shutil.rmtree(ensemble.directory(3))
        command = ("storage", "restore", backup, ensemble.write(3, lines))

        refused = await quorate_async(*command)
        forced = await quorate_async(*command, "--ignore-live-voters")

    assert (refused.code, forced.code) == (1, 0)
    assert f"member 1 at {ensemble.address(1)} responds" in refused.err
