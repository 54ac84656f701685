"""Twenty histories beside Kafka. The gate shows with two of our controllers that the comparison can fail."""

import functools
import pathlib

import attrs
import pytest

from quorate.metadata.protocol.brokers import BrokerHeartbeatResponse
from quorate.metadata.protocol.topics import CreateTopicsRequest
from quorate.metadata.records.features import METADATA_VERSION
from quorate.testing import cluster
from tests.e2e.conftest import needs
from tests.e2e.differential.comparison import Comparison
from tests.e2e.differential.documented import ROWS, row_of
from tests.e2e.differential.history import History
from tests.e2e.differential.running import SETTINGS, beside_kafka
from tests.e2e.differential.side import side_at

pytestmark = pytest.mark.e2e


@pytest.mark.full
def test_twenty_histories_beside_kafka_differ_only_as_documented():
    for program in ("java", "mvn"):
        needs(program)
    assert beside_kafka(range(20)) == []


def test_every_accepted_difference_has_its_row_in_the_manual():
    manual = (pathlib.Path(__file__).parents[3] / "docs/differences.md").read_text()
    assert [row for row in ROWS if f"\n| {row} |" not in manual] == []


@pytest.fixture(scope="module")
def pair():
    options = {"controllers": 1, "brokers": 0, "controller_config": SETTINGS}
    with cluster(**options) as first, cluster(**options) as second:
        yield first, second


async def faithful(call, request):
    return await call(request)


async def with_a_wrong_response(call, request):
    response = await call(request)
    return (
        attrs.evolve(response, is_caught_up=False)
        if isinstance(response, BrokerHeartbeatResponse)
        else response
    )


async def with_a_wrong_state(call, request):
    if isinstance(request, CreateTopicsRequest):
        (topic,) = request.topics
        turned = tuple(attrs.evolve(one, broker_ids=one.broker_ids[::-1]) for one in topic.assignments)
        request = attrs.evolve(request, topics=(attrs.evolve(topic, assignments=turned),))
    return await call(request)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("behaviour", "expected"),
    [
        (faithful, set()),
        (with_a_wrong_response, {"response.is_caught_up"}),
        (with_a_wrong_state, {"replicas", "directories", "isr", "leader"}),
    ],
)
async def test_the_comparison_reports_what_was_planted_and_nothing_else(pair, behaviour, expected):
    first, second = pair
    async with (
        side_at(first.bootstrap_controllers, first.cluster_id) as ours,
        side_at(second.bootstrap_controllers, second.cluster_id) as theirs,
    ):
        for side in (ours, theirs):
            await side.set_feature(METADATA_VERSION, 23)
        ours.call = functools.partial(behaviour, ours.call)
        comparison = Comparison(ours, theirs)
        await History(comparison, seed=0).run(steps=40)

    assert {name for one in comparison.differences for name in one.fields} == expected
    assert not any(map(row_of, comparison.differences))
