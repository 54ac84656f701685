"""`quorate zookeeper lock` as a wrapper: what the command inherits, terminals, signals, descendants.

Where flock(1) promises the same, a test runs on it too. The sessions are long, so no test depends on speed.
"""

import contextlib
import os
import pty
import re
import select
import shlex
import signal

import pytest

from quorate.local.cluster import QUORATE
from tests.cli.commands.zookeeper.locking import (
    DEFAULT_SIGNALS,
    has_no_writer,
    locking,
    started,
    until_queued,
    words,
)
from tests.platforms.environments import AS_MACOS
from tests.rigs.commands import quorate
from tests.testing.kazoo_client import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

LONG = ("--session-timeout", "600")
CTRL_C, CTRL_Z = "\x03", "\x1a"


@pytest.fixture
def lock(server, path):
    return [*QUORATE, *words(server, path, *LONG, "--")]


@pytest.fixture
def flock(tmp_path):
    return ["flock", "--close", str(tmp_path / "lock")]


@pytest.fixture(params=["flock", "lock"])
def wrapper(request):
    return shlex.join(request.getfixturevalue(request.param))


# --- what the command inherits


def inherited(wrapper, variables, setup, options):
    """`tail` changes nothing of what it shows."""
    files = ["/proc/self/status", "/proc/self/environ", *(f"/proc/self/fdinfo/{fd}" for fd in range(40))]
    caller = ["sh", "-c", f'{setup}; exec "$@"', "sh", "env", "-i", *options, f"PATH={os.environ['PATH']}"]
    with started([*caller, *variables, *wrapper, "tail", "-n+1", *files], text=False) as process:
        shown = process.communicate()[0]
    entries = re.search(rb"environ <==\n(.*)\0", shown, re.DOTALL)[1].split(b"\0")
    return {
        "status": re.findall(rb"(?:SigBlk|SigIgn|Umask):.*", shown),
        "is in the caller's group": re.search(rb"NSpgid:.*\t(\d+)", shown)[1] == b"%d" % process.pid,
        "files": re.findall(rb"fdinfo/(\d+) <==", shown),
        "variables": sorted(re.sub(rb"\A(QUORATE_\w+)=.*", rb"\1", one) for one in entries),
    }


@pytest.mark.parametrize(
    ("variables", "setup", "options"),
    [
        ([], ":", ["--default-signal"]),
        (
            ["LC_CTYPE=C", b"BYTES=\xff\n", "a.b="],
            "umask 027; exec <&- 7</dev/null",
            ["--default-signal", "--ignore-signal=HUP,INT,QUIT,TTOU,CHLD", "--block-signal=USR1,ALRM,CHLD"],
        ),
        (["LC_CTYPE=C.UTF-8"], "exec 2>&-", ["--default-signal"]),
    ],
    ids=["cron", "unusual", "own locale"],
)
def test_the_command_inherits_what_flock_hands_on(lock, flock, variables, setup, options):
    expected = inherited(flock, variables, setup, options)
    expected["variables"] = sorted([*expected["variables"], b"QUORATE_FENCING_TOKEN", b"QUORATE_LOCK_ZNODE"])

    assert inherited(lock, variables, setup, options) == expected


def test_the_environment_on_macos_gains_no_locale(lock):
    variables = {"PATH": os.environ["PATH"], **AS_MACOS}
    with started([*lock, "env"], env=variables) as process:
        names = {line.partition("=")[0] for line in process.communicate()[0].splitlines()}

    assert names == {*variables, "QUORATE_FENCING_TOKEN", "QUORATE_LOCK_ZNODE"}


def test_the_environment_on_macos_keeps_the_callers_locale(lock):
    variables = {"PATH": os.environ["PATH"], "LC_CTYPE": "C.UTF-8", **AS_MACOS}
    with started([*lock, "env"], env=variables) as process:
        assert "LC_CTYPE=C.UTF-8" in process.communicate()[0].splitlines()


def test_a_script_without_an_interpreter_runs_and_options_may_follow_it(server, path, tmp_path):
    for folder, mode in (("a", 0o644), ("b", 0o755)):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "job").write_text(f'echo {folder} "$1"; exit 9\n')
        (tmp_path / folder / "job").chmod(mode)

    ran = quorate(*words(server, path, "job", "x y", *LONG), env={"PATH": f"{tmp_path}/a:{tmp_path}/b"})

    assert (ran.code, ran.out, ran.err) == (9, "b x y\n", "")


