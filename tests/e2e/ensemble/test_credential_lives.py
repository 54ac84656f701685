"""Each credential in each phase of its life, with a service that is silent and one that refuses.

Apache's server is the control. The service of a ticket and of a keytab is the KDC. That of a certificate and of its
password is the file system: a missing file refuses, and a pipe without a writer is silent. Tickets age by the wall
clock of the KDC, so these tests mostly wait.
"""

import contextlib
import os
import socket
import ssl
import time

import pytest

import quorate
from quorate.ensemble.config.sasl_keys import JAAS_FILE
from tests.ensemble.kdc import AMBARI, OUTAGES, SERVER, running_realm
from tests.ensemble.peer_logins import SWITCHES
from tests.rigs import zookeeper_servers
from tests.rigs.pki import authority, issue, p12
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.slow, pytest.mark.parametrize("side", ["quorate", "apache"])]

PHASES = {"young": (3600, 0), "due": (70, 42), "expired": (16, 17)}
"""The life of the tickets, and when the leader dies, in seconds.

For valid tickets that counts from the first member's start, so that a slow start does not let them expire.
"""
NOTICED_S = 2.0
"""Both servers have looked at a changed file after this time."""


@pytest.fixture
def realm(tmp_path_factory):
    with running_realm(tmp_path_factory.mktemp("realm")) as running:
        yield running


def kerberos_command(side, realm, *sections):
    jaas = realm.directory / "all.jaas"
    jaas.write_text("".join(realm.jaas_file(section, SERVER).read_text() for section in sections))
    flags = {JAAS_FILE: jaas}
    if side == "apache":
        flags |= {"java.security.krb5.conf": realm.krb5_conf, "zookeeper.kerberos.minReLoginTimeMs": 1000}
    return lambda config, _properties: getattr(zookeeper_servers, side)(config, flags)


def write_as(user, realm, servers):
    """Logs in with a new session, and writes. Returns "done", or the error's text."""
    login = {"mechanism": "GSSAPI", "keytab": str(realm.keytab(user)), "principal": user}
    config = {f"quorate.zookeeper.sasl.{name}": value for name, value in login.items()}
    hosts = ",".join(server.address for server in servers)
    try:
        with quorate.Coordinator(hosts, timeout=8, config=config) as client, client.lock("/lock", timeout=8):
            return "done"
    except (quorate.Rejected, quorate.Unreachable) as error:
        return str(error)


def have_leader(members):
    return {member.mode() for member in members} == {"leader", "follower"}


@pytest.mark.parametrize("outage", OUTAGES)
@pytest.mark.parametrize("phase", PHASES)
def test_a_failover_needs_the_kdc_only_once_the_tickets_have_expired(side, realm, tmp_path, phase, outage):
    life_s, death_s = PHASES[phase]
    for principal in (SERVER, "alice"):
        realm.limit_tickets(principal, life_s)
    command = kerberos_command(side, realm, "Server", "QuorumServer", "QuorumLearner")
    keys = AMBARI | dict.fromkeys(SWITCHES, "true") | {"quorum.auth.kerberos.servicePrincipal": SERVER}
    began_s = time.monotonic()
    with zookeeper_servers.ensemble(tmp_path, command, lambda _id: keys) as members:
        assert write_as("alice", realm, members) == "done"
        # Apache's server may not answer `srvr` while its renewal waits for a silent KDC.
        (leader,) = (member for member in members if member.mode() == "leader")
        survivors = [member for member in members if member is not leader]
        passed_s = 0 if phase == "expired" else time.monotonic() - began_s
        with realm.outage(outage):
            time.sleep(max(0, death_s - passed_s))
            if phase == "expired" and side == "quorate":  # Apache's may now open no session at all.
                assert "KDC" in write_as("alice", realm, members)
            leader.kill()
            if phase != "expired":
                wait_until(lambda: have_leader(survivors), "no leader", within_s=15, every_s=0.3)
                assert write_as("alice", realm, survivors) == "done"
            elif side == "quorate":
                wait_until(lambda: all("KDC" in member.log.read_text() for member in survivors), within_s=15)

        wait_until(lambda: have_leader(survivors), "no leader after the outage", within_s=40, every_s=0.3)
        wait_until(lambda: write_as("alice", realm, survivors) == "done", within_s=40, every_s=1)


