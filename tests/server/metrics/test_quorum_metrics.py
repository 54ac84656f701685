"""The quorum's metrics after known events."""

from collections import defaultdict

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch, uuid_to_text
from quorate.raft.core.events import ResignRequested, SnapshotCreated
from quorate.raft.core.transitions import RoleName
from quorate.raft.status.metrics import replica_metrics
from quorate.server.metrics import quorum_metrics
from quorate.server.metrics.families import Family
from quorate.server.metrics.quorum_metrics import (
    BATCHES,
    ELECTIONS_LOST,
    ELECTIONS_STARTED,
    ELECTIONS_WON,
    EPOCH,
    FLUSHED_END,
    HIGH_WATERMARK,
    LEADER,
    LEADERSHIPS_ENDED,
    LOG_END,
    LOG_END_EPOCH,
    OBSERVERS,
    PRE_VOTES,
    RECORDS,
    REPLICA_FETCH_AGE,
    REPLICA_LAG,
    ROLE,
    SNAPSHOT_END,
    SNAPSHOT_EPOCH,
    VOTED,
    VOTER,
    VOTERS,
    quorum_samples,
)
from tests.paper.rig import KEYS, CoreRig
from tools.pages.metrics import declared_in


def values(rig: CoreRig) -> dict[Family, object]:
    """By family; of those with labels, by labels."""
    found: dict[Family, object] = {}
    labelled: defaultdict[Family, dict[tuple[str, ...], object]] = defaultdict(dict)
    for sample in quorum_samples(replica_metrics(rig.core, rig.now_ms)):
        assert sample.family in declared_in(quorum_metrics)
        assert len(sample.labels) == len(sample.family.labels)
        if sample.labels:
            assert sample.labels not in labelled[sample.family], "the same series twice"
            labelled[sample.family][sample.labels] = sample.value
        else:
            assert sample.family not in found, "the same series twice"
            found[sample.family] = sample.value
    return found | labelled


def directory(node: int) -> str:
    found = KEYS[node].directory_id
    assert found is not None
    return uuid_to_text(found)


def test_a_new_replica_reports_no_leader_and_no_elections() -> None:
    metrics = values(CoreRig())

    assert metrics[ROLE] == "unattached"
    assert (metrics[VOTER], metrics[VOTERS], metrics[EPOCH], metrics[LEADER], metrics[VOTED]) == (
        1,
        3,
        3,
        -1,
        -1,
    )
    assert (metrics[LOG_END], metrics[LOG_END_EPOCH], metrics[FLUSHED_END], metrics[HIGH_WATERMARK]) == (
        10,
        3,
        10,
        -1,
    )
    assert (metrics[SNAPSHOT_END], metrics[SNAPSHOT_EPOCH]) == (-1, -1)
    assert [metrics[one] for one in (PRE_VOTES, ELECTIONS_STARTED, ELECTIONS_WON, BATCHES, RECORDS)] == [
        0
    ] * 5
    assert OBSERVERS not in metrics
    assert REPLICA_LAG not in metrics


def test_the_role_metric_lists_every_role() -> None:
    assert set(ROLE.states) == {role.value for role in RoleName}


def test_the_voter_metric_is_0_on_an_observer() -> None:
    assert values(CoreRig(me=4))[VOTER] == 0


def test_a_won_election_is_counted() -> None:
    rig = CoreRig()
    rig.become_leader()
    metrics = values(rig)

    assert (metrics[ROLE], metrics[EPOCH], metrics[LEADER], metrics[VOTED]) == ("leader", 4, 1, 1)
    assert [metrics[one] for one in (PRE_VOTES, ELECTIONS_STARTED, ELECTIONS_WON, ELECTIONS_LOST)] == [
        1,
        1,
        1,
        0,
    ]
    assert (metrics[LOG_END_EPOCH], metrics[BATCHES]) == (4, 1)
    assert metrics[RECORDS] == rig.core.log.end.offset - 10


def test_a_lost_election_is_counted() -> None:
    rig = CoreRig()
    rig.become_candidate()
    while rig.role == "candidate":
        rig.until_timeout()
        rig.answer_votes()
    metrics = values(rig)

    assert (metrics[ELECTIONS_STARTED], metrics[ELECTIONS_WON], metrics[ELECTIONS_LOST]) == (1, 0, 1)
    assert metrics[PRE_VOTES] == 2
    assert metrics[LEADERSHIPS_ENDED] == 0


def test_a_resignation_is_counted_as_an_ended_leadership() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.step(ResignRequested(rig.epoch, "a test"))
    metrics = values(rig)

    assert (metrics[ROLE], metrics[LEADERSHIPS_ENDED], metrics[LEADER]) == ("resigned", 1, -1)
    assert OBSERVERS not in metrics


def test_the_leader_reports_the_lag_and_fetch_age_of_each_replica() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    start = rig.core.log.end.offset
    rig.fetch(2)
    rig.now_ms += 300
    rig.propose(5)
    rig.flushed()
    rig.fetch(4, offset=start, last_epoch=4)
    metrics = values(rig)
    voter = ("2", directory(2), "voter")
    observer = ("4", directory(4), "observer")

    assert metrics[REPLICA_LAG] == {voter: 5, observer: 5}
    assert metrics[REPLICA_FETCH_AGE] == {voter: 0.3, observer: 0.0}
    assert metrics[OBSERVERS] == 1
    assert (metrics[LOG_END], metrics[FLUSHED_END], metrics[HIGH_WATERMARK]) == (start + 5, start + 5, start)

    rig.fetch(2)
    metrics = values(rig)
    assert metrics[REPLICA_LAG] == {voter: 0, observer: 5}
    assert metrics[HIGH_WATERMARK] == start + 5


def test_a_silent_observer_loses_its_series_but_a_silent_voter_does_not() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    rig.fetch(4)
    rig.now_ms += 300_000
    assert values(rig)[OBSERVERS] == 1
    rig.now_ms += 1
    metrics = values(rig)

    assert metrics[OBSERVERS] == 0
    assert metrics[REPLICA_FETCH_AGE] == {("2", directory(2), "voter"): 300.001}


def test_the_flushed_end_excludes_unflushed_records() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    end = rig.core.log.end.offset
    rig.propose(7)
    metrics = values(rig)

    assert (metrics[LOG_END], metrics[FLUSHED_END], metrics[BATCHES]) == (end + 7, end, 2)
    assert metrics[RECORDS] == end + 7 - 10


def test_the_newest_snapshot_is_reported() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    rig.step(SnapshotCreated(OffsetAndEpoch(Offset(10), Epoch(3))))
    metrics = values(rig)

    assert (metrics[SNAPSHOT_END], metrics[SNAPSHOT_EPOCH]) == (10, 3)
