"""PLAIN and SCRAM, server against client, and against messages that no client of ours would send."""

import base64
import hashlib
import hmac
import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.image.security import ScramCredential
from quorate.metadata.records.mechanism_names import MECHANISMS, PLAIN, SCRAM, SCRAM_SHA_256
from quorate.network.security.salted import salted_password
from quorate.network.security.sasl_mechanisms import (
    Identity,
    SaslAuthenticationError,
    client_mechanism,
    scram_credential,
    server_mechanism,
)
from tests.network.security.fake_credentials import FakeCredentials

PASSWORDS = {PLAIN: "secret", **dict.fromkeys(SCRAM, "pencil")}


def nonces() -> itertools.count[int]:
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


def scram_by_hand(
    name="SCRAM-SHA-256",
    *,
    header="n,,",
    first="n=alice,r=client",
    final="c={header},r={nonce}",
    password="pencil",
    sent_first=None,
    user="alice",
):
    """Logs in as RFC 5802 describes it. `sent_first`: what arrives in place of the signed first message."""
    algorithm = "sha" + name[-3:]
    credentials = FakeCredentials()
    credentials.scram_user = user
    server = server_mechanism(name, credentials, lambda: "server")
    challenge = server.respond((header + (sent_first or first)).encode()).decode()
    fields = dict(part.split("=", 1) for part in challenge.split(","))
    salted = hashlib.pbkdf2_hmac(
        algorithm, password.encode(), base64.b64decode(fields["s"]), int(fields["i"])
    )
    final = final.format(header=base64.b64encode(header.encode()).decode(), nonce=fields["r"])
    signed = f"{first},{challenge},{final}".encode()
    key = hmac.digest(salted, b"Client Key", algorithm)
    signature = hmac.digest(hashlib.new(algorithm, key).digest(), signed, algorithm)
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
    verifier = hmac.digest(hmac.digest(salted, b"Server Key", algorithm), signed, algorithm)
    assert server.respond(f"{final},p={proof}".encode()) == b"v=" + base64.b64encode(verifier)
    return server.identity


ALICE = Identity(principal="User:alice")
BOB_BY_TOKEN = Identity(principal="User:bob", by_token=True, expires_ms=60_000)
ACCEPTED_SCRAM = {
    "no options": ({}, ALICE),
    "own authorization id": ({"header": "n,a=alice,"}, ALICE),
    "authorization id missing from c=": ({"header": "n,a=alice,", "final": "c=biws,r={nonce}"}, ALICE),
    "client that could bind channels": ({"header": "y,,"}, ALICE),
    "escaped names": (
        {"user": "a,=2C", "header": "n,a=a=2C=3D2C,", "first": "n=a=2C=3D2C,r=client"},
        Identity(principal="User:a,=2C"),
    ),
    "tokenauth=false": ({"first": "n=alice,r=client,tokenauth=false"}, ALICE),
    "unknown extensions": ({"first": "n=alice,r=client,logicalCluster=lkc-1,x=a=b"}, ALICE),
    "extension named like the user field": ({"first": "n=alice,r=client,n=mallory"}, ALICE),
    "reserved extension": ({"first": "m=x,n=alice,r=client"}, ALICE),
    "extensions in the final message": ({"final": "c={header},r={nonce},trace=1,p=x"}, ALICE),
    "tokenauth among others": ({"first": "n=token-1,r=client,a=1,tokenauth=true,b=2"}, BOB_BY_TOKEN),
    "tokenauth=TRUE": ({"first": "n=token-1,r=client,tokenauth=TRUE"}, BOB_BY_TOKEN),
    "token with its owner's id": (
        {"header": "n,a=bob,", "first": "n=token-1,r=client,tokenauth=true"},
        BOB_BY_TOKEN,
    ),
}
REJECTED_SCRAM = {
    "another authorization id": ({"header": "n,a=admin,"}, "authorization id that is different"),
    "token with another authorization id": (
        {"header": "n,a=alice,", "first": "n=token-1,r=client,tokenauth=true"},
        "authorization id that is different",
    ),
    "authorization id and wrong password": ({"header": "n,a=alice,", "password": "x"}, "invalid credentials"),
    "owner guessed without the token": (
        {"header": "n,a=alice,", "first": "n=token-1,r=client,tokenauth=true", "password": "x"},
        "invalid credentials",
    ),
    "token with tokenauth=false": ({"first": "n=token-1,r=client,tokenauth=false"}, "invalid credentials"),
    "extension outside the proof": ({"sent_first": "n=alice,r=client,x=1"}, "invalid credentials"),
    "extension without a value": ({"first": "n=alice,r=client,x"}, "invalid credentials"),
    "channel binding": ({"header": "p=tls-unique,,"}, "invalid credentials"),
    "bad escape": ({"user": "a=b", "first": "n=a=b,r=client"}, "invalid credentials"),
    "another nonce": ({"final": "c={header},r=other{nonce}"}, "invalid credentials"),
    "nonce of old librdkafka": ({"final": "c={header},r=client{nonce}"}, "librdkafka 2.6.1 or newer"),
}


