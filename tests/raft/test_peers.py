"""Links to the other replicas: what becomes of a request, reported exactly once and in the words of the core."""

import socket
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

import attrs
import pytest
import structlog.testing
import trio
import trio.testing

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.protocol.cluster import (
    ApiVersion,
    ApiVersionsResponse,
    MetadataRequest,
    SupportedFeatureKey,
)
from quorate.metadata.protocol.raft import AddRaftVoterRequest
from quorate.metadata.protocol.raft import VoteResponse as WireVoteResponse
from quorate.metadata.protocol.table import API_VERSIONS, decode_request, encode_response, offered
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.network.addresses import Address
from quorate.network.connection import (
    Check,
    ConnectFailed,
    Connection,
    Failure,
    FailureKind,
    negotiate,
)
from quorate.raft.core.effects import Peer, SendRequest
from quorate.raft.core.events import Correlation, Event, PeerFailure, RequestFailed, ResponseReceived
from quorate.raft.core.messages import (
    AddVoterRequest,
    LeaderAndEpoch,
    Request,
    VersionsRequest,
    VersionsResponse,
    VoteRequest,
    VoteResponse,
)
from quorate.raft.messages_codec import response_to_wire
from quorate.raft.peers import PeerLinks
from quorate.server.kafka_controllers.dialect import KafkaDialect
from tests.network.streams import Client
from tests.paper.rig import KEYS, CoreRig

Clock = trio.testing.MockClock

VOTE: Final = 52
TIMEOUT_MS: Final = 2_000
PEER: Final = Peer(NodeId(2), Endpoint("CONTROLLER", "peer.example", 9093))
ANSWER: Final = VoteResponse(
    leader=LeaderAndEpoch(Epoch(3), NodeId(3), Endpoint("CONTROLLER", "three", 9093))
)


def vote(number: int, peer: Peer = PEER, request: Request | None = None) -> SendRequest:
    ask = VoteRequest(
        epoch=Epoch(3),
        candidate=KEYS[1],
        voter=KEYS[2],
        last=OffsetAndEpoch(Offset(number), Epoch(1)),
        pre_vote=True,
    )
    return SendRequest(peer, Correlation(number), request or ask)


class Remote:
    """The peer's end of one connection, played by the test."""

    def __init__(self, stream: Any, offers: ApiVersionsResponse) -> None:
        self.stream = stream
        self._client = Client(stream)
        self._offers = offers

    async def negotiate(self) -> None:
        asked = await self.request()
        await self._answer(asked, self._offers)

    async def answer_next(self, response: Any) -> int:
        """Answers the next request; which one it was, by the offset in it."""
        asked = await self.request()
        await self._answer(asked, response)
        offset: int = asked.body.topics[0].partitions[0].last_offset
        return offset

    async def request(self) -> Any:
        frame = await self._client.frame()
        assert frame is not None
        return decode_request(frame)

    async def _answer(self, asked: Any, response: Any) -> None:
        data = encode_response(asked.api_key, asked.api_version, asked.correlation_id, response)
        await self.stream.send_all(data)

    async def is_closed(self) -> bool:
        return await self._client.is_closed()


OFFERS: Final = ApiVersionsResponse(
    quorum_name="ours",
    api_keys=offered({API_VERSIONS, VOTE}),
    supported_features=(SupportedFeatureKey(name=KRAFT_VERSION, min_version=0, max_version=1),),
)


class MemoryLinks(PeerLinks):
    """Connects in memory; the test decides how each attempt ends."""

    def __init__(self, **options) -> None:
        super().__init__(
            node_id=NodeId(1),
            cluster_id="ours",
            listener="CONTROLLER",
            request_timeout_ms=TIMEOUT_MS,
            **options,
        )
        self.offers = OFFERS
        self.refuses: ConnectFailed | None = None
        self.remotes: list[Remote] = []
        self.events: list[Event] = []
        self.attempts = 0

    async def open(self, endpoint: Endpoint, check: Check, timeout_ms: int) -> Connection:
        self.attempts += 1
        await trio.lowlevel.checkpoint()
        if self.refuses is not None:
            raise self.refuses
        ours, theirs = trio.testing.memory_stream_pair()
        remote = Remote(theirs, self.offers)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(remote.negotiate)
            connection = await negotiate(ours, Address(endpoint.host, endpoint.port))
        self.remotes.append(remote)
        if (problem := check(connection)) is not None:
            await connection.discard()
            raise problem
        return connection


