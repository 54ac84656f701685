"""PLAIN and SCRAM, server against client, and against messages that no client of ours would send."""

import hashlib
import hmac
import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.image.security import ScramCredential
from quorate.metadata.network.security.salted import salted_password
from quorate.metadata.network.security.sasl_mechanisms import (
    Identity,
    SaslAuthenticationError,
    client_mechanism,
    scram_credential,
    server_mechanism,
)
from quorate.metadata.records.mechanism_names import MECHANISMS, PLAIN, SCRAM, SCRAM_SHA_256
from tests.metadata.network.security.fake_credentials import FakeCredentials

PASSWORDS = {PLAIN: "secret", **dict.fromkeys(SCRAM, "pencil")}


def nonces() -> "itertools.count[int]":
    return itertools.count(1)


def log_in(
    name: str, user: str, password: str, *, by_token: bool = False, credentials: FakeCredentials | None = None
) -> Identity | None:
    """Exchanges tokens until the client has finished."""
    numbers = nonces()
    server = server_mechanism(name, credentials or FakeCredentials(), lambda: f"server{next(numbers)}")
    client = client_mechanism(name, user, password, lambda: f"client{next(numbers)}", by_token=by_token)
    token: bytes | None = client.first()
    while token is not None:
        token = client.next(server.respond(token))
    return server.identity


@pytest.mark.parametrize("name", MECHANISMS)
def test_correct_password_authenticates(name: str) -> None:
    assert log_in(name, "alice", PASSWORDS[name]) == Identity(principal="User:alice")


@pytest.mark.parametrize("name", MECHANISMS)
@pytest.mark.parametrize(
    ("user", "password"), [("alice", "wrong"), ("alice", "pencil "), ("mallory", "secret")]
)
def test_wrong_credentials_fail_authentication(name: str, user: str, password: str) -> None:
    with pytest.raises(SaslAuthenticationError, match=r"[Aa]uthentication failed"):
        log_in(name, user, password)


@pytest.mark.parametrize("salt", [b"s", b"8 bytes.", b"eleven byte"])
def test_scram_accepts_a_short_salt_as_kafka_does(salt: bytes) -> None:
    salted = salted_password(SCRAM_SHA_256, "pencil", salt, 4096)
    credentials = FakeCredentials()
    credentials.scram = {
        SCRAM_SHA_256: ScramCredential(
            salt=salt,
            stored_key=hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest(),
            server_key=hmac.digest(salted, b"Server Key", "sha256"),
            iterations=4096,
        )
    }

    assert log_in("SCRAM-SHA-256", "alice", "pencil", credentials=credentials) == Identity(
        principal="User:alice"
    )
    with pytest.raises(SaslAuthenticationError, match="invalid credentials"):
        log_in("SCRAM-SHA-256", "alice", "wrong", credentials=credentials)


@pytest.mark.parametrize("name", SCRAM)
def test_token_authenticates_as_its_owner(name: str) -> None:
    found = log_in(name, "token-1", "pencil", by_token=True)

    assert found == Identity(principal="User:bob", by_token=True, expires_ms=60_000)


@pytest.mark.parametrize("name", SCRAM)
def test_tokens_and_user_credentials_are_not_interchangeable(name: str) -> None:
    with pytest.raises(SaslAuthenticationError):
        log_in(name, "token-1", "pencil")
    with pytest.raises(SaslAuthenticationError):
        log_in(name, "alice", "pencil", by_token=True)


@pytest.mark.parametrize(
    "token",
    [
        b"",
        b"alice",
        b"\0alice",
        b"\0alice\0",
        b"\0\0secret",
        b"eve\0alice\0secret",
        b"\0alice\0secret\0",
        b"\xff\0a\0b",
    ],
)
def test_malformed_plain_messages_fail_authentication(token: bytes) -> None:
    server = server_mechanism(PLAIN, FakeCredentials(), str)

    with pytest.raises(SaslAuthenticationError):
        server.respond(token)
    assert server.identity is None


def test_empty_configured_password_authenticates_nobody() -> None:
    credentials = FakeCredentials()
    credentials.plain["alice"] = ""

    with pytest.raises(SaslAuthenticationError):
        server_mechanism(PLAIN, credentials, str).respond(b"\0alice\0")


def test_replayed_scram_exchange_fails() -> None:
    """A replay meets another nonce of the server."""
    client = client_mechanism("SCRAM-SHA-256", "alice", "pencil", lambda: "same")
    honest = server_mechanism("SCRAM-SHA-256", FakeCredentials(), lambda: "one")
    first = client.first()
    final = client.next(honest.respond(first))
    assert final is not None
    assert honest.respond(final)

    replayed = server_mechanism("SCRAM-SHA-256", FakeCredentials(), lambda: "two")
    replayed.respond(first)
    with pytest.raises(SaslAuthenticationError):
        replayed.respond(final)
    assert replayed.identity is None


def test_scram_client_rejects_a_server_without_the_password() -> None:
    client = client_mechanism("SCRAM-SHA-256", "alice", "other", lambda: "client")
    server = server_mechanism("SCRAM-SHA-256", FakeCredentials(), lambda: "server")
    client.next(server.respond(client.first()))

    with pytest.raises(SaslAuthenticationError, match="server's SCRAM message"):
        client.next(b"v=" + b"A" * 43 + b"=")


@given(
    st.lists(st.binary(max_size=60) | st.text(max_size=60).map(str.encode), max_size=3),
    st.sampled_from(MECHANISMS),
)
def test_random_tokens_raise_only_authentication_errors(tokens: list[bytes], name: str) -> None:
    server = server_mechanism(name, FakeCredentials(), lambda: "server")
    try:
        for token in tokens:
            server.respond(token)
    except SaslAuthenticationError:
        pass
    assert server.identity is None


def test_plain_client_rejects_zero_bytes_in_credentials() -> None:
    with pytest.raises(ValueError, match="zero byte"):
        client_mechanism(PLAIN, "a\0b", "c", str)


@pytest.mark.parametrize("name", SCRAM)
def test_salted_password_gives_the_same_credential_as_the_password(name: str) -> None:
    mechanism, salt = SCRAM[name], b"some salt of 16B"
    # A soft hyphen and a Roman numeral: RFC 4013 prepares both before they are hashed.
    for password in ("secret", "I\u00adX", "\u2168"):
        salted = salted_password(mechanism, password, salt, 4096)
        kept = scram_credential(mechanism, password, salt, 4096)
        algorithm = {1: "sha256", 2: "sha512"}[mechanism]
        assert hmac.digest(salted, b"Server Key", algorithm) == kept.server_key


def test_salted_password_rejects_characters_that_scram_forbids() -> None:
    with pytest.raises(ValueError):
        salted_password(1, "bell\x07", b"salt", 4096)
