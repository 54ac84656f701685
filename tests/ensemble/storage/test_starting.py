"""Members that start on converted and imported directories, as a client sees them."""

import contextlib
import json
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.main import Running, running_member, running_server
from quorate.ensemble.settings import MemberSettings, Server
from quorate.ensemble.storage.conversion import PRE_CONVERSION_DIR, prepare_directory
from quorate.ensemble.storage.old_journal import FENCE
from quorate.metadata.ids import NodeId
from quorate.network.addresses import Address
from quorate.network.ports import HeldPorts
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.transactions import Created, Transaction
from tests.cli.command import check_golden
from tests.cli.commands.documented_json import EXAMPLES
from tests.cli.commands.zookeeper.server_process import server
from tests.e2e.releases import release  # noqa: F401
from tests.ensemble.storage import artefacts
from tests.ensemble.storage.artefacts import Picture, client, of_clients, served_by
from tests.ensemble.storage.building import journal
from tests.rigs.commands import quorate
from tests.rigs.json_examples import members


def check_serves(port: int, tree: Picture) -> None:
    with client(port) as zk:
        assert of_clients(served_by(zk)) == of_clients(tree)
        path = zk.create("/late/queue/n-", sequence=True)
        assert path == "/late/queue/n-0000000004"
        assert zk.exists(path).czxid >> 32 > max(stat[0] for _, stat, _ in tree.values()) >> 32


def check_resumes(port: int, served: dict[str, Any]) -> None:
    session = (served["session"][0], bytes.fromhex(served["session"][1]))
    with client(port, client_id=session) as zk:
        assert zk.client_id == session
        zk.set("/late/held", b"still mine")
    with client(port) as zk:
        assert not zk.exists("/late/held")


@pytest.mark.parametrize("name", artefacts.RELEASES)
async def test_a_released_directory_is_served_with_its_stats_acls_and_sessions(
    name: str, tmp_path: Path
) -> None:
    served = artefacts.unpack(name, tmp_path)
    async with running_server(tmp_path / "data") as running:
        assert "converted" in running.notes[0]
    async with running_server(tmp_path / "data") as running:
        await trio.to_thread.run_sync(check_serves, running.address.port, served["tree"])
        await trio.to_thread.run_sync(check_resumes, running.address.port, served)