@asynccontextmanager
async def linked(**options) -> AsyncIterator[MemoryLinks]:
    links = MemoryLinks(**options)
    async with trio.open_nursery() as nursery:
        await nursery.start(links.run, links.events.append)
        yield links
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def connected() -> AsyncIterator[tuple[MemoryLinks, Remote]]:
    """After one request that went well."""
    async with linked() as links:
        links.send(vote(1))
        await trio.testing.wait_all_tasks_blocked()
        (remote,) = links.remotes
        assert await remote.answer_next(response_to_wire(ANSWER)) == 1
        await trio.testing.wait_all_tasks_blocked()
        assert links.events == [ResponseReceived(Correlation(1), ANSWER)]
        links.events.clear()
        yield links, remote


def failed(*numbers: int, why: PeerFailure) -> list[Event]:
    return [RequestFailed(Correlation(number), why) for number in numbers]


# --- outcomes -------------------------------------------------------------------------------------------


async def test_requests_that_wait_for_a_connection_share_it_and_leave_in_order() -> None:
    async with linked() as links:
        for number in (1, 2, 3):
            links.send(vote(number))
        await trio.testing.wait_all_tasks_blocked()
        (remote,) = links.remotes
        for number in (1, 2, 3):
            assert await remote.answer_next(response_to_wire(ANSWER)) == number
        await trio.testing.wait_all_tasks_blocked()

        assert links.attempts == 1
        assert links.events == [ResponseReceived(Correlation(number), ANSWER) for number in (1, 2, 3)]


@pytest.mark.parametrize(("version", "waits_for_commit"), [(0, True), (1, False)])
async def test_a_request_to_join_reaches_a_leader_of_any_version(
    version: int, waits_for_commit: bool
) -> None:
    join = AddVoterRequest(
        voter=KEYS[1], endpoints=(PEER.endpoint,), timeout_ms=TIMEOUT_MS, ack_when_committed=False
    )
    add_voter = ApiVersion(api_key=AddRaftVoterRequest.api_key, min_version=0, max_version=version)
    async with linked() as links:
        links.offers = attrs.evolve(OFFERS, api_keys=(*OFFERS.api_keys, add_voter))
        links.send(vote(1, request=join))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == []
        asked = await links.remotes[0].request()
        assert (asked.api_version, asked.body.ack_when_committed) == (version, waits_for_commit)


@pytest.mark.parametrize(
    ("kind", "told"),
    [
        (FailureKind.REFUSED, PeerFailure.REFUSED),
        (FailureKind.RESET, PeerFailure.RESET),
        (FailureKind.TIMED_OUT, PeerFailure.TIMED_OUT),
        (FailureKind.UNREACHABLE, PeerFailure.TIMED_OUT),
        (FailureKind.NOT_KAFKA, PeerFailure.TIMED_OUT),
    ],
)
async def test_a_failed_connection_attempt_fails_all_waiting_requests_without_a_retry(
    kind: FailureKind, told: PeerFailure
) -> None:
    async with linked() as links:
        links.refuses = ConnectFailed(kind, "the test says so")
        links.send(vote(1))
        links.send(vote(2))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(1, 2, why=told)
        long_attempts = 1 if kind is FailureKind.TIMED_OUT else 0
        assert links.attempts == 1 + long_attempts


async def test_after_a_refusal_the_next_request_tries_again() -> None:
    async with linked() as links:
        links.refuses = ConnectFailed(FailureKind.REFUSED, "nobody yet")
        links.send(vote(1))
        await trio.testing.wait_all_tasks_blocked()
        links.refuses = None
        links.send(vote(2))
        await trio.testing.wait_all_tasks_blocked()
        await links.remotes[0].answer_next(response_to_wire(ANSWER))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == [*failed(1, why=PeerFailure.REFUSED), ResponseReceived(Correlation(2), ANSWER)]


