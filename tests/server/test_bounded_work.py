"""The work of scrapes, probes and DescribeQuorum on the event loop, in large clusters."""

import uuid

from quorate.metadata.ids import NodeId, Offset, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.raft.core.role_parts import Progress
from quorate.raft.status.metrics import MAX_OBSERVER_SERIES, replica_metrics
from quorate.raft.status.quorum import quorum_status
from quorate.raft.status.readiness import readiness_checks
from quorate.server.metrics.image_metrics import image_samples
from quorate.server.metrics.quorum_metrics import (
    OBSERVERS,
    REPLICA_FETCH_AGE,
    REPLICA_LAG,
    quorum_samples,
)
from quorate.server.queries.cost import SLOW_READ_COST, cost_of
from quorate.server.queries.read_scheduler import MAX_COST_PER_TURN
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.controller.cluster_state import ClusterState
from tests.paper.rig import CoreRig
from tests.rigs.counting import lines_executed


def leader_with_observers(count: int) -> CoreRig:
    """The observers have ids from 100 on; the higher the id, the further behind."""
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    for number in range(count):
        key = ReplicaKey(NodeId(100 + number), uuid.UUID(int=1_000 + number))
        rig.core.role.progress[key] = Progress(
            key, end_offset=Offset(count - number), last_fetch_ms=rig.now_ms
        )
    return rig


def test_a_scrape_lists_the_voters_and_only_the_observers_furthest_behind() -> None:
    count = MAX_OBSERVER_SERIES + 50
    rig = leader_with_observers(count)

    samples = list(quorum_samples(replica_metrics(rig.core, rig.now_ms)))

    for family in (REPLICA_LAG, REPLICA_FETCH_AGE):
        listed = {int(sample.labels[0]) for sample in samples if sample.family is family}
        assert listed == {2, *range(150, 100 + count)}
    assert [sample.value for sample in samples if sample.family is OBSERVERS] == [count]


def test_a_scrape_does_not_visit_topics_or_partitions() -> None:
    def work(topics: int, partitions: int) -> int:
        cluster = ClusterState()
        cluster.add_broker(1)
        for number in range(topics):
            cluster.add_topic(f"t{number}", *[[1]] * partitions)
        return lines_executed(lambda: list(image_samples(cluster.image)))

    work(1, 1)  # the first call fills caches of the interpreter
    assert work(100, 20) == work(1, 1)


def test_the_readiness_probe_does_not_visit_observers() -> None:
    def work(observers: int) -> int:
        rig = leader_with_observers(observers)
        return lines_executed(lambda: readiness_checks(rig.core, 10, rig.now_ms))

    assert work(500) == work(0)


def test_describe_quorum_takes_linear_work_for_silent_observers() -> None:
    def work(observers: int) -> int:
        rig = leader_with_observers(observers)
        later_ms = rig.now_ms + 2 * rig.core.config.fetch_timeout_ms
        assert len(quorum_status(rig.core, later_ms, 0).observers) == observers
        return lines_executed(lambda: quorum_status(rig.core, later_ms, 0))

    assert work(400) < 5 * work(100)


def test_describe_quorum_runs_on_the_event_loop_at_most_three_times_in_a_turn() -> None:
    assert MAX_COST_PER_TURN / 3 <= cost_of(DESCRIBE_QUORUM, MetadataImage.EMPTY) <= SLOW_READ_COST
