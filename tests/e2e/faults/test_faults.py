"""Short runs of the fault harness, and checks that its verdict detects violations.

The long ones are `python -m tests.e2e.faults --minutes 60 --controllers 5`, and five minutes each with TESTS_FULL=1.
"""

import pathlib

import attrs
import pytest
import trio

from quorate.sim.history import Ending, Observed, Operation, OperationKind
from tests.e2e.conftest import full, skip
from tests.e2e.faults.clients import Pace
from tests.e2e.faults.harness import AFTERWARDS, Finding, Plan, under_fault
from tests.e2e.faults.nemesis import Durations, Fault
from tests.e2e.faults.report import causes, document, lines, well_s
from tests.e2e.faults.verdict import judge_history, judge_images, judge_long_values
from tests.rigs.namespaces import in_own_namespace

pytestmark = pytest.mark.e2e

WITHIN_S = 240.0
"""A timeout that only a hang exceeds."""
BRIEFLY = Durations(short_s=(0.2, 1.0), long_share=0.0)
SHORT_RETENTION = 31769
"""A seed whose settings let every controller delete its log all the time, and whose timeouts suit a loaded machine."""


async def run_and_check(directory: pathlib.Path, plan: Plan, within_s: float = WITHIN_S) -> Finding:
    """Runs the plan, and fails the test with the report on any problem."""
    with trio.fail_after(within_s):
        finding = await under_fault(directory, plan, lambda line: None)
    told = document(finding)
    assert finding.problems == [], "\n".join(lines(told))
    assert told["operations"] == len(finding.record.history.operations) > len(finding.record.acknowledged_s)
    assert len(finding.record.acknowledged_s) >= AFTERWARDS
    assert (
        finding.kafka_broker.counts["heartbeats"] + finding.kafka_broker.counts["heartbeats while fenced"] > 0
    )
    for read in ("Metadata", "DescribeConfigs", "DescribeTopicPartitions"):
        assert finding.record.endings[f"{read} at a controller", "done"] > 0
    return finding


def briefly(*script: str, small_disks: bool = False, seed: int | None = None) -> Plan:
    """A short plan. With a seed its settings are random."""
    plan = Plan(script=script, holding=BRIEFLY, small_disks=small_disks, brokers=1, draws_settings=False)
    return plan if seed is None else attrs.evolve(plan, draws_settings=True, seed=seed)


@pytest.mark.slow
async def test_a_cluster_survives_killed_and_paused_processes_on_an_unreliable_network(
    tmp_path: pathlib.Path,
) -> None:
    network = (
        "resets",
        "isolate-leader",
        "one-way",
        "half-closes",
        "slow-network",
        "clients-apart",
        "flapping",
    )
    finding = await run_and_check(tmp_path, briefly("pause-leader", "kill-all", *network))

    assert len(finding.nemesis.faults) == 2 + len(network)
    assert finding.nemesis.network.counts["reset"] > 0
    _check_that_tampering_is_detected(finding)


def _check_that_tampering_is_detected(finding: Finding) -> None:
    """The verdict must reject a real history that was tampered with."""
    record, changes = finding.record, finding.changes
    assert judge_history(record, changes) == []
    topic = max(changes.effects, key=lambda name: len(changes.effects[name]))
    values = [effect for effect in changes.effects[topic] if effect.isdigit()]

    moment = record.moment() + 1
    old = Operation(
        number=0,
        client=99,
        kind=OperationKind.READ,
        topic=topic,
        began=moment,
        ended=moment + 1,
        ending=Ending.DONE,
    )
    old.seen, old.observed = (0, values[0]), Observed.VALUE
    record.history.operations.append(old)
    (problem,) = judge_history(record, changes)
    assert f"cannot be: {old}" in problem
    old.stale = True
    assert judge_history(record, changes) == []
    record.history.operations.remove(old)

    lost = next(
        one
        for one in record.history.operations
        if one.kind is OperationKind.SET and one.ending is Ending.DONE
    )
    changes.effects[lost.topic].remove(lost.value)
    del changes.written[lost.value]
    told = judge_history(record, changes)
    assert told[0] == f"acknowledged, and not in the log: {lost}"
    assert "not linearizable" in told[1]


