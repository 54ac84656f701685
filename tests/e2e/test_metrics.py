"""A controller and a broker with `quorate.metrics.listener`, asked by a plain HTTP client."""

from functools import partial

import trio

from quorate.broker.main import run_broker
from quorate.controller.main import run_controller
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from tests.broker.running_nodes import BROKER, CONTROLLER, NodeDirectories, place
from tests.e2e.scraping import LONGEST_S, Scrape, ask, running, scrape
from tools.pages.metrics import declared_by

__all__ = ["place"]
TIMEOUT_MS = 20_000


async def test_a_controller_and_a_broker_serve_their_metrics(place: NodeDirectories) -> None:
    topic = CreatableTopic(name="t", num_partitions=3, replication_factor=1)
    with trio.fail_after(LONGEST_S):
        async with (
            running(run_controller, place.controller()) as controller,
            running(run_broker, place.broker()) as broker,
        ):
            endpoint = broker.endpoints["PLAINTEXT"]
            async with open_client([Address(endpoint.host, endpoint.port)]) as client:
                made = await client.call_controller(CreateTopicsRequest(topics=(topic,)), TIMEOUT_MS)
                assert made.topics[0].name == "t"
                led, followed = await scrape(controller.metrics), await scrape(broker.metrics)
            check_controller(led)
            check_broker(followed)
            assert await trio.to_thread.run_sync(ask, controller.metrics, "HEAD") == (
                200,
                "text/plain; version=0.0.4; charset=utf-8",
                "",
            )


async def test_the_metrics_of_an_unregistered_broker_show_it_starting(place: NodeDirectories) -> None:
    with trio.fail_after(LONGEST_S):
        async with running(run_broker, place.broker()) as broker:
            page = await scrape(broker.metrics)

    assert page("quorate_broker_state", quorate_broker_state="starting") == 1
    assert page("quorate_broker_registrations_sent_total") >= 1
    assert page("quorate_broker_epoch") == -1
    assert page("quorate_quorum_leader_id") == -1
    assert page("quorate_listener_connections", listener="PLAINTEXT") == 0


async def test_no_metrics_are_served_without_a_metrics_listener(place: NodeDirectories) -> None:
    with trio.fail_after(LONGEST_S):
        async with trio.open_nursery() as nursery:
            stop = trio.Event()
            controller = await nursery.start(partial(run_controller, place.controller(), stop=stop))
            assert controller.metrics is None
            stop.set()


def check_controller(page: Scrape) -> None:
    assert set(page.families) == declared_by("controller")
    assert page("quorate_quorum_role", quorate_quorum_role="leader") == 1
    assert page("quorate_quorum_role", quorate_quorum_role="follower") == 0
    assert page("quorate_quorum_leader_id") == CONTROLLER
    assert page("quorate_quorum_voters") == 1
    assert page("quorate_quorum_observers") == 1
    assert page("quorate_quorum_elections_won_total") == 1
    assert page("quorate_controller_active") == 1
    assert page("quorate_controller_times_active_total") == 1
    assert page("quorate_controller_faults_total") == 0
    assert page("quorate_controller_records_appended_total") >= 4
    assert page("quorate_metadata_topics") == 1
    assert page("quorate_metadata_partitions") == 3
    assert page("quorate_metadata_brokers", state="active") == 1
    assert page("quorate_log_end_offset") >= page("quorate_quorum_high_watermark") > 0
    assert page("quorate_metadata_apply_lag_records") == 0
    assert page("quorate_metadata_last_applied_offset") == page("quorate_quorum_high_watermark") - 1
    assert page("quorate_metadata_image_offset") == page("quorate_quorum_high_watermark") - 1
    assert page("quorate_snapshot_bytes_since") > 0
    assert 0 <= page("quorate_snapshot_generated_age_seconds") < LONGEST_S
    assert page("quorate_disk_low") == 0
    assert page("quorate_log_flush_duration_seconds_count") >= 1
    assert page("quorate_log_flush_duration_seconds_bucket", le="+Inf") >= 1
    assert page("quorate_disk_free_bytes") > 0
    assert page("quorate_listener_connections", listener="CONTROLLER") >= 1
    assert page("quorate_listener_connections", listener="METRICS") == 1
    assert page("process_resident_memory_bytes") > 1_000_000
    (lag,) = page.families["quorate_quorum_replica_lag_records"].samples
    assert (lag.labels["replica"], lag.labels["kind"]) == (str(BROKER), "observer")


def check_broker(page: Scrape) -> None:
    assert set(page.families) == declared_by("broker") - {
        "quorate_quorum_observers",
        "quorate_quorum_replica_lag_records",
        "quorate_quorum_replica_fetch_age_seconds",
    }
    assert page("quorate_broker_state", quorate_broker_state="running") == 1
    assert page("quorate_broker_epoch") > 0
    assert page("quorate_broker_registrations_sent_total") >= 1
    assert page("quorate_broker_heartbeats_accepted_total") >= 1
    assert page("quorate_quorum_voter") == 0
    assert page("quorate_quorum_leader_id") == CONTROLLER
    assert page("quorate_metadata_image_offset") >= page("quorate_broker_epoch")
    assert "quorate_controller_active" not in page.families
