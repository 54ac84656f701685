"""Key versions, rejected keys, realms and ticket caches, with a real KDC."""

import time
from types import SimpleNamespace

import pytest

from quorate.admin.client import profiles
from quorate.controller.config import ControllerConfig
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.sasl import (
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)
from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed, FallsBack
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.network.security.jaas import KERBEROS, LoginEntry
from quorate.network.security.kerberos import library, quorum_port, renewal, selection
from quorate.network.security.kerberos.library import ClientKey, ServerKey
from quorate.network.security.kerberos.sasl import KerberosError, KeyRejected
from quorate.network.security.settings import KERBEROS_SERVICE, ClientSettings
from quorate.server.config.settings import RawSettings
from tests.ensemble.kdc import REALM, run, running_realm
from tests.rigs.identities import node_keys

pytestmark = pytest.mark.slow


@pytest.fixture
def realm(tmp_path):
    with running_realm(tmp_path) as running:
        yield running


def key_of(realm, user):
    return ClientKey(
        keytab=str(realm.keytab(user)), principal=f"{user}@{REALM}", server_principal="kafka/_HOST"
    )


def test_listener_accepts_its_key_under_any_version_but_no_replay_or_other_principal(realm, tmp_path):
    both = tmp_path / "both"
    both.write_bytes(realm.keytab("kafka/a").read_bytes() + realm.keytab("kafka/b").read_bytes()[2:])
    run("kadmin.local", given="modprinc -kvno 9 kafka/a\n")
    server, key = ServerKey(str(both), "kafka/a"), key_of(realm, "ann")
    own, other = (key.new_context(host).step(b"") for host in "ab")

    assert server.new_context().step(own)
    for token in (own, other):
        with pytest.raises(KerberosError, match="not accepted"):
            server.new_context().step(token)


def test_rejected_key_is_sent_once_for_all_servers_until_the_keytab_changes(realm, tmp_path):
    key = key_of(realm, "stale")
    realm.keytab("kafka/d")
    run("kadmin.local", given=f"modprinc +requires_preauth stale\nktadd -k {tmp_path}/fresh stale\n")
    key.prepare("abc")
    for host in "abcabc":
        with pytest.raises(KeyRejected):
            key.new_context(host)
    (tmp_path / "fresh").replace(key.keytab)

    assert key.new_context("d").step(b"")
    assert (tmp_path / "kdc.log").read_text().count("PREAUTH_FAILED") == 1
    key.stop_renewing()


def test_only_a_rejected_key_pauses_and_only_for_five_minutes(monkeypatch):
    guard, sent = renewal.LockoutGuard(), []
    for now_s, failure in ((0, KerberosError), (1, KeyRejected), (300, KeyRejected), (301, KeyRejected)):
        monkeypatch.setattr(renewal, "time", SimpleNamespace(monotonic=now_s.__float__, time=time.time))
        with pytest.raises(failure), guard.attempt(b"keytab"):  # noqa: PT012
            sent.append(now_s)
            raise failure
    assert sent == [0, 1, 301]


def test_server_is_found_by_domain_realm_and_a_profile_records_that(realm, tmp_path, monkeypatch):
    key, entry = key_of(realm, "ann"), realm.jaas_entry("ann")
    realm.keytab("kafka/a.test")
    text = realm.krb5_conf.read_text().replace(REALM, "OTHER.TEST", 1)
    (tmp_path / "mapped").write_text(f"{text}[domain_realm]\n.test = {REALM}\n")
    monkeypatch.setenv("KRB5_CONFIG", str(tmp_path / "mapped"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    keys = {"bootstrap.servers": "a.test:1", "security.protocol": "SASL_PLAINTEXT", KERBEROS_SERVICE: "kafka"}

    assert quorum_port._Realms(key, 60, pytest.fail).client("a.test").first()
    key.stop_renewing()
    profile = profiles.create("a", RawSettings.of(keys | {"sasl.jaas.config": entry}), list, replace=False)
    assert profile.shown()[KERBEROS_SERVICE] == f"kafka/_HOST@{REALM}"


def test_kinit_without_use_ticket_cache_gets_a_warning_with_the_user(realm):
    run("kinit", "-k", "-t", realm.keytab("ann"), "ann")
    assert f"ann@{REALM}" in next(selection.cache_warnings(LoginEntry(KERBEROS, {})))
    assert not list(selection.cache_warnings(LoginEntry(KERBEROS, {"useTicketCache": "true"})))


def test_default_ccache_name_gets_a_warning_with_both_users(monkeypatch):
    monkeypatch.delenv("KRB5CCNAME", raising=False)
    monkeypatch.setattr(library, "cached_principal", lambda cache, _principal: "bob" if cache else "ann")
    (warning,) = selection.cache_warnings(LoginEntry(KERBEROS, {"useTicketCache": "true"}))
    assert "of ann, but Kafka would use those of bob" in warning


@pytest.mark.parametrize(
    ("known", "expected"),
    [
        (["a", "a@B"], ["a", FallsBack, "a@B", AuthenticationFailed]),
        (["a"], ["a", FallsBack, "a@B", "a", AuthenticationFailed]),
        (["a@B"], ["a", "a@B", AuthenticationFailed, "a@B", AuthenticationFailed]),
    ],
)
async def test_rejected_ticket_of_the_default_realm_is_retried_in_kafkas_realm(known, expected, monkeypatch):
    events = []

    def new_context(_key, name, _patience_s):
        events.append(name)
        if name not in known:
            raise KerberosError("no such server")
        return SimpleNamespace(step=lambda _token: b"ticket")

    async def reject(request):
        if isinstance(request, SaslHandshakeRequest):
            return SaslHandshakeResponse(mechanisms=("GSSAPI",))
        return SaslAuthenticateResponse(error_code=ErrorCode.sasl_authentication_failed)

    monkeypatch.setattr(ClientKey, "new_context", new_context)
    monkeypatch.setattr(library, "mapped_realm", lambda _host: "B")
    key = ClientKey(server_principal="kafka/_HOST")
    account = quorum_port.kerberos_account(key, quorum_port.CLIENT_ADVICE, 1, warn_of_realm=str)
    for _ in range(2):
        with pytest.raises(AuthenticationFailed) as failed:
            await ClientAuthenticator(ClientSettings(), account=account).renew(reject, Address("a", 1))
        events.append(failed.type)
    assert events == expected


@pytest.mark.parametrize("owner", ["retired", "current"])
def test_leftover_key_keeps_its_identity_only_if_its_keytab_has_the_principal(realm, owner):
    leftover = f'{KERBEROS} required useKeyTab=true keyTab="{realm.keytab(owner)}" principal=retired;'
    path = realm.directory / "jaas"
    path.write_text(f"KafkaServer {{ {KERBEROS} required useKeyTab=true principal=current; }};")
    keys = {KERBEROS_SERVICE: "kafka", "sasl.jaas.config": leftover, "quorate.sasl.jaas.file": str(path)}
    config = ControllerConfig.of(node_keys("SASL_PLAINTEXT") | keys)
    assert config.controller_security.sasl.login.principal == owner
