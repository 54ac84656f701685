"""The order of the manual's rolling restart in bash, without a cluster. test_rolling_restart.py runs it with one."""

import subprocess

import pytest

from tests.e2e.maintenance.runbook import printed_blocks, printed_loop


def steps(settings, lost_users_at=None):
    """Returns the loop's restarts and moves, and its exit code. `brokers wait` fails for a broker with lost users."""
    script = f"""
        {settings}
        restart() {{ echo "$2" >&2; }}
        quorate() {{
          if [[ $2 == move-leader ]]; then echo "lead-$3" >&2; fi
          if [[ "$2 ${{4-}}" == "wait {lost_users_at}" ]]; then return 10; fi
        }}
        {printed_loop()}"""
    ran = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False, timeout=60)
    return " ".join(ran.stderr.split()), ran.returncode


@pytest.mark.parametrize(
    ("controllers", "trial", "expected"),
    [
        ("3 1 2", "yes", "3 1 lead-3 2"),
        ("1 2 3 4 5", "yes", "1 2 3 lead-1 4 lead-1 5"),  # if voter 5 is down, voter 4 is the last good one
        ("1 2 3", "", "1 2 3"),
        ("", "yes", ""),
    ],
)
def test_the_first_restarted_voter_leads_once_a_majority_has_restarted(controllers, trial, expected):
    assert steps(f"controllers=({controllers}) brokers=() trial={trial}") == (expected, 0)


@pytest.mark.parametrize("options", ["", "set -euo pipefail"])
def test_lost_users_end_the_loop_whatever_the_shells_options(options):
    settings = f"controllers=() brokers=(101 102) trial=yes; {options}"

    assert steps(settings, lost_users_at=101) == ("101", 10)
    assert steps(settings) == ("101 102", 0)


def test_the_printed_settings_restart_each_node_on_its_own_host():
    script = "\n".join(['ssh() { echo "$*"; }', "quorate() { :; }", *printed_blocks()])

    ran = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True, timeout=60)

    assert ran.stdout.splitlines() == [
        *(f"controller-{id} sudo systemctl restart quorate@controller" for id in (1, 2, 3)),
        *(f"broker-{id} sudo systemctl restart kafka" for id in (101, 102, 103)),
    ]
