"""OpenStack's tooz and Zuul's ZooKeeper layer, with client certificates. The scenarios are in `programs/python`."""

import pathlib
from collections.abc import Callable

import pytest

from quorate.network.ports import LOOPBACK
from tests.e2e.ensemble_clients import software
from tests.e2e.ensemble_clients.members import running
from tests.e2e.ensemble_clients.program import Program
from tests.rigs import pki

pytestmark = [pytest.mark.e2e, pytest.mark.full]

REQUIREMENTS = {
    "tooz": ("tooz[zookeeper]==9.1.0", "kazoo==2.11.0"),
    "zuul": ("--no-deps", "zuul==14.3.0", "kazoo==2.11.0", "mmh3==5.2.0"),  # the layer needs no more
}


@pytest.mark.parametrize("system", REQUIREMENTS)
def test_a_system_keeps_its_lock_through_three_failovers(
    system: str, start: Callable[..., Program], free_port: Callable[[], int], tmp_path: pathlib.Path
) -> None:
    command = software.python(f"{system}_scenario.py", *REQUIREMENTS[system])
    authority = pki.authority("authority")
    client = pki.issue("client", authority)
    (tmp_path / "ca.pem").write_text(authority.pem)
    (tmp_path / "server.pem").write_text(pki.issue("server", authority).keystore())
    (tmp_path / "client.pem").write_text(client.pem)
    (tmp_path / "client.key").write_text(client.key())
    ports = {id: free_port() for id in (1, 2, 3)}
    tls = {
        "secureClientPortAddress": LOOPBACK,
        "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
        "ssl.keyStore.location": tmp_path / "server.pem",
        "ssl.trustStore.location": tmp_path / "ca.pem",
    }

    with running(tmp_path, lambda id: {**tls, "secureClientPort": ports[id]}) as members:
        hosts = ",".join(f"{LOOPBACK}:{port}" for port in ports.values())

        assert start([*command, hosts], tmp_path).play(members.fail_over) == 3
