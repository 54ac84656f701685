"""`quorum check-recovery --wait` and `--timeout`, in virtual time."""

import pytest
import trio

from quorate.admin.client.session import call_nodes
from quorate.cli.commands.quorum import check_recovery
from quorate.cli.commands.quorum.check_recovery import last_result
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.procedures.recovery.completion_check import Verdict
from tests.rigs.commands import call_main

LAGGING = Verdict(["a replica lags"])


def checks(*outcomes):
    """Returns a check that has these outcomes, and then hangs."""
    pending = list(outcomes)

    async def check():
        if not pending:
            await trio.sleep_forever()
        outcome = pending.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return None, outcome

    return check


@pytest.mark.e2e
def test_there_is_no_wait_for_a_quorum_that_was_never_recovered(bootstrap):
    ran = call_main("quorum", "check-recovery", "--wait", "--timeout=60", "--bootstrap", bootstrap).checked(
        10
    )

    assert "never recovered" in ran.err
    assert "Waiting: This quorum" not in ran.err


@pytest.mark.parametrize("last", [Verdict([]), Verdict(["offline"], needs_election=True)])
async def test_the_wait_ends_with_success_or_a_decision(autojump_clock, capsys, last):
    check = checks(TimedOut("No node responded."), LAGGING, LAGGING, last, LAGGING)

    assert await last_result(check, 60, waits=True) == (None, last)
    assert capsys.readouterr().err == "Waiting: No node responded.\nWaiting: a replica lags\n"


async def test_the_timeout_ends_a_hanging_check_and_keeps_the_last_problems(autojump_clock):
    assert await last_result(checks(LAGGING), 60, waits=True) == (None, LAGGING)
    with pytest.raises(TimedOut):
        await last_result(checks(), 5, waits=False)
    assert trio.current_time() == 65


async def test_the_default_wait_outlasts_brokers_that_try_silent_addresses(autojump_clock):
    async def check():
        return None, LAGGING if trio.current_time() < 300 else Verdict([])

    assert await last_result(check, None, waits=True) == (None, Verdict([]))


async def test_a_refusal_ends_the_wait(autojump_clock):
    with pytest.raises(Refused):
        await last_result(checks(Refused("Wrong password."), Verdict([])), 60, waits=True)


@pytest.mark.parametrize(
    ("options", "expected_ms"),
    [((), 3_000), (("--timeout", 90), 18_000), (("--timeout", 600, "--wait"), 8_000)],
)
def test_each_voter_gets_a_share_of_the_timeout(site, monkeypatch, options, expected_ms):
    async def report_timeout(address, request, request_options):
        return request_options.timeout_ms

    async def ask_voter(session):
        responses = await call_nodes({1: (None, None)}, session.request_options)
        raise Refused(f"{responses[1]} ms.")

    monkeypatch.setattr("quorate.admin.client.session.call_node", report_timeout)
    monkeypatch.setattr(check_recovery, "quorum_view", ask_voter)
    error = site.run("quorum", "check-recovery", "--bootstrap", "127.0.0.1:9", *options, code=1)

    assert error["what"] == f"{expected_ms} ms."
