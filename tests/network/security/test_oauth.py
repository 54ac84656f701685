"""The client of OAUTHBEARER: its settings, its requests to the issuer, and errors without secrets."""

import socket
import ssl

import pytest
import trio

from quorate.cluster.client_settings import client_settings_from
from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.protocol.sasl import (
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)
from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed, Disconnected, FailureKind
from quorate.network.security.oauth import IssuedTokens
from quorate.network.security.oauth_settings import OAUTH_MODULE, TOKEN_URL
from quorate.server.config.settings import InvalidSettings, RawSettings
from tests.rigs.issuer import PACKAGE, SECRET, Issuer, response
from tests.rigs.jks_stores import jks
from tests.rigs.pki import authority, issue


@pytest.fixture
def issuer():
    with Issuer() as running:
        yield running


def settings(keys):
    warnings = []
    loaded = client_settings_from(RawSettings.of(keys), warnings.extend)
    assert (warnings, "hush" in repr(loaded)) == ([], False)
    return loaded


def tokens(keys, clock=lambda: 0):
    sasl = settings(keys).security.sasl
    return IssuedTokens(sasl.oauth, sasl.issuer_tls, clock)


async def sent(security, error_code=ErrorCode.none):
    """Returns the client's message to a broker, whose error echoes it."""
    messages = []

    async def call(request):
        if isinstance(request, SaslHandshakeRequest):
            return SaslHandshakeResponse(mechanisms=("OAUTHBEARER",))
        messages.append(request.auth_bytes.decode())
        return SaslAuthenticateResponse(error_code=error_code, error_message=f"invalid_token {messages}")

    await security.renew(call, Address("broker", 9092))
    return messages[0]


async def test_client_credentials_give_a_token_that_is_sent_with_the_extensions(issuer):
    security = settings(issuer.client_settings('scope="a b" extension_pool="p-1"')).client_security()

    assert (
        await sent(security) == await sent(security) == f"n,,\1auth=Bearer {issuer.tokens[0]}\1pool=p-1\1\1"
    )
    assert issuer.requests == [
        ("/token?realm=a", f"admin:{SECRET}", "grant_type=client_credentials&scope=a+b")
    ]


def test_newer_keys_override_the_jaas_options(issuer):
    newer = {
        "client.credentials.client.id": "a:b",
        "client.credentials.client.secret": "hush/",
        "scope": "new",
        "header.urlencode": "true",
    }
    keys = issuer.client_settings("scope=old") | {
        f"sasl.oauthbearer.{key}": text for key, text in newer.items()
    }

    with pytest.raises(AuthenticationFailed, match="401 invalid_client"):
        tokens(keys).get()

    assert issuer.requests[0][1:] == ("a%3Ab:hush%2F", "grant_type=client_credentials&scope=new")


def test_token_is_renewed_early_and_serves_during_an_outage(issuer):
    now_s = 0
    issued = tokens(issuer.client_settings(), lambda: now_s)

    def token_at(time_s):
        nonlocal now_s
        now_s = time_s
        return issuer.tokens.index(issued.get())

    assert [token_at(0), token_at(799), token_at(800)] == [0, 0, 1]
    issuer.fixed_response = response(503, "")
    assert (token_at(1700), token_at(1700.5), len(issuer.requests)) == (1, 1, 3)
    with pytest.raises(Disconnected):
        token_at(1800)
    issuer.fixed_response = None
    assert token_at(1801) == 2
    issued.renew_soon()
    assert token_at(1802) == 3


ECHOES = {
    "refusal": (
        response("400 hush", '{"error": "hush", "more": "invalid_scope"}'),
        "400 invalid_scope",
        False,
    ),
    "redirect": (response(307, "hush", "Location: /hush\r\n"), "status 307", False),
    "overload": (response(429, "hush"), "status 429", True),
    "no HTTP": ("hush\r\n", "no valid HTTP", True),
    "truncated": (response(200, '{"access_token": "hush"}')[:-1], "no valid HTTP", True),
    "no JSON": (response(200, "hush"), "not JSON", False),
    "list": (response(200, '["hush"]'), "not JSON", False),
    "separator": (response(200, '{"access_token": "hush\\u0001a=b"}'), "not JSON", False),
    "lifetime": (response(200, '{"access_token": "a", "expires_in": "hush"}'), "not JSON", False),
    "huge": (response(200, f'{{"access_token": "{"hush" * 70_000}"}}'), "not JSON", False),
}


@pytest.mark.parametrize("case", ECHOES)
def test_error_does_not_quote_the_issuer(issuer, case):
    issuer.fixed_response, why, is_retried = ECHOES[case]

    with pytest.raises(AuthenticationFailed, match=why) as failed:
        tokens(issuer.client_settings()).get()

    error = failed.value
    assert "hush" not in f"{error} {error!r} {vars(error)}"
    assert (isinstance(error, Disconnected), error.__context__, len(issuer.requests)) == (is_retried, None, 1)


async def test_timeout_blames_the_issuer_and_not_the_broker(issuer, autojump_clock):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        keys = issuer.client_settings() | {TOKEN_URL: f"http://127.0.0.1:{silent.getsockname()[1]}"}
        with pytest.raises(Disconnected, match="no token has arrived"), trio.fail_after(3):
            await sent(settings(keys).client_security())


