"""Real processes whose output fails, and that receive signals."""

import contextlib
import json
import os
import random
import re
import signal
import socket
import urllib.request

import pytest
import trio

from quorate.local.cluster import QUORATE, command
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.server.process import stop_signals
from tests.e2e.conftest import WITHIN_S
from tests.e2e.single_process import process_of, serves, single, wait_while_running

__all__ = ["single"]  # a fixture

pytestmark = pytest.mark.e2e


async def hang_up_until(holds, process):
    """Python handles a signal that arrives just before a blocking call only when the next one interrupts that call."""
    with trio.fail_after(WITHIN_S):
        while not holds():
            process.send_signal(signal.SIGHUP)
            await trio.sleep(0.05)


def cause_warning(files):
    """Asks the Kafka port for a web page."""
    with socket.create_connection((LOOPBACK, files.controllers[0].port), WITHIN_S) as client:
        client.sendall(b"GET /metrics HTTP/1.1\r\n\r\n")
        with contextlib.suppress(ConnectionResetError):
            assert client.recv(1) == b""


def dropped_lines(port):
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{LOOPBACK}:{port}/metrics", timeout=WITHIN_S) as page:
        return float(re.search(r"^quorate_log_lines_dropped_total (\S+)", page.read().decode(), re.M)[1])


def full_pipe():
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writing, b"\n" * 4096)
    os.set_blocking(writing, True)
    return open(reading, "rb"), open(writing, "wb")


async def test_controller_serves_and_stops_with_a_pipe_that_is_not_read(single):
    files, _ = single
    reader, writer = full_pipe()
    with reader, writer, process_of(command(files.controllers[0]), stdout=writer, stderr=writer) as process:
        await serves(files, process)
        cause_warning(files)
        await serves(files, process)

        process.terminate()

        assert process.wait(WITHIN_S) == 0


async def test_controller_counts_lines_while_its_pipe_has_no_reader_and_reports_them(single, tmp_path):
    files, port = single
    os.mkfifo(tmp_path / "pipe")
    reading = os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)
    with open(tmp_path / "pipe", "wb") as writer:  # noqa: ASYNC230
        os.close(reading)
        with process_of(command(files.controllers[0]), stdout=writer, stderr=writer) as process:
            await serves(files, process)
            assert dropped_lines(port) > 0

            with open(tmp_path / "pipe") as reader:  # noqa: ASYNC230
                process.terminate()
                writer.close()
                entries = [json.loads(line) for line in reader]

            assert process.wait(WITHIN_S) == 0
    assert entries[0]["event"].startswith("log lines were dropped")
    assert entries[0]["lines"] > 0
    assert entries[-1]["event"] == "stopped"


@pytest.mark.slow
async def test_controller_without_stdout_and_stderr_keeps_its_files_off_their_descriptors(single):
    files, port = single
    with process_of(["sh", "-c", 'exec "$@" >&- 2>&-', "sh", *command(files.controllers[0])]) as process:
        await serves(files, process)

        assert [os.readlink(f"/proc/{process.pid}/fd/{number}") for number in (1, 2)] == [os.devnull] * 2
        assert dropped_lines(port) > 0


async def test_zookeeper_serves_although_its_ready_line_cannot_be_written(tmp_path):
    def answers():
        with contextlib.suppress(OSError), socket.create_connection((LOOPBACK, port), WITHIN_S) as client:
            client.sendall(b"isro")
            return client.recv(4) == b"rw"

    with HeldPorts() as ports, open("/dev/full", "wb") as full:  # noqa: ASYNC230
        port = ports.reserve(random.Random())
        words = [*QUORATE, "zookeeper", "start", "-d", str(tmp_path), "--listen", f"{LOOPBACK}:{port}"]
        with process_of(words, stdout=full, stderr=full) as process:
            await wait_while_running(answers, process)
            process.terminate()

            assert process.wait(WITHIN_S) == 0


async def test_controller_logs_each_signal_and_keeps_serving(single):
    files, _ = single
    node = files.controllers[0]
    logged = [
        "SIGHUP",
        "SIGUSR1",
        "SIGUSR2",
        "SIGALRM",
        "SIGXCPU",
        "SIGPWR",
        "SIGRTMIN",
        "SIGCONT",
        "SIGQUIT",
    ]
    with node.log.open("wb") as log, process_of(command(node), stdout=log, stderr=log) as process:
        await serves(files, process)
        for name in ("SIGPIPE", "SIGXFSZ", "SIGTTIN", "SIGTTOU"):
            process.send_signal(signal.Signals[name])
        await serves(files, process)
        for name in logged:
            process.send_signal(signal.Signals[name])
            await wait_while_running(lambda name=name: f'"{name}"' in node.log.read_text(), process)
        await wait_while_running(
            lambda: '"MainThread"' in node.log.read_text(), process
        )  # the last of the stacks
        await serves(files, process)

        process.terminate()

        assert process.wait(WITHIN_S) == 0
    entries = [json.loads(line) for line in node.log.read_text().splitlines()]
    assert {entry["signal"] for entry in entries if "signal" in entry} == {*logged, "SIGTERM"}
    assert any("in serve" in entry["stack"] for entry in entries if entry.get("thread") == "MainThread")


@pytest.mark.parametrize(("role", "last"), [("controller", signal.SIGTERM), ("broker", signal.SIGINT)])
async def test_signals_before_the_event_loop_are_reported(tmp_path, role, last):
    """The node waits for its configuration, which is a pipe."""
    config, log = tmp_path / "node.properties", tmp_path / "log"
    os.mkfifo(config)
    with (
        log.open("wb") as output,
        process_of([*QUORATE, role, "start", str(config)], stdout=output, stderr=output) as process,
    ):
        with trio.fail_after(WITHIN_S):
            writer = await trio.to_thread.run_sync(open, config, "wb", abandon_on_cancel=True)
        with writer:
            await hang_up_until(lambda: "SIGHUP" in log.read_text(), process)
            process.send_signal(last)
            await hang_up_until(lambda: process.poll() is not None, process)

            assert process.returncode == -last
    assert f"no node is running signal={last.name}" in log.read_text()


@pytest.mark.parametrize(("before", "stops"), [(signal.SIG_DFL, True), (signal.SIG_IGN, False)])
def test_hangup_stops_a_command_of_a_terminal_unless_it_runs_under_nohup(before, stops):
    original = signal.signal(signal.SIGHUP, before)
    try:
        assert (signal.SIGHUP in stop_signals()) is stops
    finally:
        signal.signal(signal.SIGHUP, original)
