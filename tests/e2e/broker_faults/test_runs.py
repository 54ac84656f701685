"""The suite on real brokers: one short seed, and the planted bug."""

import os
import pathlib
import re
import subprocess
import sys

import pytest

from tests import ROOT
from tests.e2e.broker_faults import planted
from tests.e2e.broker_faults.drawing import draw, round_text
from tests.e2e.broker_faults.results import OPERATOR, Result
from tests.e2e.conftest import needs, skip
from tests.rigs.namespaces import NoNamespaceError, namespace_prefix

SHORT_SEED = 2176


def run_suite(directory: pathlib.Path, *options: object) -> tuple[int, str, Result]:
    """Returns the exit code, the output and the result of one round without repeats."""
    for program in ("javac", "mvn", "gcc"):
        needs(program)
    try:
        namespace_prefix(("nft", "list", "ruleset"))
    except NoNamespaceError as error:
        skip(f"it needs a network namespace and nftables: {error}")
    options += ("--rounds", 1, "--repeats", 0, "--results", directory)
    done = subprocess.run(
        [sys.executable, "-m", "tests.e2e.broker_faults", *map(str, options)],
        cwd=ROOT,
        env=os.environ | {"TMPDIR": str(directory)},  # a failing seed keeps its directory
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    stored = [Result.load(path) for path in directory.glob("*.json")]
    assert len(stored) == 1, done.stdout
    return done.returncode, done.stdout, stored[0]


@pytest.mark.slow
def test_unreachable_leader_whose_disk_then_hangs_loses_nothing(tmp_path: pathlib.Path) -> None:
    """No host loses power, so no timing can excuse a loss."""
    faults = "unreachable 1 at 0-14 s; mark 2 at 4-6 s; hung-disk 1 at 6-12 s"
    assert round_text(draw(SHORT_SEED).rounds[0]) == faults

    code, output, result = run_suite(tmp_path, "--seed", SHORT_SEED)

    assert (code, result.problems) == (0, []), output
    for kind in ("committed in transactions", "aborted", "seen by the consumer"):
        assert result.messages[kind] > 0, kind
    assert result.rounds[0].outages[0].no_writes_s > 0, "the cut has had no effect"


@pytest.mark.full
def test_seed_of_planted_bug_passes_without_it(tmp_path: pathlib.Path) -> None:
    code, output, result = run_suite(tmp_path, "--seed", planted.SEED)

    assert (code, result.problems) == (0, []), output


@pytest.mark.full
def test_replacement_that_shrinks_the_isr_loses_messages(tmp_path: pathlib.Path) -> None:
    code, output, _ = run_suite(tmp_path, "--planted")

    assert code == 1, output
    assert re.search(r"acknowledged messages are lost: .*orders-", output), output


@pytest.mark.full
def test_replaced_broker_that_crashes_keeps_the_messages_of_its_partitions(tmp_path: pathlib.Path) -> None:
    """The partitions that the hung brokers have led lose messages under Kafka's controllers too."""
    schedule = draw(5656)
    faults = "hung-disk 1 3 at 0-25 s; sigkill 2 at 11-21 s; power-loss 1 3 at 19-25 s"
    assert round_text(schedule.rounds[0]) == faults

    _, output, result = run_suite(tmp_path, "--seed", schedule.seed)

    assert result.error is None, output
    assert "undone replacement" in result.rounds[0].rules, output
    led = [f"orders-{index}" for index, replicas in enumerate(schedule.replicas) if replicas[0] == 2]
    assert not [problem for problem in result.problems for partition in led if partition in problem], output


@pytest.mark.full
@pytest.mark.parametrize(
    ("name", "rule"),
    [
        ("forced-undo", "forced undo"),
        ("shutdown-with-hung-successor", "forced undo"),
        ("hung-second-successor", "undone later election"),
        ("both-leave", "last ISR member passed over"),
        ("last-member-loses-power", "last ISR member passed over"),
        ("both-leave-after-recovery", "last ISR member passed over"),
        ("passed-over", "last ISR member passed over"),
        ("both-leave-inherited", OPERATOR),
        ("successor-crashes", OPERATOR),
        ("successor-crashes-elr", OPERATOR),
        ("successor-crashes-after-recovery", OPERATOR),
        ("replaced-broker-is-last-elr", OPERATOR),
        ("successor-is-cut-off", OPERATOR),
        ("successor-loses-power", OPERATOR),
        ("successor-crashes-twice", OPERATOR),
        ("uneven-power-losses", OPERATOR),
        ("both-crash", OPERATOR),
        ("both-crash-elr", OPERATOR),
        ("only-disk-fails", OPERATOR),
        ("crash-then-power-loss", OPERATOR),
        ("both-lose-power-flushed", OPERATOR),
    ],
)
def test_rare_rule_acts_and_keeps_the_messages(tmp_path: pathlib.Path, name: str, rule: str) -> None:
    """If the transactions stall early, broker 1 drops nobody in their topic, and no controller can save it."""
    _, output, result = run_suite(tmp_path, "--written", name)

    assert result.error is None, output
    assert rule in result.rounds[-1].rules, output
    assert bool(re.search(r"\borders-\d .* newest", output)) == (rule == OPERATOR), output
    assert not [problem for problem in result.problems if "orders-" in problem], output