# --- on a terminal


class Terminal:
    def __init__(self, process, descriptor):
        self.process, self._descriptor, self.shown = process, descriptor, ""

    def type(self, text):
        os.write(self._descriptor, text.encode())

    def until(self, pattern):
        while not (found := re.search(pattern, self.shown)):
            assert select.select([self._descriptor], [], [], WITHIN_S)[0], self.shown
            self.shown += os.read(self._descriptor, 4096).decode()
        return found


@contextlib.contextmanager
def on_terminal(script):
    ours, theirs = pty.openpty()
    command = ["setsid", "--ctty", *DEFAULT_SIGNALS, "bash", "-c", script]
    ends = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
    try:
        with started(command, start_new_session=False, **ends) as process:
            yield Terminal(process, ours)
    finally:
        os.close(ours)
        os.close(theirs)


def test_ctrl_c_stops_the_calling_script(wrapper, client, path):
    with on_terminal(f"{wrapper} perl -e 'syswrite STDOUT, qq(up); sleep 100'; exit 0") as terminal:
        terminal.until("up")
        terminal.type(CTRL_C)

        assert terminal.process.wait() == -signal.SIGINT
    until_queued(client, path, 0)


@pytest.mark.parametrize("code", [0, 20])
def test_ctrl_c_that_the_command_handles_stops_the_calling_script(wrapper, code):
    """rsync exits with 20."""
    program = f"$SIG{{INT}} = sub {{ exit {code} }}; syswrite STDOUT, qq(up); select undef, undef, undef, 0.01 while 1"
    with on_terminal(f"{wrapper} perl -e '{program}'; exit 0") as terminal:
        terminal.until("up")
        terminal.type(CTRL_C)

        assert terminal.process.wait() == -signal.SIGINT


def test_ctrl_c_while_waiting_stops_the_calling_script(lock, client, path):
    with client.Lock(path), on_terminal(f"{shlex.join(lock)} true; exit 0") as terminal:
        until_queued(client, path, 2)
        terminal.type(CTRL_C)

        assert terminal.process.wait() == -signal.SIGINT
        assert len(client.get_children(path)) == 1


def test_ctrl_c_before_the_first_connection_stops_the_calling_script(server, path, tmp_path):
    os.mkfifo(settings := tmp_path / "settings")
    lock = shlex.join([*QUORATE, *words(server, path, "--command-config", str(settings), "true")])
    with on_terminal(f"{lock}; exit 0") as terminal:
        with settings.open("w"):
            terminal.type(CTRL_C)
            terminal.until(r"\^C")  # the signal is sent; one just before the read does not interrupt it

        assert terminal.process.wait() == -signal.SIGINT


def test_a_prompt_reads_the_terminal_in_a_pipeline_and_the_script_reads_it_afterwards(wrapper):
    prompt = "sh -c 'read a < /dev/tty; echo 1=$a'"
    with on_terminal(f"{wrapper} {prompt} < /dev/null | cat; read b; echo 2=$b") as terminal:
        terminal.type("one\ntwo\n")

        terminal.until("1=one\r\n2=two")


def test_ctrl_z_stops_the_job_and_fg_continues_it(wrapper):
    job = f"{wrapper} sh -c 'echo up; read a; exit $a'"
    with on_terminal(f"set -m; {job}; echo stopped=$?; fg > /dev/null; echo code=$?.") as terminal:
        terminal.until("up")
        terminal.type(CTRL_Z)
        terminal.until(f"stopped={128 + signal.SIGTSTP}")
        terminal.type("7\n")

        terminal.until(r"code=7\.")


def test_a_background_job_stops_at_its_prompt_until_fg(wrapper):
    job = f"{wrapper} sh -c 'read a; exit $a'"
    with on_terminal(f"set -m; {job} & wait $!; echo stopped=$?; fg > /dev/null; echo code=$?.") as terminal:
        terminal.until(f"stopped={128 + signal.SIGTTIN}")
        terminal.type("7\n")

        terminal.until(r"code=7\.")


