"""A server that is full or restarts during a handshake or a login has refused nothing."""

import contextlib
import json
import socketserver
import threading

import pytest

import quorate
from quorate.zookeeper.jute import Writer
from tests.rigs.secured import jaas_config_entry

KAFKA_TLS = {"security.protocol": "SSL"}
KAFKA_LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.jaas.config": jaas_config_entry("a", "b"),
}
ZOOKEEPER_TLS = {"zookeeper.ssl.client.enable": "true"}
ZOOKEEPER_LOGIN = {"quorate.zookeeper.sasl.username": "a", "quorate.zookeeper.sasl.password": "b"}


def alert(level, description):
    """A record of TLS (RFC 8446, section 6)."""
    return bytes([21, 3, 3, 0, 2, level, description])


ENDINGS = {
    "closed": b"",
    "close_notify": alert(1, 0),
    "user_canceled": alert(1, 90) + alert(1, 0),
    "internal_error": alert(2, 80),
}
HANDSHAKE_FAILURE = alert(2, 40)
SESSION = Writer().i32(37).i32(0).i32(18_000).i64(1).buffer(bytes(16)).raw(b"\0").done()


@contextlib.contextmanager
def server(*responses):
    """Answers the first message of each connection with the next response. The last one repeats."""
    left = list(responses)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            response = left.pop(0) if len(left) > 1 else left[0]
            with contextlib.suppress(OSError):
                self.request.recv(65536)
                self.request.sendall(response)
                if response == SESSION:
                    self.request.recv(65536)

    with socketserver.TCPServer(("127.0.0.1", 0), Handler) as listening:
        threading.Thread(target=listening.serve_forever, args=(0.01,)).start()
        try:
            yield f"127.0.0.1:{listening.server_address[1]}"
        finally:
            listening.shutdown()


@pytest.mark.parametrize(
    ("config", "ending"), [(KAFKA_LOGIN, "closed"), *((KAFKA_TLS, ending) for ending in ENDINGS)]
)
def test_a_node_that_ends_every_connection_gives_no_answer(run, tmp_path, config, ending):
    file = tmp_path / "client"
    file.write_text("".join(f"{key}={value}\n" for key, value in config.items()))
    with server(ENDINGS[ending]) as address:
        ran = run("topics", "list", "--bootstrap", address, "--command-config", str(file), "--output=json")
        assert (ran.code, json.loads(ran.out)["error"]["kind"]) == (3, "no-answer")
        with pytest.raises(quorate.Unreachable), quorate.Feed(address, config=config):
            pass


def check_raises(expected, hosts, config, timeout=0.5):
    with pytest.raises(expected), quorate.Coordinator(hosts, config=config, timeout=timeout):
        pass


@pytest.mark.parametrize("ending", ENDINGS)
def test_a_zookeeper_that_ends_every_handshake_is_unreachable(ending):
    with server(ENDINGS[ending]) as address:
        check_raises(quorate.Unreachable, address, ZOOKEEPER_TLS)


def test_one_member_that_refuses_tls_does_not_speak_for_two_that_restart():
    with server(HANDSHAKE_FAILURE) as first, server(b"") as second, server(b"") as third:
        check_raises(quorate.Unreachable, f"{first},{second},{third}", ZOOKEEPER_TLS, timeout=1.5)


def test_a_zookeeper_that_goes_down_during_the_first_login_is_unreachable():
    with server(SESSION, b"") as address:
        check_raises(quorate.Unreachable, address, ZOOKEEPER_LOGIN)


def test_a_zookeeper_that_grants_sessions_and_ends_every_login_has_refused_it():
    with server(SESSION) as address:
        check_raises(quorate.Rejected, address, ZOOKEEPER_LOGIN, timeout=60)
