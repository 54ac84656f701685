"""docs/standby.md on real Kafka: the rights that a standby needs, and a recovery from one that is behind."""

import contextlib
import json
import subprocess

import pytest

from quorate.admin.clusters.cluster import QUORATE, STOP_AT_EOF
from quorate.admin.directories.offline_log import LogFiles
from quorate.metadata.explained import ExplainedError
from tests.e2e.conftest import needs
from tests.e2e.java.jvm import Jvm
from tests.e2e.kafka.kraft import FIRST_BROKER, kraft_cluster
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

RELEASE = "4.4.0"
WITHIN_S = 300
GUEST = (
    "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n"
    "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n"
    "listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule "
    'required username="guest" password="test" user_guest="test";\n'
)


def quorate(*words):
    done = subprocess.run([*QUORATE, *map(str, words)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def succeeds(*words):
    return subprocess.run([*QUORATE, *map(str, words)], capture_output=True, check=False).returncode == 0


def controller_file(kafka, name, node_id, address, more=""):
    path = kafka.directory / f"{name}.properties"
    path.write_text(
        f"process.roles=controller\nnode.id={node_id}\ncontroller.listener.names=CONTROLLER\n"
        f"listeners=CONTROLLER://{address}\ncontroller.quorum.bootstrap.servers={kafka.controllers}\n"
        f"metadata.log.dir={kafka.directory / name}\nbroker.session.timeout.ms=60000\n{more}"
    )
    return path


def formatted_standby(kafka, more=""):
    config = controller_file(kafka, "standby", 50, f"127.0.0.1:{free_port()}", more)
    quorate("storage", "format", config, "--cluster-id", kafka.cluster_id, "--no-initial-controllers")
    return config


@contextlib.contextmanager
def running(config):
    command = [*QUORATE, "controller", "start", str(config), STOP_AT_EOF]
    with (
        config.with_suffix(".log").open("a") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log),
    ):
        yield


def image_of(directory):
    try:
        return LogFiles.at(directory).image()
    except ExplainedError:
        return None


def wait_for_image(directory, condition):
    def holds():
        image = image_of(directory)
        return image is not None and condition(image)

    wait_until(holds, within_s=WITHIN_S)


def topic_with_messages(kafka, name):
    words = ["--bootstrap-server", kafka.brokers, "--create", "--topic", name, "--partitions", "2"]
    assert kafka.jvm.run("kafka-topics", words).exit == 0
    values = [f"{name}-{number}" for number in range(200)]
    produce(kafka.brokers, name, values)
    return values


@pytest.mark.parametrize("static", [True, False])
def test_a_recovery_from_a_standby_that_is_behind_keeps_every_message(tmp_path, static):
    needs("java")
    with kraft_cluster(tmp_path, RELEASE, static=static) as kafka:
        standby = formatted_standby(kafka)
        new = controller_file(kafka, "new", 1, kafka.controllers)
        with running(standby):
            known = topic_with_messages(kafka, "known")
            wait_for_image(tmp_path / "standby", lambda image: image.topics.topic_count == 1)
        missed = topic_with_messages(kafka, "missed")
        assert not succeeds("storage", "recover", tmp_path / "standby", "--config", new, "--yes")

    broker, inventory = kafka.config(FIRST_BROKER), tmp_path / "broker.json"
    quorate("storage", "inspect", broker, "--out", inventory)
    report = quorate(
        "storage", "recover", tmp_path / "standby", "--config", new, "--inventory", inventory, "--yes"
    )
    assert "These brokers have a newer metadata log" in report
    (kafka.data(FIRST_BROKER) / "__cluster_metadata-0").rename(tmp_path / "metadata-before-recovery")
    broker.write_text(broker.read_text().replace("quorum.voters=1@", "quorum.bootstrap.servers="))

    with running(new), Jvm(RELEASE, ["-Xmx512m"]) as jvm:
        jvm.start("kafka.Kafka", str(broker))
        check = ("quorum", "check-recovery", "--bootstrap", kafka.controllers, "--inventory", inventory)
        wait_until(lambda: succeeds(*check), within_s=WITHIN_S)
        # Its producer id would be that of the producer of `missed`, if the recovery had not raised the counter.
        later = [f"later-{number}" for number in range(200)]
        produce(kafka.brokers, "missed", later)
        assert sorted(everything(kafka.brokers, "known", 2)) == sorted(known)
        assert sorted(everything(kafka.brokers, "missed", 2)) == sorted(missed + later)


def test_a_standby_needs_only_two_rights_and_a_backup_a_third(tmp_path):
    needs("java")
    with kraft_cluster(tmp_path, RELEASE, brokers=0, static=True, logins=True) as kafka:
        rights = ["--add", "--allow-principal", "User:guest", "--cluster"]
        rights += ["--operation", "ClusterAction", "--operation", "Describe"]
        standby = formatted_standby(kafka, GUEST)
        with running(standby):
            log = standby.with_suffix(".log")
            wait_until(lambda: "does not accept this node" in log.read_text(), within_s=WITHIN_S)
            added = kafka.jvm.run(
                "kafka-acls", ["--bootstrap-controller", kafka.controllers, *kafka.login(), *rights]
            )
            assert added.exit == 0, added
            describe = [
                "--bootstrap-controller",
                kafka.controllers,
                *kafka.login(),
                "describe",
                "--replication",
            ]
            wait_until(
                lambda: "Observer" in kafka.jvm.run("kafka-metadata-quorum", describe).out, within_s=WITHIN_S
            )
            # Kafka's controllers describe the cluster only to a principal that may alter it.
            alter = [
                "--bootstrap-controller",
                kafka.controllers,
                *kafka.login(),
                *rights,
                "--operation",
                "Alter",
            ]
            assert kafka.jvm.run("kafka-acls", alter).exit == 0
            reach = ("--bootstrap", kafka.controllers, *kafka.login("guest"))
            saved = json.loads(quorate("snapshot", "save", tmp_path / "backup", *reach, "--output=json"))

    assert (saved["leader_confirmed"], saved["may_have_uncommitted"]) == (True, False)
    assert "User:guest" in quorate("image", "tree", "/acls", "--directory", tmp_path / "standby")
