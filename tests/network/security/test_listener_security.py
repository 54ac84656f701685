"""Authentication through a real listener, over memory streams and real TLS."""

import os
import pathlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import attrs
import pytest
import structlog.testing
import trio
import trio.testing
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from quorate.metadata.protocol.table import API_VERSIONS
from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.connection import CallFailed, ConnectFailed, Connection, FailureKind, negotiate
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.network.security.jaas import PLAIN as PLAIN_MODULE
from quorate.network.security.jaas import LoginEntry
from quorate.network.security.principals import parse_rules
from quorate.network.security.settings import (
    ClientSettings,
    ListenerSettings,
    SaslClientSettings,
    StoreSource,
    TlsSettings,
)
from tests.network.listener_rig import respond, unregister
from tests.network.security.secured_listener import ALL, HERE, RunningListener, sasl, serving
from tests.network.streams import Client, settled
from tests.rigs.secured import Certificates

ALICE = LoginEntry(PLAIN_MODULE, {"username": "alice", "password": "secret"})


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def node(certificates: Certificates) -> StoreSource:
    return StoreSource(path=certificates.issue("node.pem", "localhost", common_name="node"))


PLAINTEXT = ListenerSettings(name="EXTERNAL", protocol=SecurityProtocol.PLAINTEXT)


async def handshake(client: Client, mechanism: str = "PLAIN", version: int = 1) -> ErrorCode:
    await client.send(SaslHandshakeRequest(mechanism=mechanism), version, 1)
    _, answer = await client.response(SaslHandshakeRequest.api_key, version)
    code: ErrorCode = answer.error_code
    return code


async def authenticate(client: Client, token: bytes = b"\0alice\0secret") -> Any:
    await client.send(SaslAuthenticateRequest(auth_bytes=token), 2, 2)
    return (await client.response(SaslAuthenticateRequest.api_key, 2))[1]


# ---- SASL


async def test_service_gets_the_authenticated_principal(autojump_clock: trio.testing.MockClock) -> None:
    async with serving(sasl()) as served:
        client = served.connect()
        await handshake(client)
        await authenticate(client)

        assert await served.principal(client) == "User:alice"


