"""The sizes of Kafka brokers' disks, in the commands and in the console, when the user names only controllers."""

import pytest
import trio
from playwright.sync_api import expect

from tests.e2e.conftest import needs
from tests.e2e.java.jvm import Jvm
from tests.e2e.kafka.messages import produce
from tests.rigs.browser import served_command
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import quorate
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]


@pytest.fixture(scope="module", params=[Kind.KAFKA, Kind.QUORATE], ids=lambda kind: kind.value)
def cluster(request, tmp_path_factory):
    needs("java")
    lightweight = (201,) if request.param is Kind.QUORATE else ()
    layout = Layout(
        controller_kind=request.param, controllers=1, brokers=2, log_dirs=2, lightweight_ids=lightweight
    )
    with (
        Jvm(layout.version, ["-Xmx1g"]) as host,
        Cluster(tmp_path_factory.mktemp("cluster"), layout, host) as cluster,
    ):
        trio.run(cluster.start)
        for topic, assignment, count in (("orders", "101:102,102:101", 3000), ("audit", "101", 500)):
            create = ("topics", "create", "--topic", topic, "--replica-assignment", assignment)
            quorate(*create, "--bootstrap", cluster.bootstrap).checked()
            produce(cluster.bootstrap, topic, [f"{number:0500}" for number in range(count)])
        yield cluster


def test_commands_show_the_sizes_of_kafka_brokers(cluster):
    at = ("--bootstrap", cluster.bootstrap_controllers, "--json")

    brokers = quorate("brokers", "describe", *at).checked().json()["brokers"]
    sizes = quorate("topics", "sizes", *at).checked().json()

    counts = {broker["id"]: len(broker["log_dirs"]) for broker in brokers}
    assert counts == {101: 2, 102: 2} | dict.fromkeys(cluster.layout.lightweight_ids, 0)
    assert all(0 < log_dir["free_bytes"] < log_dir["total_bytes"] for log_dir in brokers[0]["log_dirs"])
    assert sizes["complete"]
    assert [(size["topic"], size["replicas"]) for size in sizes["largest"]] == [("orders", 4), ("audit", 1)]
    assert 6_000_000 < sizes["largest"][0]["bytes"] < 6_600_000


def test_the_page_of_a_broker_has_a_bar_for_each_directory(cluster, page):
    with served_command("console", "--bootstrap", cluster.bootstrap_controllers) as served:
        page.goto(served.entry_url())
        page.get_by_role("link", name="101", exact=True).first.click()

        expect(page.locator("#disks progress")).to_have_count(2)
        expect(page.locator("[data-table=topics] td[data-title=topic]")).to_have_text(["orders", "audit"])
