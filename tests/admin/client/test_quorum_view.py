"""The quorum's status, derived from the leader's report and the voters' responses."""

import uuid

import attrs
import pytest

from quorate.admin.client.quorum_health import LAGGING_MS, Implementation, QuorumView, Replica
from quorate.admin.client.quorum_view import (
    quorum_view,
    remarks,
    replicas_of,
    unreachable_reason,
    voters_known,
    with_flushes,
    with_identity,
    with_observers,
)
from quorate.admin.client.session import Session
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, NodeId, ReplicaKey
from quorate.metadata.protocol.cluster import (
    ApiVersion,
    ApiVersionsResponse,
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
)
from quorate.metadata.protocol.configs import (
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from quorate.metadata.protocol.ensemble import DescribeMemberRequest
from quorate.metadata.protocol.raft import (
    DescribeQuorumNode,
    DescribeQuorumReplicaState,
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
    Listener,
)
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.network.connection import Failure, FailureKind
from quorate.raft.disk.disk_speed import SLOW_FLUSH
from quorate.server.observations import FLUSH_MEDIAN_MS
from quorate.server.reported_quorums import ReportedQuorum
from tests.admin.client.quorum_views import view_of
from tests.network.names import NAME, Stub, names

__all__ = ["names"]

_DIRECTORY = uuid.UUID(int=500)
_NOW = 1_000_000


def _state(id, end, caught_up, fetched=None):
    return DescribeQuorumReplicaState(
        replica_id=id,
        replica_directory_id=_DIRECTORY,
        log_end_offset=end,
        last_fetch_timestamp=caught_up if fetched is None else fetched,
        last_caught_up_timestamp=caught_up,
    )


def _partition(*voters, observers=()):
    return DescribeQuorumResponsePartitionData(
        partition_index=0,
        leader_id=2,
        leader_epoch=7,
        high_watermark=100,
        current_voters=voters,
        observers=observers,
    )


def _view(replicas, leader=2):
    return QuorumView(
        cluster_id="c", leader_id=leader, leader_epoch=7, high_watermark=100, replicas=tuple(replicas)
    )


def test_lags_and_times_are_relative_to_the_leaders_log_and_clock():
    partition = _partition(
        _state(3, 97, _NOW - 40, _NOW - 5), _state(2, 101, _NOW), observers=(_state(101, 100, _NOW - 10),)
    )

    third, leader, observer = sorted(
        replicas_of(partition, {2: Address("h", 2)}, {}), key=lambda one: (one.role == "observer", -one.id)
    )

    assert (third.id, third.lag, third.caught_up_ms_ago, third.fetched_ms_ago) == (3, 4, 40, 5)
    assert (leader.id, leader.lag, leader.caught_up_ms_ago, leader.leads, leader.address) == (
        2,
        0,
        0,
        True,
        "h:2",
    )
    assert (observer.id, observer.role, observer.lag) == (101, "observer", 1)


def test_a_replica_that_never_fetched_has_no_lag_and_is_a_problem():
    view = _view(replicas_of(_partition(_state(1, -1, -1), _state(2, 10, _NOW)), {}, {}))

    assert view.replicas[0].lag is None
    assert view.problems() == ["voter 1 has not caught up since this leader was elected"]


def test_voters_that_do_not_respond_suggest_no_recovery():
    partition = _partition(_state(1, 10, _NOW), _state(2, 10, _NOW), _state(3, 10, _NOW))
    view = _view(replicas_of(partition, {}, {1: "timed out", 2: "timed out"}), leader=None)

    assert view.remedy.startswith("start controllers 1, 2. ")


def test_a_quorum_whose_voters_are_in_sync_is_healthy():
    view = _view(
        replicas_of(_partition(_state(1, 10, _NOW - 400), _state(2, 10, _NOW)), {}, {1: None, 2: None})
    )

    assert view.problems() == []
    assert view.document()["healthy"] is True


def test_a_lagging_voter_is_a_problem_and_a_lagging_observer_is_not():
    late = _NOW - LAGGING_MS - 100
    partition = _partition(_state(1, 4, late), _state(2, 10, _NOW), observers=(_state(101, 1, late),))

    assert _view(replicas_of(partition, {}, {})).problems() == ["voter 1 lags by 6 records, for 5.1 s"]


def test_status_lists_every_node_with_its_error():
    partition = _partition(_state(1, 10, _NOW), _state(2, 10, _NOW))
    view = _view(replicas_of(partition, {}, {1: "nothing listens there"}))

    nodes = view.document()["nodes"]

    assert [(node["id"], node["error"]) for node in nodes] == [(1, "nothing listens there"), (2, None)]
    assert view.problems() == ["voter 1 does not respond: nothing listens there"]


def test_a_quorum_without_a_leader_is_reachable_but_unhealthy():
    asked = [
        Replica(id=None, role="asked", address="h:1"),
        Replica(id=None, role="asked", address="h:2", error="refused"),
    ]
    view = _view(asked, leader=None)

    assert view.is_reachable
    assert view.problems() == ["there is no active controller", "h:2 does not respond: refused"]
    assert not _view(asked[1:], leader=None).is_reachable


@pytest.mark.parametrize(
    ("word", "role", "voters", "observers", "unreachable"),
    [
        ("in step", "voter", [_state(3, 100, _NOW - 100)], [], {}),
        ("lagging", "voter", [_state(3, 40, _NOW - LAGGING_MS - 1, _NOW)], [], {}),
        ("catching up", "voter", [_state(3, 40, -1, _NOW)], [], {}),
        ("unreachable", "voter", [_state(3, 100, _NOW - 100)], [], {3: "refused"}),
        ("in step", "observer", [], [_state(3, 100, _NOW - 100)], {}),
        ("lagging", "observer", [], [_state(3, 40, _NOW - LAGGING_MS - 1, _NOW)], {}),
        ("catching up", "observer", [], [_state(3, 40, -1, _NOW)], {}),
        ("silent", "observer", [], [_state(3, 100, _NOW - LAGGING_MS - 1, _NOW - LAGGING_MS - 1)], {}),
        ("silent", "voter", [_state(3, 100, _NOW - LAGGING_MS - 1, _NOW - LAGGING_MS - 1)], [], {}),
        ("silent", "observer", [], [_state(3, 40, -1, _NOW - LAGGING_MS - 1)], {}),
    ],
)
def test_replica_state_follows_from_fetch_times_and_errors(word, role, voters, observers, unreachable):
    partition = _partition(_state(2, 100, _NOW), *voters, observers=observers)

    (third,) = [one for one in replicas_of(partition, {}, unreachable) if one.id == 3]

    assert (third.role, third.state) == (role, word)
    assert third.document()["state"] == word


def test_without_a_leader_a_node_is_only_reachable_or_unreachable():
    states = [
        Replica(id=None, role="asked", address="h:1", leaderless=True, error=error).state
        for error in (None, "refused")
    ]
    assert states == ["answers", "unreachable"]


@pytest.mark.parametrize(
    ("kind", "healthy"),
    [
        (FailureKind.REFUSED, False),
        (FailureKind.TIMED_OUT, False),
        (FailureKind.WRONG_REPLICA, False),
        (FailureKind.AUTHENTICATION_FAILED, True),
        (FailureKind.DISCONNECTED, True),
        (FailureKind.NOT_KAFKA, True),
        (FailureKind.RESET, True),
        (FailureKind.UNREACHABLE, False),
    ],
)
def test_a_voter_that_rejects_this_client_gets_the_state_that_the_leader_reports(kind, healthy):
    response = Failure(kind=kind, written=False, text="why")
    partition = _partition(_state(2, 100, _NOW), _state(3, 100, _NOW))

    leader, third = replicas_of(partition, {}, {3: unreachable_reason(response, is_seen=None)})
    replica = with_flushes(third, response)

    assert (_view([leader, replica]).problems() == []) == healthy
    assert unreachable_reason(response, is_seen=True) is None
    assert len(_view([leader, replica]).notes()) == healthy
    assert (replica.state, replica.not_asked, replica.error) == (
        ("in step", "why", None) if healthy else ("unreachable", None, "why")
    )


def _leaderless(*unreachable):
    voters = _partition(*[_state(id, -1, -1) for id in (1, 2, 3)])
    response = DescribeQuorumResponse(
        error_code=ErrorCode.not_leader_or_follower,
        topics=(DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC, partitions=(voters,)),),
        nodes=tuple(
            DescribeQuorumNode(node_id=id, listeners=(Listener(name="C", host="h", port=id),))
            for id in (1, 2, 3)
        ),
    )
    known = voters_known([DescribeQuorumResponse(error_code=ErrorCode.not_leader_or_follower), response])
    assert [where for _, where in known] == [Address("h", id) for id in (1, 2, 3)]
    return _view(
        [attrs.evolve(one, error="refused" if one.id in unreachable else None) for one, _ in known],
        leader=None,
    )