@pytest.mark.full
@pytest.mark.e2e
@pytest.mark.parametrize("release", ["7ec3180"], indirect=True)
def test_the_first_release_with_ensembles_serves_a_converted_directory(
    release: Path,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    served, data = artefacts.unpack("2c718cc", tmp_path), tmp_path / "data"
    prepare_directory(MemberConfig(directory=data))
    monkeypatch.setenv("PYTHONPATH", str(release))

    with server(data) as ready, client(int(ready["address"].rpartition(":")[2])) as zk:
        assert served_by(zk) == served["tree"]


@pytest.mark.full
@pytest.mark.e2e
@pytest.mark.parametrize("release", ["2c718cc"], indirect=True)
def test_the_last_release_with_a_journal_refuses_a_converted_directory_and_serves_the_kept_one(
    release: Path,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    served, data = artefacts.unpack("2c718cc", tmp_path), tmp_path / "data"
    prepare_directory(MemberConfig(directory=data))
    monkeypatch.setenv("PYTHONPATH", str(release))
    ran = quorate("zookeeper", "start", "--directory", str(data), "--listen", "127.0.0.1:0")

    assert (ran.code, FENCE in ran.err) == (1, True), ran
    with server(data / PRE_CONVERSION_DIR) as ready, client(int(ready["address"].rpartition(":")[2])) as zk:
        assert served_by(zk) == served["tree"]
    assert not (data / PRE_CONVERSION_DIR / FENCE).exists()


@contextlib.contextmanager
def three_members(root: Path) -> Iterator[list[MemberConfig]]:
    """Member 2 has `root`/data. The lowest id would found an empty ensemble."""
    with HeldPorts() as ports:
        servers = {
            NodeId(one): Server(host="127.0.0.1", port=ports.reserve(random.Random()), election_port=1)
            for one in (1, 2, 3)
        }
        yield [
            MemberConfig(
                directory=root / ("data" if one == 2 else f"empty-{one}"),
                member_id=one,
                settings=MemberSettings(servers=servers),
                client_address=Address("127.0.0.1", 0),
            )
            for one in servers
        ]


@pytest.mark.slow
async def test_empty_members_join_a_converted_one_and_fetch_its_tree(tmp_path: Path) -> None:
    served, serving = artefacts.unpack("2c718cc", tmp_path), list[Running]()
    (newest,) = (tmp_path / "data").glob("journal.*")
    zxid = max(max(stat[0], stat[1], stat[10]) for _, stat, _ in served["tree"].values())
    largest = Created("/zookeeper/large", bytes(MAX_REQUEST_BYTES), OPEN, 0)
    newest.with_name(f"journal.{zxid:016x}").write_bytes(journal([Transaction(zxid + 1, 5, 0, (largest,))]))

    async def run(config: MemberConfig) -> None:
        async with running_member(config) as running:
            await running.wait_until_serving()
            serving.append(running)
            await trio.sleep_forever()

    def check(port: int) -> None:
        with client(port) as zk:
            assert zk.get(largest.path)[0] == largest.data
            zk.delete(largest.path)
        check_serves(port, served["tree"])

    with three_members(tmp_path) as configs, trio.fail_after(120):
        async with trio.open_nursery() as nursery:
            for config in configs:
                nursery.start_soon(run, config)
            while len(serving) < len(configs):  # noqa: ASYNC110
                await trio.sleep(0.01)
            joined = next(one for one in serving if one.node.id != 2)
            await trio.to_thread.run_sync(check, joined.address.port)
            assert len(joined.node.voters.last) == 3
            nursery.cancel_scope.cancel()


def apaches_files(root: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in root.glob("*/version-2/*")}


@pytest.mark.slow
@pytest.mark.e2e
def test_apaches_directory_stops_the_start_until_it_is_imported(tmp_path: Path) -> None:
    served, zoo_cfg = artefacts.unpack("3.8.4-gz", tmp_path), tmp_path / "zoo.cfg"
    with HeldPorts() as ports:
        address = f"clientPortAddress=127.0.0.1\nclientPort={ports.reserve(random.Random())}\n"
        zoo_cfg.write_text(f"dataDir={tmp_path}/data\ndataLogDir={tmp_path}/logs\n{address}")
        before = apaches_files(tmp_path)
        runs = [quorate("zookeeper", word, str(zoo_cfg)) for word in ("start", "import", "import")]
    text = "".join(f"exit code {ran.code}\n{ran.out}{ran.err}" for ran in runs)
    check_golden("zookeeper-import", text, {str(tmp_path): "DIR"})

    with server(tmp_path / "logs") as ready:
        check_serves(int(ready["address"].rpartition(":")[2]), served["tree"])
    assert apaches_files(tmp_path) == before


@pytest.mark.slow
@pytest.mark.e2e
@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=() if "ensemble" in name else pytest.mark.full) for name in artefacts.APACHE],
)
async def test_an_imported_directory_is_served_and_its_sessions_are_expired(
    name: str, tmp_path: Path
) -> None:
    served = artefacts.unpack(name, tmp_path)
    logs = artefacts.logs_in(tmp_path)
    places = ("--directory", tmp_path / "new", "--from", tmp_path / "data", "--logs-from", logs)
    ran = quorate("zookeeper", "import", *map(str, places), "--output", "json")

    assert members(json.loads(ran.out)) == members(json.loads(EXAMPLES["zookeeper import"])), ran

    def resume(port: int) -> int:
        with client(port, client_id=(served["session"][0], bytes.fromhex(served["session"][1]))) as zk:
            return zk.client_id[0]

    async with running_server(tmp_path / "new") as running:
        await trio.to_thread.run_sync(check_serves, running.address.port, served["tree"])
        assert await trio.to_thread.run_sync(resume, running.address.port) != served["session"][0]
