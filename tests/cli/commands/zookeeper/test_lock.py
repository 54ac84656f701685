"""`quorate zookeeper lock` with a real server, real commands and real signals."""

import os
import signal
import threading

import pytest

from quorate.testing import ensemble
from tests.cli.commands.zookeeper.locking import locking, until_queued, words
from tests.rigs.commands import quorate
from tests.testing.kazoo_client import WITHIN_S, client_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

STUBBORN = "trap 'echo TERM' TERM; (trap '' TERM; echo $PPID; exec sleep 600) & while :; do wait; done"
"""It and its child survive SIGTERM. It prints the pid of its parent."""


def test_lock_gives_the_czxid_excludes_kazoo_and_returns_the_exit_code(server, client, path):
    script = "echo $QUORATE_FENCING_TOKEN $QUORATE_LOCK_ZNODE; read code; exit $code"
    with locking(server, path, script, "--identifier", "first") as process:
        token, znode = process.stdout.readline().split()
        assert int(token) == client.exists(znode).czxid
        assert client.Lock(path).contenders() == ["first"]
        assert not client.Lock(path).acquire(blocking=False)
        assert process.communicate("42\n", WITHIN_S) == ("", "")

    assert process.returncode == 42
    assert client.get_children(path) == []


def test_lock_waits_for_kazoos_writers_and_readers_or_gives_up(server, client, path, tmp_path):
    theirs = client.ReadLock(path)
    with client_of(server.hosts, timeout=600) as (first, _):
        first.Lock(path).acquire()
        threading.Thread(target=theirs.acquire).start()
        until_queued(client, path, 2)
        with locking(server, path, f"test -e {tmp_path}/released") as process:
            until_queued(client, path, 3)
            server.expire(first)
            timed_out = quorate(*words(server, path, "--wait", "0", "--", "echo", "ran"))
            (tmp_path / "released").touch()
            theirs.release()
            assert process.wait(WITHIN_S) == 0

    assert (timed_out.code, timed_out.out) == (3, "")
    assert "__rlock__0000000001 holds it" in timed_out.err


def test_a_signal_while_waiting_leaves_the_queue(server, client, path):
    with client.Lock(path), locking(server, path, "echo ran") as process:
        until_queued(client, path, 2)
        process.terminate()
        assert process.communicate(timeout=WITHIN_S) == ("", "")
        assert process.returncode == 128 + signal.SIGTERM
        assert len(client.get_children(path)) == 1


def test_lock_forwards_signals_and_ends_what_the_command_leaves(server, path):
    script = "trap 'echo USR1' USR1; (trap '' USR1 USR2; echo up; exec sleep 600) & while :; do wait; done"
    with locking(server, path, script) as process:
        assert process.stdout.readline() == "up\n"
        process.send_signal(signal.SIGUSR1)
        assert process.stdout.readline() == "USR1\n"
        process.send_signal(signal.SIGUSR2)  # not SIGHUP: under nohup it stays ignored
        process.communicate(timeout=WITHIN_S)

    assert process.returncode == 128 + signal.SIGUSR2


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=lambda one: one.name)
def test_the_command_of_a_killed_or_paused_holder_is_gone_before_the_next_holder(path, fault):
    """It asks for a longer session than the server grants. Only the command's processes have the pipe."""
    with (
        ensemble(members=1, config={"maxSessionTimeout": 9000}) as own,
        client_of(own.hosts) as (client, _),
        locking(own, path, STUBBORN, "--session-timeout", "600") as process,
    ):
        process.stdout.readline()
        process.send_signal(fault)
        with client.Lock(path):
            process.kill()
            process.wait()
            os.set_blocking(process.stdout.fileno(), False)
            assert os.read(process.stdout.fileno(), 100) == b"TERM\n"
            assert os.read(process.stdout.fileno(), 100) == b""


def test_lock_ends_the_command_while_the_ensemble_is_silent(server, path):
    with locking(server, path, STUBBORN, "--session-timeout", "9") as process:
        process.stdout.readline()
        server.pause(1)
        try:
            out, err = process.communicate(timeout=WITHIN_S)
        finally:
            server.resume(1)

    assert (process.returncode, out) == (1, "TERM\n")
    assert "was lost, so the command was ended" in err


def test_lock_ends_the_command_when_its_znode_is_deleted(server, client, path):
    with locking(server, path, "echo $QUORATE_LOCK_ZNODE; sleep 600") as process:
        client.delete(process.stdout.readline().strip())
        _, err = process.communicate(timeout=WITHIN_S)

    assert process.returncode == 1
    assert "is gone" in err


def test_lock_kills_the_command_when_its_guard_is_killed(server, path):
    with locking(server, path, STUBBORN) as process:
        os.kill(int(process.stdout.readline()), signal.SIGKILL)
        _, err = process.communicate(timeout=WITHIN_S)

    assert process.returncode == 1
    assert "The command was killed" in err


def test_the_command_outlasts_a_restart_of_the_server_and_its_first_deadline(tmp_path):
    with ensemble(members=1, config={"maxSessionTimeout": 60_000}) as own:
        with locking(own, "/a", "echo up; read line", "--session-timeout", "60") as process:
            process.stdout.readline()
            own.kill(1)
            own.start(1)
            assert process.communicate("\n", WITHIN_S) == ("", "")
        with client_of(own.hosts) as (client, _):
            assert (process.returncode, client.get_children("/a")) == (0, [])
        assert quorate(*words(own, "/a", "--session-timeout", "5", "--", "sleep", "4")).code == 0


@pytest.mark.parametrize(
    ("rest", "code", "text"),
    [
        (["/a", "--", "no-such-program"], 127, "Cannot run no-such-program: No such file"),
        (["/a", "--", os.devnull], 126, "Permission denied"),
        (["/a", "--", ""], 2, "the value is empty"),
        (["/a", "sh", "-c", "true"], 2, "put -- first: `quorate zookeeper lock --zookeeper "),
        (["/a", "echo", "-y"], 2, "PATH -- COMMAND"),
        (["/a", "df", "-h"], 2, "PATH -- COMMAND"),
        (["/a", "--conflict-exit-code", "256", "--", "true"], 2, "--conflict-exit-code"),
        (["a", "--", "true"], 2, "must start with /"),
        (["/a", "--wait", "nan", "--", "true"], 2, "--wait"),
        (["/a"], 2, "Missing argument"),
    ],
)
def test_lock_explains_bad_input(server, rest, code, text):
    ran = quorate(*words(server, *rest))

    assert (ran.code, ran.out) == (code, "")
    assert text in ran.err
