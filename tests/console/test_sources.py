import pathlib
import random

import pytest
import trio

from quorate.admin.client.session import Session
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.console.site import console_site
from quorate.console.sources import LiveSource, StoredSource, stored_sources
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles
from quorate.metadata.records.features import DEFAULT_METADATA_VERSION, format_records
from quorate.network.cluster_client import open_client
from quorate.network.connection import Plaintext
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.controller.bootstrap.controllers import controllers
from tests.controller.recorded_kafka import CLUSTER_ID
from tests.disks.directories import BATCHES, Disk, topic
from tests.rigs.commands import quorate


async def test_a_log_is_shown_up_to_a_record_that_cannot_be_replayed(tmp_path):
    disk = Disk(tmp_path / "node", batches=(*BATCHES, (topic("a"),), (topic("later"),)))
    source = StoredSource(disk.path, 1 << 20)
    await source.run()

    assert not source.status()["loading"]
    assert source.status()["error"]["what"] == "The log cannot be read beyond offset 5."
    assert source.history.window().steps[-1].state.image.topics.names() == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("given", "opened"),
    [
        ("dev", ["controller-2", "controller-10", "broker-101"]),
        ("dev/controller-2", ["controller-2"]),
        ("dev/broker-101 other", ["broker-101", "node"]),
    ],
)
def test_a_directory_of_nodes_opens_its_nodes(tmp_path, given, opened):
    for name in ("dev/broker-101", "dev/controller-10", "dev/controller-2", "other/node"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        Disk(tmp_path / name)
    (tmp_path / "dev" / "security").mkdir()
    (tmp_path / "dev" / "controller-2.log").write_text("a node's own log")

    sources = stored_sources([tmp_path / name for name in given.split()], 1 << 20)

    assert [pathlib.Path(source.name).name for source in sources] == opened


def test_a_directory_with_too_many_nodes_is_refused_with_their_names(tmp_path):
    for number in range(17):
        (tmp_path / f"n{number}").mkdir()
        (tmp_path / f"n{number}" / f"{0:020}.log").touch()

    with pytest.raises(Refused) as refused:
        stored_sources([tmp_path], 1 << 20)

    assert "n8, n9 and 7 more" in refused.value.text()


@pytest.mark.slow
async def test_the_console_follows_a_static_quorum(tmp_path):
    ids = (1, 2, 3)
    async with controllers(tmp_path, settings={"quorate.bootstrap.cluster.id": CLUSTER_ID}) as cluster:
        for id in ids:
            node = {
                "directory": cluster.directory(id),
                "node_id": id,
                "is_controller": True,
                "listener": "CONTROLLER",
            }
            records = format_records(DEFAULT_METADATA_VERSION)
            plan = FormatPlan(
                cluster_id=CLUSTER_ID, quorum=Quorum.NONE, static_voters=ids, first_records=records, **node
            )
            format_directory(plan, random.Random(id))
            QuorumStateFile(RealFiles(), plan.directory).write(ElectionState(1, was_voter=True))
        cluster.start(*ids)
        servers = (cluster.addresses[2],)
        async with open_client(servers) as client, trio.open_nursery() as nursery:
            options = {"timeout_ms": 60_000, "client_id": "test", "security": Plaintext()}
            session = Session(servers=servers, client=client, reporter=Printer(OutputFormat.JSON), **options)
            source = LiveSource(session, 1 << 20)
            nursery.start_soon(source.run)
            with trio.fail_after(90):
                while source.loading or not source.samples or source.status()["quorum"]["problems"]:
                    await source.wait_for_change()
            reads = console_site([source], None).reads
            views = {name: await read({"view": "features", "broker": "1"}) for name, read in reads.items()}
            nursery.cancel_scope.cancel()

    assert views["status"]["error"] is None
    assert (views["quorum"]["voters"], views["quorum"]["kraft_version"]) == (ids, 0)
    assert {node["id"]: node["address"] for node in views["status"]["quorum"]["nodes"]} == {
        id: str(cluster.addresses[id]) for id in ids
    }


def test_log_dump_names_the_nodes_in_a_directory_of_nodes(tmp_path):
    Disk(tmp_path / "controller-1")

    assert "it contains some: controller-1" in quorate("log", "dump", str(tmp_path)).err
