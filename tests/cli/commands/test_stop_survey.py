"""What `cluster ok-to-stop` concludes from its reads. tests/admin/client has the rules, and tests/e2e real nodes."""

from types import SimpleNamespace

import attrs
import pytest

from quorate.admin.client import min_isr
from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.quorum_health import Replica
from quorate.admin.client.replication import STALLED_MS, MetadataLag
from quorate.admin.client.stop_rules import Partition
from quorate.cli.commands.cluster import stop_survey
from quorate.cli.commands.cluster.stop_survey import Stop, survey_stop
from quorate.metadata.configs.codes import ConfigSource
from quorate.network.addresses import Address
from tests.admin.client.quorum_views import DOWN, view_of

_BROKERS = (101, 102, 103)


def returning(value):
    async def read(*_):
        return value

    return read


@pytest.fixture
def harmed(monkeypatch):
    """Returns the topics that a stop harms. Only broker 103 has `single`, and `orders` needs two of three."""

    async def ask(stop, stalled=(), delayed=()):
        quorum = view_of("QQQ")
        observers = [Replica(id=id, role="observer", address=None) for id in (4, *_BROKERS)]
        listed = SimpleNamespace(is_fenced=False, host="h", port=1, rack=None)
        reads = {
            "quorum_view": attrs.evolve(quorum, replicas=(*quorum.replicas, *observers)),
            "read_brokers": BrokerList(by_id=dict.fromkeys(_BROKERS, listed), has_fenced=True),
            "probe_brokers": dict.fromkeys(_BROKERS, BrokerProbe(False, NodeState.RESPONDS, Address("h", 1))),
            "read_metadata_lags": {id: MetadataLag(1, STALLED_MS - (id not in stalled)) for id in _BROKERS},
            "read_observations": dict.fromkeys(delayed, "its shutdown waits"),
            "read_isrs": [
                Partition("single", 0, 103, (103,), (103,)),
                Partition("orders", 0, 101, _BROKERS, _BROKERS),
            ],
            "hidden_topic_warnings": [],
            "denied_topic_warnings": [],
        }
        for name, value in reads.items():
            monkeypatch.setattr(stop_survey, name, returning(value))
        settings = dict.fromkeys(("single", "orders"), min_isr.Setting(2, ConfigSource.TOPIC))
        monkeypatch.setattr(min_isr, "read_topic_settings", returning(settings))
        monkeypatch.setattr(min_isr, "ask_brokers", returning({}))
        _, obstacles = await survey_stop(None, stop)
        return {topic for obstacle in obstacles for topic, _ in obstacle.partitions}

    return ask


async def test_a_broker_that_is_named_as_a_controller_is_still_checked(harmed):
    assert await harmed(Stop(controllers={103})) == {"single"}
    assert await harmed(Stop(controllers={4})) == set()


async def test_a_broker_that_applies_no_metadata_replaces_no_other_but_may_stop(harmed):
    assert await harmed(Stop(brokers={101})) == set()
    assert await harmed(Stop(brokers={101}), stalled={102}) == {"orders"}
    assert await harmed(Stop(brokers={102}), stalled={102}) == set()
    assert await harmed(Stop(brokers={103}), stalled={103}) == {"single"}


async def test_a_broker_whose_shutdown_is_delayed_replaces_no_other(harmed):
    assert await harmed(Stop(brokers={101}), delayed={102}) == {"orders"}


@pytest.mark.parametrize(
    ("named", "reported_leader", "may_stop"), [(1, -1, True), (1, 1, False), (2, 1, False), (3, -1, False)]
)
async def test_a_silent_voter_is_down_only_if_no_leader_is_out_of_reach(
    monkeypatch, named, reported_leader, may_stop
):
    monkeypatch.setattr(stop_survey, "quorum_view", returning(view_of("QQQ", None, v1=DOWN, v2=DOWN)))
    client = SimpleNamespace(describe=returning(SimpleNamespace(controller_id=reported_leader)))

    _, obstacles = await survey_stop(SimpleNamespace(client=client, timeout_ms=1), Stop(controllers={named}))

    assert [obstacle.is_certain for obstacle in obstacles] == ([] if may_stop else [False])
