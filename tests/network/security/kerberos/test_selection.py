"""Key versions, rejected keys, realms and ticket caches, with a real KDC."""

import time
from types import SimpleNamespace

import pytest

from quorate.admin.client import profiles
from quorate.controller.config import ControllerConfig
from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed
from quorate.network.security.jaas import KERBEROS, LoginEntry
from quorate.network.security.kerberos import library, quorum_port, renewal, selection
from quorate.network.security.kerberos.library import ClientKey, ServerKey
from quorate.network.security.kerberos.sasl import KerberosError, KeyRejected
from quorate.network.security.settings import KERBEROS_SERVICE, SaslClientSettings
from quorate.network.security.tls import TlsConfigError
from quorate.server.config.settings import RawSettings
from quorate.server.node_certificates import NodeCertificates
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

    assert key.new_context(selection.unambiguous_name(key, 60, "a.test")).step(b"")
    key.stop_renewing()
    profile = profiles.create(
        "a", RawSettings.of(keys | {"sasl.jaas.config": entry}), {}, list, replace=False
    )
    assert profile.shown()[KERBEROS_SERVICE] == f"kafka/_HOST@{REALM}"


def account_of(**options):
    return quorum_port.client_account(
        SaslClientSettings(mechanism="GSSAPI", login=LoginEntry(KERBEROS, options))
    )


def test_tickets_of_kinit_do_not_replace_the_default_keytab(realm):
    run("kinit", "-k", "-t", realm.keytab("ann"), "ann")
    with pytest.raises(TlsConfigError, match="Set keyTab, or useTicketCache=true"):
        account_of(useKeyTab="true", principal="ann")
    assert account_of(useKeyTab="true", principal="ann", useTicketCache="true")


def test_default_ccache_name_with_another_user_than_javas_cache_is_refused(monkeypatch):
    monkeypatch.delenv("KRB5CCNAME", raising=False)
    monkeypatch.setattr(library, "cached_principal", lambda cache, _principal: "bob" if cache else "ann")
    with pytest.raises(TlsConfigError, match=r"of ann, but Kafka would use those of bob\. Set ticketCache"):
        account_of(useTicketCache="true")
    assert account_of(useTicketCache="true", ticketCache="a")


def test_profile_keeps_the_user_of_the_shell_that_created_it(realm, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    run("kinit", "-k", "-t", realm.keytab("ann"), "ann")
    keys = {"bootstrap.servers": "a:1", "security.protocol": "SASL_PLAINTEXT", KERBEROS_SERVICE: "kafka"}
    keys["sasl.jaas.config"] = f"{KERBEROS} required useTicketCache=true;"
    profiles.create("a", RawSettings.of(keys), {}, list, replace=False)
    key = selection.client_key(profiles.read("a").client_settings(list).security.sasl)
    realm.keytab("kafka/a")

    assert key.new_context("a").step(b"")
    run("kinit", "-k", "-t", realm.keytab("bob"), "bob")
    with pytest.raises(KerberosError):
        key.new_context("a").step(b"")


async def test_server_in_the_default_realm_that_kafka_seeks_in_another_is_refused(
    realm, tmp_path, monkeypatch
):
    entry = realm.jaas_entry("kafka/a.test")
    (tmp_path / "mapped").write_text(f"{realm.krb5_conf.read_text()}[domain_realm]\n.test = OTHER.TEST\n")
    monkeypatch.setenv("KRB5_CONFIG", str(tmp_path / "mapped"))
    keys = node_keys("SASL_PLAINTEXT") | {
        "controller.quorum.bootstrap.servers": "a.test:1",
        "sasl.jaas.config": entry,
    }
    ambiguous, explicit = (
        ControllerConfig.of(keys | {KERBEROS_SERVICE: service})
        for service in ("kafka", f"kafka/_HOST@{REALM}")
    )
    cause = f"Kafka would use a.test@OTHER.TEST.*{KERBEROS_SERVICE}=kafka/_HOST@REALM"

    # The listener's own principal tells it too, whatever the bootstrap servers are called.
    by_address = {"controller.quorum.bootstrap.servers": "127.0.0.1:1", KERBEROS_SERVICE: "kafka"}
    for config in (ambiguous, ControllerConfig.of(keys | by_address)):
        with pytest.raises(TlsConfigError, match=cause):
            NodeCertificates(config)
    with pytest.raises(AuthenticationFailed, match=cause):
        await quorum_port.client_account(ambiguous.controller_security.sasl).begin(Address("a.test", 1))
    assert NodeCertificates(explicit)
    elsewhere = keys | {KERBEROS_SERVICE: "kafka", "sasl.jaas.config": realm.jaas_entry("kafka/b.example")}
    with pytest.raises(TlsConfigError, match=cause):
        NodeCertificates(ControllerConfig.of(elsewhere))
    assert NodeCertificates(ControllerConfig.of(elsewhere | by_address))
    assert await quorum_port.client_account(explicit.controller_security.sasl).begin(Address("a.test", 1))