@pytest.mark.parametrize("name", SCRAM)
@pytest.mark.parametrize("case", ACCEPTED_SCRAM)
def test_scram_accepts_what_kafka_accepts(name, case):
    options, identity = ACCEPTED_SCRAM[case]

    assert scram_by_hand(name, **options) == identity


@pytest.mark.parametrize("case", REJECTED_SCRAM)
def test_scram_rejects_with_the_cause(case):
    options, cause = REJECTED_SCRAM[case]

    with pytest.raises(SaslAuthenticationError, match=cause):
        scram_by_hand(**options)


@pytest.mark.parametrize("proof", ["", "AAAA", "A" * 43 + "=", "A" * 44, "A"])
def test_scram_rejects_a_wrong_proof_of_any_length(proof):
    server = server_mechanism("SCRAM-SHA-256", FakeCredentials(), lambda: "server")
    server.respond(b"n,,n=alice,r=client")

    with pytest.raises(SaslAuthenticationError, match="invalid credentials"):
        server.respond(f"c=biws,r=clientserver,p={proof}".encode())
    assert server.identity is None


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
@pytest.mark.parametrize("password", ["secret", "I\u00adX", "\u2168", "bell\x07"])
def test_a_password_is_hashed_as_typed(name: str, password: str) -> None:
    mechanism, salt, algorithm = SCRAM[name], b"some salt of 16B", "sha" + name[-3:]
    salted = hashlib.pbkdf2_hmac(algorithm, password.encode(), salt, 4096)

    assert salted_password(mechanism, password, salt, 4096) == salted
    kept = scram_credential(mechanism, password, salt, 4096)
    assert hmac.digest(salted, b"Server Key", algorithm) == kept.server_key


def test_scram_client_sends_the_messages_of_rfc_7677() -> None:
    nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
    client = client_mechanism("SCRAM-SHA-256", "user", "pencil", lambda: nonce[:20])

    assert client.first() == b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO"
    final = client.next(f"r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096".encode())
    assert final == f"c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=".encode()
    assert client.next(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=") is None


@pytest.mark.parametrize(
    "challenge",
    [
        b"r=other,s=AAAA,i=4096",
        b"r=client,s=AAAA,i=4096",
        b"r=client2,s=,i=4096",
        b"r=client2,s=A,i=4096",
        b"r=client2,s=AAAA,i=4095",
        b"r=client2,s=AAAA,i=10000001",
        b"e=unknown-user",
        b"\xff",
    ],
)
def test_scram_client_rejects_an_unsafe_or_malformed_challenge(challenge: bytes) -> None:
    with pytest.raises(SaslAuthenticationError, match="server's SCRAM message"):
        client_mechanism("SCRAM-SHA-256", "alice", "pencil", lambda: "client").next(challenge)
