"""Runs the server tests of kazoo's own suite, which its wheel has, on three members.

    python -m tests.e2e.ensemble.kazoo_suite [--shard 1/4] [-k EXPRESSION] [other options of pytest]

This pytest plugin replaces how kazoo's harness starts and stops a server, its ports and its certificates.
Some of kazoo's tests name fixed addresses, so this process may dial only the ports that it has reserved.
"""

# ruff: noqa: E402
import contextlib
import os
import pathlib
import random
import sys
import threading
from typing import Any, Final
from unittest import mock

sys.modules["hypothesis"] = None  # trio would import it; kazoo counts all objects of a class named TreeNode

import kazoo
import pytest
from kazoo.client import KazooClient
from kazoo.protocol.connection import ConnectionHandler

from quorate.network.ports import LOOPBACK, HeldPorts
from tests.rigs import pki
from tests.rigs.fork_server import forking
from tests.rigs.zookeeper_servers import Server

LEFT_OUT: Final = {
    "TestReadOnlyMode": "read-only mode is not offered",
    "TestReconfig": "reconfig is not offered; `quorate quorum` changes the members",
    "TestSASLGSSAPIAuthentication": "the tests need pykerberos, and a realm from kazoo's own script",
    "test_gevent_handler.py": "tests of the client's other event loops",
    "test_eventlet_handler.py": "tests of the client's other event loops",
}

_OURS: Final[set[int]] = set()
_PORTS: Final = HeldPorts()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--shard", default="1/1", metavar="I/N", help="run every Nth class, from the Ith")


def pytest_configure(config: pytest.Config) -> None:
    sys.addaudithook(_dial_only_our_servers)
    os.environ.update(ZOOKEEPER_VERSION="3.9.0", CI="1")  # without CI, the test of the version is skipped
    # The harness imports these two only to write Java's key stores.
    sys.modules.update(OpenSSL=mock.NonCallableMock(spec=()), jks=mock.NonCallableMock(spec=()))
    from kazoo.testing import common

    info = common.ServerInfo
    common.ServerInfo = lambda id, *rest: info(id, *(_reserve() for _ in rest[:-1]), rest[-1])
    common.ZookeeperCluster.perform_ssl_certs_generation = _make_certificates
    common.ZookeeperCluster.start = _start_all
    common.ManagedZooKeeper.run = _run
    common.ManagedZooKeeper.stop = _stop
    common.ManagedZooKeeper.get_logs = lambda self: self.server.log.read_text().splitlines()[-30:]
    _log_in_after_first_request()
    stack = contextlib.ExitStack()
    stack.enter_context(forking(even_at_full_size=True))
    config.add_cleanup(stack.close)


def pytest_collection_modifyitems(config: pytest.Config, items: list[Any]) -> None:
    from kazoo.testing.harness import KazooTestHarness

    wanted = [
        item
        for item in items
        if issubclass(item.cls or object, KazooTestHarness)
        and LEFT_OUT.keys().isdisjoint({item.cls.__name__, item.path.name})
    ]
    number, count = map(int, config.getoption("shard").split("/"))
    classes = list(dict.fromkeys(item.cls for item in wanted))[number - 1 :: count]
    wanted = [item for item in wanted if item.cls in classes]
    config.hook.pytest_deselected(items=[item for item in items if item not in wanted])
    items[:] = wanted


def _dial_only_our_servers(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "socket.connect" and isinstance(arguments[1], tuple):
        host, port = arguments[1][:2]
        if host != LOOPBACK or port not in _OURS:
            raise PermissionError(f"{host}:{port} is not a server of this run")


def _log_in_after_first_request() -> None:
    """Removes a race from the tests of a wrong password.

    They expect AuthFailedError from `start`, which gets it as the result of its first request. If the connection's
    thread has finished the login before that request is queued, `start` reports a timeout instead.
    """
    call, log_in = KazooClient._call, ConnectionHandler._authenticate_with_sasl

    def first_request(client: KazooClient) -> threading.Event:
        return vars(client).setdefault("first_request", threading.Event())

    def call_and_tell(client: KazooClient, *arguments: Any) -> Any:
        is_queued = call(client, *arguments)
        first_request(client).set()
        return is_queued

    def wait_and_log_in(connection: ConnectionHandler, *arguments: Any) -> None:
        first_request(connection.client).wait(5)
        log_in(connection, *arguments)

    KazooClient._call, ConnectionHandler._authenticate_with_sasl = call_and_tell, wait_and_log_in


def _reserve() -> int:
    port = _PORTS.reserve(random.Random())
    _OURS.add(port)
    return port


def _make_certificates(cluster: Any) -> None:
    authority = pki.authority("authority")
    client = pki.issue("client", authority)
    cluster._ssl_configuration = {
        "ca_cert_pem": authority.pem.encode(),
        "client_cert_pem": client.pem.encode(),
        "client_key_pem": client.key().encode(),
        "keystore": pki.issue("server", authority).keystore().encode(),
    }


def _start_all(cluster: Any) -> None:
    """The harness would sleep for two seconds."""
    for managed in cluster:
        managed.run()
    for managed in cluster:
        managed.server.wait_until_serving()


def _run(managed: Any) -> None:
    """The zoo.cfg that the harness would write, with PEM stores, and without the keys for what is left out."""
    if managed.running:
        return
    home, own = pathlib.Path(managed.working_path), managed.server_info
    (home / "data").mkdir(parents=True, exist_ok=True)
    (home / "data" / "myid").write_text(str(own.server_id))
    (home / "keystore.pem").write_bytes(managed.ssl_configuration["keystore"])
    (home / "truststore.pem").write_bytes(managed.ssl_configuration["ca_cert_pem"])
    settings = {
        "tickTime": 2000,
        "initLimit": 4,
        "syncLimit": 2,
        "dataDir": home / "data",
        "clientPort": own.client_port,
        "secureClientPort": own.secure_client_port,
        "secureClientPortAddress": LOOPBACK,
        "maxClientCnxns": 0,
        "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
        "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "ssl.keyStore.location": home / "keystore.pem",
        "ssl.trustStore.location": home / "truststore.pem",
        "peerType": own.peer_type,
    }
    for one in (own, *managed.peers):
        settings[f"server.{one.server_id}"] = (
            f"{LOOPBACK}:{one.leader_port}:{one.election_port}:{one.peer_type}"
        )
    settings.update(one.removeprefix("-Dzookeeper.").split("=", 1) for one in managed.java_system_properties)
    if managed.jaas_config:
        (home / "jaas.conf").write_text(managed.jaas_config)
        settings["java.security.auth.login.config"] = home / "jaas.conf"
    managed.server = Server(home, settings)
    managed._running = True
    managed.server.start()


def _stop(managed: Any) -> None:
    if managed.running:
        managed._running = False
        managed.server.stop()


if __name__ == "__main__":
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    _tests = str(pathlib.Path(kazoo.__file__).with_name("tests"))
    _options = [
        "-c",
        os.devnull,
        "-p",
        "no:cacheprovider",
        "--disable-warnings",
        f"--rootdir={_tests}",
        _tests,
    ]
    sys.exit(pytest.main([*_options, *sys.argv[1:]], plugins=[sys.modules[__name__]]))
