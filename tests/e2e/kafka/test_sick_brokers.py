"""`cluster health` tells why running Kafka brokers are out of sync, and no remedy loses a message in any fault."""

import pytest

from tests.e2e.conftest import needs
from tests.e2e.kafka.cluster import NEWEST, OLDEST
from tests.e2e.kafka.sick_brokers import LEADER, LENIENT, ORDERS, STALLING, SickCluster, layout
from tests.rigs import jvms
from tests.rigs.namespaces import in_own_namespace
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_VERDICTS = {
    SickCluster.cut_off_leader: "Followers cannot reach broker 201.*from brokers 202, 203 to broker 201",
    SickCluster.hang_followers: "Brokers 202, 203 are not applying metadata",
    SickCluster.cut_off_followers: "Brokers 202, 203 cannot fetch.*to brokers 201, 202, 203",
}
_UNDECIDED = "Brokers 202, 203 are out of sync with brokers? 201.*does not decide"


@pytest.fixture(autouse=True)
def _archives(version):
    for program in ("javac", "mvn", "gcc"):
        needs(program)
    jvms.release(version)


async def diagnose(cluster, fault, verdict=None, *, may_stop=False):
    """Injects the fault, and returns the screen that names it."""
    fault(cluster)
    await cluster.until(cluster.is_leader_alone, "the followers drop out")
    pattern = (verdict or _VERDICTS[fault]).replace(" ", r"\s+")
    await cluster.verdict(cluster.routes[1], 10, pattern + (".*SIGTERM" if may_stop else ""), causes=1)
    screen = await cluster.verdict(cluster.routes[0], 10, pattern, causes=1)
    print(f"--- {fault.__name__}\n{screen}", flush=True)  # noqa: T201
    assert ("SIGTERM" in screen) == may_stop
    assert "unclean" not in screen
    assert "longest" not in screen
    return screen


@pytest.mark.full
@pytest.mark.parametrize(
    ("version", "has_elr"),
    [(NEWEST, True), (NEWEST, False), (OLDEST, False)],
    ids=["elr", "no-elr", "oldest"],
)
@in_own_namespace
async def test_each_remedy_repairs_its_fault_and_loses_nothing_in_the_others(tmp_path, version, has_elr):
    async with (
        SickCluster(tmp_path, layout(version, Kind.QUORATE, has_elr=has_elr)) as cluster,
        cluster.in_use(),
    ):
        screens = {}
        for fault in _VERDICTS:
            may_stop = has_elr and fault is SickCluster.cut_off_leader
            screens[fault] = await diagnose(cluster, fault, may_stop=may_stop)
            if may_stop:
                await cluster.replace_leader(screens[fault])
                await cluster.writes_succeed()
                await cluster.check_messages()
            await cluster.follow(screens[fault])
            await cluster.healthy()

        # Now the leader has the only copy of acknowledged messages, so the stop is wrong in every fault.
        cluster.busy = (*ORDERS, LENIENT)
        stop = (
            f"run `quorate guardrails set leads.last.{LEADER} --bootstrap {cluster.routes[1]}`, "
            f"stop broker {LEADER} with SIGTERM, and start it again"
        )
        for fault in _VERDICTS:
            await diagnose(cluster, fault)
            await cluster.replace_leader(stop)
            for other in screens.keys() - {fault}:
                await cluster.follow(screens[other])
            await cluster.follow(screens[fault])
            await cluster.healthy()

        # Without traffic at the other leaders, the two kinds of cut look the same.
        cluster.busy = (STALLING,)
        await cluster.healthy()
        await cluster.follow(await diagnose(cluster, SickCluster.cut_off_leader, _UNDECIDED))
        await cluster.healthy()
        counts = {partition: len(values) for partition, values in cluster.acknowledged.items()}
        print(f"acknowledged, and read again: {counts}")  # noqa: T201


@pytest.mark.full
@pytest.mark.parametrize("version", [NEWEST])
@in_own_namespace
async def test_both_sides_are_named_under_a_kafka_controller(tmp_path, version):
    async with SickCluster(tmp_path, layout(version, Kind.KAFKA, has_elr=True)) as cluster, cluster.in_use():
        for fault in _VERDICTS:
            await cluster.follow(await diagnose(cluster, fault, _UNDECIDED + ".*metadata lag is unknown"))
            cluster.repair()
            await cluster.healthy()
