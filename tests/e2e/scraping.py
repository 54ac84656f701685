"""Runs a node with a metrics listener, and reads its pages as Prometheus does."""

import http.client
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import attrs
import trio
from prometheus_client.metrics_core import Metric
from prometheus_client.parser import text_string_to_metric_families

from quorate.network.addresses import Address

HERE = Address("127.0.0.1", 0)
LONGEST_S = 60


@asynccontextmanager
async def running(run: Any, config: Any) -> AsyncIterator[Any]:
    """A node that serves its metrics on any free port, stopped in order at the end of the block."""
    async with trio.open_nursery() as nursery:
        stop = trio.Event()
        yield await nursery.start(partial(run, attrs.evolve(config, metrics_listener=HERE), stop=stop))
        stop.set()


def ask(address: Address, method: str = "GET", path: str = "/metrics") -> tuple[int, str | None, str]:
    """(status, content type, body), in a thread."""
    connection = http.client.HTTPConnection(address.host, address.port, timeout=LONGEST_S)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        return response.status, response.getheader("Content-Type"), response.read().decode()
    finally:
        connection.close()


class Scrape:
    """One page, read as Prometheus does."""

    def __init__(self, text: str) -> None:
        self.families: dict[str, Metric] = {
            family.name: family for family in text_string_to_metric_families(text)
        }
        self._values = {
            (sample.name, tuple(sorted(sample.labels.items()))): sample.value
            for family in self.families.values()
            for sample in family.samples
        }

    def __call__(self, name: str, **labels: str) -> float:
        return self._values[name, tuple(sorted(labels.items()))]


async def scrape(address: Address) -> Scrape:
    status, content_type, body = await trio.to_thread.run_sync(ask, address)
    assert (status, content_type) == (200, "text/plain; version=0.0.4; charset=utf-8")
    return Scrape(body)
