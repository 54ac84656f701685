"""Real controllers in the test's event loop, which start with empty directories and bootstrap voters."""

import contextlib
import shutil
from collections import defaultdict

import structlog.testing
import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.metadata.files import RealFiles
from quorate.network.addresses import Address
from quorate.network.background import background_tasks
from quorate.network.cluster_client import open_client
from quorate.raft.log.identity import read_meta
from quorate.server.config.settings import RawSettings
from quorate.server.node_certificates import NodeCertificates
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.rigs.ports import free_port
from tests.rigs.waiting import until

TIMEOUT_MS = 60_000


class Controllers:
    def __init__(self, root, nursery, logs, voters, settings):
        self.addresses = defaultdict(lambda: Address("127.0.0.1", free_port()))
        self.logs = logs
        self._root, self._nursery, self._voters, self._settings = root, nursery, voters, settings
        self._running = {}

    def directory(self, node_id):
        return self._root / f"controller-{node_id}"

    def config(self, node_id, settings=None):
        defaults = {
            "process.roles": "controller",
            "node.id": str(node_id),
            "metadata.log.dir": str(self.directory(node_id)),
            "listeners": f"CONTROLLER://{self.addresses[node_id]}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT",
            "controller.quorum.bootstrap.servers": ",".join(str(self.addresses[n]) for n in self._voters),
            "quorate.bootstrap.voters": ",".join(f"{n}@{self.addresses[n]}" for n in self._voters),
            # All TLS handshakes share one event loop, which may be slow on a busy machine.
            "controller.quorum.request.timeout.ms": "20000",
            "controller.quorum.fetch.timeout.ms": "20000",
            "quorate.free.space.floor.bytes": "0",
        }
        return ControllerConfig.from_raw(
            RawSettings.of(defaults | self._settings | (settings or {})), "machine"
        )[0]

    def start(self, *node_ids, settings=None):
        async def run(config, stop, stopped):
            await run_controller(config, stop=stop)
            stopped.set()

        for node_id in node_ids:
            self._running[node_id] = trio.Event(), trio.Event()
            self._nursery.start_soon(run, self.config(node_id, settings), *self._running[node_id])

    async def stop(self, node_id):
        stop, stopped = self._running.pop(node_id)
        stop.set()
        await until(stopped.is_set)
        self.logs[:] = [entry for entry in self.logs if entry.get("node") != node_id]

    def wipe(self, node_id):
        shutil.rmtree(self.directory(node_id))

    def is_formatted(self, node_id):
        return (self.directory(node_id) / "meta.properties").exists()

    def meta(self, node_id):
        return read_meta(RealFiles(), self.directory(node_id))

    async def logged(self, node_id, text):
        def messages():
            return "\n".join(entry["event"] for entry in self.logs if entry.get("node") == node_id)

        await until(lambda: text in messages(), messages, every_s=0.02)

    def client(self, node_id, settings=None):
        login = NodeCertificates(self.config(node_id, settings)).client_security()
        return open_client([self.addresses[node_id]], client_id="test", security=login)

    async def call(self, node_id, request, settings=None):
        async with self.client(node_id, settings) as client:
            return await client.call_at(self.addresses[node_id], request, TIMEOUT_MS)

    async def voters(self, node_id=1):
        """Waits for an active controller, and returns the directory ids of its voters."""
        async with self.client(node_id) as client:
            response = await client.call_controller(DESCRIBE_QUORUM, TIMEOUT_MS)
        voters = response.topics[0].partitions[0].current_voters
        return {voter.replica_id: voter.replica_directory_id for voter in voters}

    def directory_ids(self):
        return {node_id: self.meta(node_id).directory_id for node_id in self._voters}

    async def until_listening(self, *node_ids):
        for node_id in node_ids:
            await self.logged(node_id, "listening")


@contextlib.asynccontextmanager
async def controllers(root, voters=(1, 2, 3), settings=None):
    with structlog.testing.capture_logs() as logs:
        async with background_tasks() as nursery:
            yield Controllers(root, nursery, logs, voters, settings or {})
