"""Configuration files that the launchers write: a node reads every key and value back unchanged."""

import random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from quorate.admin.text.config_text import properties_text, toml_text
from quorate.disks.kafka_disks.kafka_broker_files import KafkaBrokerPlan, lay_out_broker
from quorate.local import zookeeper_cluster
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.command_errors import Refused
from quorate.network.ports import HeldPorts
from quorate.server.config.files import read
from tests.disks.directories import CLUSTER

AWKWARD = " \"a\" 'b' \\n \\ \x00\t\x7f\u2028é\U0001f600 #!=:\r\nnode.id=7 "
WRITERS = pytest.mark.parametrize(
    ("write", "name"), [(toml_text, "a.toml"), (properties_text, "a.properties")]
)


def values_of(path):
    return {key: text.value for key, text in read(path).texts.items()}


@WRITERS
@given(settings=st.dictionaries(st.text(min_size=1), st.text(), max_size=3))
@example(settings={AWKWARD: AWKWARD, "#a": "\\", "b": ""})
def test_written_settings_are_read_back_unchanged(tmp_path_factory, write, name, settings):
    path = tmp_path_factory.getbasetemp() / name
    path.write_text(write(settings, ["A comment."]), encoding="utf-8" if write is toml_text else "ascii")

    assert values_of(path) == settings


@WRITERS
def test_a_value_that_is_not_unicode_is_refused(write, name):
    with pytest.raises(Refused, match=r"metadata\.log\.dir"):
        write({"metadata.log.dir": "/data/\udcff"})


def test_every_launcher_writes_its_settings_unchanged(tmp_path):
    settings, rng = {"broker.rack": AWKWARD}, random.Random()
    spec = ClusterSpec(controllers=1, brokers=1, broker_settings=settings, client_settings=settings)
    kafka = KafkaBrokerPlan(
        id=1, port=1, directory=tmp_path / "kafka", cluster_id=CLUSTER, controllers="a:1", settings=settings
    )
    with HeldPorts() as ports:
        quorum = lay_out(tmp_path / "quorum", ports, rng, spec)
        zookeeper = zookeeper_cluster.lay_out(
            tmp_path / "zookeeper", ports, rng, brokers=1, settings=settings
        )
    paths = [
        quorum.brokers[0].config,
        quorum.client_config,
        zookeeper.brokers.brokers[0].config,
        lay_out_broker(kafka, rng).config,
    ]

    assert [values_of(path)["broker.rack"] for path in paths] == [AWKWARD] * 4
