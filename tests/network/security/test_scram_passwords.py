"""A SCRAM login tries the password as typed, and then in the normalized form that earlier releases stored."""

from contextlib import asynccontextmanager

import pytest
import trio

from quorate.admin.text.scram_text import ScramText, salt_and_hash
from quorate.ensemble.peer_logins.settings import JaasSections, account_by_password, admission_by_password
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.records.mechanism_names import SCRAM_SHA_256
from quorate.network import hosts
from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.connection import ConnectFailed, FailureKind, connect
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.network.security.jaas import SCRAM, LoginEntry
from quorate.network.security.sasl_mechanisms import client_mechanism, scram_credential
from quorate.network.security.settings import ClientSettings, SaslClientSettings
from tests.network.security.secured_listener import sasl, serving


@asynccontextmanager
async def logins(monkeypatch, typed):
    """Yields a function that stores a password, connects with `typed`, and returns the failure and the attempts."""
    entry = LoginEntry(SCRAM, {"username": "alice", "password": typed})
    login = SaslClientSettings(mechanism="SCRAM-SHA-256", login=entry)
    security = ClientAuthenticator(ClientSettings(protocol=SecurityProtocol.SASL_PLAINTEXT, sasl=login))
    async with serving(sasl()) as served:
        attempts = []

        async def open_stream(*_):
            await trio.lowlevel.checkpoint()
            attempts.append(served.connect())
            return attempts[-1].stream

        async def log_in(stored):
            served.credentials.scram = {SCRAM_SHA_256: scram_credential(SCRAM_SHA_256, stored, b"salt", 4096)}
            attempts.clear()
            try:
                await (await connect(Address("127.0.0.1", 1), timeout_ms=60_000, security=security)).discard()
            except ConnectFailed as error:
                return error.failure.kind, len(attempts)
            return None, len(attempts)

        monkeypatch.setattr(hosts, "open_tcp_stream", open_stream)
        yield log_in


@pytest.mark.parametrize(
    ("typed", "stored", "result"),
    [
        ("pw²", "pw²", (None, 1)),
        ("pw🔑", "pw🔑", (None, 1)),
        ("pw²", "pw2", (None, 2)),
        ("pw²", "other", (FailureKind.AUTHENTICATION_FAILED, 2)),
        ("pw2", "pw²", (FailureKind.AUTHENTICATION_FAILED, 1)),
        ("pw🔑", "", (FailureKind.AUTHENTICATION_FAILED, 1)),
    ],
)
async def test_a_login_tries_the_normalized_password_second(
    monkeypatch, autojump_clock, typed, stored, result
):
    async with logins(monkeypatch, typed) as log_in:
        assert await log_in(stored) == result


async def test_the_accepted_form_is_kept_until_the_password_is_set_again(monkeypatch, autojump_clock):
    async with logins(monkeypatch, "pw²") as log_in:
        results = [await log_in(stored) for stored in ("pw2", "pw2", "pw²", "pw²")]

    assert results == [(None, 2), (None, 1), (None, 2), (None, 1)]


@pytest.mark.parametrize("password", ["hush\r", "hush\udcff", "${HUSH}", "a-${HUSH}", "a${file:/hush:key}"])
def test_a_leftover_of_a_script_is_not_stored_as_a_password(password):
    with pytest.raises(WrongUsage) as refused:
        salt_and_hash(ScramText(mechanism=SCRAM_SHA_256, password=password))

    assert "hush" not in refused.value.text().lower()


async def test_members_of_an_ensemble_keep_the_normalized_password_of_earlier_releases():
    admission = admission_by_password({"member": "pw²"}, JaasSections())
    account = account_by_password(
        LoginEntry(SCRAM, {"username": "member", "password": "pw²"}), JaasSections()
    )
    earlier = client_mechanism("SCRAM-SHA-256", "member", "pw2", lambda: "nonce")

    for client in (earlier, await account.begin(Address("127.0.0.1", 1))):
        server = admission.begin(set())
        assert client.next(server.respond(client.next(server.respond(client.first())))) is None
