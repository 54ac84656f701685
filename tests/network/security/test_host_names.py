"""Which hosts a server's certificate is valid for."""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.network.security.settings import StoreSource, TlsSettings
from quorate.network.security.tls import make_context, read_stores
from tests.network.security.java_cases import CA, HOSTS, server_certificate
from tests.rigs.pki import handshake


def contexts(common_name, names, **settings):
    keystore = StoreSource(text=server_certificate(common_name, names).keystore())
    tls = TlsSettings(identity=keystore, trusted=StoreSource(text=CA.pem), **settings)
    return [make_context(tls, read_stores(tls), serves=serves) for serves in (False, True)]


@pytest.mark.parametrize(("common_name", "names", "host", "matches"), HOSTS)
def test_handshake_accepts_the_hosts_that_java_accepts(common_name, names, host, matches):
    client, server = contexts(common_name, names)

    if matches:
        assert handshake(client, server, host)[0].version() == "TLSv1.3"
    else:
        with pytest.raises(ssl.SSLCertVerificationError, match="not valid for the host"):
            handshake(client, server, host)


def test_handshake_without_a_host_fails_unless_the_check_is_off():
    assert handshake(*contexts("x", ["a.test"], check_host=False), None)[0].version() == "TLSv1.3"
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(*contexts("x", ["a.test"]), None)


def test_blocking_socket_rejects_another_host_and_names_the_valid_ones():
    client, server = contexts("x", ["a.test", "127.0.0.1"], versions=("TLSv1.2",))
    near, far = socket.socketpair()

    with near, far, ThreadPoolExecutor(1) as pool:
        pool.submit(lambda: server.wrap_socket(far, server_side=True).close())
        with pytest.raises(ssl.SSLCertVerificationError) as refusal:
            client.wrap_socket(near, server_hostname="b.test").close()

    assert refusal.value.verify_message == (
        "its certificate is not valid for the host 'b.test', but for 'DNS:a.test, IP:127.0.0.1'"
    )
