"""The measurements behind Kafka's MBeans."""

import math
import random
import statistics

import pytest

from quorate.controller.engine.event_times import Durations, EventTimes
from quorate.controller.jmx.mbeans import TABLE
from quorate.controller.jmx.statistics import Meter, histogram
from quorate.controller.main import run_controller
from quorate.metadata.records import NoOpRecord
from quorate.raft.core.effects import Effects
from quorate.raft.core.transitions import RoleName
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.status.timings import ReplicaTimings
from tests.broker.running_nodes import CLUSTER_ID, formatted
from tests.controller.stepped_controller import SteppedController, create, data_batch
from tests.e2e.scraping import running, scrape
from tests.rigs.waiting import until
from tools.pages.metrics import families

RULES = r"""
rules:
  - {pattern: 'current-state: (\w+)', name: k_$1, value: 1}
  - {pattern: 'name=(\w+)><>(Value|Count)', name: k_$1}
  - {pattern: 'metrics><>(.+):', name: k_$1}
"""


def test_the_table_names_metrics_that_exist():
    names = {f"quorate_{row.equal_to}" for row in TABLE if row.equal_to}
    assert names <= {family.name for family in families("controller")}


def test_commit_latency_is_per_record_of_own_batches_and_expires():
    timings = ReplicaTimings()
    batches = [data_batch(offset, 1, [NoOpRecord()] * 3) for offset in (0, 3, 6, 9)]
    timings.observe(RoleName.LEADER, Effects(append=batches[:3]), 0)
    timings.observe(RoleName.LEADER, Effects(committed=3), 6)
    timings.observe(RoleName.LEADER, Effects(committed=6), 12)
    timings.observe(RoleName.FOLLOWER, Effects(append=batches[3:], committed=12), 900)

    assert (timings.commit_ms.average(1000), timings.commit_ms.maximum(1000)) == (3, 4)
    assert (timings.appended.per_second(45_000), timings.fetched.per_second(1000)) == (0.2, 0.1)
    assert math.isnan(timings.commit_ms.average(61_000))
    assert timings.appended.per_second(61_000) == 0


def test_only_a_replica_that_stood_for_election_has_its_latency():
    timings = ReplicaTimings()
    timings.observe(RoleName.FOLLOWER, Effects(), 5)
    assert math.isnan(timings.election_ms.maximum(5))
    for role, now_ms in (("prospective", 10), ("candidate", 20), ("leader", 27), ("follower", 90)):
        timings.observe(RoleName(role), Effects(), now_ms)
    assert timings.election_ms.maximum(100) == 7


def test_a_request_has_its_waiting_time_and_its_processing_time():
    node = SteppedController()
    times = node.controller.event_times = EventTimes(lambda: node.now_ms)
    node.lead().broker(1)
    node.submit(create("t"))
    node.now_ms += 40
    times.now_ms = iter(range(node.now_ms, node.now_ms + 100, 3)).__next__
    node.turn()
    assert (times.waiting.latest[-1], times.processing.latest[-1]) == (40, 3)


def test_a_histogram_has_statistics_only_once_it_has_values():
    durations = Durations()
    assert histogram(durations) == {"Count": 0}
    for ms in (4, 2, 10, 8):
        durations.add(ms)
    values = histogram(durations)
    assert [values[name] for name in ("Min", "Max", "Mean", "75thPercentile", "999thPercentile")] == [
        2,
        10,
        6,
        9.5,
        10,
    ]
    assert values["StdDev"] == pytest.approx(statistics.stdev(durations.latest))


def test_a_meters_rate_approaches_that_of_its_counter():
    meter = Meter(0)
    for count in range(10, 121, 10):
        meter.tick(count)
    values = meter.attributes(120, 60_000)
    assert (values["MeanRate"], values["OneMinuteRate"]) == (2, pytest.approx(2 - 2 / math.e))


async def test_a_standby_serves_only_what_it_knows(tmp_path):
    place, directory = formatted(tmp_path), tmp_path / "standby"
    plan = FormatPlan(
        directory=directory,
        cluster_id=CLUSTER_ID,
        node_id=7,
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.NONE,
    )
    format_directory(plan, random.Random(1))
    (tmp_path / "rules.yml").write_text(RULES)
    rules = {"quorate.metrics.jmx.exporter.config": str(tmp_path / "rules.yml")}
    config = place.controller(
        node_id="7", metadata_log_dir=str(directory), listeners="CONTROLLER://127.0.0.1:0", **rules
    )

    async def page_with(node, *names):
        page = await scrape(node.metrics)
        return page if page.families.keys() >= set(names) else None

    async with running(run_controller, config) as standby:
        alone = await scrape(standby.metrics)
        async with running(run_controller, place.controller(**rules)) as leader:
            follows = await until(lambda: page_with(standby, "k_observer", "k_GlobalTopicCount"), every_s=0.2)
            leads = await until(lambda: page_with(leader, "k_leader", "k_EventQueueTimeMs"), every_s=0.2)

    assert [page("k_ActiveControllerCount") for page in (alone, follows, leads)] == [0, 0, 1]
    assert [page("k_NewActiveControllersCount") for page in (alone, follows, leads)] == [0, 1, 1]
    assert not alone.families.keys() & {"k_OfflinePartitionsCount", "k_LastAppliedRecordLagMs"}
    assert not follows.families.keys() & {"k_EventQueueTimeMs", "k_number_of_observers"}
    assert follows("k_outgoing_byte") > follows("k_request") >= follows("k_response") > 0
    assert follows("k_incoming_byte") > follows("k_response")
    assert math.isnan(follows("k_commit_latency_avg"))
    assert leads("k_commit_latency_avg") >= 0
