"""The offline migration's `convert`, which converts the metadata, and `prepare`, which converts a broker's disks."""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import trio

from quorate.disks.kafka_disks.inventory import write_inventory
from quorate.ensemble import child
from quorate.metadata.clock import wall_ms
from quorate.procedures.offline_migration.formats import BACKUP_FILE, MANIFEST_FILE, write_manifest
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.paths import CONTROLLER
from quorate.zookeeper.tree_loading import load_tree
from tests.machine.commands import jobs
from tests.machine.commands.cases import Case, State, files_in
from tests.procedures.offline_migration import stopped
from tests.procedures.offline_migration.populated_host import populated
from tests.rigs.ports import free_port

_COMMAND = "offline migration"


class Convert(Case):
    """The host and the guest each run a ZooKeeper server, on copies of one directory."""

    command = _COMMAND

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._port, self._claim = free_port(), b""
        self._zookeeper = ConnectSettings(hosts=f"127.0.0.1:{self._port}")
        data_dir, zoo_cfg = root.with_name("zookeeper"), root.with_name("zoo.cfg")
        zoo_cfg.write_text(f"dataDir={data_dir}\nclientPortAddress=127.0.0.1\nclientPort={self._port}\n")
        self.resources.enter_context(child.member(zoo_cfg, log=root.with_name("zookeeper.log")))
        trio.run(self._load_tree)
        shutil.copytree(data_dir, root / "zookeeper")  # the server is idle
        inventories = {id: root / f"{id}.json" for id in (1, 2)}
        for id, file in inventories.items():
            log_dir = stopped.directory(stopped.ORDERS, path=f"/data-{id}")
            write_inventory(file, stopped.broker(id, taken_at_ms=wall_ms(), directories=(log_dir,)))
        self.directory = root / "move"
        self.args = (
            *("migrate", "offline", "convert", *inventories.values(), "--zookeeper", self._zookeeper.hosts),
            *("--to=4.4", f"--controllers=100@127.0.0.1:{free_port()}", "--out", self.directory),
        )

    async def _load_tree(self) -> None:
        async with connected(self._zookeeper) as session:
            await load_tree(session, stopped.tree())

    async def _read_claim(self) -> bytes | None:
        async with connected(self._zookeeper) as session:
            (node,) = await session.get_many([CONTROLLER])
        return None if node is None else node.data

    async def _set_claim(self, is_claimed: bool) -> None:
        claim = await self._read_claim()
        self._claim = self._claim or claim  # that of the rehearsal
        async with connected(self._zookeeper) as session:
            if claim is not None:
                await session.delete(CONTROLLER)
            if is_claimed:
                await session.create(CONTROLLER, self._claim)

    def job(self) -> tuple[Callable[..., None], *tuple[object, ...]]:
        return jobs.run_with_zookeeper, *super().job()[1:], self._port

    def load(self, files: Path, reports: Sequence[str] = ()) -> None:
        super().load(files, reports)
        trio.run(self._set_claim, jobs.CLAIMING in reports)

    def state(self) -> State:
        files = files_in(self.directory)
        usable = {name: files[name] for name in files.keys() & self.finished_files.keys()}
        assert usable.items() <= self.finished_files.items()
        if trio.run(self._read_claim) is None:
            assert not usable, "the later steps could begin while the old cluster can still start"
            return State.OLD
        for name in (MANIFEST_FILE, BACKUP_FILE):  # `revert` needs the manifest to release the claim
            assert files.get(name, files.get(f"{name}.pending")) == self.finished_files[name]
        assert BACKUP_FILE in usable or not usable
        return State.NEW if usable == self.finished_files else State.UNFINISHED


class Prepare(Case):
    """A broker has two log directories. In ZooKeeper mode, Kafka starts only if each meta.properties has version 0."""

    command = _COMMAND

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.directory = root / "host"
        self._host = populated(self.directory)
        self._old_files = files_in(self.directory)
        write_manifest(root / MANIFEST_FILE, self._host.manifest(strays=["doomed-0"]))
        self.args = ("migrate", "offline", "prepare", self._host.config, "--manifest", root / MANIFEST_FILE)

    def state(self) -> State:
        files = files_in(self.directory)
        identities = [(log_dir / "meta.properties").read_text() for log_dir in self._host.dirs]
        if self._host.new_config.exists():
            assert files == self.finished_files
            state = State.NEW
        elif all("version=0" in identity.splitlines() for identity in identities):
            assert files.items() >= self._old_files.items()
            state = State.OLD
        else:
            state = State.UNFINISHED
        self._host.revert()
        assert files_in(self.directory) == self._old_files, "`revert` has not restored the old state"
        return state
