"""docs/standby.md on real Kafka: the rights that a standby needs, and a recovery from one that is behind."""

import contextlib

import pytest
import trio

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.explained import ExplainedError
from tests.e2e.conftest import needs
from tests.e2e.kafka.kraft import FIRST_BROKER, kraft_cluster
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.cluster import JOINING
from tests.rigs.commands import quorate
from tests.rigs.nodes import Kind
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

RELEASE = "4.4.0"
WITHIN_S = 300
GUEST = {
    "listener.name.controller.plain.sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule "
    'required username="guest" password="test" user_guest="test";'
}


def succeeds(*words):
    return quorate(*words, within_s=WITHIN_S).code == 0


def formatted_standby(kafka):
    standby = kafka.new_node(Kind.QUORATE, kafka.new_place(50))
    trio.run(kafka.format, standby, JOINING)
    return standby


@contextlib.contextmanager
def running(node):
    trio.run(node.start)
    try:
        yield
    finally:
        trio.run(node.stop)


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
    words = ["--bootstrap-server", kafka.bootstrap, "--create", "--topic", name, "--partitions", "2"]
    assert kafka.jvm.run("kafka-topics", words).exit == 0
    values = [f"{name}-{number}" for number in range(200)]
    produce(kafka.bootstrap, name, values)
    return values


@pytest.mark.parametrize("static", [True, False])
def test_a_recovery_from_a_standby_that_is_behind_keeps_every_message(tmp_path, static):
    needs("java")
    with kraft_cluster(tmp_path, RELEASE, is_static=static, apart=True) as kafka:
        standby = formatted_standby(kafka)
        new = kafka.new_node(Kind.QUORATE, kafka.places[1])
        with running(standby):
            known = topic_with_messages(kafka, "known")
            wait_for_image(standby.files.data, lambda image: image.topics.topic_count == 1)
        missed = topic_with_messages(kafka, "missed")
        recover = ("storage", "recover", standby.files.data, "--config", new.files.config, "--yes")
        assert not succeeds(*recover)
        trio.run(kafka.crash_all)

        broker, inventory = kafka.nodes[FIRST_BROKER], tmp_path / "broker.json"
        quorate("storage", "inspect", broker.files.config, "--out", inventory).checked()
        report = quorate(*recover, "--inventory", inventory).checked()
        assert "These have a newer metadata log" in report.out
        (broker.files.data / "__cluster_metadata-0").rename(tmp_path / "metadata-before-recovery")
        kafka.is_static = False
        kafka.configure(broker)

        new.override({"broker.session.timeout.ms": "60000"})
        trio.run(new.start)
        trio.run(broker.start)
        check = (
            "quorum",
            "check-recovery",
            "--bootstrap",
            kafka.bootstrap_controllers,
            "--inventory",
            inventory,
        )
        wait_until(lambda: succeeds(*check), within_s=WITHIN_S)
        # Its producer id would be that of the producer of `missed`, if the recovery had not raised the counter.
        later = [f"later-{number}" for number in range(200)]
        produce(kafka.bootstrap, "missed", later)
        assert sorted(everything(kafka.bootstrap, "known", 2)) == sorted(known)
        assert sorted(everything(kafka.bootstrap, "missed", 2)) == sorted(missed + later)


def test_a_standby_needs_only_two_rights_and_a_backup_a_third(tmp_path):
    needs("java")
    with kraft_cluster(tmp_path, RELEASE, brokers=0, is_static=True, logins=True) as kafka:
        rights = ["--add", "--allow-principal", "User:guest", "--cluster"]
        rights += ["--operation", "ClusterAction", "--operation", "Describe"]
        standby = formatted_standby(kafka)
        standby.override(GUEST)
        with running(standby):
            wait_until(lambda: standby.has_logged("does not accept this node"), within_s=WITHIN_S)
            added = kafka.jvm.run(
                "kafka-acls", ["--bootstrap-controller", kafka.bootstrap_controllers, *kafka.login(), *rights]
            )
            assert added.exit == 0, added
            describe = [
                "--bootstrap-controller",
                kafka.bootstrap_controllers,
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
                kafka.bootstrap_controllers,
                *kafka.login(),
                *rights,
                "--operation",
                "Alter",
            ]
            assert kafka.jvm.run("kafka-acls", alter).exit == 0
            reach = ("--bootstrap", kafka.bootstrap_controllers, *kafka.login("guest"))
            saved = quorate("snapshot", "save", tmp_path / "backup", *reach, "--output=json").checked().json()

    assert (saved["leader_confirmed"], saved["may_have_uncommitted"]) == (True, False)
    assert "User:guest" in quorate("image", "tree", "/acls", "--directory", standby.files.data).checked().out
