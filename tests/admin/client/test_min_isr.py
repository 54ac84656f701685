"""Which min.insync.replicas `ok-to-stop` may assume for a leader that it cannot ask."""

from types import SimpleNamespace
from unittest import mock

import pytest

from quorate.admin.client import reader
from quorate.admin.client.cluster_values import Source
from quorate.admin.client.min_isr import BrokerDefaults, Setting
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.records.features import ELR_VERSION

ASKED, SILENT = 1, 2


@pytest.mark.parametrize(
    ("source", "elr_level", "at_asked", "at_silent"),
    [
        (ConfigSource.TOPIC, 0, 2, 2),
        (ConfigSource.DYNAMIC_DEFAULT_BROKER, 1, 3, 2),
        (ConfigSource.DYNAMIC_DEFAULT_BROKER, 0, 3, None),  # it may have a dynamic value of its own
        (ConfigSource.STATIC_BROKER, 1, 3, None),
    ],
)
async def test_a_silent_leader_gets_only_a_value_that_it_cannot_override(
    monkeypatch, source, elr_level, at_asked, at_silent
):
    versions = SimpleNamespace(
        finalized_features=[SimpleNamespace(name=ELR_VERSION, max_version_level=elr_level)]
    )
    client = SimpleNamespace(call_any=mock.AsyncMock(return_value=versions))
    cluster = reader.ClusterReader(SimpleNamespace(client=client, timeout_ms=1))
    cluster.source = mock.AsyncMock(return_value=Source.BROKERS)
    cluster.broker_defaults = mock.AsyncMock(return_value=BrokerDefaults({ASKED: 3}, at_controller=False))
    monkeypatch.setattr(reader, "read_topic_settings", mock.AsyncMock(return_value={"t": Setting(2, source)}))

    min_isr = await cluster.min_isr(["t"])

    assert (min_isr.reported_under("t", ASKED), min_isr.reported_under("t", SILENT)) == (at_asked, at_silent)
