"""Stopping a node's process: a controlled shutdown at the first signal, an immediate exit at the second."""

import io
import os
import signal

import pytest
import structlog
import trio
import trio.testing

from quorate.cli.terminal.exit_codes import EXIT_CODES, INTERRUPTED
from quorate.cli.terminal.explain import translate
from quorate.cli.terminal.serving import serve
from quorate.metadata.errors import InvariantViolated


@pytest.fixture
def log(monkeypatch):
    """What goes to the node's own log."""
    output = io.StringIO()
    logger = structlog.wrap_logger(
        structlog.WriteLogger(output), processors=[structlog.dev.ConsoleRenderer(colors=False)]
    )
    monkeypatch.setattr("quorate.cli.terminal.serving._log", logger)
    return output


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_the_first_signal_starts_a_controlled_shutdown(number):
    steps = []

    async def run(stop):
        os.kill(os.getpid(), number)
        await stop.wait()
        steps.append("handed over")

    serve(run, stop_at_eof=False)

    assert steps == ["handed over"]


@pytest.mark.parametrize(
    ("first", "second", "is_logged"),
    [(signal.SIGTERM, signal.SIGCONT, False), (signal.SIGCONT, signal.SIGTERM, True)],
)
def test_a_resumption_is_logged_unless_it_belongs_to_systemds_stop(log, first, second, is_logged):
    async def run(stop):
        signal.raise_signal(first)
        signal.raise_signal(second)
        await stop.wait()
        await trio.testing.wait_all_tasks_blocked()

    serve(run, stop_at_eof=False)

    assert ("the process was resumed" in log.getvalue()) == is_logged


def test_the_second_signal_stops_the_node_at_once():
    async def run(stop):
        os.kill(os.getpid(), signal.SIGTERM)
        await stop.wait()
        os.kill(os.getpid(), signal.SIGTERM)
        await trio.sleep_forever()

    with pytest.raises(BaseExceptionGroup) as ended:
        serve(run, stop_at_eof=False)

    assert EXIT_CODES[translate(ended.value).kind] == INTERRUPTED


def test_eof_on_stdin_starts_a_controlled_shutdown(monkeypatch):
    read, write = os.pipe()
    monkeypatch.setattr("quorate.cli.terminal.serving._STDIN", read)
    steps = []

    async def run(stop):
        assert not stop.is_set()
        os.close(write)
        await stop.wait()
        steps.append("handed over")

    serve(run, stop_at_eof=True)
    os.close(read)

    assert steps == ["handed over"]


def test_serve_returns_when_the_node_returns():
    async def run(stop):
        await trio.lowlevel.checkpoint()

    serve(run, stop_at_eof=False)


def test_an_unexpected_error_is_logged_with_its_stack_trace(log):
    async def run(stop):
        await trio.lowlevel.checkpoint()
        raise ZeroDivisionError("oops")

    with pytest.raises(BaseExceptionGroup):
        serve(run, stop_at_eof=False)

    assert "Traceback" in log.getvalue()
    assert "oops" in log.getvalue()


def test_an_expected_error_is_not_logged(log):
    async def run(stop):
        await trio.lowlevel.checkpoint()
        raise InvariantViolated("the disk is damaged")

    with pytest.raises(BaseExceptionGroup):
        serve(run, stop_at_eof=False)

    assert log.getvalue() == ""
