"""Stores that Java's keytool made, at a quorum and at Kafka's Java client."""

import shlex
import subprocess

import pytest

from quorate.local.cluster_files import ClusterSpec
from tests.e2e.conftest import WITHIN_S, needs, started
from tests.e2e.java.artifacts import QUICK_START, VERSIONS
from tests.e2e.java.jvm import Jvm
from tests.rigs.commands import quorate

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

PASSWORD = "sesame"
SUBJECT = r"CN=team\=red,OID.2.5.4.17=1234,O=Example"
PRINCIPAL = r"User:CN=team\=red,2.5.4.17=#130431323334,O=Example"


def keytool(directory, line):
    command = ["keytool", *(f"-J{flag}" for flag in QUICK_START), *shlex.split(line)]
    done = subprocess.run(
        command, cwd=directory, capture_output=True, text=True, timeout=WITHIN_S, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    """node.p12 has a key, its chain and the authority, as Kafka's manual leaves it. trust.jks has the authority."""
    needs("keytool")
    directory = tmp_path_factory.mktemp("stores")
    node = f"-keystore node.p12 -storepass {PASSWORD} -noprompt"
    for line in (
        f"-genkeypair -alias ca -keyalg EC -dname CN=ca -ext bc:c {node}",
        f"-genkeypair -alias node -keyalg RSA -dname '{SUBJECT}' -ext san=ip:127.0.0.1,dns:localhost -signer ca {node}",
        f"-exportcert -alias ca -file ca.der {node}",
        f"-delete -alias ca {node}",
        f"-importcert -alias CARoot -file ca.der {node}",
        f"-importcert -alias CARoot -file ca.der -keystore trust.jks -storetype JKS -storepass {PASSWORD} -noprompt",
    ):
        keytool(directory, line)
    return directory


def properties(path, settings):
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


def test_quorum_and_java_client_use_the_stores_of_keytool(stores, tmp_path):
    needs("mvn")
    tls = {
        "ssl.keystore.location": str(stores / "node.p12"),
        "ssl.keystore.password": PASSWORD,
        "ssl.key.password": PASSWORD,
        "ssl.truststore.location": str(stores / "trust.jks"),
        "ssl.truststore.password": PASSWORD,
        "ssl.enabled.protocols": "TLSv1.2,TLSv1.1,TLSv1",
    }
    nodes = tls | {
        "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:SSL",
        "ssl.client.auth": "required",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    }
    client = {"security.protocol": "SSL", **tls}
    spec = ClusterSpec(
        controllers=3,
        brokers=1,
        controller_settings=nodes | {"super.users": PRINCIPAL},
        broker_settings=nodes | {"super.users": PRINCIPAL},
        client_settings=client,
    )
    config = ["--command-config", str(properties(tmp_path / "client.properties", client))]

    with started(tmp_path, spec) as cluster, Jvm(VERSIONS[-1]) as jvm:
        at_broker = ["--bootstrap-server", cluster["bootstrap"], *config]
        created = jvm.run("kafka-topics", [*at_broker, "--create", "--topic", "orders"])
        at_controllers = ["--bootstrap-controller", cluster["bootstrap_controllers"], *config]
        quorum = jvm.run("kafka-metadata-quorum", [*at_controllers, "describe", "--replication"])
        listed = quorate("topics", "list", "--bootstrap", cluster["bootstrap"], *config)

    assert (created.exit, created.out) == (0, "Created topic orders.\n"), created
    assert (quorum.exit, quorum.out.count("Leader"), quorum.out.count("Follower")) == (0, 1, 2), quorum
    assert (listed.code, listed.err, "orders" in listed.out) == (0, "", True)