async def test_wrong_password_is_rejected_after_a_delay_and_closes_the_connection(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(sasl()) as served:
        client = served.connect()
        await handshake(client)
        began = trio.current_time()
        with structlog.testing.capture_logs() as logs:
            answer = await authenticate(client, b"\0alice\0guess")

            assert answer.error_code is ErrorCode.sasl_authentication_failed
            assert trio.current_time() - began >= 0.1
            assert await client.is_closed()
        assert "mechanism PLAIN" in logs[-1]["why"]
        assert "guess" not in str(logs)
        assert served.listener.closed_for_errors == 1


async def test_only_api_versions_and_sasl_are_served_before_authentication(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(sasl()) as served:
        client = served.connect()
        await client.send(ApiVersionsRequest(), 3, 5)
        _, offered = await client.response(API_VERSIONS, 3)
        await client.send(unregister(1), 0, 6)

        assert {17, 36} <= {one.api_key for one in offered.api_keys}
        assert await client.is_closed()
        assert served.service.calls == []


@pytest.mark.parametrize("asks", [sasl(), sasl(max_session_ms={"PLAIN": 60_000}), None])
@pytest.mark.parametrize("half", [{"cluster_id": "ours"}, {"node_id": 1}])
async def test_cluster_id_without_node_id_is_rejected_before_and_after_authentication(
    autojump_clock: trio.testing.MockClock, asks: ListenerSettings | None, half: dict[str, Any]
) -> None:
    """`ApiVersionsRequest.isValid` of Kafka 4.4, which both of its layers call (KIP-1242)."""
    request = ApiVersionsRequest(client_software_name="a", client_software_version="1", **half)
    async with serving(asks or PLAINTEXT) as served:
        client = served.connect()
        for logs_in in (False, True) if asks else (False,):
            if logs_in:
                await handshake(client)
                await authenticate(client)
            await client.send(request, 5, 5)

            _, answer = await client.response(API_VERSIONS, 5)

            assert answer == ApiVersionsResponse(error_code=ErrorCode.invalid_request)


async def test_unknown_version_of_api_versions_gets_the_supported_range_before_authentication(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(sasl()) as served:
        client = served.connect()
        await client.stream.send_all(b"\x00\x00\x00\x0a\x00\x12\x00\x63\x00\x00\x00\x07\xff\xff")
        _, answer = await client.response(API_VERSIONS, 0)

        assert answer.error_code is ErrorCode.unsupported_version


async def test_old_client_authenticates_with_bare_tokens(autojump_clock: trio.testing.MockClock) -> None:
    async with serving(sasl()) as served:
        client = served.connect()
        await handshake(client, version=0)
        token = b"\0alice\0secret"
        await client.stream.send_all(len(token).to_bytes(4, "big") + token)

        assert await client.frame() == b""
        assert await served.principal(client) == "User:alice"


async def test_request_pipelined_behind_authentication_is_served(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(sasl()) as served:
        client = served.connect()
        await handshake(client)
        await client.send(SaslAuthenticateRequest(auth_bytes=b"\0alice\0secret"), 2, 2)
        await client.send(unregister(4), 0, 3)
        await settled(lambda: len(served.service.calls) == 1)

        assert served.service.calls[0].principal == "User:alice"


async def test_token_over_the_size_limit_is_not_read(autojump_clock: trio.testing.MockClock) -> None:
    async with serving(sasl(max_token_bytes=1000)) as served:
        client = served.connect()
        await handshake(client)
        await client.stream.send_all((2000).to_bytes(4, "big"))

        assert await client.is_closed()


async def test_silent_client_is_disconnected_after_the_authentication_timeout(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(sasl()) as served:
        client = served.connect()

        assert await client.is_closed()
        assert served.listener.connections == 0


@pytest.mark.parametrize(
    "tail",
    [b"", b"\0\0\0\0", os.urandom(50), b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02\x00"],
    ids=["nothing", "zeros", "random", "http", "tls"],
)
async def test_garbage_closes_only_the_connection_of_its_sender(
    autojump_clock: trio.testing.MockClock, tail: bytes
) -> None:
    async with serving(sasl()) as served:
        bad, good = served.connect(), served.connect()
        await handshake(bad)
        await bad.stream.send_all(tail + b"\xff" * 8)
        assert await bad.is_closed()
        await handshake(good)
        await authenticate(good)

        assert await served.principal(good) == "User:alice"


# ---- expiring sessions (KIP-368)


async def test_session_expires_without_reauthentication(autojump_clock: trio.testing.MockClock) -> None:
    async with serving(sasl(max_session_ms={"PLAIN": 5_000})) as served:
        client = served.connect()
        await handshake(client)
        assert (await authenticate(client)).session_lifetime_ms == 5_000
        assert await served.principal(client) == "User:alice"
        await client.response(UnregisterBrokerRequest.api_key, 0)
        await trio.sleep(5.1)
        await client.send(unregister(2), 0, 9)

        assert await client.is_closed()
        assert len(served.service.calls) == 1


async def test_client_reauthenticates_on_the_open_connection(autojump_clock: trio.testing.MockClock) -> None:
    async with serving(sasl(max_session_ms={"PLAIN": 5_000})) as served:
        client = served.connect()
        await handshake(client)
        await authenticate(client)
        await trio.sleep(4)
        await handshake(client)
        assert (await authenticate(client)).session_lifetime_ms == 5_000
        await trio.sleep(4)

        assert await served.principal(client) == "User:alice"


async def test_failed_reauthentication_closes_the_connection_and_drops_later_requests(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(sasl(max_session_ms={"PLAIN": 5_000})) as served:
        client = served.connect()
        await handshake(client)
        await authenticate(client)
        await handshake(client)
        await client.send(SaslAuthenticateRequest(auth_bytes=b"\0alice\0wrong"), 2, 2)
        await client.send(unregister(3), 0, 3)
        _, answer = await client.response(SaslAuthenticateRequest.api_key, 2)

        assert answer.error_code is ErrorCode.sasl_authentication_failed
        assert await client.is_closed()
        assert served.service.calls == []


async def test_reauthentication_is_rejected_if_the_session_has_no_expiry(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(sasl()) as served:
        client = served.connect()
        await handshake(client)
        await authenticate(client)

        assert await handshake(client) is ErrorCode.illegal_sasl_state
        assert await client.is_closed()


async def test_session_of_a_token_expires_with_the_token(autojump_clock: trio.testing.MockClock) -> None:
    async with serving(sasl(max_session_ms={"SCRAM-SHA-256": 100_000})) as served:
        served.credentials.token_expires_ms = int(trio.current_time() * 1000) + 3_000
        entry = LoginEntry("scram", {"username": "token-1", "password": "pencil", "tokenauth": "true"})
        async with connected(
            served, login=SaslClientSettings(mechanism="SCRAM-SHA-256", login=entry)
        ) as connection:
            await trio.sleep(2)
            served.credentials.token_expires_ms = 0  # so it cannot be renewed
            await trio.sleep(2)
            with pytest.raises(CallFailed, match=r"rejected the user token-1|closed"):
                await connection.call(unregister(1), 1_000)
        assert served.service.calls == []


# ---- our own client


@asynccontextmanager
async def connected(
    served: RunningListener, *, tls: TlsSettings | None = None, login: SaslClientSettings | None = None
) -> AsyncIterator[Connection]:
    security = ClientAuthenticator(ClientSettings(tls=tls, sasl=login))
    stream = served.connect().stream
    connection = await negotiate(stream, HERE, security=security)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connection.run)
        yield connection
        connection.close()


@pytest.mark.parametrize("mechanism", ALL)
async def test_own_client_authenticates(autojump_clock: trio.testing.MockClock, mechanism: str) -> None:
    password = "secret" if mechanism == "PLAIN" else "pencil"
    entry = LoginEntry("any", {"username": "alice", "password": password})
    async with (
        serving(sasl()) as served,
        connected(served, login=SaslClientSettings(mechanism=mechanism, login=entry)) as connection,
    ):
        await connection.call(unregister(7), 1_000)

        assert served.service.calls[0].principal == "User:alice"


async def test_own_client_reauthenticates_repeatedly(autojump_clock: trio.testing.MockClock) -> None:
    async with (
        serving(sasl(max_session_ms={"PLAIN": 2_000})) as served,
        connected(served, login=SaslClientSettings(mechanism="PLAIN", login=ALICE)) as connection,
    ):
        for number in range(20):
            await trio.sleep(1)
            await connection.call(unregister(number), 1_000)

        assert len(served.service.calls) == 20


@pytest.mark.parametrize("takes_s", [2, 25])
async def test_reauthentication_waits_for_earlier_requests_and_holds_back_later_ones(
    autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch, takes_s: int
) -> None:
    """Kafka's `SaslServerAuthenticator` accepts only SaslAuthenticate after the handshake."""
    calls: list[Any] = []
    responses: list[Any] = []
    async with (
        serving(sasl(max_session_ms={"PLAIN": 60_000})) as served,
        connected(served, login=SaslClientSettings(mechanism="PLAIN", login=ALICE)) as connection,
    ):
        monkeypatch.setattr(type(served.service), "handle", lambda _, call: calls.append(call))
        await trio.sleep(50)
        connection.send(unregister(1), responses.append, timeout_ms=60_000)
        await trio.sleep(7.5)  # the handshake has been sent
        connection.send(unregister(2), responses.append, timeout_ms=60_000)
        await trio.sleep(takes_s)
        assert connection.is_open
        assert len(calls) == 1
        for index in range(2):
            respond(calls[index])
            await trio.sleep(1)

        assert [response.error_message for response in responses] == ["broker 1", "broker 2"]


@pytest.mark.parametrize(
    ("mechanism", "options", "why"),
    [
        ("PLAIN", {"username": "alice", "password": "no"}, "rejected the user alice"),
        ("PLAIN", {"username": "a\0", "password": "no"}, "zero byte"),
    ],
)
async def test_own_client_reports_why_authentication_failed(
    autojump_clock: trio.testing.MockClock, mechanism: str, options: dict[str, str], why: str
) -> None:
    async with serving(sasl()) as served:
        with pytest.raises(ConnectFailed, match=why) as failed:
            async with connected(
                served, login=SaslClientSettings(mechanism=mechanism, login=LoginEntry("any", options))
            ):
                pass
        assert failed.value.failure.kind is FailureKind.AUTHENTICATION_FAILED
        rejected_user = None if why == "zero byte" else "alice"
        assert failed.value.with_remark("More").copy().failure.rejected_user == rejected_user
        assert "Check" in str(failed.value) or "zero byte" in str(failed.value)


async def test_unauthenticated_client_gets_a_hint_about_sasl(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """ApiVersions needs no authentication, so a client notices only at its first other request."""
    async with serving(sasl()) as served, connected(served) as connection:
        with pytest.raises(CallFailed, match="may require SASL"):
            await connection.call(unregister(1), 1_000)


# ---- TLS


def tls_listener(identity: StoreSource, *, rules: str = "DEFAULT", **own: Any) -> ListenerSettings:
    return ListenerSettings(
        name="EXTERNAL",
        protocol=SecurityProtocol.SSL,
        tls=TlsSettings(identity=identity, **own),
        rules=parse_rules(rules),
    )


async def test_tls_client_without_a_certificate_is_anonymous(
    autojump_clock: trio.testing.MockClock, certificates: Certificates, node: StoreSource
) -> None:
    trusted = TlsSettings(trusted=StoreSource(path=certificates.authority))
    async with serving(tls_listener(node)) as served, connected(served, tls=trusted) as connection:
        await connection.call(unregister(1), 1_000)

        assert served.service.calls[0].principal == "User:ANONYMOUS"


async def test_client_certificate_gives_the_principal(
    autojump_clock: trio.testing.MockClock, certificates: Certificates, node: StoreSource
) -> None:
    alice = StoreSource(path=certificates.issue("alice.pem", "alice@example.org", common_name="alice"))
    authority = StoreSource(path=certificates.authority)
    asks = tls_listener(node, rules="RULE:^CN=(.*?),.*$/$1/L", trusted=authority, client_auth="required")
    async with (
        serving(asks) as served,
        connected(served, tls=TlsSettings(identity=alice, trusted=authority)) as connection,
    ):
        await connection.call(unregister(1), 1_000)

        assert served.service.calls[0].principal == "User:alice"


async def test_rule_for_the_former_spelling_admits_no_client(
    autojump_clock: trio.testing.MockClock, certificates: Certificates, node: StoreSource
) -> None:
    team = StoreSource(path=certificates.issue("team.pem", "team@example.org", common_name="team=red"))
    authority = StoreSource(path=certificates.authority)
    asks = tls_listener(node, rules="RULE:^CN=team=(.*?),.*$/$1/", trusted=authority, client_auth="required")
    with structlog.testing.capture_logs() as logs:
        async with serving(asks) as served:
            with pytest.raises((ConnectFailed, CallFailed)):
                async with connected(served, tls=TlsSettings(identity=team, trusted=authority)) as connection:
                    await connection.call(unregister(1), 1_000)
    assert not served.service.calls
    assert "matches no rule of ssl.principal.mapping.rules" in str(logs)


async def test_mapping_rules_do_not_apply_to_a_client_that_logs_in_with_sasl(
    autojump_clock: trio.testing.MockClock, certificates: Certificates, node: StoreSource
) -> None:
    authority = StoreSource(path=certificates.authority)
    tls = TlsSettings(identity=node, trusted=authority, client_auth="required")
    asks = attrs.evolve(sasl(SecurityProtocol.SASL_SSL), tls=tls, rules=parse_rules("RULE:^CN=bob$/bob/"))
    login = SaslClientSettings(mechanism="PLAIN", login=ALICE)
    async with serving(asks) as served, connected(served, tls=tls, login=login) as connection:
        await connection.call(unregister(1), 1_000)

        assert served.service.calls[0].principal == "User:alice"


async def test_certificate_without_a_matching_rule_is_refused(
    autojump_clock: trio.testing.MockClock, certificates: Certificates, node: StoreSource
) -> None:
    alice = StoreSource(path=certificates.issue("alice2.pem", "alice@example.org", common_name="alice"))
    authority = StoreSource(path=certificates.authority)
    asks = tls_listener(node, rules="RULE:^CN=bob,.*$/bob/", trusted=authority, client_auth="required")
    async with serving(asks) as served:
        with pytest.raises(ConnectFailed):
            async with connected(served, tls=TlsSettings(identity=alice, trusted=authority)):
                pass
        assert served.listener.closed_for_errors == 1


@pytest.mark.parametrize("whose", ["nobody's", "a stranger's", "an expired one"])
async def test_client_without_a_trusted_certificate_is_refused(
    autojump_clock: trio.testing.MockClock,
    tmp_path: pathlib.Path,
    certificates: Certificates,
    node: StoreSource,
    whose: str,
) -> None:
    stranger = StoreSource(
        path=Certificates(tmp_path).issue("eve.pem", "eve@example.org", common_name="alice")
    )
    expired = StoreSource(
        path=certificates.issue("old.pem", "alice@example.org", common_name="alice", expired=True)
    )
    identity = {"nobody's": None, "a stranger's": stranger, "an expired one": expired}[whose]
    authority = StoreSource(path=certificates.authority)
    asks = tls_listener(node, trusted=authority, client_auth="required")
    mine = TlsSettings(trusted=authority, identity=identity)
    async with serving(asks) as served:
        with pytest.raises(ConnectFailed) as failed:
            async with connected(served, tls=mine) as connection:
                await connection.call(unregister(1), 1_000)
        assert failed.value.failure.kind in (FailureKind.AUTHENTICATION_FAILED, FailureKind.RESET)
        assert served.service.calls == []


@pytest.mark.parametrize(
    ("address", "check_host", "why"),
    [
        ("other.example.org", True, "not valid for the host .*localhost.*Connect to a host"),
        ("other.example.org", False, None),
    ],
)
async def test_client_checks_the_host_name_of_the_server_certificate(
    autojump_clock: trio.testing.MockClock,
    certificates: Certificates,
    node: StoreSource,
    address: str,
    check_host: bool,
    why: str | None,
) -> None:
    """ssl.endpoint.identification.algorithm."""
    way = TlsSettings(trusted=StoreSource(path=certificates.authority), check_host=check_host)
    async with serving(tls_listener(node)) as served:
        stream = served.connect().stream
        greeting = negotiate(
            stream, Address(address, 1), security=ClientAuthenticator(ClientSettings(tls=way))
        )
        if why is None:
            await greeting
        else:
            with pytest.raises(ConnectFailed, match=why):
                await greeting


async def test_client_refuses_an_expired_server_certificate(
    autojump_clock: trio.testing.MockClock, certificates: Certificates
) -> None:
    old = StoreSource(path=certificates.issue("node-old.pem", "localhost", common_name="node", expired=True))
    async with serving(tls_listener(old)) as served:
        with pytest.raises(ConnectFailed, match="expired") as failed:
            async with connected(served, tls=TlsSettings(trusted=StoreSource(path=certificates.authority))):
                pass
        assert failed.value.failure.kind is FailureKind.AUTHENTICATION_FAILED
        assert served.service.calls == []


async def test_plaintext_client_fails_at_a_tls_listener(
    autojump_clock: trio.testing.MockClock, node: StoreSource
) -> None:
    async with serving(tls_listener(node)) as served:
        client = served.connect()
        with structlog.testing.capture_logs() as logs:
            await client.send(ApiVersionsRequest(), 3, 1)
            while await client.stream.receive_some(1000):
                pass
            await settled(lambda: served.listener.connections == 0)

        assert "does not speak TLS" in logs[-1]["why"]


@pytest.mark.parametrize("protocol", ["SSL", "SASL_PLAINTEXT", "SASL_SSL"])
async def test_port_probe_is_not_a_failed_authentication(
    autojump_clock: trio.testing.MockClock, node: StoreSource, protocol: str
) -> None:
    sasl_ssl = attrs.evolve(sasl(SecurityProtocol.SASL_SSL), tls=TlsSettings(identity=node))
    listeners = {"SSL": tls_listener(node), "SASL_PLAINTEXT": sasl(), "SASL_SSL": sasl_ssl}
    async with serving(listeners[protocol]) as served:
        with structlog.testing.capture_logs() as logs:
            await served.connect().stream.aclose()
            await settled(lambda: served.listener.accepted == 1 and served.listener.connections == 0)

        assert (logs, served.listener.closed_for_errors) == ([], 0)


async def test_tls_client_fails_at_a_plaintext_listener(
    autojump_clock: trio.testing.MockClock, certificates: Certificates
) -> None:
    way = ClientAuthenticator(
        ClientSettings(tls=TlsSettings(trusted=StoreSource(path=certificates.authority)))
    )
    async with serving(sasl()) as served:
        with pytest.raises(ConnectFailed, match="over TLS") as failed:
            await negotiate(served.connect().stream, HERE, security=way)
        assert failed.value.failure.kind is FailureKind.DISCONNECTED


async def test_changed_certificates_are_used_for_the_next_connection(
    autojump_clock: trio.testing.MockClock, tmp_path: pathlib.Path
) -> None:
    old, new = Certificates(tmp_path / "old"), Certificates(tmp_path / "new")
    file = tmp_path / "node.pem"
    file.write_bytes(old.issue("n.pem", "localhost").read_bytes())
    async with serving(tls_listener(StoreSource(path=file))) as served:
        async with connected(served, tls=TlsSettings(trusted=StoreSource(path=old.authority))):
            pass
        file.write_bytes(new.issue("n.pem", "localhost").read_bytes())
        await trio.sleep(1.5)
        async with connected(served, tls=TlsSettings(trusted=StoreSource(path=new.authority))):
            pass
        file.write_text("nonsense")
        await trio.sleep(1.5)
        with structlog.testing.capture_logs() as logs:
            async with connected(served, tls=TlsSettings(trusted=StoreSource(path=new.authority))):
                pass
        assert any("the former ones stay" in line["event"] for line in logs)


async def test_client_authenticates_with_sasl_over_tls(
    autojump_clock: trio.testing.MockClock, certificates: Certificates, node: StoreSource
) -> None:
    asks = attrs.evolve(sasl(SecurityProtocol.SASL_SSL), tls=TlsSettings(identity=node))
    async with (
        serving(asks) as served,
        connected(
            served,
            tls=TlsSettings(trusted=StoreSource(path=certificates.authority)),
            login=SaslClientSettings(mechanism="PLAIN", login=ALICE),
        ) as connection,
    ):
        await connection.call(unregister(1), 1_000)

        assert served.service.calls[0].principal == "User:alice"


@settings(max_examples=30, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.lists(st.binary(min_size=1, max_size=80), max_size=4))
def test_random_bytes_never_reach_the_service_without_authentication(data: list[bytes]) -> None:
    async def main() -> None:
        async with serving(sasl()) as served:
            client = served.connect()
            try:
                for piece in data:
                    await client.stream.send_all(piece)
                await client.stream.send_all(len(b"x").to_bytes(4, "big") + b"x")
                await client.frame()
            except trio.BrokenResourceError:
                pass
            assert served.service.calls == []

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
