"""A rolling upgrade of an ensemble from the previous release, and the rollback. It needs the git history."""

import contextlib
import pathlib
import subprocess
from collections.abc import Iterator, Mapping

import pytest
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss, NodeExistsError

from tests.compatibility.releases import RELEASES, check_out, command_of, member_command
from tests.e2e.conftest import needs
from tests.e2e.ensemble_clients.members import Members
from tests.e2e.ensemble_clients.writer import Writer
from tests.ensemble.storage.artefacts import client, served_by
from tests.rigs import zookeeper_servers
from tests.rigs.commands import quorate
from tests.rigs.waiting import wait_until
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
    def __init__(self, members: list[Server], source: pathlib.Path) -> None:
        super().__init__(members)
        self._source = source

    def restart(self, member: Server, *, is_upgraded: bool) -> None:
        """By the steps of docs/upgrading.md."""
        self._wait_until_healthy(member)
        member.stop()
        config = member.log.with_name("zoo.cfg")
        member.command = (
            zookeeper_servers.quorate(config, {}) if is_upgraded else member_command(self._source, config)
        )
        member.start()
        member.wait_until_serving()
        self._wait_until_healthy(member)

    def _wait_until_healthy(self, member: Server) -> None:
        lines = member.log.with_name("zoo.cfg").read_text().splitlines()
        address = (
            next(one for one in lines if one.startswith("server.1=")).partition("=")[2].rpartition(":")[0]
        )
        wait_until(lambda: quorate("quorum", "status", "--bootstrap", address).code == 0, "it is not healthy")


@pytest.fixture
def members(tmp_path: pathlib.Path) -> Iterator[Upgrading]:
    needs("git")
    source = check_out(RELEASES[-1], tmp_path / "source")
    verbose = ["env", "PYTHONVERBOSE=1", *command_of(source, "zookeeper", "start", "--help")]
    imports = subprocess.run(verbose, capture_output=True, text=True, check=True).stderr
    assert f"{source}/quorate/admin/" in imports, "not the release"

    def command(config: pathlib.Path, _properties: Mapping[str, object]) -> list[str]:
        return member_command(source, config)

    with zookeeper_servers.ensemble(tmp_path, command, lambda _: KEYS) as started:
        yield Upgrading(started, source)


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

        with Writer(write) as writer:
            for is_upgraded in (True, False, True):
                leader = members.leader()
                for member in sorted(members.all, key=lambda one: one is leader):
                    members.restart(member, is_upgraded=is_upgraded)
                    writer.wait_for_more()
                    assert zk.retry(zk.set, "/large", bytes(8 * MIB)).dataLength == 8 * MIB
                    assert not rival.retry(wanted.acquire, blocking=False)
                    assert holder.retry(holder.exists, f"/lock/{token}").ephemeralOwner == holder.client_id[0]

        assert KazooState.LOST not in states
        held.release()
        assert wanted.acquire(timeout=WITHIN_S)
        trees = []
        for member in members.all:
            with client(member.port) as reader:
                trees.append(served_by(reader))
    assert trees[0] == trees[1] == trees[2]
    assert all(trees[0][f"/write-{one}"][0] == (b"%d" % one).hex() for one in range(writer.acknowledged))
