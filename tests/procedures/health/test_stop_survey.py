"""What `cluster ok-to-stop` concludes from its reads. test_stop_rules.py has the rules, and tests/e2e real nodes."""

from types import SimpleNamespace

import attrs
import pytest

from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.cluster_values import Partition, Source
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.quorum_health import Replica
from quorate.admin.client.replication import STALLED_MS
from quorate.metadata.errors import ErrorCode
from quorate.network.addresses import Address
from quorate.procedures.health import stop_survey
from quorate.procedures.health.stop_rules import Stop
from quorate.procedures.health.stop_survey import survey_stop
from quorate.server.conditions import Condition, ConditionKind
from quorate.server.observations import MetadataLag
from tests.admin.client.quorum_views import DOWN, view_of

_BROKERS = (101, 102, 103)


def returning(value):
    async def read(*_):
        return value

    return read


@pytest.fixture
def harmed(monkeypatch):
    """Returns the topics that a stop harms. Only broker 103 has `single`, and `orders` needs two of three."""

    async def ask(stop, stalled=(), delayed=(), unlisted=(), not_fetching=()):
        conditions = frozenset(Condition(ConditionKind.NO_FETCH, id) for id in not_fetching)
        quorum = attrs.evolve(view_of("QQQ"), conditions=conditions)
        observers = [Replica(id=id, role="observer", address=None) for id in (4, *_BROKERS)]
        listed = [id for id in _BROKERS if id not in unlisted]
        partitions = [
            Partition("single", 0, 103, (103,), (103,)),
            Partition("orders", 0, 101, _BROKERS, _BROKERS),
        ]
        reader = SimpleNamespace(
            session=None,
            gaps=[],
            source=returning(Source.CONTROLLER),
            quorum=returning(attrs.evolve(quorum, replicas=(*quorum.replicas, *observers))),
            brokers=returning(
                BrokerList(by_id=dict.fromkeys(listed, SimpleNamespace(rack=None)), has_fenced=True)
            ),
            probe=returning(dict.fromkeys(listed, BrokerProbe(False, NodeState.RESPONDS, Address("h", 1)))),
            partitions=returning({part.key: part for part in partitions}),
            min_isr=returning(SimpleNamespace(reported_under=lambda topic, leader: 2)),
        )
        lags = {id: MetadataLag(1, STALLED_MS - (id not in stalled)) for id in _BROKERS}
        monkeypatch.setattr(stop_survey, "read_metadata_lags", returning(lags))
        monkeypatch.setattr(stop_survey, "read_observations", returning(dict.fromkeys(delayed, "it waits")))
        _, obstacles = await survey_stop(reader, stop)
        return {topic for obstacle in obstacles for topic, _ in obstacle.partitions}

    return ask


async def test_a_broker_that_is_named_as_a_controller_is_still_checked(harmed):
    assert await harmed(Stop(controllers={103})) == {"single"}
    assert await harmed(Stop(controllers={103}), unlisted={103}) == {"single"}
    assert await harmed(Stop(controllers={4})) == set()


async def test_a_broker_that_applies_no_metadata_replaces_no_other_but_may_stop(harmed):
    assert await harmed(Stop(brokers={101})) == set()
    assert await harmed(Stop(brokers={101}), stalled={102}) == {"orders"}
    assert await harmed(Stop(brokers={102}), stalled={102}) == set()
    assert await harmed(Stop(brokers={103}), stalled={103}) == {"single"}


async def test_a_broker_that_does_not_fetch_replaces_no_other_even_before_it_lags(harmed):
    assert await harmed(Stop(brokers={101}), not_fetching={102}) == {"orders"}
    assert await harmed(Stop(brokers={102}), not_fetching={102}) == set()


async def test_a_broker_whose_shutdown_is_delayed_replaces_no_other(harmed):
    assert await harmed(Stop(brokers={101}), delayed={102}) == {"orders"}


@pytest.mark.parametrize(
    ("named", "reported_leader", "may_stop"),
    [(1, -1, True), (1, 1, False), (2, 1, False), (3, -1, False), (1, None, False)],
)
async def test_a_silent_voter_is_down_only_if_no_leader_is_out_of_reach(
    monkeypatch, named, reported_leader, may_stop
):
    """Without a `reported_leader`, the node rejects the request, as a broker does."""

    async def call_nodes(requests, _):
        code = ErrorCode.mismatched_endpoint_type if reported_leader is None else ErrorCode.none
        return dict.fromkeys(requests, SimpleNamespace(error_code=code, controller_id=reported_leader or -1))

    monkeypatch.setattr(stop_survey, "call_nodes", call_nodes)
    quorum = returning(view_of("QQQ", None, v1=DOWN, v2=DOWN))
    reader = SimpleNamespace(quorum=quorum, session=SimpleNamespace(request_options=None))

    _, obstacles = await survey_stop(reader, Stop(controllers={named}))

    assert [obstacle.is_certain for obstacle in obstacles] == ([] if may_stop else [False])
