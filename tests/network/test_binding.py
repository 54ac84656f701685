"""Listening sockets: which address families a host accepts, and why it cannot be bound."""

import contextlib
import errno
import socket

import pytest
import structlog.testing
import trio

from quorate.controller.config import ControllerConfig
from quorate.network import binding
from quorate.network.addresses import Address
from quorate.network.binding import listen, remedy_for
from quorate.network.listener import host_of
from quorate.server.startup import CannotListen, bound_sockets

V4, V6 = "127.0.0.1", "::1"


def port_of(sources):
    (port,) = {one.socket.getsockname()[1] for one in sources}
    return port


def hosts_of(sources):
    return [one.socket.getsockname()[0] for one in sources]


@contextlib.asynccontextmanager
async def listening(host, port=0, **options):
    sources = await listen(Address(host, port), **options)
    try:
        yield sources
    finally:
        for one in sources:
            one.socket.close()


def config(listeners, metrics=""):
    names = ",".join(one.partition(":")[0] for one in listeners.split(","))
    return ControllerConfig.of({
        "process.roles": "controller", "node.id": "1", "metadata.log.dir": "/unused",
        "controller.quorum.bootstrap.servers": "one:1", "controller.listener.names": names, "listeners": listeners,
        "advertised.listeners": ",".join(f"{name}://one:0" for name in names.split(",")),
        "quorate.metrics.listener": metrics,
    })  # fmt: skip


@pytest.mark.parametrize("host", ["", "0.0.0.0", "::", "0:0::0"])
async def test_wildcard_accepts_both_families_on_one_port_and_keeps_ipv4_addresses(host):
    async with listening(host) as sources:
        for source, client in zip(sources, (V4, V6), strict=True):
            async with await trio.open_tcp_stream(client, port_of(sources)), await source.accept() as stream:
                assert host_of(stream) == client


async def test_listeners_and_metrics_of_a_node_accept_both_families():
    async with bound_sockets(config("A://[::]:0", metrics="0.0.0.0:0")) as ((listener,), metrics):
        assert hosts_of(listener.sources) == hosts_of(metrics.sources) == ["0.0.0.0", "::"]
        assert listener.advertised.port == port_of(listener.sources)


@pytest.mark.parametrize("second", ["::", V6])
async def test_two_listeners_with_one_port_have_one_family_each(second):
    with socket.socket(socket.AF_INET6) as holder:  # bound and not listening: it reserves the port
        holder.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        holder.bind(("::", 0))
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        port = holder.getsockname()[1]
        async with bound_sockets(config(f"A://0.0.0.0:{port},B://[{second}]:{port}")) as (bound, _):
            assert [hosts_of(one.sources) for one in bound] == [["0.0.0.0"], [second]]


async def test_port_in_use_is_an_error_in_the_named_family_and_a_warning_in_the_other():
    async with listening("") as (freed, taken):
        port = port_of([taken])
        freed.socket.close()
        for host in ("", "::"):
            with pytest.raises(OSError, match="in use"):
                await listen(Address(host, port))
        with structlog.testing.capture_logs() as logs:
            async with listening("0.0.0.0", port) as sources:
                assert hosts_of(sources) == ["0.0.0.0"]

    assert [(one["port"], one["family"]) for one in logs] == [(port, "IPv6")]


def fail_ipv6(monkeypatch, codes):
    real = binding._listening_socket

    def opened(target, port, backlog):
        if target.family == socket.AF_INET6 and codes:
            raise OSError(codes.pop(), "failed")
        return real(target, port, backlog)

    monkeypatch.setattr(binding, "_listening_socket", opened)


@pytest.mark.parametrize("code", [errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL])
@pytest.mark.parametrize("host", ["", "0.0.0.0", "::"])
async def test_wildcard_accepts_ipv4_on_a_machine_without_ipv6(monkeypatch, host, code):
    fail_ipv6(monkeypatch, [code])
    async with listening(host) as sources:
        assert hosts_of(sources) == ["0.0.0.0"]


async def test_port_0_takes_another_port_if_the_first_is_in_use_in_one_family(monkeypatch):
    fail_ipv6(monkeypatch, [errno.EADDRINUSE] * 2)
    async with listening("0.0.0.0") as sources:
        assert hosts_of(sources) == ["0.0.0.0", "::"]


def resolve_to(monkeypatch, *hosts):
    async def resolved(*_, **__):
        if not hosts:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET6 if ":" in one else socket.AF_INET, 0, 0, "", (one, 0)) for one in hosts]

    monkeypatch.setattr(trio.socket, "getaddrinfo", resolved)


async def test_host_name_is_bound_once_at_each_address_that_the_machine_has(monkeypatch):
    resolve_to(monkeypatch, V6, V4, V4)
    fail_ipv6(monkeypatch, [errno.EADDRNOTAVAIL])
    async with listening("one") as sources:
        assert hosts_of(sources) == [V4]


@pytest.mark.parametrize(
    ("hosts", "code", "remedy"),
    [
        ((), None, "the host name does not resolve"),
        ((V6,), errno.EADDRNOTAVAIL, "this machine does not have that address"),
        ((V4, V6), errno.EACCES, "choose one above 1023"),
    ],
)
async def test_error_of_a_listener_names_its_cause(monkeypatch, hosts, code, remedy):
    resolve_to(monkeypatch, *hosts)
    fail_ipv6(monkeypatch, [code])
    with pytest.raises(CannotListen, match=remedy):
        async with bound_sockets(config("A://one:0")):
            pass


def test_only_a_port_in_use_blames_another_program():
    assert "stop the program" in remedy_for(OSError(errno.EADDRINUSE, ""), "--listen")
    assert remedy_for(OSError(errno.EMFILE, ""), "--listen") == "check --listen"


async def test_a_temporary_failure_of_dns_is_retried_for_a_limited_time(monkeypatch, autojump_clock):
    recovers_at = trio.current_time() + 45

    async def resolved(*_, **__):
        if trio.current_time() < recovers_at:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure")
        return [(socket.AF_INET, 0, 0, "", (V4, 0))]

    monkeypatch.setattr(trio.socket, "getaddrinfo", resolved)
    with pytest.raises(CannotListen, match="check the name servers"):
        async with bound_sockets(config("A://one:0")):
            pass
    async with listening("one") as sources:
        assert hosts_of(sources) == [V4]
