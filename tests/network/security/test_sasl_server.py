"""The server's side of SASL: the order of its steps, reauthentication, and session lifetimes."""

from collections.abc import Callable
from functools import partial

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from quorate.metadata.records.mechanism_names import PLAIN
from quorate.network.security.sasl_mechanisms import Identity, server_mechanism
from quorate.network.security.sasl_server import SaslServer, SaslSession
from tests.network.security.fake_credentials import FakeCredentials

GOOD = SaslAuthenticateRequest(auth_bytes=b"\0alice\0secret")
BAD = SaslAuthenticateRequest(auth_bytes=b"\0alice\0wrong")
BY_PLAIN = SaslHandshakeRequest(mechanism=PLAIN)
ALICE = SaslSession(identity=Identity(principal="User:alice"), mechanism=PLAIN, lifetime_ms=1000)


def never_ends(mechanism: str, identity: Identity) -> int:
    return 0


def login(
    *names: str, before: SaslSession | None = None, lifetime_ms: Callable[[str, Identity], int] = never_ends
) -> SaslServer:
    begin = {
        name: partial(server_mechanism, name, FakeCredentials(), lambda: "nonce")
        for name in names or (PLAIN,)
    }
    return SaslServer(begin, lifetime_ms=lifetime_ms, before=before)


def test_handshake_and_token_authenticate_the_client() -> None:
    one = login("SCRAM-SHA-256", PLAIN)

    assert one.handshake(BY_PLAIN, 1).mechanisms == ("SCRAM-SHA-256", PLAIN)
    assert one.authenticate(GOOD).error_code is ErrorCode.none
    assert one.session == SaslSession(
        identity=Identity(principal="User:alice"), mechanism=PLAIN, lifetime_ms=0
    )
    assert one.failure is None


def test_response_reports_the_session_lifetime() -> None:
    one = login(lifetime_ms=lambda mechanism, identity: 5_000 if mechanism == PLAIN else 1)
    one.handshake(BY_PLAIN, 1)

    assert one.authenticate(GOOD).session_lifetime_ms == 5_000


def test_wrong_password_fails_the_login() -> None:
    one = login()
    one.handshake(BY_PLAIN, 1)

    answer = one.authenticate(BAD)

    assert answer.error_code is ErrorCode.sasl_authentication_failed
    assert one.session is None
    assert one.failure is not None
    assert one.authenticate(GOOD).error_code is ErrorCode.illegal_sasl_state
    assert one.session is None


def test_disabled_mechanism_is_rejected_with_the_enabled_ones() -> None:
    one = login(PLAIN)

    answer = one.handshake(SaslHandshakeRequest(mechanism="SCRAM-SHA-256"), 1)

    assert (answer.error_code, answer.mechanisms) == (ErrorCode.unsupported_sasl_mechanism, (PLAIN,))
    assert one.failure is not None


def test_token_before_a_handshake_and_second_handshake_are_rejected() -> None:
    early, twice = login(), login()
    twice.handshake(BY_PLAIN, 1)

    assert early.authenticate(GOOD).error_code is ErrorCode.illegal_sasl_state
    assert twice.handshake(BY_PLAIN, 1).error_code is ErrorCode.illegal_sasl_state
    assert early.failure is not None
    assert twice.failure is not None


def test_handshake_v0_is_followed_by_bare_tokens() -> None:
    one = login()
    one.handshake(BY_PLAIN, 0)

    assert one.takes_bare_tokens
    assert one.bare_token(GOOD.auth_bytes) == b""
    assert one.session is not None


def test_wrong_bare_token_gets_no_response() -> None:
    one = login()
    one.handshake(BY_PLAIN, 0)

    assert one.bare_token(BAD.auth_bytes) is None
    assert one.failure is not None


def test_sasl_authenticate_is_rejected_after_handshake_v0() -> None:
    one = login()
    one.handshake(BY_PLAIN, 0)

    assert one.authenticate(GOOD).error_code is ErrorCode.illegal_sasl_state


def test_reauthentication_cannot_change_the_principal() -> None:
    """KIP-368: the principal must stay."""
    bob = SaslSession(identity=Identity(principal="User:bob"), mechanism=PLAIN, lifetime_ms=1000)
    one = login(before=bob)
    one.handshake(BY_PLAIN, 1)

    assert one.authenticate(GOOD).error_code is ErrorCode.sasl_authentication_failed
    assert one.session is None


@pytest.mark.parametrize(
    ("mechanism", "code"), [(PLAIN, "none"), ("SCRAM-SHA-256", "unsupported_sasl_mechanism")]
)
def test_reauthentication_cannot_change_the_mechanism(mechanism: str, code: str) -> None:
    one = login(PLAIN, "SCRAM-SHA-256", before=ALICE)

    assert one.handshake(SaslHandshakeRequest(mechanism=mechanism), 1).error_code is ErrorCode[code]
