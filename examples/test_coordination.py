"""Leaders, locks and fencing tokens on an ensemble that the test starts. See docs/coordination.md."""

import concurrent.futures
import contextlib
import signal
import subprocess
import sys

import fencing
import leader_service
import pytest
from fencing import Store

import quorate

WITHIN_S = 60


def connect(ensemble):
    return quorate.Coordinator(ensemble.hosts, session_timeout=40, timeout=WITHIN_S)


def test_elect_a_leader(quorate_ensemble):
    with (
        concurrent.futures.ThreadPoolExecutor() as threads,
        connect(quorate_ensemble) as a,
        connect(quorate_ensemble) as b,
    ):
        tenures_of_a = iter(a.election("/election", name="a"))
        first = next(tenures_of_a)
        tenures_of_b = iter(b.election("/election", name="b"))
        second = threads.submit(next, tenures_of_b)

        quorate_ensemble.kill_leader()  # of the members; the tenure goes on
        assert next(b.leaders("/election")) == quorate.Leader("a", first.token)

        with first:  # its end resigns
            assert not first.lost.is_set()
        assert second.result(WITHIN_S).token > first.token


@pytest.mark.quorate_ensemble(members=1)
def test_the_next_copy_of_a_service_takes_over_its_job(quorate_ensemble):
    @contextlib.contextmanager
    def copy(name):
        command = [sys.executable, leader_service.__file__, quorate_ensemble.hosts, name]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    def next_token(process):
        return next(int(line.split()[-1]) for line in process.stdout if line.startswith("cleaning"))

    with copy("a") as a:
        first_token = next_token(a)
        with copy("b") as b:
            assert b.stdout.readline() == "a leads\n"
            a.terminate()
            assert next_token(b) > first_token
            assert a.wait(WITHIN_S) == 0


@pytest.mark.quorate_ensemble(members=1)
def test_only_the_token_stops_a_paused_holder(quorate_ensemble, tmp_path):
    store = Store(tmp_path / "reports.db")
    command = [sys.executable, fencing.__file__, quorate_ensemble.hosts, store.path]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        old_token = int(holder.stdout.readline())
        holder.send_signal(signal.SIGSTOP)  # as a long garbage collection, swapping, or a suspended machine
        try:
            # The lock comes when the paused holder's session has expired.
            with connect(quorate_ensemble) as coordinator, coordinator.lock("/locks/report") as tenure:
                store.write_unfenced("new")
                assert store.write_fenced("new", tenure.token)
        finally:
            holder.send_signal(signal.SIGCONT)
        answer, _ = holder.communicate("stale\n", timeout=WITHIN_S)

    assert tenure.token > old_token
    assert answer == "refused\nthe lock was lost\n"
    assert store.read() == {"unfenced": "stale", "fenced": "new"}
