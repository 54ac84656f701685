"""The guard alone, with the test as the lock's holder: no descendant of the command survives it."""

import contextlib
import os
import select
import signal
import socket
import sys
import uuid

import pytest

from quorate.cli.commands.zookeeper import guard
from quorate.metadata import system
from tests.cli.commands.zookeeper.locking import has_no_writer, started
from tests.platforms.environments import AS_MACOS
from tests.rigs.commands import environment
from tests.testing.kazoo_client import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

STUBBORN = "sh -c 'trap \"\" TERM; echo up; exec sleep 100'"
ESCAPES = {
    "group": f"timeout 100 {STUBBORN} &",
    "session": f"setsid {STUBBORN} &",
    "daemon": f"(setsid {STUBBORN} &);",
    "stopped": "(setsid sh -c 'echo up; kill -STOP $$' &);",
    "forks": "(trap '' TERM; echo up; for n in $(seq 200); do setsid sleep 100 & done) &",
}
ESCAPES_ON_LINUX = {
    "no environment": f"(env -i setsid {STUBBORN} &);",
    "name": "(sh -c 'printf \"a) R 1 1\" > /proc/$$/comm; echo up; sleep 100; :' &);",
    "forks and exits": '(exec perl -e \'$SIG{TERM} = "IGNORE"; syswrite STDOUT, "up\\n"; '
    'fork and exit while -e $ARGV[0]\' "$0") &',
}


@contextlib.contextmanager
def guarding(script, folder, variables=(), program=(guard.__file__,)):
    """The guard and its socket, once the command waits for its first deadlines. `$0` exists during the block."""
    mark, alive = uuid.uuid4().hex, folder / "alive"
    alive.touch()
    ours, theirs = socket.socketpair()
    command = [sys.executable, "-P", *program, str(theirs.fileno())]
    with (
        ours,
        started(
            ["sh", "-c", '"$@"; exit', "sh", *command],
            pass_fds=[theirs.fileno()],
            env=environment() | dict(variables),
        ) as process,
    ):
        theirs.close()
        ours.settimeout(WITHIN_S)
        given = {b"PATH": os.environb[b"PATH"], b"MARK": mark.encode()}
        ours.sendall(guard.launch(["sh", "-c", script, str(alive)], given, [], mark))
        assert ours.recv(100).strip().isdigit()
        try:
            yield process, ours
        finally:
            alive.unlink()


def allow(connection, *, for_s, grace_s):
    now = system.elapsed_s()
    connection.sendall(guard.DEADLINES.pack(now + for_s, now + for_s + grace_s))


def told(connection):
    with connection.makefile("rb") as file:
        return file.read().split()


@pytest.mark.parametrize("escape", [*ESCAPES, *ESCAPES_ON_LINUX])
def test_the_guard_ends_what_the_command_leaves(escape, tmp_path):
    with guarding(f"{(ESCAPES | ESCAPES_ON_LINUX)[escape]} read line; exit 7", tmp_path) as (process, holder):
        allow(holder, for_s=600, grace_s=0)
        assert process.stdout.readline() == "up\n"
        process.stdin.close()

        assert told(holder) == [guard.STARTED, guard.EXITED, guard.DONE]
        assert process.wait() == 7
        assert has_no_writer(process.stdout)
        assert "the command has left processes behind" in process.stderr.read()


def test_a_process_that_the_command_leaves_may_finish_its_output(tmp_path):
    """As the reader of `exec > >(gzip > log)` does. This one goes on only when the guard has seen the exit."""
    patient = (
        f"import socket, sys, {guard.__name__} as guard; guard._FINISH_S = 600; "
        "sys.exit(guard.guard(socket.socket(fileno=int(sys.argv[1]))))"
    )
    script = "exec 3<&0; (read line <&3; ls /proc > /dev/null; echo $line) & exit 7"
    with guarding(script, tmp_path, program=("-c", patient)) as (process, holder):
        allow(holder, for_s=600, grace_s=600)
        with holder.makefile("rb") as file:
            assert [file.readline().strip() for _ in range(2)] == [guard.STARTED, guard.EXITED]

        assert (process.communicate("last\n"), process.returncode) == (("last\n", ""), 7)


@pytest.mark.parametrize("variables", [{}, AS_MACOS], ids=["linux", "macos"])
def test_the_guard_ends_all_descendants_at_its_deadline(variables, tmp_path):
    with guarding(f"{' '.join(ESCAPES.values())} read line", tmp_path, variables) as (process, holder):
        allow(holder, for_s=600, grace_s=0)
        assert [process.stdout.readline() for _ in ESCAPES] == ["up\n"] * len(ESCAPES)
        allow(holder, for_s=0, grace_s=0)

        assert told(holder) == [guard.STARTED, guard.ENDED, guard.DONE]
        process.wait()
        if variables:  # ps no longer shows the environment of a dying process, which may still have its files
            select.select([process.stdout], [], [], WITHIN_S / 2)
        assert has_no_writer(process.stdout)


def test_a_stopped_daemon_gets_sigterm_and_time_to_clean_up(tmp_path):
    daemon = 'trap "sh -c \\"echo cleaned\\"; exit" TERM; echo $$; while :; do kill -STOP $$; done'
    with guarding(f"(setsid sh -c '{daemon}' &); read line", tmp_path) as (process, holder):
        allow(holder, for_s=600, grace_s=600)
        stat = f"/proc/{int(process.stdout.readline())}/stat"
        while True:
            with open(stat) as file:
                if ") T " in file.read():
                    break
            os.sched_yield()
        holder.close()

        assert process.stdout.read() == "cleaned\n"


def test_the_guard_starts_nothing_after_its_deadline(tmp_path):
    with guarding("echo ran", tmp_path) as (process, holder):
        allow(holder, for_s=0, grace_s=600)

        assert told(holder) == [guard.ENDED, guard.DONE]
        assert process.stdout.read() == ""


def test_a_process_that_survives_sigkill_is_waited_for_while_the_lock_is_held(monkeypatch, capsys):
    signals, is_held = [], iter([True, True, False])
    monkeypatch.setattr(system, "descendants", lambda *_: [system.Process(pid=77, group=77, depth=1)])
    monkeypatch.setattr(guard, "send_signal", lambda *sent: signals.append(sent))
    monkeypatch.setattr(guard.Descendants, "reap", lambda _: True)
    monkeypatch.setattr(guard, "_KILL_TIMEOUT_S", 0)

    guard.Descendants("mark").kill(is_held.__next__)

    assert signals == [(77, signal.SIGKILL)] * 4
    assert capsys.readouterr().err.count("survive SIGKILL (pid 77)") == 1
