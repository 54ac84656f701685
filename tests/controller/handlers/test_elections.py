"""ElectLeaders, and the periodic elections."""

from typing import Any

import pytest

from quorate.controller.handlers import elections
from quorate.controller.handlers.elections import (
    PREFERRED,
    UNCLEAN,
    elect_leaderless,
    elect_leaders,
    elect_preferred,
    find_leaderless,
    find_not_preferred,
)
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import ElectLeadersRequest, TopicPartitions
from quorate.metadata.records import NO_LEADER, RECOVERING, ConfigRecord
from tests.controller.cluster_state import ClusterState, config, rejection_code


@pytest.fixture
def cluster() -> ClusterState:
    made = ClusterState()
    for broker_id in (1, 2, 3):
        made.add_broker(broker_id)
    return made


def elect(cluster: ClusterState, type_: int, *wanted: tuple[str, tuple[int, ...]] | None) -> dict[str, Any]:
    """(topic, partition) -> code."""
    request = ElectLeadersRequest(
        election_type=type_,
        topic_partitions=None
        if wanted == (None,)
        else tuple(TopicPartitions(topic=w[0], partitions=w[1]) for w in wanted if w is not None),
    )
    response = cluster.run(elect_leaders, request)
    assert response.error_code is ErrorCode.none
    return {
        f"{topic.topic}-{partition.partition_id}": partition.error_code
        for topic in response.replica_election_results
        for partition in topic.partition_result
    }


def test_preferred_election_makes_the_first_replica_leader(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2), leader=2)

    assert elect(cluster, PREFERRED, ("t", (0,))) == {"t-0": ErrorCode.none}
    assert cluster.partition("t").leader == 1
    assert cluster.partition("t").leader_epoch == 1


def test_elect_leaders_returns_election_not_needed_for_a_preferred_leader(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))

    assert elect(cluster, PREFERRED, ("t", (0,))) == {"t-0": ErrorCode.election_not_needed}
    assert elect(cluster, UNCLEAN, ("t", (0,))) == {"t-0": ErrorCode.election_not_needed}


def test_elect_leaders_rejects_unknown_partitions(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2))

    assert elect(cluster, PREFERRED, ("t", (1,)), ("u", (0,))) == {
        "t-1": ErrorCode.unknown_topic_or_partition,
        "u-0": ErrorCode.unknown_topic_or_partition,
    }


@pytest.mark.parametrize("state", [{"isr": (2,)}, {}], ids=["not in sync", "fenced"])
def test_preferred_election_fails_for_a_fenced_or_out_of_sync_replica(
    cluster: ClusterState, state: dict[str, Any]
) -> None:
    cluster.add_topic("t", (1, 2), leader=2, **state)
    if not state:
        cluster.set_broker(1, fenced=True)
    before = cluster.next_offset

    assert elect(cluster, PREFERRED, ("t", (0,))) == {"t-0": ErrorCode.preferred_leader_not_available}
    assert cluster.next_offset == before


def test_preferred_election_elects_no_other_replica(cluster: ClusterState) -> None:
    # The current leader is fenced too, but a preferred election does not replace it.
    cluster.add_topic("t", (1, 2, 3), leader=2, isr=(2, 3))
    cluster.set_broker(2, fenced=True)

    assert elect(cluster, PREFERRED, ("t", (0,))) == {"t-0": ErrorCode.preferred_leader_not_available}


def test_requested_unclean_election_ignores_the_topics_config(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2), isr=(1,), leader=NO_LEADER)
    cluster.set_broker(1, fenced=True)

    assert elect(cluster, UNCLEAN, ("t", (0,))) == {"t-0": ErrorCode.none}

    partition = cluster.partition("t")
    assert (partition.leader, partition.isr, partition.leader_recovery_state) == (2, (2,), RECOVERING)


def test_unclean_election_fails_without_an_active_replica(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1,), leader=NO_LEADER)
    cluster.set_broker(1, fenced=True)

    assert elect(cluster, UNCLEAN, ("t", (0,))) == {"t-0": ErrorCode.eligible_leaders_not_available}


def test_election_of_all_partitions_reports_only_those_that_needed_one(cluster: ClusterState) -> None:
    cluster.add_topic("good", (1, 2))
    cluster.add_topic("moved", (1, 2), (2, 1), leader=1)
    cluster.add_topic("stuck", (3, 1), leader=1, isr=(1,))

    assert elect(cluster, PREFERRED, None) == {
        "moved-1": ErrorCode.none,
        "stuck-0": ErrorCode.preferred_leader_not_available,
    }


def test_duplicate_partition_is_elected_once(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1, 2), leader=2)

    elect(cluster, PREFERRED, ("t", (0, 0)), ("t", (0,)))

    assert cluster.partition("t").partition_epoch == 1


def test_elect_leaders_rejects_an_unknown_election_type(cluster: ClusterState) -> None:
    assert (
        rejection_code(cluster, elect_leaders, ElectLeadersRequest(election_type=2))
        is ErrorCode.invalid_request
    )