@pytest.mark.slow
@pytest.mark.full
async def test_a_cluster_with_random_settings_survives_host_faults_and_a_full_disk(
    tmp_path: pathlib.Path,
) -> None:
    script = (
        "signals",
        "log-closed",
        "log-not-read",
        "idle-connections",
        "snapshots-fail",
        "disk-low",
        "disk-full",
    )
    plan = briefly(*script, small_disks=True, seed=SHORT_RETENTION)
    finding = await run_and_check(tmp_path, attrs.evolve(plan, pace=Pace(long_share=0.2)))

    _check_that_other_images_and_values_are_noticed(finding)
    _skip_what_is_impossible(finding)
    assert len(finding.nemesis.faults) == len(script)
    assert [fault.what for fault in finding.nemesis.faults[-2:]] == [
        "disk below its floor",
        "disk full to the last byte",
    ]
    assert finding.kafka_broker.counts["snapshots"] > 0


def _check_that_other_images_and_values_are_noticed(finding: Finding) -> None:
    """The verdict must reject tampered digests and writes beside a real log."""
    record, changes, log = finding.record, finding.changes, finding.log
    assert {one.whose for one in finding.images} >= {"the Kafka broker", "controller-1", "broker-101"}
    image = finding.images[-1]
    wrong = attrs.evolve(image, digest=image.digest[::-1])
    assert judge_images(log, [image, wrong]) == [
        f"the image of {image.whose} at offset {image.offset} is not that of the log"
    ]

    short = min(set(+changes.written) - record.long_writes)
    record.long_writes.add(short)
    assert judge_long_values(record, changes, log) == [f"only a part of the write of {short} is in the log"]


@pytest.mark.full
@pytest.mark.parametrize("kind", ["files-lost", "fsync-hangs", "log-full", "reconfigure"])
async def test_a_cluster_survives_each_slow_fault_three_times(tmp_path: pathlib.Path, kind: str) -> None:
    finding = await run_and_check(tmp_path, briefly(kind, kind, kind, seed=SHORT_RETENTION))

    _skip_what_is_impossible(finding)
    assert len(finding.nemesis.faults) == 3


@pytest.mark.full  # the default run has a failing fsync in test_bad_disks.py
async def test_a_cluster_survives_slow_and_failing_flushes(tmp_path: pathlib.Path) -> None:
    finding = await run_and_check(tmp_path, briefly("fsync-fails", "fsync-slow"))

    _skip_what_is_impossible(finding)
    said = [node.log.read_text() for node in finding.nemesis.cluster.files.controllers]
    assert any("failed: Input/output error (EIO)" in text for text in said)


def _skip_what_is_impossible(finding: Finding) -> None:
    if finding.impossible:
        skip("; ".join(finding.impossible))


if full():

    @pytest.mark.parametrize("controllers", [3, 5])
    @in_own_namespace
    async def test_a_cluster_survives_five_minutes_of_all_faults(
        tmp_path: pathlib.Path, controllers: int
    ) -> None:
        plan = Plan(controllers=controllers, seconds=300.0, seed=controllers)
        finding = await run_and_check(tmp_path, plan, within_s=1200.0)

        assert len(finding.nemesis.faults) > 15


# --- the report


def test_a_write_gap_is_attributed_to_the_faults_during_or_just_before_it() -> None:
    kill, pause = Fault("kill", ("a",), 10.0, 12.0), Fault("pause", ("b",), 20.0, 21.0)
    assert causes([kill, pause], 11.0, 20.5) == ("kill (a)", "pause (b)")
    assert causes([kill, pause], 13.0, 14.0) == ("after kill (a)",)
    assert causes([kill, pause], 50.0, 51.0) == ()
    assert causes([attrs.evolve(pause, ended_s=None)], 50.0, 51.0) == ("pause (b)",)


def test_healthy_time_counts_while_faults_hit_only_a_minority() -> None:
    one = Fault("kill", ("controller-1",), 10.0, 14.0)
    other = Fault("pause", ("controller-2", "broker-101"), 12.0, 13.0)
    again = Fault("late", ("controller-1",), 12.0, 20.0)
    assert well_s([], 4.0, 24.0, minority=1) == 20.0
    assert well_s([one, again], 4.0, 24.0, minority=1) == 20.0
    assert well_s([one, other, again], 4.0, 24.0, minority=1) == 11.0
    assert well_s([one, other, again], 4.0, 24.0, minority=2) == 20.0
    assert well_s([again, attrs.evolve(other, ended_s=None)], 4.0, 24.0, minority=1) == 8.0
