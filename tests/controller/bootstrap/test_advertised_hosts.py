"""Which host a controller advertises for a wildcard listener, at its first start and at later ones."""

import socket

import pytest
import structlog.testing

from quorate.controller.advertised_hosts import (
    advertised_endpoints,
    warn_of_loopback_voter,
    warn_of_replaced_host,
    with_advertised_hosts,
)
from quorate.controller.config import ControllerConfig
from quorate.disks.metadata_logs.identity import controller_endpoint
from quorate.metadata.ids import Endpoint
from quorate.raft.log.directory import describe_directory
from quorate.server.config.settings import RawSettings
from tests.controller.bootstrap.controllers import controllers

LOCAL_NAMES = ("machine", "listed", "stored", "127.0.0.1")
SETTINGS = {
    "process.roles": "controller",
    "node.id": "1",
    "metadata.log.dir": "unused",
    "listeners": "C://:9093",
    "controller.listener.names": "C",
    "controller.quorum.bootstrap.servers": "localhost:9093",
}
SERVERS = "controller.quorum.bootstrap.servers"


@pytest.fixture(autouse=True)
def _names(monkeypatch):
    """Resolves the local names to this machine, and no others."""
    getaddrinfo = socket.getaddrinfo

    def resolve(host, *args, **options):
        name = host.decode() if isinstance(host, bytes) else host
        if name in (None, "", "0.0.0.0", "::"):
            return getaddrinfo(host, *args, **options)
        if name not in LOCAL_NAMES:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return getaddrinfo("127.0.0.1", *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve)


def load(listed, settings=None, host_name="machine"):
    voters = {"quorate.bootstrap.voters": f"1@{listed}:9093" if listed else ""}
    return ControllerConfig.from_raw(RawSettings.of(SETTINGS | voters | (settings or {})), host_name)[0]


@pytest.mark.parametrize(
    ("stored", "listed", "settings", "expected"),
    [
        (None, "listed", {}, "listed"),
        (None, "listed", {"listeners": "C://[::]:9093"}, "listed"),
        (None, None, {}, "machine"),
        ("stored", "listed", {}, "stored"),
        ("stored", None, {}, "stored"),
        ("localhost", "localhost", {}, "machine"),
        ("stored", "listed", {"advertised.listeners": "c://given:9093"}, "given"),
        ("stored", "listed", {"listeners": "C://given:9093"}, "given"),
        pytest.param("machine", "listed", {}, "machine", id="written-by-0.6.0"),
        pytest.param("nat", "nat", {}, "nat", id="listed-behind-nat"),
        pytest.param("nat", None, {SERVERS: "nat:9093"}, "nat", id="server-behind-nat"),
        pytest.param("192.0.2.1", None, {}, "192.0.2.1", id="nat-address-after-the-list-is-removed"),
        pytest.param("192.0.2.1", "listed", {}, "listed", id="moved-with-new-list"),
        pytest.param("192.0.2.1", None, {SERVERS: "machine:9093"}, "machine", id="moved-without-list"),
        pytest.param("gone", None, {}, "machine", id="new-host-name"),
        pytest.param("gone", "gone", {SERVERS: "machine:9093"}, "machine", id="moved-with-old-list"),
    ],
)
def test_a_wildcard_listener_advertises_the_best_known_host(stored, listed, settings, expected):
    entry = [Endpoint("C", stored, 9093)] if stored else []

    assert advertised_endpoints(load(listed, settings), entry) == (Endpoint("C", expected, 9093),)


def test_a_host_name_that_does_not_resolve_replaces_nothing():
    assert advertised_endpoints(load("localhost", host_name="unknown"))[0].host == "localhost"


def test_a_second_listener_keeps_its_own_stored_host():
    config = load("listed", {"listeners": "C://:9093,D://:9094", "controller.listener.names": "C,D"})

    assert advertised_endpoints(config)[1] == Endpoint("D", "listed", 9094)
    assert advertised_endpoints(config, [Endpoint("D", "machine", 9094)])[1].host == "machine"


def test_format_and_recovery_store_the_listed_host():
    assert controller_endpoint(load("listed")) == Endpoint("C", "listed", 9093)


@pytest.mark.parametrize(
    ("settings", "warning"),
    [
        ({"advertised.listeners": "C://localhost:9093"}, "advertises the loopback address localhost"),
        ({}, "so it advertises machine"),
        ({"listeners": "C://127.0.0.1:9093"}, None),
        ({"advertised.listeners": "C://given:9093"}, None),
    ],
)
async def test_a_loopback_voter_with_a_reachable_listener_gets_a_warning(settings, warning):
    with structlog.testing.capture_logs() as logs:
        warn_of_loopback_voter(await with_advertised_hosts(load("localhost", settings)))

    assert [warning in entry["event"] for entry in logs] == ([True] if warning else [])


@pytest.mark.parametrize(
    ("host", "settings", "count"),
    [("gone", {}, 1), ("stored", {}, 0), ("gone", {"advertised.listeners": "C://given:9093"}, 0)],
)
async def test_a_stored_host_is_not_replaced_silently(host, settings, count):
    stored = [Endpoint("C", host, 9093), Endpoint("REMOVED", host, 9094)]
    with structlog.testing.capture_logs() as logs:
        warn_of_replaced_host(await with_advertised_hosts(load(None, settings), stored), stored)

    assert ["add C://gone:9093 to" in entry["what_to_do"] for entry in logs] == [True] * count


async def test_a_sole_voter_keeps_its_listed_host_after_the_list_is_removed(tmp_path):
    async with controllers(tmp_path, voters=(1,)) as cluster:
        port = cluster.addresses[1].port
        for voters in (f"1@listed:{port}", ""):
            cluster.start(
                1, settings={"listeners": f"CONTROLLER://:{port}", "quorate.bootstrap.voters": voters}
            )
            await cluster.until_listening(1)
            await cluster.voters()
            (advertised,) = next(entry["on"] for entry in cluster.logs if entry["event"] == "listening")
            await cluster.stop(1)

            assert advertised.endswith(f"listed:{port}")
            assert describe_directory(cluster.directory(1)).voters.endpoint(1).host == "listed"
