"""The statements of the lesson on ZooKeeper mode and KRaft."""

import pytest

from quorate.lab.lessons.controller_failover import LESSON, measure
from quorate.lab.run import Run
from quorate.metadata.errors import InvariantViolated
from quorate.zookeeper.live_tree import _Traversal
from tests.lab.models.mutation import mutated
from tests.rigs.sizes import size

ZOOKEEPER_MODE, KRAFT, GROWTH = LESSON.steps


@pytest.mark.parametrize("partitions", size([1000], full=[1000, 100_000]))
def test_takeover_work_grows_with_partitions_only_in_zookeeper_mode(partitions: int) -> None:
    (few, kraft_with_few), (zookeeper, kraft) = measure(10), measure(partitions)

    assert zookeeper.partitions == kraft.partitions == partitions
    assert zookeeper.requests > max(few.requests, 3 * partitions / 500)
    assert zookeeper.bytes_read > 200 * partitions
    assert (kraft.requests, kraft.took_ms) == (kraft_with_few.requests, kraft_with_few.took_ms)
    assert 0 < kraft.bytes_read == kraft_with_few.bytes_read < few.bytes_read


@pytest.mark.sampled(1)
@pytest.mark.parametrize("round_trip_ms", [10, 40])
def test_the_tables_match_a_takeover_with_the_same_round_trip(round_trip_ms: int) -> None:
    tables = GROWTH.tables(1, {"largest": 1000, "round_trip_ms": round_trip_ms})

    for step, table in zip((ZOOKEEPER_MODE, KRAFT), tables, strict=True):
        takeover = step.play(round_trip_ms=round_trip_ms).model.takeovers[-1]
        assert (table.rows[-1][2], table.rows[-1][4]) == (
            f"{takeover.bytes_read:,}",
            f"{takeover.took_ms:,} ms",
        )


def test_the_successor_of_a_loading_controller_starts_from_nothing() -> None:
    run = Run(ZOOKEEPER_MODE.model(1, ZOOKEEPER_MODE.defaults))
    run.until(lambda: run.model.candidate("c1").requests == 10)
    run.click("crash", "c1")
    run.until(lambda: run.model.takeovers)

    assert [(one.node, one.requests) for one in run.model.takeovers] == [("c2", measure(1000)[0].requests)]


def test_loading_code_that_skips_the_partition_states_breaks_the_lesson() -> None:
    bug = mutated(_Traversal.below, "path != paths.CONSUMERS", "not path.endswith('/partitions')")
    with bug, pytest.raises(InvariantViolated, match="without knowing the leader of each partition"):
        ZOOKEEPER_MODE.play(partitions=10)
