"""The console in Chromium, on a controller with 100,000 partitions.

    python -m benchmarks.console [--kafka 4.4.0] [--topics 10000]

Three brokers are registered but do not run, so the same requests fill either controller.
"""

import argparse
import contextlib
import json
import pathlib
import random
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from typing import Any

from anyio.from_thread import start_blocking_portal
from playwright.sync_api import Page, sync_playwright

from quorate.admin.clusters.cluster_files import ClusterSpec
from quorate.admin.ports import LOOPBACK, HeldPorts
from quorate.admin.web.server import Served
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import parse_servers
from quorate.metadata.network.cluster_client import open_client
from quorate.metadata.protocol.brokers import (
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
    Feature,
    Listener,
)
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.metadata.records.features import SUPPORTED
from tests.admin.command import dev_cluster
from tests.browser import CHROMIUM, served_command
from tests.e2e.kafka.kraft import kraft_cluster

PARTITIONS = 100_000
_TIMEOUT_MS = 120_000
_TIMES = 20
_WATCH = """(text) => { window.shown = new Promise((resolve) => {
    const look = () => document.getElementById("content").textContent.includes(text)
        ? resolve(Date.now()) : requestAnimationFrame(look);
    requestAnimationFrame(look);
}); }"""
_TYPE = """(input, text) => {
    const now = Date.now();
    input.value = text;
    input.dispatchEvent(new Event("input"));
    return now;
}"""

Call = Callable[[Any], Any]


@contextlib.contextmanager
def _controller(home: pathlib.Path, kafka: str | None) -> Iterator[tuple[str, str]]:
    settings = {"broker.session.timeout.ms": "3600000"}
    if kafka:
        with kraft_cluster(home, kafka, brokers=0, settings=settings) as kraft:
            yield kraft.controllers, kraft.cluster_id
    else:
        with dev_cluster(
            home / "c", ClusterSpec(controllers=1, brokers=0, controller_settings=settings)
        ) as ready:
            yield ready["bootstrap_controllers"], ready["cluster_id"]


def _register(call: Call, cluster_id: str, id: int, port: int) -> None:
    request = BrokerRegistrationRequest(
        broker_id=id,
        cluster_id=cluster_id,
        incarnation_id=uuid.uuid4(),
        listeners=(Listener(name="PLAINTEXT", host=LOOPBACK, port=port, security_protocol=0),),
        features=tuple(
            Feature(name=name, min_supported_version=0, max_supported_version=99) for name in SUPPORTED
        ),
        log_dirs=(uuid.uuid4(),),
    )
    for _ in range(300):  # Kafka's controller may not be active yet
        if (registered := call(request)).error_code is ErrorCode.none:
            break
        time.sleep(0.1)
    assert registered.error_code is ErrorCode.none, registered
    epoch = registered.broker_epoch
    response = call(BrokerHeartbeatRequest(broker_id=id, broker_epoch=epoch, current_metadata_offset=epoch))
    assert not response.is_fenced, response


def _create(call: Call, names: list[str], partitions: int) -> None:
    topics = tuple(
        CreatableTopic(name=name, num_partitions=partitions, replication_factor=3) for name in names
    )
    for result in call(CreateTopicsRequest(topics=topics, timeout_ms=_TIMEOUT_MS)).topics:
        assert result.error_code is ErrorCode.none, result


def _measure(page: Page, served: Served, call: Call, names: list[str]) -> dict[str, Any]:
    started, headers = time.time(), {"X-Quorate-Token": served.token}
    while page.request.get(f"{served.url}api/status?seen=0", headers=headers).json()["loading"]:
        time.sleep(0.1)
    read = time.time()
    page.goto(served.entry_url())
    page.evaluate(_WATCH, f"{PARTITIONS:,}")
    first_screen = page.evaluate("shown") - read * 1000
    searches, changes = [], []
    for name in names[len(names) // 2 :][:_TIMES]:
        page.evaluate(_WATCH, f"{name}healthy")
        typed = page.locator("#search").evaluate(_TYPE, name)
        searches.append(page.evaluate("shown") - typed)
    page.locator("#search").fill("new")
    for number in range(_TIMES):
        page.evaluate(_WATCH, f"new-{number:02}")
        _create(call, [f"new-{number:02}"], 1)
        committed = time.time() * 1000
        changes.append(page.evaluate("shown") - committed)
    return {
        "log_read_s": round(read - started, 1),
        "first_screen_ms": round(first_screen),
        "search_ms": {"median": round(statistics.median(searches)), "max": max(searches)},
        "change_seen_ms": {"median": round(statistics.median(changes)), "max": round(max(changes))},
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kafka", metavar="VERSION", help="use Kafka's controller")
    parser.add_argument("--topics", type=int, default=10_000, choices=[100, 1_000, 10_000, 100_000])
    options = parser.parse_args()
    names = [f"topic-{number:06}" for number in range(options.topics)]
    with contextlib.ExitStack() as stack:
        home = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        bootstrap, cluster_id = stack.enter_context(_controller(home, options.kafka))
        portal = stack.enter_context(start_blocking_portal("trio"))
        servers = parse_servers(bootstrap)
        client = stack.enter_context(
            portal.wrap_async_context_manager(open_client(servers, client_id="benchmark"))
        )

        def call(request: Any) -> Any:
            return portal.call(client.call_at, servers[0], request, _TIMEOUT_MS)

        for id in (101, 102, 103):
            _register(call, cluster_id, id, stack.enter_context(HeldPorts()).reserve(random.Random()))
        for part in range(100):
            _create(call, names[part::100], PARTITIONS // len(names))
        browser = stack.enter_context(sync_playwright()).chromium.launch(executable_path=CHROMIUM)
        page = browser.new_page()
        with served_command("console", "--bootstrap", bootstrap) as served:
            print(json.dumps(_measure(page, served, call, names)))


if __name__ == "__main__":
    main()