async def test_a_broken_connection_resets_pending_requests_and_the_next_request_reconnects() -> None:
    async with connected() as (links, remote):
        links.send(vote(2))
        links.send(vote(3))
        await remote.stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        assert links.events == failed(2, 3, why=PeerFailure.RESET)
        assert links.attempts == 1  # whether to ask again is the core's decision

        links.send(vote(4))
        await trio.testing.wait_all_tasks_blocked()
        assert await links.remotes[1].answer_next(response_to_wire(ANSWER)) == 4


async def test_a_request_without_a_response_times_out_and_replaces_the_connection(
    autojump_clock: Clock,
) -> None:
    async with connected() as (links, _):
        began = trio.current_time()
        links.send(vote(2))
        await trio.sleep(TIMEOUT_MS / 1000 + 0.1)
        assert links.events == failed(2, why=PeerFailure.TIMED_OUT)
        assert trio.current_time() - began < 2 * TIMEOUT_MS / 1000

        links.send(vote(3))
        await trio.testing.wait_all_tasks_blocked()
        _, remote = links.remotes
        assert await remote.answer_next(response_to_wire(ANSWER)) == 3
        await trio.testing.wait_all_tasks_blocked()
        assert links.events[1:] == [ResponseReceived(Correlation(3), ANSWER)]


async def test_an_api_that_the_peer_lacks_fails_as_unsupported() -> None:
    async with linked() as links:
        links.offers = attrs.evolve(OFFERS, api_keys=offered({API_VERSIONS}))
        links.send(vote(1))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(1, why=PeerFailure.UNSUPPORTED)


async def test_a_malformed_response_counts_as_a_timeout() -> None:
    async with connected() as (links, remote):
        links.send(vote(2))
        await remote.answer_next(WireVoteResponse())  # no topic in it
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(2, why=PeerFailure.TIMED_OUT)


@pytest.mark.parametrize(("features", "spoken"), [(OFFERS.supported_features, (0, 1)), ((), None)])
async def test_a_peers_kraft_versions_come_from_its_api_versions_response(
    features: tuple[SupportedFeatureKey, ...], spoken: tuple[int, int] | None
) -> None:
    async with linked() as links:
        links.offers = attrs.evolve(OFFERS, supported_features=features)
        links.send(vote(1, request=VersionsRequest()))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == [ResponseReceived(Correlation(1), VersionsResponse(kraft_versions=spoken))]


async def test_a_versions_request_to_another_node_of_a_recovered_quorum_fails() -> None:
    async with linked() as links:
        links.offers = attrs.evolve(OFFERS, quorum_name="ours/b3JkZXJzLWFuZC1xdWV1ZQ", replica_id=3)
        links.send(vote(1, attrs.evolve(PEER, replica=KEYS[2]), VersionsRequest()))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(1, why=PeerFailure.WRONG_REPLICA)


@pytest.mark.parametrize("quorum", ["ours", "theirs"])
async def test_a_versions_request_to_another_cluster_fails_as_a_wrong_replica(quorum) -> None:
    """Otherwise its address would enter the log, or a voter would take it for its own copy and stop voting."""
    async with linked() as links:
        links.offers = attrs.evolve(OFFERS, quorum_name=quorum, incarnation_id=uuid.UUID(int=7))
        links.send(vote(1, request=VersionsRequest()))
        await trio.testing.wait_all_tasks_blocked()

        if quorum == "ours":
            assert [event.response.incarnation_id for event in links.events] == [uuid.UUID(int=7)]
        else:
            assert links.events == failed(1, why=PeerFailure.WRONG_REPLICA)


