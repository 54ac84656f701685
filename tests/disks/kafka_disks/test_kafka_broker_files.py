"""The directories that `quorate kafka up` makes for Kafka's own brokers."""

import random

import attrs
import pytest

from quorate.disks.kafka_disks.kafka_broker_files import (
    KafkaBrokerPlan,
    find_broker,
    lay_out_broker,
)
from quorate.metadata.command_errors import Refused
from quorate.server.config.files import read_as_kafka

CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"


def read_properties(path):
    return {key: text.value for key, text in read_as_kafka(path).items()}


@pytest.fixture
def plan(tmp_path):
    return KafkaBrokerPlan(
        id=201,
        port=9292,
        directory=tmp_path / "kafka-201",
        cluster_id=CLUSTER,
        controllers="127.0.0.1:9093",
        controller_listener="QUORUM",
        log_dirs=2,
        replication=3,
    )


def test_lay_out_broker_writes_the_configuration_and_meta_properties(plan):
    files = lay_out_broker(plan, random.Random(1))
    values = read_properties(files.config)
    assert (values["node.id"], values["process.roles"]) == ("201", "broker")
    assert values["listeners"] == "PLAINTEXT://127.0.0.1:9292"
    assert values["controller.listener.names"] == "QUORUM"
    assert values["listener.security.protocol.map"].startswith("QUORUM:PLAINTEXT,")
    assert values["offsets.topic.replication.factor"] == "3"
    assert values["transaction.state.log.min.isr"] == "2"
    directories = values["log.dirs"].split(",")
    assert len(directories) == 2
    metas = [read_properties(plan.directory / f"data-{n}" / "meta.properties") for n in (0, 1)]
    assert [m["cluster.id"] for m in metas] == [CLUSTER, CLUSTER]
    assert metas[0]["directory.id"] != metas[1]["directory.id"]


def test_lay_out_broker_leaves_an_existing_directory_unchanged(plan):
    first = lay_out_broker(plan, random.Random(1))
    text = first.config.read_text() + "log.retention.hours=1\n"
    first.config.write_text(text)
    again = lay_out_broker(attrs.evolve(plan, port=1), random.Random(2))
    assert again == first
    assert again.config.read_text() == text


def test_lay_out_broker_refuses_the_id_of_a_controller(plan):
    with pytest.raises(Refused, match=r"node\.id of a controller") as caught:
        lay_out_broker(attrs.evolve(plan, voters=frozenset({201, 202})), random.Random(1))
    assert "--first-id 203" in caught.value.text()
    assert not plan.directory.exists()


def test_a_broker_of_another_cluster_is_refused(plan):
    lay_out_broker(plan, random.Random(1))
    with pytest.raises(Refused, match=f"belongs to cluster {CLUSTER}"):
        find_broker(plan.directory, "IcRMzbN5rduY1wqmhU07KQ")


def test_an_unreadable_broker_configuration_is_reported(plan):
    files = lay_out_broker(plan, random.Random(1))
    files.config.write_text("node.id=x\n")
    with pytest.raises(Refused, match="cannot be read"):
        find_broker(plan.directory, CLUSTER)


def test_additional_settings_override_the_written_ones(plan):
    files = lay_out_broker(attrs.evolve(plan, settings={"num.io.threads": "9", "x": "y"}), random.Random(1))
    values = read_properties(files.config)
    assert (values["num.io.threads"], values["x"]) == ("9", "y")


def test_a_non_ascii_path_is_escaped_for_java(plan):
    """Java reads a .properties file as Latin-1."""
    directory = plan.directory.parent / "Köln 狐"
    files = lay_out_broker(attrs.evolve(plan, directory=directory), random.Random(1))
    assert files.config.read_bytes().isascii()
    assert read_properties(files.config)["log.dirs"] == f"{directory}/data-0,{directory}/data-1"
    assert find_broker(directory, CLUSTER) == files


def test_lay_out_broker_refuses_a_path_with_a_comma(plan):
    directory = plan.directory.parent / "a,b"
    with pytest.raises(Refused, match="must not contain a comma"):
        lay_out_broker(attrs.evolve(plan, directory=directory), random.Random(1))
    assert not directory.exists()
