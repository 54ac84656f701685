"""`quorate.Coordinator` on Apache's server: with TLS, with each login, and in one queue with kazoo's `Lock`."""

import contextlib
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.security import ACL, Id, Permissions, make_digest_acl

import quorate
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.rigs import pki
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S, Server, apache
from tests.testing.kazoo_client import client_of

pytestmark = [pytest.mark.e2e, pytest.mark.full]

_AUTHORITY = pki.authority("authority")
_DIGEST = "quorate.zookeeper.digest"
_JAAS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="sesame"; };\n'


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    home = tmp_path_factory.mktemp("apache")
    (home / "authority.pem").write_text(_AUTHORITY.pem)
    (home / "stranger.pem").write_text(pki.authority("stranger").pem)
    (home / "server.pem").write_text(pki.issue("server", _AUTHORITY).keystore())
    (home / "carol.pem").write_text(pki.issue("carol", _AUTHORITY).keystore())
    (home / "jaas.conf").write_text(_JAAS)
    return home


@pytest.fixture(scope="module")
def hosts(home):
    """The addresses of the plain and the secure listener."""
    with HeldPorts() as held:
        ports = {"plain": held.reserve(random.Random()), "secure": held.reserve(random.Random())}
        settings = {
            "dataDir": home / "data",
            "maxSessionTimeout": 600_000,
            "clientPort": ports["plain"],
            "secureClientPort": ports["secure"],
            "secureClientPortAddress": LOOPBACK,
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "ssl.keyStore.location": home / "server.pem",
            "ssl.trustStore.location": home / "authority.pem",
            "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        }
        server = Server(home, settings, apache, {"java.security.auth.login.config": home / "jaas.conf"})
        try:
            server.start()
            server.wait_until_serving()
            yield {name: f"{LOOPBACK}:{port}" for name, port in ports.items()}
        finally:
            server.kill()


@pytest.fixture
def client(hosts):
    with client_of(hosts["plain"], timeout=600) as (client, _):
        yield client


def _tls(home, truststore="authority.pem"):
    return {
        "zookeeper.ssl.client.enable": "true",
        "zookeeper.ssl.truststore.location": str(home / truststore),
        "zookeeper.ssl.keystore.location": str(home / "carol.pem"),
    }


def _sasl(password):
    return {"quorate.zookeeper.sasl.username": "bob", "quorate.zookeeper.sasl.password": password}


def _hold_beyond_first_deadline(address, path, config):
    """Only the checks that follow the acquisition keep a lock for more than two fifths of a session."""
    with (
        quorate.Coordinator(address, session_timeout=10, timeout=WITHIN_S, config=config) as coordinator,
        coordinator.lock(path, name="holder", timeout=WITHIN_S) as tenure,
    ):
        assert next(coordinator.leaders(path)) == quorate.Leader("holder", tenure.token)
        assert not tenure.lost.wait(5)


def _assert_rejected(address, path, config):
    with (
        pytest.raises(quorate.Rejected),
        quorate.Coordinator(address, timeout=WITHIN_S, config=config) as coordinator,
        coordinator.lock(path, timeout=WITHIN_S),
    ):
        pass


def test_a_certificate_opens_a_lock_that_is_reserved_for_it(hosts, home, client):
    client.create("/tls", acl=[ACL(Permissions.ALL, Id("x509", "CN=carol"))])

    _hold_beyond_first_deadline(hosts["secure"], "/tls", _tls(home))
    _assert_rejected(hosts["plain"], "/tls", None)


def test_a_server_of_an_unknown_authority_is_refused(hosts, home):
    coordinator = quorate.Coordinator(hosts["secure"], config=_tls(home, "stranger.pem"))

    with pytest.raises(quorate.Error, match="certificate"), coordinator:
        pass


def test_a_digest_login_opens_a_lock_that_is_reserved_for_it(hosts, client):
    client.create("/digest", acl=[make_digest_acl("alice", "sesame", all=True)])

    _hold_beyond_first_deadline(hosts["plain"], "/digest", {_DIGEST: "alice:sesame"})
    _assert_rejected(hosts["plain"], "/digest", {_DIGEST: "alice:wrong"})


def test_a_sasl_login_opens_a_lock_that_is_reserved_for_it(hosts, client):
    client.create("/sasl", acl=[ACL(Permissions.ALL, Id("sasl", "bob"))])

    _hold_beyond_first_deadline(hosts["plain"], "/sasl", _sasl("sesame"))
    _assert_rejected(hosts["plain"], "/sasl", _sasl("wrong"))
    _assert_rejected(hosts["plain"], "/sasl", None)


def test_the_library_and_kazoo_take_turns_in_one_queue(hosts, client):
    first = client.Lock("/shared", "first")
    third = client.Lock("/shared", "third")
    with (
        ThreadPoolExecutor(2) as threads,
        quorate.Coordinator(hosts["plain"], session_timeout=600, timeout=WITHIN_S) as coordinator,
        contextlib.ExitStack() as second,
    ):
        assert first.acquire(timeout=WITHIN_S)
        with pytest.raises(quorate.LockTimeout), coordinator.lock("/shared", timeout=0):
            pass
        ours = threads.submit(second.enter_context, coordinator.lock("/shared", name="second"))
        wait_until(lambda: first.contenders() == ["first", "second"])
        theirs = threads.submit(third.acquire, timeout=WITHIN_S)
        wait_until(lambda: first.contenders() == ["first", "second", "third"])
        assert not ours.done()

        first.release()
        ours.result(WITHIN_S).check()
        assert not client.Lock("/shared").acquire(blocking=False)
        assert not theirs.done()

        second.close()
        assert theirs.result(WITHIN_S)
        assert next(coordinator.leaders("/shared")).name == "third"
