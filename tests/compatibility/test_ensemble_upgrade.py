"""An ensemble's upgrade from the previous release and its rollback, by docs/upgrading.md. It needs the git history."""

import contextlib
import pathlib
import random
from collections.abc import Callable, Iterator, Mapping

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss, NodeExistsError

from quorate import __version__
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.compatibility.releases import PREVIOUS
from tests.e2e.conftest import needs
from tests.e2e.ensemble_clients.members import Members
from tests.e2e.ensemble_clients.writer import Writer
from tests.e2e.maintenance.runbook import quorum_ports, run_ensemble_loop
from tests.e2e.maintenance.upgrade import Host, running_release
from tests.ensemble.storage.artefacts import client, served_by
from tests.rigs import zookeeper_servers
from tests.rigs.zookeeper_servers import WITHIN_S, Server

pytestmark = [pytest.mark.e2e, pytest.mark.full]

MIB = 1024 * 1024
KEYS = {
    "jute.maxbuffer": 11 * MIB,
    "quorate.snapshot.after.bytes": MIB,
    "quorate.segment.bytes": MIB,
    "quorate.retention.bytes": 0,
}


class Upgrading(Members):
    def __init__(self, members: list[Server], host: Host, metrics_ports: list[int]) -> None:
        super().__init__(members)
        self.host, self._metrics_ports = host, metrics_ports
        self._configs = [member.log.with_name("zoo.cfg") for member in members]
        self._bootstrap = quorum_ports(self._configs[0])
        host.schedule_backups(self._bootstrap, self._configs[0].with_name("data"))
        self._check_release(PREVIOUS)

    def change_to(self, release: str, after_restart: Callable[[], None]) -> None:
        """The leader comes last, so that it leads two members of the other release."""

        def restart(member_id: int) -> None:
            member = self.all[member_id - 1]
            member.stop()
            member.command = self.host.node_command(self._configs[member_id - 1])
            member.start()
            member.wait_until_serving()
            after_restart()

        self.host.prepare(release, self._configs)
        leader = self.leader()
        order = sorted((1, 2, 3), key=lambda member_id: self.all[member_id - 1] is leader)
        launcher = self.host.launcher(__version__)
        run_ensemble_loop(leader.log.parent, launcher, self._bootstrap, restart, order)
        self._check_release(release)

    def _check_release(self, release: str) -> None:
        assert set(map(running_release, self._metrics_ports)) == {release}
        self.host.run_scheduled_backup(release)


@pytest.fixture
def members(tmp_path: pathlib.Path) -> Iterator[Upgrading]:
    needs("git")
    host = Host(tmp_path / "host", "zookeeper")

    def command(config: pathlib.Path, _properties: Mapping[str, object]) -> list[str]:
        return host.node_command(config)

    def settings(member_id: int) -> dict[str, object]:
        port = metrics_ports[member_id - 1]
        return KEYS | {"metricsProvider.httpHost": LOOPBACK, "metricsProvider.httpPort": port}

    with HeldPorts() as ports:
        metrics_ports = [ports.reserve(random.Random()) for _ in range(3)]
        with zookeeper_servers.ensemble(tmp_path, command, settings) as started:
            yield Upgrading(started, host, metrics_ports)


@contextlib.contextmanager
def session(members: Members, states: list[str]) -> Iterator[KazooClient]:
    zk = KazooClient(members.hosts, timeout=30, connection_retry={"max_tries": -1, "max_delay": 0.5})
    zk.start(WITHIN_S)
    zk.add_listener(states.append)
    try:
        yield zk
    finally:
        zk.remove_listener(states.append)
        zk.stop()
        zk.close()


def test_upgrade_and_way_back_lose_no_write_and_no_lock(members: Upgrading) -> None:
    states: list[str] = []
    with (
        session(members, states) as holder,
        session(members, states) as rival,
        session(members, states) as zk,
    ):
        held, wanted = holder.Lock("/lock"), rival.Lock("/lock")
        assert held.acquire(timeout=WITHIN_S)
        (token,) = holder.get_children("/lock")
        zk.create("/large")

        def write(number: int) -> None:
            try:
                zk.create(f"/write-{number}", b"%d" % number)
            except NodeExistsError:
                pass  # the attempt before lost only its response
            except ConnectionLoss as error:
                raise OSError from error

        def check_writes_and_lock() -> None:
            writer.wait_for_more()
            assert zk.retry(zk.set, "/large", bytes(8 * MIB)).dataLength == 8 * MIB
            assert not rival.retry(wanted.acquire, blocking=False)
            assert holder.retry(holder.exists, f"/lock/{token}").ephemeralOwner == holder.client_id[0]

        with Writer(write) as writer:
            for release in (__version__, PREVIOUS, __version__):
                members.change_to(release, check_writes_and_lock)

        assert KazooState.LOST not in states
        held.release()
        assert wanted.acquire(timeout=WITHIN_S)
        trees = []
        for member in members.all:
            with client(member.port) as reader:
                trees.append(served_by(reader))
    assert trees[0] == trees[1] == trees[2]
    assert all(trees[0][f"/write-{one}"][0] == (b"%d" % one).hex() for one in range(writer.acknowledged))
    members.host.check_backups(7)
    print(f"{writer.acknowledged} writes")  # noqa: T201
