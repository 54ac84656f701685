"""kazoo still calls each private method that we replace. Run this before raising its cap in pyproject.toml."""

import inspect
import types

import attrs
import pytest
from kazoo.exceptions import AuthFailedError, ConnectionDropped
from kazoo.protocol.connection import ConnectionHandler

from quorate.ensemble.config.member_config import standalone_config
from quorate.ensemble.main import TICK_MS, running_member
from quorate.metadata import system
from quorate.network.addresses import Address
from quorate.zookeeper.client import kazoo_changes
from quorate.zookeeper.client.kazoo_changes import Client, Handler
from quorate.zookeeper.client.server_addresses import ServerAddresses
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.znodes import SessionState, SetData
from tests.rigs.planted_secrets import assert_no_secret, secret
from tests.rigs.waiting import until

REPLACED = {
    "_expand_client_hosts": [],
    "_connect_attempt": ["host", "hostip", "port", "retry"],
    "_connect": ["host", "hostip", "port"],
    "_invoke": ["timeout", "request", "xid"],
    "_authenticate_with_sasl": ["host", "timeout"],
    "_submit": ["request", "timeout", "xid"],
    "_send_request": ["read_timeout", "connect_timeout"],
}
CALLED = {"_read_header": ["timeout"]}
"""The login by Kerberos calls it."""
LOGIN = {"mechanism": "DIGEST-MD5", "service": "zookeeper", "username": "u", "password": secret("sasl")}


@pytest.fixture
async def settings(tmp_path):
    """The settings of a client of a running server."""
    config = standalone_config(tmp_path, Address("127.0.0.1", 0), TICK_MS, None)
    with_user = attrs.evolve(config.settings, sasl_users={"u": LOGIN["password"]})
    async with running_member(attrs.evolve(config, settings=with_user)) as running:
        await running.wait_until_serving()
        yield ConnectSettings(hosts=f"127.0.0.1:{running.address.port}")


async def test_the_table_has_every_replaced_method():
    client = Client(Handler(ConnectSettings(hosts=""), None), on_tls_refusal=lambda: None)

    assert {name for name in vars(client._connection) if hasattr(ConnectionHandler, name)} == REPLACED.keys()


@pytest.mark.parametrize(("method", "parameters"), (REPLACED | CALLED).items())
def test_a_private_method_has_the_parameters_that_we_pass(method, parameters):
    assert list(inspect.signature(getattr(ConnectionHandler, method)).parameters) == ["self", *parameters]


async def test_expand_client_hosts_takes_our_addresses(settings, monkeypatch):
    port = int(settings.hosts.rpartition(":")[2])
    monkeypatch.setattr(ServerAddresses, "expand", lambda *_: [("ours", "127.0.0.1", port)])

    async with connected(settings) as zookeeper:
        assert zookeeper._client._last_address == ("ours", "127.0.0.1", port)


async def test_connect_attempt_is_repeated_after_an_unexpected_error(settings, monkeypatch):
    errors = [ZeroDivisionError()]
    create_connection = Handler.create_connection

    def fail_once(*arguments, **options):
        if errors:
            raise errors.pop()
        return create_connection(*arguments, **options)

    monkeypatch.setattr(Handler, "create_connection", fail_once)
    async with connected(settings) as zookeeper:
        assert await zookeeper.exists("/")
    assert not errors


async def test_xids_wrap_around_without_reaching_the_reserved_negative_ones(settings):
    async with connected(settings) as zookeeper:
        connection = zookeeper._client._connection
        connection._xid = 2**31 - 2
        for _ in range(3):
            assert await zookeeper.exists("/")

        assert 0 < connection._xid < 100


async def test_connect_notes_the_granted_timeout_and_continues_the_numbers_of_requests(settings):
    async with connected(attrs.evolve(settings, session_timeout_ms=100 * TICK_MS)) as zookeeper:
        connection = zookeeper._client._connection
        await zookeeper.exists("/")
        last_xid = connection._xid
        states = []
        zookeeper.on_state(states.append)
        zookeeper.reconnect()
        await until(lambda: SessionState.CONNECTED in states, "the client does not connect again")

        assert connection._xid >= last_xid > 0
        assert zookeeper.granted_timeout_ms == 20 * TICK_MS


async def test_invoke_gives_the_handshake_the_time_of_one_attempt(settings, monkeypatch):
    timeouts = {}
    invoke = ConnectionHandler._invoke

    def noting(connection, timeout, request, xid=None):
        timeouts[type(request).__name__] = timeout
        return invoke(connection, timeout, request, xid)

    monkeypatch.setattr(ConnectionHandler, "_invoke", noting)
    monkeypatch.setattr(Handler, "limit_attempt", lambda *_: 77.0)
    async with connected(attrs.evolve(settings, digest="u:p")):
        assert timeouts["Connect"] == 77.0 != timeouts["Auth"]


async def test_authenticate_with_sasl_is_repeated_if_the_connection_breaks_in_a_later_login(
    settings, monkeypatch
):
    outcomes = []
    log_in = ConnectionHandler._authenticate_with_sasl

    def break_the_second(connection, *arguments):
        if outcomes == ["done"]:
            outcomes.append("broken")
            raise AuthFailedError from ConnectionDropped()
        log_in(connection, *arguments)
        outcomes.append("done")

    monkeypatch.setattr(ConnectionHandler, "_authenticate_with_sasl", break_the_second)
    async with connected(attrs.evolve(settings, sasl=LOGIN)) as zookeeper:
        zookeeper.reconnect()
        await until(lambda: len(outcomes) == 3 or zookeeper.has_failed_auth, "no further login")

        assert outcomes == ["done", "broken", "done"]


async def test_submit_notes_the_end_of_a_silence(settings, monkeypatch):
    async with connected(settings) as zookeeper:
        later_s = system.elapsed_s() + 3600
        monkeypatch.setattr(kazoo_changes, "system", types.SimpleNamespace(elapsed_s=lambda: later_s))
        await zookeeper.exists("/")

        assert zookeeper.silence_ended_s == later_s


async def test_kazoos_log_has_paths_but_no_login_no_session_password_and_no_data(settings, caplog):
    caplog.set_level(1, "kazoo.client")
    async with connected(attrs.evolve(settings, digest=f"u:{secret('digest')}", sasl=LOGIN)) as zookeeper:
        await zookeeper.create("/path", secret("data").encode())
        await zookeeper.multi([SetData("/path", secret("multi").encode())])
        await zookeeper.get("/path")
        await zookeeper.get_many(["/path", "/"])
        _, session_password = zookeeper.session

    assert "/path" in caplog.text
    assert_no_secret(caplog.text, "see _LoggerWithoutPayloads", session_password)
