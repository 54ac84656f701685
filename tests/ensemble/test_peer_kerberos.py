"""SASL between members, with keytabs and a real KDC."""

import threading

import pytest
import structlog.testing

from quorate.ensemble.agreement import AuthenticationFailure, ask
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.peers import PeerSecurity
from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed
from quorate.network.security.jaas import KERBEROS, parse_login_entry
from quorate.network.security.kerberos.quorum_port import KerberosServer, client_account
from quorate.network.security.settings import SaslClientSettings
from quorate.server.config.settings import InvalidSettings
from tests.ensemble.cluster import members
from tests.ensemble.kdc import OUTAGES, REALM, running_realm
from tests.ensemble.operating import run
from tests.ensemble.peer_logins import passwords, sasl_keys, until_logged, written
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create

pytestmark = pytest.mark.slow

SERVICE_PRINCIPAL = "quorum.auth.kerberos.servicePrincipal"
FIRST = "zkquorum/127.0.0.1"
SECOND = "zkquorum/localhost"


@pytest.fixture(scope="module")
def realm(tmp_path_factory):
    with running_realm(tmp_path_factory.mktemp("realm")) as running:
        for principal in (FIRST, SECOND):
            running.keytab(principal)
        yield running


def entry(realm, principal, keytab=None):
    keytab = keytab or realm.keytab(principal)
    return (
        f'{KERBEROS} required useKeyTab=true keyTab="{keytab}" storeKey=true principal="{principal}@{REALM}";'
    )


def keys_of(m, realm, server, learner=None, service="zkquorum/_HOST"):
    """Member 1 is at 127.0.0.1, and the observer 2 at localhost, so that their principals differ."""
    jaas = (
        f"QuorumServer {{ {entry(realm, server)} }};\nQuorumLearner {{ {learner or entry(realm, server)} }};"
    )
    lines = m.lines([1]) | {"server.2": f"LocalHost:{m.ports[2]}:3888:observer"}
    return lines | sasl_keys(realm.directory, jaas) | ({SERVICE_PRINCIPAL: service} if service else {})


async def test_members_log_in_to_the_principal_of_each_peers_host(realm, tmp_path):
    async with members(tmp_path) as m:
        keys = keys_of(m, realm, FIRST) | {"quorum.cnxn.threads.size": 30}
        assert read_zoo_cfg(m.write(1, keys))[1] == []
        m.start(1, keys)
        m.start(2, keys_of(m, realm, SECOND))
        await m.until_serving(1, 2)

        await (await m.client(2)).do(create("/forwarded"))


async def test_a_peers_ticket_is_checked_outside_the_event_loop(realm, tmp_path, monkeypatch):
    """The check reads the keytab and locks the replay cache. A stall there must not stop the member."""
    threads = []
    respond = KerberosServer.respond

    def noting_thread(self, token):
        threads.append(threading.current_thread())
        return respond(self, token)

    monkeypatch.setattr(KerberosServer, "respond", noting_thread)
    async with members(tmp_path) as m:
        await m.start_all(keys_of(m, realm, SECOND, service=None), 1, 2)

    assert threads
    assert threading.current_thread() not in threads


async def test_members_can_share_the_default_principal(realm, tmp_path):
    async with members(tmp_path) as m:
        await m.start_all(keys_of(m, realm, SECOND, service=None), 1, 2)


async def test_a_member_with_a_wildcard_in_its_own_line_admits_the_host_that_its_peer_reports(
    realm, tmp_path
):
    async with members(tmp_path) as m:
        own_line = {"server.1": f"0.0.0.0:{m.ports[1]}:3888", "quorate.quorum.listen.address": m.address(1)}
        m.start(1, keys_of(m, realm, FIRST) | own_line)
        m.start(2, keys_of(m, realm, SECOND))
        await m.until_serving(1, 2)
        config, _ = read_zoo_cfg(m.write(1, keys_of(m, realm, FIRST)))

        assert (await ask(config, 1, PeerSecurity(config).client_security, 60_000)).member_id == 1


@pytest.mark.parametrize("principal", ["zkquorum/elsewhere", "alice", "localhost"])
async def test_a_principal_without_the_host_of_a_server_line_cannot_join(realm, tmp_path, principal):
    async with members(tmp_path) as m:
        await m.start_all(keys_of(m, realm, FIRST), 1)
        with structlog.testing.capture_logs() as logs:
            m.start(2, keys_of(m, realm, SECOND, learner=entry(realm, principal)))
            why = f"{principal}@{REALM} is not NAME/HOST@REALM with the host of a server line"
            await until_logged(logs, "member 2 cannot authenticate to member 1", why)
            await until_logged(logs, "a peer failed to authenticate", why)

        assert not m.is_formatted(2)