async def test_a_retry_at_the_moment_of_a_reset_gets_a_new_connection() -> None:
    """So does the core: only if the second attempt fails too does it suspect the leader."""

    class AsksAgain(MemoryLinks):
        def take(self, event: Event) -> None:
            self.events.append(event)
            if event == RequestFailed(Correlation(1), PeerFailure.RESET):
                self.send(vote(2))

    links = AsksAgain()
    async with trio.open_nursery() as nursery:
        await nursery.start(links.run, links.take)
        links.send(vote(1))
        await trio.testing.wait_all_tasks_blocked()
        await links.remotes[0].stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        assert links.events == failed(1, why=PeerFailure.RESET)
        assert await links.remotes[1].answer_next(response_to_wire(ANSWER)) == 2
        nursery.cancel_scope.cancel()


# --- for people -----------------------------------------------------------------------------------------


async def test_a_denied_node_is_told_that_an_acl_is_enough_unless_it_votes() -> None:
    async with connected() as (links, remote):
        links.send(vote(2))
        await remote.answer_next(WireVoteResponse(error_code=ErrorCode.cluster_authorization_failed))
        await trio.testing.wait_all_tasks_blocked()

        (why,) = links.last_outcomes().values()
        assert "For a standby or a broker, allow that principal ClusterAction" in why
        assert "For a voter, add it to super.users" in why


async def test_a_peer_of_another_cluster_is_logged_once() -> None:
    async with connected() as (links, remote):
        with structlog.testing.capture_logs() as logs:
            for number in (2, 3):
                links.send(vote(number))
                await remote.answer_next(WireVoteResponse(error_code=ErrorCode.inconsistent_cluster_id))
                await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(2, 3, why=PeerFailure.TIMED_OUT)
        assert [(one["event"], one["peer"]) for one in logs] == [
            ("unusable response from peer", "peer.example:9093")
        ]
        assert "cluster ours" in logs[0]["why"]
        assert links.last_outcomes() == {Address("peer.example", 9093): logs[0]["why"]}


async def test_an_authorization_failure_at_a_peer_is_logged_with_a_remedy() -> None:
    async with connected() as (links, remote):
        with structlog.testing.capture_logs() as logs:
            links.send(vote(2))
            await remote.answer_next(WireVoteResponse(error_code=ErrorCode.cluster_authorization_failed))
            await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(2, why=PeerFailure.TIMED_OUT)
        assert "super.users" in logs[0]["why"]


async def test_a_refused_connection_is_not_logged_as_a_response() -> None:
    other = Peer(NodeId(3), Endpoint("CONTROLLER", "other.example", 9093))
    async with connected() as (links, _):
        links.refuses = ConnectFailed(FailureKind.REFUSED, "nothing listens there")
        with structlog.testing.capture_logs() as logs:
            links.send(vote(2, other))
            await trio.testing.wait_all_tasks_blocked()

        assert [(line["event"], line["peer"]) for line in logs] == [
            ("request to peer failed", "other.example:9093")
        ]


async def test_the_last_outcome_at_each_peer_is_reported() -> None:
    other = Peer(NodeId(3), Endpoint("CONTROLLER", "other.example", 9093))
    async with connected() as (links, remote):
        links.refuses = ConnectFailed(FailureKind.REFUSED, "nothing listens there")
        links.send(vote(2, other))
        links.send(vote(3))
        await remote.answer_next(response_to_wire(VoteResponse(leader=LeaderAndEpoch(Epoch(4)))))
        await trio.testing.wait_all_tasks_blocked()

        assert links.last_outcomes() == {
            Address("peer.example", 9093): "knows of no active controller in epoch 4",
            Address("other.example", 9093): "nothing listens there",
        }


@pytest.mark.parametrize(("leader", "told"), [(1, True), (7, False)])
async def test_an_id_conflict_with_a_controller_is_reported_with_a_remedy(leader: int, told: bool) -> None:
    """A broker knows of no active controller then: it would be itself."""
    async with connected() as (links, remote):
        links.send(vote(2))
        named = LeaderAndEpoch(Epoch(4), NodeId(leader), Endpoint("CONTROLLER", "c", 9093))
        await remote.answer_next(response_to_wire(VoteResponse(leader=named)))
        await trio.testing.wait_all_tasks_blocked()
        links.fail(vote(3), Failure(kind=FailureKind.CLOSED, written=True, text="this side ends"))

        (said,) = links.last_outcomes().values()
        assert said.startswith(f"says that node {leader} at c:9093 is the active controller of epoch 4")
        assert ("give this one another node.id" in said) is told


