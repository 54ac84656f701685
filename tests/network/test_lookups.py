"""A slow lookup delays a connection, and does not prevent it. The resolver and the network are in memory."""

import math
import socket
import threading

import pytest
import structlog.testing
import trio

from quorate.cluster.node_client import RequestOptions, call_node
from quorate.ensemble.main import running_server
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataResponse
from quorate.network.address_cache import MAX_NAMES, REFRESH_WAIT_MS, AddressCache
from quorate.network.addresses import Address
from quorate.network.binding import listen, warn_if_only_loopback
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.connection import ConnectFailed, connect
from quorate.network.lookups import MAX_RUNNING, addresses_of, addresses_of_all, name_of
from quorate.zookeeper.client.session import CannotConnect, connected
from quorate.zookeeper.interface import ConnectSettings
from tests.network.names import NAME, Stub, names

__all__ = ["names"]

ADDRESS = Address(NAME, 9093)
OUTAGE = socket.gaierror(socket.EAI_AGAIN, "Temporary failure")


async def host_reached():
    return (await connect(ADDRESS, timeout_ms=2_000)).route.host


async def test_a_late_answer_serves_the_next_attempt(names, autojump_clock):
    names.serve(Stub())
    names.lookup_s = 5
    for _ in range(2):
        with pytest.raises(ConnectFailed, match="DNS has not answered"):
            await host_reached()
    assert names.lookups == 1
    await trio.sleep(60)
    began = trio.current_time()

    assert [await host_reached() for _ in range(3)] == ["10.0.0.1"] * 3
    assert trio.current_time() - began == pytest.approx(REFRESH_WAIT_MS / 1000)


async def test_known_addresses_outlast_an_outage_but_not_their_name(names, autojump_clock):
    names.serve(Stub())
    await host_reached()

    names.lookup_error = OUTAGE
    assert await host_reached() == "10.0.0.1"

    names.lookup_error = socket.gaierror(socket.EAI_NONAME, "Unknown")
    with pytest.raises(ConnectFailed, match="DNS does not know it"):
        await host_reached()


async def test_a_failure_at_a_remembered_address_names_dns(names, autojump_clock):
    names.serve(Stub())
    await host_reached()
    names.serve("refuses")
    names.lookup_error = OUTAGE

    with pytest.raises(ConnectFailed, match=r"refused.*last known address.*Temporary failure"):
        await host_reached()


async def test_a_moved_node_is_found_at_once_while_dns_is_fast(names, autojump_clock):
    names.serve(Stub())
    await host_reached()
    names.hosts = {"10.0.0.9": Stub()}
    names.lookup_s = 0.02

    assert await host_reached() == "10.0.0.9"


async def test_hanging_lookups_are_bounded_and_delay_no_ip_address(names, autojump_clock):
    names.serve(Stub())
    names.lookup_s = math.inf

    await addresses_of_all([Address(f"{number}.test", 1) for number in range(50)], 1_000)

    assert names.lookups == MAX_RUNNING
    assert (await addresses_of(Address("10.0.0.1", 1), 1)).results


def test_a_full_cache_drops_only_a_name_whose_lookup_has_ended():
    cache = AddressCache()
    assert all(cache.begin(name, 0) for name in range(MAX_NAMES))
    assert not cache.begin("new", 0)
    assert cache.wait_ms("new", 0, 1_000) == 0

    cache.on_found(7, ("10.0.0.1",))

    assert cache.begin("new", 0)
    assert cache.answer(7).results == ()


async def test_a_late_reverse_answer_serves_the_callers_next_attempt(names, autojump_clock):
    names.serve(Stub())
    names.lookup_s = 4

    assert [(await name_of("10.0.0.1", 5_000)).results for _ in range(2)] == [(), (NAME,)]


async def test_a_single_probe_waits_for_dns_beyond_its_timeout(names, autojump_clock):
    names.serve(Stub(lambda _: MetadataResponse()))
    names.lookup_s = 10

    response = await call_node(ADDRESS, MetadataRequest(), RequestOptions(timeout_ms=2_000))

    assert isinstance(response, MetadataResponse)


async def test_a_command_that_times_out_names_dns(names, autojump_clock):
    names.serve(Stub())
    names.lookup_s = 5

    async with open_client([ADDRESS]) as client:
        with pytest.raises(NoResponse) as caught:
            await client.describe(500)

    assert "DNS" in caught.value.reasons[ADDRESS]


async def test_a_zookeeper_client_uses_known_addresses_while_dns_hangs(tmp_path, monkeypatch):
    resolve, responds = socket.getaddrinfo, threading.Event()

    def getaddrinfo(host, *arguments, **options):
        if host == NAME:
            responds.wait()
        return resolve("127.0.0.1", *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    async with running_server(tmp_path) as running:
        for change in (responds.set, responds.clear):
            change()
            async with connected(ConnectSettings(hosts=f"{NAME}:{running.address.port}")) as zookeeper:
                assert await zookeeper.exists("/") is not None
    responds.set()


async def test_a_zookeeper_client_that_cannot_connect_names_dns(monkeypatch):
    def getaddrinfo(*_, **__):
        raise OUTAGE

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)

    with pytest.raises(CannotConnect, match=f"{NAME}: the DNS lookup failed"):
        async with connected(ConnectSettings(hosts=f"{NAME}:2181", connect_timeout_ms=2_000)):
            pass


@pytest.mark.parametrize(("host", "warned"), [(NAME, ["127.0.0.1"]), ("localhost", []), ("127.0.0.1", [])])
async def test_a_listeners_name_that_resolves_to_loopback_gets_a_warning(host, warned):
    (source,) = await listen(Address("127.0.0.1", 0))

    async with source:
        with structlog.testing.capture_logs() as logs:
            warn_if_only_loopback(Address(host, 0), [source], "listen everywhere")

    assert [line["listens_on"] for line in logs] == warned