def test_without_a_leader_status_names_the_voters_and_the_needed_majority():
    lost, voting = _leaderless(2, 3), _leaderless(3)

    assert lost.problems() == [
        "there is no active controller",
        "1 of 3 voters are reachable, 2 are needed: there is no majority",
        "voter 2 does not respond: refused",
        "voter 3 does not respond: refused",
    ]
    assert "start controllers 2, 3" in lost.remedy
    assert "2 of 3 voters are reachable, 2 are needed: a leader should be elected soon" in voting.problems()
    assert voting.remedy is None


_OF_MEMBER = ApiVersionsResponse(
    api_keys=(ApiVersion(api_key=DescribeMemberRequest.api_key, min_version=0, max_version=0),)
)


def _with_processes(*kinds):
    """Three voters without a leader, and what runs at their addresses."""
    replicas = []
    for one, kind in zip(_leaderless().replicas, kinds, strict=True):
        versions = {
            "same": ApiVersionsResponse(replica_id=one.id, replica_directory_id=_DIRECTORY),
            "emptied": ApiVersionsResponse(replica_id=one.id, replica_directory_id=uuid.UUID(int=9)),
            "other node": ApiVersionsResponse(replica_id=7, replica_directory_id=_DIRECTORY),
            "waiting": _OF_MEMBER,
            "kafka": ApiVersionsResponse(),
            "down": Failure(kind=FailureKind.UNREACHABLE, written=False, text="refused"),
        }[kind]
        voter = attrs.evolve(one, directory_id=_DIRECTORY, error="refused" if kind == "down" else None)
        replicas.append(with_identity(voter, versions, DescribeQuorumResponse()))
    return _view(replicas, leader=None)