@contextlib.contextmanager
def unreadable(path, how):
    """During the block the file is `silent`, `damaged`, or missing."""
    kept = path.rename(path.with_name("kept"))
    with contextlib.ExitStack() as stack:
        if how == "silent":
            os.mkfifo(path)
            stack.callback(os.close, os.open(path, os.O_RDWR))  # Readers wait until it is closed.
        elif how == "damaged":
            path.write_bytes(kept.read_bytes()[:5])
        try:
            yield
        finally:
            kept.replace(path)


def test_a_keytab_serves_through_its_renewal(side, realm, tmp_path):
    keys = AMBARI | {"dataDir": tmp_path, "clientPort": free_port()}
    server = zookeeper_servers.Server(tmp_path, keys, kerberos_command(side, realm, "Server"))

    def logs_in(user):
        return write_as(user, realm, [server]) == "done"

    def check_without_kdc(*users):
        assert all(map(logs_in, users))
        for outage in OUTAGES:
            with realm.outage(outage):
                assert all(map(logs_in, users)), outage

    with server.serving():
        check_without_kdc("early")
        realm.change_key("early")
        check_without_kdc("early")
        realm.change_key(SERVER, keeps_old=True)
        check_without_kdc("early", "late")
        realm.change_key(SERVER)
        assert not logs_in("early")
        check_without_kdc("early")
        for how in ("refusing", "damaged", "silent"):
            with unreadable(realm.keytab(SERVER), how):
                assert logs_in("early") == (how == "damaged"), how
                assert server.mode() == "standalone"
            wait_until(lambda: logs_in("early"), how, within_s=30, every_s=1)
            with unreadable(realm.keytab("early"), how):
                assert logs_in("early"), how


class SecurePort:
    """A standalone server whose keystore has its password in a file."""

    def __init__(self, side, home):
        self.store = home / "tls" / "store.p12"
        self.password = home / "tls" / "password"
        self._authority = authority("authority")
        self._port = free_port()
        self.store.parent.mkdir()
        (home / "trusted.pem").write_text(self._authority.pem)
        self.password.write_text("password-1\n")
        self.issue("first", "password-1")
        keys = {
            "dataDir": home,
            "clientPort": free_port(),
            "secureClientPort": self._port,
            "secureClientPortAddress": "127.0.0.1",
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "client.certReload": "true",
            "ssl.clientAuth": "none",
            "ssl.trustStore.location": home / "trusted.pem",
            "ssl.keyStore.location": self.store,
            "ssl.keyStore.passwordPath": self.password,
        }
        self.server = zookeeper_servers.Server(home, keys, getattr(zookeeper_servers, side))

    def issue(self, name, password, days=(-2, 100)):
        fresh = self.store.with_name("fresh")
        fresh.write_bytes(p12(issue(name, self._authority, days=days), password=password))
        fresh.replace(self.store)

    def served(self):
        """Returns the name in the certificate that a client gets after a change, or None if it gets no valid one."""
        time.sleep(NOTICED_S)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(cadata=self._authority.pem)
        with (
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", self._port), 8) as plain,
            context.wrap_socket(plain, server_hostname="127.0.0.1") as secured,
        ):
            return secured.getpeercert()["subject"][0][0][1]
        return None


def certificate_life(port):
    """Yields the name of each phase while the files are in it, and the newest certificate that was ever usable."""
    yield "unchanged", "first"
    port.issue("second", "password-1")
    yield "renewed", "second"
    port.password.write_text("password-2\n")
    yield "password ahead", "second"
    port.issue("third", "password-2")
    yield "store follows", "third"
    port.issue("fourth", "password-3")
    yield "store ahead", "third"
    port.password.write_text("password-3\n")
    yield "password follows", "fourth"
    for path in (port.password, port.store):
        for how in ("refusing", "damaged", "silent"):
            with unreadable(path, how):
                yield f"{path.stem} {how}", "fourth"
    port.issue("early", "password-3", days=(1, 100))
    yield "not yet valid", "fourth"
    port.issue("late", "password-3", days=(-2, -1))
    yield "expired", "fourth"
    port.issue("last", "password-3")
    yield "mended", "last"


def test_a_valid_certificate_serves_until_its_successor_is_usable(side, tmp_path):
    port = SecurePort(side, tmp_path)
    with port.server.serving():
        failed = {phase for phase, usable in certificate_life(port) if port.served() != usable}

    if side == "quorate":
        assert failed == set()
    else:  # Apache's server takes up whatever the files have, also in the midst of a renewal.
        assert failed.isdisjoint({"unchanged", "renewed", "store follows", "password follows", "mended"}), (
            failed
        )
        assert failed >= {"store ahead", "not yet valid", "expired"}, failed
