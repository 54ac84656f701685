"""A controller that logs in by SCRAM follows a quorum, and gets a vote in no way."""

import functools

import attrs
import trio

from quorate.cli.terminal.command import credentials_from
from quorate.cluster.node_client import API_VERSIONS, RequestOptions, call_node
from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.controller.mixed import peer_watch
from quorate.controller.mixed.scram_restriction import SCRAM_RESTRICTION
from quorate.network.addresses import Address
from quorate.network.security import jaas
from tests.controller.recorded_kafka import CLUSTER_ID
from tests.procedures.mixed_quorum.described_kafka import json_beside, run_beside
from tests.rigs.commands import quorate_async
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

PLAIN = f'{jaas.PLAIN} required username="node" password="a" user_node="a";'
SCRAM = "SCRAM-SHA-256"
FORMAT = ("storage", "format", "--cluster-id", CLUSTER_ID)


def controller_file(folder, node_id, port, leaders_port, mechanism, more=""):
    path = folder / f"{node_id}.properties"
    path.write_text(f"""
process.roles=controller
node.id={node_id}
listeners=C://127.0.0.1:{port}
controller.listener.names=C
listener.security.protocol.map=C:SASL_PLAINTEXT
controller.quorum.bootstrap.servers=127.0.0.1:{leaders_port}
metadata.log.dir={folder}/{node_id}
quorate.free.space.floor.bytes=0
sasl.enabled.mechanisms=PLAIN,{SCRAM}
sasl.mechanism.controller.protocol={mechanism}
listener.name.c.plain.sasl.jaas.config={PLAIN}
listener.name.c.scram-sha-256.sasl.jaas.config={jaas.SCRAM} required username="standby" password="b";
{more}
""")
    return path


async def test_a_standby_follows_by_scram_and_is_not_added(run, tmp_path, monkeypatch):
    # The standby may run a release that words the finding differently from the command's.
    monkeypatch.setattr(peer_watch, "SCRAM_RESTRICTION", attrs.evolve(SCRAM_RESTRICTION, what="Reworded."))
    port, own_port, stop = free_port(), free_port(), trio.Event()
    voter = controller_file(tmp_path, 1, port, port, "PLAIN")
    standby = controller_file(tmp_path, 2, own_port, port, SCRAM)
    client = tmp_path / "client.properties"
    client.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN}")
    reach = ("--bootstrap", f"127.0.0.1:{port}", "--command-config", client)
    await run_beside(run, *FORMAT, voter, "--standalone", "--add-scram", f"{SCRAM}=[name=standby,password=b]")
    await run_beside(run, *FORMAT, standby, "--no-initial-controllers")

    async def is_refused():
        """The standby reports its findings once it has replayed the log."""
        ran = await run_beside(run, "quorum", "add-controller", 2, *reach)
        assert ran.code != 0
        return "Reworded." in ran.err

    async with trio.open_nursery() as nursery:
        for path in (voter, standby):
            await nursery.start(
                functools.partial(run_controller, ControllerConfig.load(path, {})[0], stop=stop)
            )
        await until(is_refused, within_s=60)
        code, document = await json_beside(run, "quorum", "check-controller", standby, *reach)
        options = RequestOptions(timeout_ms=60_000, security=credentials_from(client))
        versions = await call_node(Address("127.0.0.1", own_port), API_VERSIONS, options)
        stop.set()

    assert (code, document["can_be_standby"], document["can_vote"]) == (0, True, False)
    assert "kraft.version" not in {feature.name for feature in versions.supported_features}


async def test_a_voter_with_scram_is_neither_formatted_nor_started(run, tmp_path):
    port = free_port()
    file_with = functools.partial(controller_file, tmp_path, 1, port, port)

    formatted = await run_beside(run, *FORMAT, file_with(SCRAM), "--standalone")
    await run_beside(run, *FORMAT, file_with("PLAIN"), "--standalone")
    started = await quorate_async("controller", "start", file_with(SCRAM))
    joining = file_with(SCRAM, "controller.quorum.auto.join.enable=true")
    checked = await run_beside(run, "quorum", "check-controller", joining)

    assert (formatted.code, started.code, checked.code) == (1, 1, 10)
    for text in (formatted.err, started.err, checked.out):
        assert "before it is in the quorum" in text
        assert "Traceback" not in text
