"""Signal handling, timeouts, errors and headings that all demos share."""

from collections.abc import Awaitable, Callable

import trio
import typer

from quorate.cli.terminal.explain import translate
from quorate.local.cluster import stop_on_signals
from quorate.metadata.command_errors import Interrupted, Refused
from quorate.metadata.explained import ExplainedError
from quorate.network.background import background_tasks
from quorate.server.process import stop_signals


async def run_until_stopped(run: Callable[[], Awaitable[None]], timeout_s: float) -> None:
    """Runs a demo. Ctrl-C and SIGTERM end it early and stop all nodes.

    Raises:
        ExplainedError: it failed, took too long, or was stopped.
    """
    stopping = trio.CancelScope()
    with trio.open_signal_receiver(*stop_signals()) as signals:
        async with background_tasks() as nursery:
            nursery.start_soon(stop_on_signals, signals, stopping, ())
            try:
                with stopping, trio.fail_after(timeout_s):
                    await run()
            except Exception as error:
                raise demo_failure(error, timeout_s) from error
    if stopping.cancelled_caught:
        raise Interrupted("Stopped. All processes and files were removed.")


def demo_failure(failure: Exception, timeout_s: float) -> ExplainedError:
    """Converts any error of a demo to `Refused`, so that the exit code is 1."""
    if isinstance(failure, trio.TooSlowError):
        return Refused(
            "The demo timed out.",
            why=f"it took more than {timeout_s:g} s; the machine may be overloaded",
            remedy="run it again",
        )
    cause = translate(failure)
    return Refused(
        "The demo failed.",
        where=cause.where,
        why=f"{cause.what}\n{cause.why or ''}".strip(),
        remedy=cause.remedy,
    )


def chapter(title: str) -> None:
    typer.echo()
    typer.echo(typer.style(title, bold=True))
