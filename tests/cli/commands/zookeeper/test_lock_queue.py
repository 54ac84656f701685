"""`quorate zookeeper lock` and the ensemble: silent servers, the order of the queue, a held lock."""

import contextlib
import os
import queue
import select
import signal
import socket
import threading
import types

import pytest

from tests.cli.commands.zookeeper.locking import DEFAULT_SIGNALS, locking, until_queued, words
from tests.cli.commands.zookeeper.server_process import server as server_process
from tests.ensemble.storage.artefacts import client as client_of
from tests.rigs.commands import quorate
from tests.testing.kazoo_client import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_EXISTS_OF_ROOT = b"\0\0\0\x03\0\0\0\x01/\0"
"""The request with which the holder looks for a server that can close its session."""


class Relays:
    """Addresses of one server. A frozen one accepts connections and passes nothing on, like a paused member."""

    def __init__(self, server, count):
        host, _, port = server.hosts.rpartition(":")
        self._server = (host, int(port))
        self._listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
        self.hosts = ",".join(f"127.0.0.1:{one.getsockname()[1]}" for one in self._listeners)
        self.connected = queue.SimpleQueue()
        """The listener of each connection."""
        self.frozen = set()
        self.before = {}
        """Bytes, and what is done once before they are passed on. It gets the listener."""
        self._stop, self._stopped = socket.socketpair()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def close(self):
        self._stop.close()
        self._thread.join()

    def _run(self):
        links = {}
        while self._stopped not in (
            ready := select.select([self._stopped, *self._listeners, *links], [], [])[0]
        ):
            if (one := ready[0]) in self._listeners:
                ends = one.accept()[0], socket.create_connection(self._server)
                links |= {ends[0]: (one, ends[1]), ends[1]: (one, ends[0])}
                self.connected.put(one)
            elif not self._pass_on(one, *links[one]):
                links.pop(other := links.pop(one)[1])
                one.close()
                other.close()
        for one in (self._stopped, *self._listeners, *links):
            one.close()

    def _pass_on(self, source, listener, target):
        with contextlib.suppress(OSError):
            data = source.recv(65536)
            for part in [part for part in list(self.before) if part in data]:
                self.before.pop(part)(listener)
            if listener not in self.frozen:
                target.sendall(data)
            return bool(data)
        return False


@pytest.fixture
def relays(server):
    with contextlib.closing(Relays(server, 2)) as relays:
        yield relays


def test_the_holder_moves_to_another_server_and_keeps_its_command(relays, client, path):
    """kazoo alone would move after the command was ended."""
    with locking(relays, path, "echo up; read line", "--session-timeout", "40") as process:
        process.stdout.readline()
        relays.frozen = {first := relays.connected.get()}

        assert relays.connected.get(timeout=WITHIN_S) is not first
        assert process.communicate("\n") == ("", "")
    assert (process.returncode, client.get_children(path)) == (0, [])


def test_the_lock_is_released_through_another_server(relays, client, path):
    with locking(relays, path, "echo up; read line", "--session-timeout", "40") as process:
        process.stdout.readline()
        relays.frozen = {relays.connected.get()}

        assert process.communicate("\n") == ("", "")
    assert (process.returncode, client.get_children(path)) == (0, [])


def test_sigint_for_the_group_during_the_release_stops_the_calling_script(relays, path):
    """The command has exited, so it cannot have handled the signal."""
    with locking(
        relays, path, "echo up; read line", "--session-timeout=600", before=DEFAULT_SIGNALS
    ) as process:
        process.stdout.readline()
        relays.before[_EXISTS_OF_ROOT] = lambda _: os.killpg(process.pid, signal.SIGINT)
        process.communicate("\n")

    assert process.returncode == -signal.SIGINT


def test_a_contender_moves_to_another_server(relays, path):
    relays.before[b"__lock__"] = relays.frozen.add

    ran = quorate(*words(relays, path, "--wait=0", "--timeout=60", "--session-timeout=40", "echo", "ran"))

    assert (ran.code, ran.out, len(relays.frozen)) == (0, "ran\n", 1)


@pytest.mark.parametrize("number", ["2147483647", "-000000001"])
def test_a_holder_from_before_the_overflow_stays_first(server, client, path, number):
    holder = client.create(f"{path}/other__lock__{number}", ephemeral=True, makepath=True)

    ran = quorate(*words(server, path, "--wait", "0", "--", "echo", "ran"))

    assert (ran.code, ran.out) == (3, "")
    assert f"{holder} holds it" in ran.err


def test_the_command_does_not_run_beside_a_curator_holder(server, client, path):
    holder = client.create(f"{path}/_c_1-lock-", ephemeral=True, sequence=True, makepath=True)

    ran = quorate(*words(server, path, "--wait", "0", "--", "echo", "ran"))

    assert (ran.code, ran.out) == (3, "")
    assert f"{holder} holds it" in ran.err


def test_a_waiting_command_gives_up_if_the_server_comes_back_empty(tmp_path):
    with (
        server_process(tmp_path / "full") as ready,
        client_of(int(ready["address"].rpartition(":")[2])) as holder,
    ):
        for _ in range(50):
            holder.set("/", b"")
        holder.Lock("/job").acquire()
        with locking(types.SimpleNamespace(hosts=ready["address"]), "/job", "echo ran") as waiter:
            until_queued(holder, "/job", 2)
            ready["process"].kill()
            ready["process"].wait()
            holder.stop()
            with server_process(tmp_path / "empty", listen=ready["address"]):
                out, err = waiter.communicate()

    assert (waiter.returncode, out) == (1, "")
    assert "Fencing tokens would go back" in err


@pytest.mark.parametrize("code", [0, 75])
def test_a_held_lock_gives_the_conflict_exit_code(server, client, path, code):
    with client.Lock(path):
        ran = quorate(*words(server, path, "--wait", "0", f"--conflict-exit-code={code}", "echo", "ran"))

    assert (ran.code, ran.out, ran.err) == (code, "", "")


def test_no_server_does_not_give_the_conflict_exit_code(path):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        nobody = types.SimpleNamespace(hosts=f"127.0.0.1:{unused.getsockname()[1]}")
        ran = quorate(*words(nobody, path, "--wait=0", "--timeout=0.2", "--conflict-exit-code=0", "true"))

    assert ran.code == 3
    assert "No ZooKeeper session" in ran.err