def test_a_job_that_stays_stopped_is_gone_before_the_next_holder(server, client, path):
    """A part of it is in another session, where Ctrl-Z does not stop it."""
    script = "setsid sh -c 'echo pids=$PPID,$$.; exec sleep 100' & wait"
    job = shlex.join([*QUORATE, *words(server, path, "--session-timeout", "15", "--", "sh", "-c", script)])
    with on_terminal(f"set -m; {job}; echo stopped=$?; read a; fg > /dev/null; echo code=$?.") as terminal:
        pids = terminal.until(r"pids=(\d+),(\d+)\.").groups()
        terminal.type(CTRL_Z)
        terminal.until("stopped=")
        with client.Lock(path):
            assert [pid for pid in pids if os.path.exists(f"/proc/{pid}")] == []
            terminal.type("\n")

            terminal.until(r"(?s)was lost, so the command was ended.*code=1\.")


# --- signals and descendants


def test_the_command_gets_each_signal_once_and_keeps_its_exit_code(lock):
    """The holder forwards in order, so a copy of one signal would show before the next."""
    traps = "for my $name (qw(INT TERM USR1)) { $SIG{$name} = sub { syswrite STDOUT, qq($name\\n) } }"
    program = (
        f"{traps}; $SIG{{USR2}} = sub {{ exit 5 }}; kill USR1, $$; select undef, undef, undef, 0.01 while 1"
    )
    with started([*DEFAULT_SIGNALS, *lock, "perl", "-e", program]) as process:
        assert process.stdout.readline() == "USR1\n"
        os.kill(process.pid, signal.SIGSTOP)  # a copy must not merge with the original
        os.killpg(process.pid, signal.SIGINT)
        assert process.stdout.readline() == "INT\n"
        os.kill(process.pid, signal.SIGCONT)
        for number in (signal.SIGTERM, signal.SIGINT):
            os.kill(process.pid, number)
            assert process.stdout.readline() == f"{number.name[3:]}\n"
        os.kill(process.pid, signal.SIGUSR2)

        assert (process.stdout.read(), process.wait()) == ("", 5)


@pytest.mark.parametrize(
    ("send", "code"), [(os.kill, 128 + signal.SIGINT), (os.killpg, -signal.SIGINT)], ids=["process", "group"]
)
def test_sigint_reaches_a_command_in_a_group_of_its_own(lock, send, code):
    program = "setpgrp; syswrite STDOUT, qq(up\\n); sleep 100"
    with started([*DEFAULT_SIGNALS, *lock, "perl", "-e", program]) as process:
        assert process.stdout.readline() == "up\n"
        send(process.pid, signal.SIGINT)

        assert process.wait() == code


SCATTERED = """
work="sh -c 'echo \\$\\$; exec sleep 100'"
echo $PPID
eval "timeout 100 $work &"; eval "(setsid $work &)"; eval "(env -i setsid $work &)"
read line
"""
"""It prints the guard's pid, and those of three descendants."""


@pytest.mark.parametrize("end", ["exit", "SIGTERM", "SIGKILL of the guard"])
def test_all_descendants_are_gone_before_the_lock_is_released(server, client, path, end):
    """The caller has an earlier child, which is none of the command's."""
    caller = [*DEFAULT_SIGNALS, "sh", "-c", 'sleep 100 >&- 2>&- & echo $!; exec "$@"', "sh"]
    with locking(server, path, SCATTERED, *LONG, before=caller) as process:
        earlier, guard, *pids = (int(process.stdout.readline()) for _ in range(5))
        if end == "exit":
            process.stdin.close()
        else:
            os.kill(*((process.pid, signal.SIGTERM) if end == "SIGTERM" else (guard, signal.SIGKILL)))
        until_queued(client, path, 0)

        assert [pid for pid in pids if os.path.exists(f"/proc/{pid}")] == []
        with open(f"/proc/{earlier}/stat") as stat:
            assert ") Z " not in stat.read()
        os.kill(earlier, signal.SIGKILL)
        assert process.wait() == (128 + signal.SIGTERM if end == "SIGTERM" else 1)


@pytest.mark.parametrize("kill", [os.kill, os.killpg], ids=["process", "group"])
def test_all_descendants_of_a_killed_holder_are_gone_while_its_session_lives(server, client, path, kill):
    with locking(server, path, SCATTERED, *LONG, before=DEFAULT_SIGNALS) as process:
        for _ in range(4):
            process.stdout.readline()
        kill(process.pid, signal.SIGKILL)

        assert select.select([process.stdout], [], [], WITHIN_S)[0]
        assert has_no_writer(process.stdout)
        assert len(client.get_children(path)) == 1
