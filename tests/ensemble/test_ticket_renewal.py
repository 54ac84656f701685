"""A renewal never stands between a valid ticket and its use. The KDC is real."""

import math
import threading
from types import SimpleNamespace

import pytest

from quorate.network.security.kerberos import library, renewal, sasl
from quorate.network.security.kerberos.library import ClientKey, ServerKey
from quorate.network.security.kerberos_names import NameMapping
from tests.ensemble.kdc import OUTAGES, REALM, SERVER, run, running_realm
from tests.rigs.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def realm(tmp_path_factory):
    with running_realm(tmp_path_factory.mktemp("realm")) as running:
        running.keytab(SERVER)
        yield running


def key_of(realm, user, **more):
    return ClientKey(keytab=str(realm.keytab(user)), principal=user, **more)


def authenticate(realm, key, server_key=None):
    context = (server_key or ServerKey(str(realm.keytab(SERVER)), SERVER)).new_context()
    server = sasl.GssapiServer(context, NameMapping(default_realm=REALM))
    sasl.authenticate(key.new_context("127.0.0.1"), server.respond)
    assert server.user == f"{key.principal}@{REALM}"


@pytest.mark.parametrize("outage", OUTAGES)
def test_a_valid_ticket_serves_every_session_while_its_renewal_fails(realm, outage):
    warnings = []
    key = key_of(realm, outage, warn=warnings.append)
    authenticate(realm, key)
    with realm.outage(outage):
        key.drop_server_tickets()
        authenticate(realm, key)
        authenticate(realm, key_of(realm, outage, warn=warnings.append))
        if outage == "silent":
            assert not warnings, "the logins have waited for the end of the renewal"


def test_a_renewal_that_the_kdc_denies_is_a_warning(realm):
    warnings = []
    key = key_of(realm, "disabled", warn=warnings.append)
    authenticate(realm, key)
    run("kadmin.local", given="modprinc -allow_tix disabled\n")

    key.drop_server_tickets()

    (warning,) = wait_until(lambda: warnings)
    assert "new connections work for another" in warning
    assert "revoked" in warning
    authenticate(realm, key)


@pytest.mark.parametrize("written", [0, 5, 40])
def test_logins_go_on_while_keytabs_are_written_but_not_with_a_removed_key(realm, tmp_path, written):
    warnings = []
    content = realm.keytab(SERVER).read_bytes()
    keytab = tmp_path / "keytab"
    keytab.write_bytes(content)
    server_key = ServerKey(str(keytab), SERVER, warnings.append)
    key = key_of(realm, f"user-{written}")
    authenticate(realm, key, server_key)

    keytab.write_bytes(content[:written])
    realm.keytab(key.principal).write_bytes(b"")
    key.check()
    for _ in range(2):
        authenticate(realm, key, server_key)
    assert len(warnings) == 1

    keytab.write_bytes(realm.keytab("another").read_bytes())
    with pytest.raises(sasl.KerberosError, match="not accepted"):
        authenticate(realm, key, server_key)


def test_an_idle_key_renews_its_ticket_and_leaves_no_cache_or_thread(realm, monkeypatch):
    gssapi = library._gssapi()
    destroy = library._destroy_cache
    freed = []

    def has_tickets(cache):
        try:
            gssapi.acquire_cred_from({b"ccache": cache}, library._client_name("idle"), usage="initiate")
        except gssapi.GSSError:
            return False
        return True

    def noting(cache):
        before = has_tickets(cache)
        destroy(cache)
        freed.append((before, has_tickets(cache)))

    monkeypatch.setattr(library, "_destroy_cache", noting)
    realm.limit_tickets("idle", 4)
    key = key_of(realm, "idle")
    others = set(threading.enumerate())
    key.prepare(["127.0.0.1"])
    (thread,) = set(threading.enumerate()) - others

    wait_until(lambda: (True, False) in freed, "no ticket was replaced and freed", within_s=30)
    key.stop_renewing()
    wait_until(lambda: not thread.is_alive(), within_s=30)


def test_a_server_that_keeps_refusing_delays_no_login_once_the_kdc_has_proved_silent(monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0, time=lambda: 0)
    monkeypatch.setattr(renewal, "time", clock)
    valid = renewal.Ticket(None, expires_s=math.inf)
    answers = threading.Semaphore(1)
    ticket = renewal.RenewedTicket(SERVER, lambda: answers.acquire() and valid)
    ticket.get(60)
    ticket.replace()
    clock.monotonic = lambda: 10
    waits = []
    monkeypatch.setattr(ticket._changed, "wait_for", lambda _condition, wait_s: waits.append(wait_s))

    ticket.replace()
    found = ticket.get(60)

    answers.release()
    assert (found, waits) == (valid, [0])