# --- their lives ----------------------------------------------------------------------------------------


async def test_one_peer_that_cannot_be_reached_does_not_hold_up_another(mock_clock: Clock) -> None:
    """Its attempt goes on and on."""

    class Stuck(MemoryLinks):
        async def open(self, endpoint: Endpoint, check: Check, timeout_ms: int) -> Connection:
            if endpoint.host == "stuck.example":
                await trio.sleep_forever()
            return await super().open(endpoint, check, timeout_ms)

    links = Stuck()
    async with trio.open_nursery() as nursery:
        await nursery.start(links.run, links.events.append)
        links.send(vote(1, Peer(NodeId(3), Endpoint("CONTROLLER", "stuck.example", 9093))))
        links.send(vote(2))
        await trio.testing.wait_all_tasks_blocked()
        await links.remotes[0].answer_next(response_to_wire(ANSWER))
        await trio.testing.wait_all_tasks_blocked()
        assert links.events == [ResponseReceived(Correlation(2), ANSWER)]
        nursery.cancel_scope.cancel()


async def test_an_idle_link_is_dropped_and_recreated_on_demand(autojump_clock: Clock) -> None:
    async with connected() as (links, remote):
        await remote.stream.aclose()
        await trio.sleep(61)
        assert links._pool._links == {}

        links.send(vote(2))
        await trio.testing.wait_all_tasks_blocked()
        assert await links.remotes[1].answer_next(response_to_wire(ANSWER)) == 2


async def test_cancelling_the_links_closes_their_connections() -> None:
    async with connected() as (_, remote):
        pass

    assert await remote.is_closed()


async def test_sending_before_run_raises() -> None:
    with pytest.raises(RuntimeError, match="before run"):
        MemoryLinks().send(vote(1))


# --- through the kernel ---------------------------------------------------------------------------------


async def outcome_of_dialling(port: int) -> Event:
    """What becomes of a request to that port of this machine."""
    send, receive = trio.open_memory_channel[Event](10)
    links = PeerLinks(node_id=NodeId(1), cluster_id="ours", listener="CONTROLLER", request_timeout_ms=20_000)
    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            await nursery.start(links.run, send.send_nowait)
            links.send(vote(1, Peer(NodeId(2), Endpoint("CONTROLLER", "127.0.0.1", port))))
            event = await receive.receive()
            nursery.cancel_scope.cancel()
    return event


async def test_a_request_to_a_closed_port_fails_as_refused() -> None:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))  # and does not listen
        assert await outcome_of_dialling(bound.getsockname()[1]) == RequestFailed(
            Correlation(1), PeerFailure.REFUSED
        )


async def test_a_request_to_a_dying_process_fails_as_reset() -> None:
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")

    async def take_and_drop() -> None:
        stream = await listener.accept()
        await stream.receive_some(1)
        await stream.aclose()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(take_and_drop)
        event = await outcome_of_dialling(listener.socket.getsockname()[1])
    await listener.aclose()

    assert event == RequestFailed(Correlation(1), PeerFailure.RESET)


# ---- who answers


def says(node: int, disk: int | None = None, **more: Any) -> ApiVersionsResponse:
    """A node that says who it is."""
    directory = KEYS[disk or node].directory_id
    return attrs.evolve(OFFERS, replica_id=node, replica_directory_id=directory, **more)


async def sent_to(links: MemoryLinks, *, must_identify: bool = False) -> list[Event]:
    links.send(vote(1, attrs.evolve(PEER, replica=KEYS[2], must_identify=must_identify)))
    await trio.testing.wait_all_tasks_blocked()
    return links.events