def test_election_of_all_partitions_visits_only_those_that_need_it(
    cluster: ClusterState, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.config = config(max_records_per_operation=1)
    cluster.add_topic("large", *[(1, 2)] * 1_000)
    cluster.add_topic("t", (2, 1), (1, 2), leader=2)
    visited = []
    decide = elections._RequestedElections.decide
    monkeypatch.setattr(
        elections._RequestedElections, "decide", lambda self, row: visited.append(row) or decide(self, row)
    )

    assert elect(cluster, PREFERRED, None) == {"t-1": ErrorCode.none}
    assert visited == [cluster.topic("t").row(1)]


def test_only_the_first_failed_elections_of_a_response_are_explained(cluster: ClusterState) -> None:
    cluster.add_topic("t", *[(1, 2)] * (elections.MAX_EXPLAINED + 1), leader=2, isr=(2,))

    *first, last = (
        cluster.run(elect_leaders, ElectLeadersRequest()).replica_election_results[0].partition_result
    )

    assert all("broker 1" in result.error_message for result in first)
    assert (last.error_code, last.error_message) == (ErrorCode.preferred_leader_not_available, None)


def test_elect_leaders_over_the_record_limit_is_rejected() -> None:
    cluster = ClusterState(config=config(max_records_per_operation=1))
    cluster.add_broker(1)
    cluster.add_broker(2)
    cluster.add_topic("t", (1, 2), (1, 2), leader=2)

    assert rejection_code(cluster, elect_leaders, ElectLeadersRequest()) is ErrorCode.policy_violation


# --- periodic elections


def test_imbalanced_partitions_are_found_and_balanced(cluster: ClusterState) -> None:
    cluster.add_topic("balanced", (1, 2))
    moved = cluster.add_topic("moved", (1, 2), (2, 3), leader=2)
    cluster.add_topic("out of sync", (1, 2), leader=2, isr=(2,))
    cluster.add_topic("leaderless", (1, 2), leader=NO_LEADER)

    found = [*find_not_preferred(cluster.image, 100)]
    cluster.run(elect_preferred, [partition for part in found for partition in part])

    assert found == [[moved.row(0)]]
    assert cluster.partition("moved").leader == 1


def test_periodic_elections_check_candidates_again_on_the_latest_image(cluster: ClusterState) -> None:
    topic = cluster.add_topic("t", (1, 2), leader=2)
    gone = cluster.add_topic("gone", (1, 2))
    found = [*topic.rows, 5, *gone.rows]
    cluster.set_broker(1, fenced=True)
    before = cluster.next_offset

    cluster.run(elect_preferred, found)
    cluster.run(elect_leaderless, found)

    assert cluster.next_offset == before


def test_leaderless_partitions_are_elected_uncleanly_only_if_the_topic_allows_it(
    cluster: ClusterState,
) -> None:
    cluster.add_topic("clean", (1, 2), leader=NO_LEADER, isr=(2,))
    cluster.add_topic("unclean", (1, 2), leader=NO_LEADER, isr=(1,))
    cluster.add_topic("stuck", (1, 2), leader=NO_LEADER, isr=(1,))
    cluster.set_broker(1, fenced=True)
    cluster.replay([
        ConfigRecord(
            resource_type=2, resource_name="unclean", name="unclean.leader.election.enable", value="true"
        )
    ])  # fmt: skip

    found = [*find_leaderless(cluster.image, 100)]
    cluster.run(elect_leaderless, [partition for part in found for partition in part])

    assert [cluster.partition(name).leader for name in ("clean", "unclean", "stuck")] == [2, 2, NO_LEADER]
    assert cluster.partition("clean").leader_recovery_state != RECOVERING
    assert cluster.partition("unclean").leader_recovery_state == RECOVERING


@pytest.mark.parametrize("where", ["topic", "node", "cluster", "file"])
def test_unclean_elections_can_be_enabled_at_each_config_level(where: str) -> None:
    key = "unclean.leader.election.enable"
    cluster = ClusterState(config=config(static={key: "true"} if where == "file" else {}))
    topic = cluster.add_topic("t", (1, 2), leader=NO_LEADER, isr=(1,))
    cluster.add_broker(2)
    type_, name = {"topic": (2, "t"), "node": (4, "3000"), "cluster": (4, "")}.get(where, (0, ""))
    if type_:
        cluster.replay([ConfigRecord(resource_type=type_, resource_name=name, name=key, value="TRUE")])

    candidates = cluster.topic("t").rows
    cluster.run(elect_leaderless, candidates)

    assert cluster.partition("t").leader == 2
    assert list(find_leaderless(cluster.image, 100)) == []
    assert topic.partition_count == 1


def test_imbalanced_partitions_are_returned_in_slices(cluster: ClusterState) -> None:
    cluster.add_topic("a", *[(1, 2)] * 4)
    cluster.add_topic("b", *[(1, 2)] * 4, leader=2)

    slices = [*find_not_preferred(cluster.image, 3)]

    assert [*slices] == [[4, 5, 6], [7]]