@pytest.mark.parametrize(
    ("kinds", "count", "remedy"),
    [
        (
            ("same", "emptied", "emptied"),
            "1 of 3 voters can vote, 2 are needed: no leader can",
            "storage recover",
        ),
        (
            ("down", "waiting", "emptied"),
            "0 of 3 voters can vote, 2 are needed: no leader can",
            "storage recover",
        ),
        (
            ("same", "emptied", "down"),
            "1 of 3 voters can vote, 2 are needed: there is no",
            "start controller",
        ),
        (
            ("same", "emptied", "other node"),
            "1 of 3 voters can vote, 2 are needed: there is no",
            "own address",
        ),
        (("same", "same", "emptied"), "2 of 3 voters can vote, 2 are needed: a leader should", None),
        (("kafka", "kafka", "down"), "2 of 3 voters are reachable, 2 are needed: a leader should", None),
    ],
)
def test_status_counts_votes_and_names_the_recovery_only_if_nothing_else_helps(kinds, count, remedy):
    view = _with_processes(*kinds)

    assert view.problems()[1].startswith(count)
    assert view.remedy is None if remedy is None else remedy in view.remedy
    assert ("storage recover" in (view.remedy or "")) == (remedy == "storage recover")


def test_a_process_that_votes_in_its_own_log_is_no_reason_for_a_recovery():
    voter = attrs.evolve(_leaderless().replicas[1], directory_id=uuid.UUID(int=9))
    newer = DescribeQuorumResponse(
        topics=(
            DescribeQuorumResponseTopicData(
                topic_name=METADATA_TOPIC, partitions=(_partition(_state(2, 0, 0)),)
            ),
        ),
        nodes=(DescribeQuorumNode(node_id=2, listeners=(Listener(name="C", host="h", port=2),)),),
    )
    found = with_identity(voter, ApiVersionsResponse(replica_id=2, replica_directory_id=_DIRECTORY), newer)

    assert (found.state, found.is_replaced) == ("no vote", False)


def test_remedies_for_members_do_not_format():
    view = attrs.evolve(_with_processes("same", "emptied", "emptied"), is_ensemble=True)

    assert ("set-aside" in view.remedy, "format" in view.remedy) == (True, False)


def test_with_a_leader_an_emptied_controller_is_to_be_replaced():
    view = attrs.evolve(_with_processes("same", "same", "emptied"), leader_id=1)

    assert view.problems()[0].startswith("voter 3 has no vote: the process at h:3 has the directory id")
    assert "replace-controller 3" in view.remedy


def test_servers_of_two_healthy_quorums_are_a_problem():
    alone = [
        ReportedQuorum(leads=True, leader_id=id, epoch=1, voters=frozenset({ReplicaKey(NodeId(id))}))
        for id in (1, 2)
    ]
    view = attrs.evolve(
        _view(replicas_of(_partition(_state(2, 10, _NOW)), {}, {})),
        quorums={quorum: (Address("h", quorum.leader_id),) for quorum in alone},
    )

    (problem,) = view.problems()
    assert "2 separate quorums" in problem
    assert "add-controller" in view.remedy
    assert [one["servers"] for one in view.document()["quorums"]] == [["h:1"], ["h:2"]]


def test_a_problem_that_several_servers_report_is_listed_once():
    unreachable = Failure(kind=FailureKind.UNREACHABLE, written=False, text="why")
    response = DescribeQuorumResponse(
        remarks="Broker 2 has the node.id of voter 2.\nTwo processes are voter 3."
    )
    view = attrs.evolve(
        _view([]), remarks=remarks([response, response, DescribeQuorumResponse(), unreachable])
    )

    assert view.problems() == ["Broker 2 has the node.id of voter 2.", "Two processes are voter 3."]