@pytest.mark.parametrize(
    ("service", "why"),
    [("unknown/_HOST", "not found in Kerberos database"), (SECOND, "the ticket is not accepted")],
)
async def test_a_wrong_service_principal_is_named_in_the_log(realm, tmp_path, service, why):
    async with members(tmp_path) as m:
        await m.start_all(keys_of(m, realm, FIRST), 1)
        with structlog.testing.capture_logs() as logs:
            m.start(2, keys_of(m, realm, SECOND, service=service))
            await until_logged(logs, "member 2 cannot authenticate to member 1", why, SERVICE_PRINCIPAL)


async def test_a_peer_gets_a_new_ticket_after_a_refusal(realm, tmp_path):
    principal = "rotated/localhost"
    async with members(tmp_path) as m:
        keys = keys_of(m, realm, principal, service=principal)
        await m.start_all(keys, 1)
        config, _ = read_zoo_cfg(m.write(2, keys))
        login = PeerSecurity(config).client_security

        async def is_admitted():
            return not isinstance(await ask(config, 1, login, 60_000), str)

        await until(is_admitted)
        realm.change_key(principal)

        assert "the ticket is not accepted" in await ask(config, 1, login, 60_000)
        await until(is_admitted)


@pytest.mark.parametrize("outage", OUTAGES)
async def test_a_member_without_a_ticket_reports_the_kdc_as_a_failed_login(realm, tmp_path, outage):
    async with members(tmp_path) as m:
        await m.start_all(keys_of(m, realm, FIRST), 1)
        config, _ = read_zoo_cfg(m.write(2, keys_of(m, realm, f"{outage}/localhost")))
        with realm.outage(outage):
            answer = await ask(config, 1, PeerSecurity(config).client_security, 15_000)

    assert isinstance(answer, AuthenticationFailure)
    assert "that the KDC runs" in answer


async def test_a_member_with_passwords_is_told_that_its_peer_uses_kerberos(realm, tmp_path):
    async with members(tmp_path) as m:
        await m.start_all(keys_of(m, realm, FIRST), 1)
        with structlog.testing.capture_logs() as logs:
            m.start(2, m.lines([1], observers=[2]) | sasl_keys(tmp_path, passwords()))
            await until_logged(logs, "it supports GSSAPI", "the same login module")


async def test_a_learners_keytab_without_its_key_stops_the_start(realm, tmp_path):
    async with members(tmp_path) as m:
        keys = keys_of(m, realm, FIRST, learner=entry(realm, FIRST, realm.keytab(SECOND)))

        with pytest.raises(InvalidSettings, match=f"no usable key of {FIRST}"):
            m.start(1, keys)


@pytest.mark.parametrize(("principal", "output"), [(FIRST, "leader"), ("alice", "rejected the user alice")])
async def test_a_command_logs_in_with_a_principal_of_a_members_host(realm, tmp_path, principal, output):
    config = written(
        tmp_path,
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\nsasl.kerberos.service.name=zkquorum\n"
        f"sasl.jaas.config={entry(realm, principal)}\n",
    )
    async with members(tmp_path) as m:
        await m.start_all(keys_of(m, realm, FIRST), 1)

        ran = await run("quorum", "status", "--bootstrap", m.address(1), "--command-config", config)

    assert output in (ran.out + ran.err).lower()
    assert (ran.code == 0) == (principal == FIRST)


@pytest.mark.parametrize(
    ("has_file", "why"), [(False, "cannot be read"), (True, f"no usable key of {FIRST}")]
)
async def test_a_command_is_told_what_is_wrong_with_its_keytab(realm, tmp_path, has_file, why):
    keytab = realm.keytab(SECOND) if has_file else tmp_path / "missing.keytab"
    login = parse_login_entry(entry(realm, FIRST, keytab), [KERBEROS])
    account = client_account(SaslClientSettings(mechanism="GSSAPI", login=login, server_principal=FIRST))

    with pytest.raises(AuthenticationFailed, match=why):
        await account.begin(Address("127.0.0.1", 2888))