def test_request_to_a_silent_issuer_times_out(issuer):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        keys = {TOKEN_URL: f"http://127.0.0.1:{silent.getsockname()[1]}", "sasl.login.read.timeout.ms": "10"}
        with pytest.raises(Disconnected, match="in time"):
            tokens(issuer.client_settings() | keys).get()


@pytest.mark.parametrize(
    ("host", "is_trusted"), [("127.0.0.1", True), ("127.0.0.1", False), ("127.0.0.2", True)]
)
def test_issuer_is_verified_with_the_truststore_of_the_jaas_entry(tmp_path, host, is_trusted):
    root = authority("root")
    (tmp_path / "issuer.pem").write_text(issue("issuer", root, host=host).keystore())
    (tmp_path / "trust.jks").write_bytes(jks({"root": root.pem}))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "issuer.pem")
    with Issuer(context) as issuer:
        issued = tokens(
            issuer.client_settings(f'ssl.truststore.location="{tmp_path}/trust.jks"' * is_trusted)
        )
        if is_trusted and host == "127.0.0.1":
            assert issued.get() == issuer.tokens[0]
        else:
            with pytest.raises(AuthenticationFailed, match="private authority"):
                issued.get()
            assert issuer.requests == []


async def test_token_file_is_read_for_each_authentication(issuer, tmp_path):
    path = tmp_path / "my token"
    security = settings(issuer.client_settings() | {TOKEN_URL: path.as_uri()}).client_security()
    with pytest.raises(AuthenticationFailed, match="No such file"):
        await sent(security)
    for encoding in ("ascii", "utf-8-sig", "utf-16"):
        path.write_text(f"{encoding}\r\n", encoding)
        assert await sent(security) == f"n,,\1auth=Bearer {encoding}\1\1"
    for content, why in (("hush", "invalid_token"), ("Bearer hush", "not contain a token")):
        path.write_text(content)
        with pytest.raises(AuthenticationFailed, match=why) as failed:
            await sent(security, ErrorCode.sasl_authentication_failed)
        assert "hush" not in str(failed.value)


@pytest.mark.parametrize(
    ("key", "value", "why"),
    [
        (TOKEN_URL, "", "unsigned tokens"),
        (TOKEN_URL, "https://a:hush@issuer.invalid/", "without a user"),
        (TOKEN_URL, "https://issuer.invalid:hush/", "https://HOST"),
        (TOKEN_URL, "file://tmp/token", "file:///PATH"),
        ("sasl.jaas.config", f"{OAUTH_MODULE} required clientSecret=hush;", "client.id"),
        ("sasl.jaas.config", f"{OAUTH_MODULE} required extension_auth=hush;", "not be auth"),
        ("sasl.login.callback.handler.class", "com.example.Handler", "Java classes"),
        (
            "sasl.oauthbearer.jwt.retriever.class",
            f"{PACKAGE}.JwtBearerJwtRetriever",
            "Only client credentials",
        ),
    ],
)
def test_invalid_setting_is_reported_without_secrets(issuer, key, value, why):
    with pytest.raises(InvalidSettings, match=why) as refusal:
        settings(issuer.client_settings() | {key: value})

    assert "hush" not in str(refusal.value)


@pytest.mark.parametrize(("exp", "expires_in"), [(100, 3600), (3600, 100), (100, 0), ("soon", 100)])
def test_token_is_renewed_by_the_earlier_expiry(issuer, exp, expires_in):
    issuer.fixed_response = response(
        200, f'{{"access_token": "{issuer.token(exp=exp)}", "expires_in": {expires_in}}}'
    )
    issued = tokens(issuer.client_settings(), iter([0, 79, 80]).__next__)
    assert [issued.get() and len(issuer.requests) for _ in range(3)] == [1, 1, 2]


async def test_transient_error_is_retried_and_does_not_end_a_command(issuer, monkeypatch):
    monkeypatch.setattr("quorate.network.security.oauth._PAUSE_S", 0)
    issuer.fixed_response = response(503, "")
    with pytest.raises(Disconnected, match="503") as failed:
        await sent(settings(issuer.client_settings()).client_security())
    assert (len(issuer.requests) > 1, failed.value.failure_kind) == (True, FailureKind.TIMED_OUT)


def test_check_of_the_issuers_host_cannot_be_disabled(issuer):
    keys = issuer.client_settings('ssl.endpoint.identification.algorithm=""') | {
        TOKEN_URL: "https://127.0.0.1:1"
    }
    assert client_settings_from(RawSettings.of(keys), list).security.sasl.issuer_tls.check_host


async def test_malformed_response_after_the_handshake_is_an_authentication_failure(issuer):
    async def call(request):
        if isinstance(request, SaslHandshakeRequest):
            return SaslHandshakeResponse(mechanisms=("OAUTHBEARER",))
        raise RemoteProtocolError("null bytes")

    with pytest.raises(AuthenticationFailed, match="malformed"):
        await settings(issuer.client_settings()).client_security().renew(call, Address("broker", 9092))
