"""Listeners are bound before anything runs, and closed however the node ends."""

import contextlib
import pathlib
import random
import socket

import pytest
import trio

from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.network.addresses import Address
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.server.startup import (
    CannotListen,
    assemble,
    bound_sockets,
    connection_limiter,
    open_node_directory,
)
from tests.rigs.ports import free_port
from tests.server.listener_ports import can_be_bound, config


async def test_port_0_is_advertised_as_the_bound_port(tmp_path: pathlib.Path) -> None:
    async with bound_sockets(config(tmp_path, 0, 0)) as (bound, _):
        ports = [one.advertised.port for one in bound]

        assert 0 not in ports
        for port in ports:
            assert not can_be_bound(port)
            await (await trio.open_tcp_stream("127.0.0.1", port)).aclose()


async def test_the_advertised_address_overrides_the_bound_address(tmp_path: pathlib.Path) -> None:
    async with bound_sockets(config(tmp_path, 0, advertised_listeners="C0://quorum.example:19093")) as (
        bound,
        _,
    ):
        assert [(one.advertised.host, one.advertised.port) for one in bound] == [("quorum.example", 19093)]


async def test_if_one_listener_cannot_be_bound_none_stays_bound(tmp_path: pathlib.Path) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        first, second = free_port(), taken.getsockname()[1]
        with pytest.raises(CannotListen) as refused:
            async with bound_sockets(config(tmp_path, first, second)):
                pass

    assert str(refused.value) == (
        f"Cannot listen on 127.0.0.1:{second} (listener C1 of node 1)\n"
        "  why: Address already in use\n"
        "  what to do: stop the program that uses the port, or change `listeners` in this node's configuration"
    )
    assert can_be_bound(first)


async def test_if_metrics_cannot_be_bound_no_listener_stays_bound(tmp_path: pathlib.Path) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        where = Address(*taken.getsockname())
        settings = config(tmp_path, free_port(), quorate_metrics_listener=str(where))
        with pytest.raises(CannotListen, match=f"Cannot listen on {where} .metrics of node 1"):
            async with bound_sockets(settings):
                pass

    assert can_be_bound(settings.listeners[0].port)


async def test_binding_a_foreign_address_fails_with_the_systems_reason(
    tmp_path: pathlib.Path,
) -> None:
    elsewhere = config(tmp_path, 9093, listeners="C0://192.0.2.1:9093")

    with pytest.raises(CannotListen, match="why: Cannot assign requested address"):
        async with bound_sockets(elsewhere):
            pass


async def test_cancellation_closes_all_sockets(tmp_path: pathlib.Path) -> None:
    settings = config(tmp_path, 0, 0, quorate_metrics_listener="127.0.0.1:0")
    with trio.CancelScope() as scope:
        async with bound_sockets(settings) as (bound, metrics):
            assert metrics is not None
            ports = [*(one.advertised.port for one in bound), metrics.address.port]
            assert not any(can_be_bound(port) for port in ports)
            scope.cancel()

    assert all(can_be_bound(port) for port in ports)


def test_connections_max_idle_ms_sets_or_disables_the_idle_limit(tmp_path: pathlib.Path) -> None:
    assert connection_limiter(config(tmp_path, 0, connections_max_idle_ms="5000")).limits.idle_ms == 5000
    assert (
        connection_limiter(config(tmp_path, 0, connections_max_idle_ms="-1")).limits.idle_ms
        >= 20 * 24 * 3600 * 1000
    )


@pytest.mark.parametrize(
    ("settings", "wait_ms"),
    [
        ({}, 500),
        ({"controller_quorum_fetch_timeout_ms": "400"}, 100),
        ({"controller_quorum_request_timeout_ms": "500"}, 125),
    ],
)
async def test_an_idle_leader_responds_to_a_fetch_before_it_times_out(
    tmp_path: pathlib.Path, settings: dict[str, str], wait_ms: int
) -> None:
    made, rng = config(tmp_path, 0, **settings), random.Random(1)
    cluster_id = uuid_to_text(random_uuid(rng))
    plan = FormatPlan(
        directory=tmp_path,
        cluster_id=cluster_id,
        node_id=1,
        listener="C0",
        is_controller=True,
        quorum=Quorum.NONE,
    )
    format_directory(plan, rng)
    with contextlib.closing(open_node_directory(made, is_controller=True)) as directory:
        node = assemble(made.quorum, directory, None, is_controller=True, rng=rng, client_security=None).node

        assert node.config.fetch_max_wait_ms == wait_ms


def test_an_unknown_host_costs_only_its_own_limit_of_connections(tmp_path: pathlib.Path) -> None:
    settings = config(tmp_path, 0, max_connections_per_ip_overrides="empty..label:3,127.0.0.1:5")

    assert connection_limiter(settings).limits.per_address_overrides == {"127.0.0.1": 5}
