"""The quorum's numbers, after steps whose outcome is known."""

from collections import defaultdict

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch, uuid_to_text
from quorate.metadata.raft.core.events import ResignRequested, SnapshotCreated
from quorate.metadata.raft.core.transitions import RoleName
from quorate.metadata.server.metrics import quorum_metrics
from quorate.metadata.server.metrics.families import Family
from quorate.metadata.server.metrics.quorum_metrics import (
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
    REPLICA_LAG,
    REPLICA_SILENCE,
    ROLE,
    SNAPSHOT_END,
    SNAPSHOT_EPOCH,
    VOTED,
    VOTER,
    VOTERS,
    quorum_samples,
)
from tests.metadata.server.metrics.page import declared_in
from tests.paper.rig import KEYS, CoreRig


def values(rig: CoreRig) -> dict[Family, object]:
    """By family; of those with labels, by labels."""
    found: dict[Family, object] = {}
    labelled: defaultdict[Family, dict[tuple[str, ...], object]] = defaultdict(dict)
    for sample in quorum_samples(rig.core, rig.now_ms):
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


def test_before_anything_happens() -> None:
    told = values(CoreRig())

    assert told[ROLE] == "unattached"
    assert (told[VOTER], told[VOTERS], told[EPOCH], told[LEADER], told[VOTED]) == (1, 3, 3, -1, -1)
    assert (told[LOG_END], told[LOG_END_EPOCH], told[FLUSHED_END], told[HIGH_WATERMARK]) == (10, 3, 10, -1)
    assert (told[SNAPSHOT_END], told[SNAPSHOT_EPOCH]) == (-1, -1)
    assert [told[one] for one in (PRE_VOTES, ELECTIONS_STARTED, ELECTIONS_WON, BATCHES, RECORDS)] == [0] * 5
    assert OBSERVERS not in told
    assert REPLICA_LAG not in told


def test_every_role_is_a_state() -> None:
    assert set(ROLE.states) == {role.value for role in RoleName}


def test_an_observer_is_no_voter() -> None:
    assert values(CoreRig(me=4))[VOTER] == 0


def test_an_election_won() -> None:
    rig = CoreRig()
    rig.become_leader()
    told = values(rig)

    assert (told[ROLE], told[EPOCH], told[LEADER], told[VOTED]) == ("leader", 4, 1, 1)
    assert [told[one] for one in (PRE_VOTES, ELECTIONS_STARTED, ELECTIONS_WON, ELECTIONS_LOST)] == [
        1,
        1,
        1,
        0,
    ]
    assert (told[LOG_END_EPOCH], told[BATCHES]) == (4, 1)
    assert told[RECORDS] == rig.core.log.end.offset - 10


def test_an_election_lost() -> None:
    rig = CoreRig()
    rig.become_candidate()
    while rig.role == "candidate":
        rig.until_timeout()
        rig.answer_votes()
    told = values(rig)

    assert (told[ELECTIONS_STARTED], told[ELECTIONS_WON], told[ELECTIONS_LOST]) == (1, 0, 1)
    assert told[PRE_VOTES] == 2
    assert told[LEADERSHIPS_ENDED] == 0


def test_a_leadership_that_ended() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.step(ResignRequested(rig.epoch, "a test"))
    told = values(rig)

    assert (told[ROLE], told[LEADERSHIPS_ENDED], told[LEADER]) == ("resigned", 1, -1)
    assert OBSERVERS not in told


def test_what_the_leader_knows_of_the_others() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    start = rig.core.log.end.offset
    rig.fetch(2)
    rig.now_ms += 300
    rig.propose(5)
    rig.flushed()
    rig.fetch(4, offset=start, last_epoch=4)
    told = values(rig)
    voter = ("2", directory(2), "voter")
    observer = ("4", directory(4), "observer")

    assert told[REPLICA_LAG] == {voter: 5, observer: 5}
    assert told[REPLICA_SILENCE] == {voter: 0.3, observer: 0.0}
    assert told[OBSERVERS] == 1
    assert (told[LOG_END], told[FLUSHED_END], told[HIGH_WATERMARK]) == (start + 5, start + 5, start)

    rig.fetch(2)
    told = values(rig)
    assert told[REPLICA_LAG] == {voter: 0, observer: 5}
    assert told[HIGH_WATERMARK] == start + 5


def test_an_observer_that_is_gone_is_forgotten_and_a_voter_is_not() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    rig.fetch(4)
    rig.now_ms += 300_000
    assert values(rig)[OBSERVERS] == 1
    rig.now_ms += 1
    told = values(rig)

    assert told[OBSERVERS] == 0
    assert told[REPLICA_SILENCE] == {("2", directory(2), "voter"): 300.001}


def test_what_is_not_flushed_yet() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    end = rig.core.log.end.offset
    rig.propose(7)
    told = values(rig)

    assert (told[LOG_END], told[FLUSHED_END], told[BATCHES]) == (end + 7, end, 2)
    assert told[RECORDS] == end + 7 - 10


def test_a_snapshot() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    rig.step(SnapshotCreated(OffsetAndEpoch(Offset(10), Epoch(3))))
    told = values(rig)

    assert (told[SNAPSHOT_END], told[SNAPSHOT_EPOCH]) == (10, 3)