@pytest.mark.parametrize(
    ("offers", "must_identify", "spoken_to"),
    [
        (says(2), True, True),
        (says(3), False, False),
        (says(2, disk=3), False, False),
        (OFFERS, False, True),
        (OFFERS, True, False),
        (says(2, disk=3, quorum_name="ours/recovered"), False, True),
    ],
    ids=["itself", "another node", "another disk", "silent", "silent at a guessed place", "of another log"],
)
async def test_a_request_is_sent_only_to_the_expected_replica(
    offers: ApiVersionsResponse, must_identify: bool, spoken_to: bool
) -> None:
    async with linked() as links:
        links.offers = offers
        events = await sent_to(links, must_identify=must_identify)
        assert events == ([] if spoken_to else [RequestFailed(Correlation(1), PeerFailure.WRONG_REPLICA)])
        if spoken_to:
            await links.remotes[-1].answer_next(response_to_wire(ANSWER))


@pytest.mark.parametrize(("offers", "spoken_to"), [(says(3), True), (says(4), False), (OFFERS, True)])
async def test_a_request_for_any_voter_is_sent_only_to_a_voter(
    offers: ApiVersionsResponse, spoken_to: bool
) -> None:
    async with linked() as links:
        links.offers = offers
        links.send(vote(1, attrs.evolve(PEER, replica=None, voters=CoreRig().core.voters)))
        await trio.testing.wait_all_tasks_blocked()
        assert links.events == (
            [] if spoken_to else [RequestFailed(Correlation(1), PeerFailure.WRONG_REPLICA)]
        )
        if spoken_to:
            await links.remotes[-1].answer_next(response_to_wire(ANSWER))


# --- Kafka's controllers --------------------------------------------------------------------------------

KAFKAS_OFFERS: Final = attrs.evolve(OFFERS, quorum_name="")


async def test_a_broker_is_told_that_it_cannot_follow_kafkas_controller() -> None:
    async with linked() as links:
        links.offers = KAFKAS_OFFERS
        links.send(vote(1))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(1, why=PeerFailure.TIMED_OUT)
        assert "only Quorate controllers can follow" in links.last_outcomes()[Address("peer.example", 9093)]


@pytest.mark.parametrize(
    ("is_guess", "events"), [(False, []), (True, failed(1, why=PeerFailure.WRONG_REPLICA))]
)
async def test_kafkas_controller_is_not_taken_for_a_voter_at_a_guessed_address(is_guess, events) -> None:
    async with linked(kafka=KafkaDialect(lambda: True)) as links:
        links.offers = KAFKAS_OFFERS
        links.send(vote(1, attrs.evolve(PEER, replica=KEYS[2], is_guess=is_guess)))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == events


@pytest.mark.parametrize(
    ("error", "events"),
    [
        (
            ErrorCode.invalid_request,
            [ResponseReceived(Correlation(1), VersionsResponse(kraft_versions=(0, 1)))],
        ),
        (ErrorCode.inconsistent_cluster_id, failed(1, why=PeerFailure.WRONG_REPLICA)),
        (ErrorCode.cluster_authorization_failed, failed(1, why=PeerFailure.WRONG_REPLICA)),
    ],
)
async def test_a_versions_request_succeeds_only_if_kafka_accepts_the_cluster_id(error, events) -> None:
    async with linked(kafka=KafkaDialect(lambda: True)) as links:
        links.offers = KAFKAS_OFFERS
        links.send(vote(1, attrs.evolve(PEER, replica=KEYS[2]), VersionsRequest()))
        await trio.testing.wait_all_tasks_blocked()
        assert links.events == []

        (remote,) = links.remotes
        request = await remote.request()
        await remote._answer(request, WireVoteResponse(error_code=error))
        await trio.testing.wait_all_tasks_blocked()

        assert (request.body.cluster_id, request.body.topics) == ("ours", ())
        assert links.events == events


async def test_a_versions_request_to_a_kafka_broker_fails() -> None:
    async with linked(kafka=KafkaDialect(lambda: True)) as links:
        links.offers = attrs.evolve(KAFKAS_OFFERS, api_keys=offered({API_VERSIONS, MetadataRequest.api_key}))
        links.send(vote(1, attrs.evolve(PEER, replica=KEYS[2]), VersionsRequest()))
        await trio.testing.wait_all_tasks_blocked()

        assert links.events == failed(1, why=PeerFailure.UNSUPPORTED)