def _flush_times_response(**values):
    configs = tuple(
        DescribeConfigsResourceResult(name=name, value=value, read_only=True, is_sensitive=False)
        for name, value in values.items()
    )
    result = DescribeConfigsResult(resource_type=4, resource_name="3", configs=configs)
    return DescribeConfigsResponse(results=(result,))


@pytest.mark.parametrize(
    ("taken", "slow", "problems"),
    [
        (
            "340",
            "100",
            ["voter 3 has a slow disk: it takes 340 ms for a flush (median of the last 20; more than 100)"],
        ),
        ("100", "100", []),
        (None, "100", []),
        ("340", None, []),
    ],
)
def test_a_slow_disk_is_reported_with_its_flush_time(taken, slow, problems):
    partition = _partition(_state(2, 100, _NOW), _state(3, 100, _NOW))
    leader, third = replicas_of(partition, {}, {})
    response = _flush_times_response(**{FLUSH_MEDIAN_MS.key: taken, SLOW_FLUSH: slow})

    replica = with_flushes(third, response)

    assert _view([leader, replica]).problems() == problems
    assert replica.document()["flush_median_ms"] == (int(taken) if taken else None)


async def test_slow_dns_is_not_reported_as_a_quorum_without_a_leader(names, autojump_clock):
    voter = DescribeQuorumReplicaState(replica_id=1, log_end_offset=5)
    partition = DescribeQuorumResponsePartitionData(
        partition_index=0,
        leader_id=1,
        leader_epoch=1,
        high_watermark=5,
        current_voters=(voter,),
        observers=(),
    )
    listener = Listener(name="CONTROLLER", host="leader.test", port=9093)
    leader = MetadataResponseBroker(node_id=1, host=listener.host, port=listener.port)
    responses = {
        MetadataRequest: MetadataResponse(brokers=(leader,), controller_id=1),
        DescribeQuorumRequest: DescribeQuorumResponse(
            topics=(DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC, partitions=(partition,)),),
            nodes=(DescribeQuorumNode(node_id=1, listeners=(listener,)),),
        ),
    }
    names.serve(Stub(lambda request: responses.get(type(request))))
    names.lookup_s = 5
    servers = (Address(NAME, 9093),)

    async with open_client(servers) as client:
        session = Session(
            servers=servers, timeout_ms=10_000, client_id="test", security=None, client=client, reporter=None
        )
        view = await quorum_view(session)

    assert view.leader_id == 1


@pytest.mark.parametrize(("voter_fetched_ms_ago", "is_replaced"), [(0, False), (LAGGING_MS + 1, True)])
def test_a_silent_voter_whose_address_has_a_fetching_controller_of_kafka_is_replaced(
    voter_fetched_ms_ago: int, is_replaced: bool
) -> None:
    observer = Replica(
        id=3, role="observer", address="three:9093", directory_id=uuid.UUID(int=2), fetched_ms_ago=0
    )
    former = attrs.evolve(
        observer,
        role="voter",
        kind=Implementation.KAFKA,
        directory_id=uuid.UUID(int=1),
        fetched_ms_ago=voter_fetched_ms_ago,
    )

    voter, observer = with_observers([former, observer], [])

    assert (voter.is_replaced, voter.can_vote) == (is_replaced, not is_replaced)
    assert (voter.kind, observer.kind) == (
        (None, Implementation.KAFKA) if is_replaced else (Implementation.KAFKA, None)
    )


def test_a_broker_that_knows_no_voters_leads_to_a_controller():
    broker = Replica(id=None, role="asked", address="h:1", leaderless=True)
    assert "with a controller's address" in _view([broker], leader=None).remedy


@pytest.mark.parametrize(
    ("kinds", "unreachable"),
    [
        ((FailureKind.AUTHENTICATION_FAILED, FailureKind.REFUSED, FailureKind.DISCONNECTED), {2}),
        ((FailureKind.AUTHENTICATION_FAILED,) * 3, set()),
        ((FailureKind.REFUSED, FailureKind.TIMED_OUT, FailureKind.TIMED_OUT), set()),
    ],
)
def test_a_voter_that_refuses_connections_stands_out_among_voters_that_reject_the_client(kinds, unreachable):
    view = view_of("QQQ")
    failures = [Failure(kind=kind, written=False, text="why") for kind in kinds]
    view = attrs.evolve(view, replicas=tuple(map(with_flushes, view.replicas, failures, strict=True)))

    assert view.unreachable_voters == unreachable
    assert all(note.endswith("The cause: why.") for note in view.voter_notes())
