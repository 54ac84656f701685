"""The controller's server: where each kind of request goes, and which ones it rejects itself.

Calls have real frames. The node and the state machine behind the server only record what reaches them.
"""

from typing import Any

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.controller.handlers.table import HANDLERS
from quorate.controller.server import ControllerServer
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset
from quorate.metadata.protocol import brokers, cluster, configs, raft, topics
from quorate.metadata.protocol.envelope import EnvelopeRequest
from quorate.metadata.protocol.table import APIS, Access, decode_response, encode_response
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.network.call import Call, envelope_of
from quorate.raft.core import messages
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.core.roles import Follower
from quorate.raft.messages_codec import request_to_wire, response_from_wire, response_to_wire
from quorate.server.kafka_controllers.dialect import KafkaDialect
from tests.controller.cluster_state import ClusterState
from tests.controller.server_rig import CLUSTER, NOW_MS, FakeBackend, Sent, leads, serving
from tests.metadata.protocol.messages import values
from tests.paper.rig import KEYS
from tests.rigs.sizes import size

ENVELOPE = EnvelopeRequest.api_key
LEADER = LeaderAndEpoch(Epoch(4), NodeId(2), Endpoint("CONTROLLER", "host-2", 9002))
CREATE = topics.CreateTopicsRequest(
    topics=(topics.CreatableTopic(name="a", num_partitions=1, replication_factor=1),), timeout_ms=7_000
)
HEARTBEAT = brokers.BrokerHeartbeatRequest(broker_id=1, broker_epoch=5, current_metadata_offset=9)
REGISTER_CONTROLLER = brokers.ControllerRegistrationRequest(
    controller_id=3, incarnation_id=KEYS[1].directory_id
)


METADATA = cluster.MetadataRequest(topics=())
DESCRIBE_CONFIGS = configs.DescribeConfigsRequest(
    resources=(configs.DescribeConfigsResource(resource_type=2, resource_name="orders"),)
)


@pytest.fixture
def backend() -> FakeBackend:
    return FakeBackend()


def handled(backend: FakeBackend, call: Call) -> None:
    """For Hypothesis, which wants everything again for each example."""
    serving(backend).handle(call)


@pytest.fixture
def server(backend: FakeBackend) -> ControllerServer:
    return serving(backend)


def fetch(replica: int = 2) -> raft.FetchRequest:
    asked = messages.FetchRequest(
        replica=KEYS[replica],
        epoch=Epoch(4),
        offset=Offset(10),
        last_fetched_epoch=Epoch(3),
        max_wait_ms=500,
        max_bytes=1_000,
    )
    wanted = request_to_wire(asked, CLUSTER)
    assert isinstance(wanted, raft.FetchRequest)
    return wanted


def fetched(end: int = 12) -> messages.FetchResponse:
    batch = RecordBatch.seal(
        [NoOpRecord()] * (end - 10), base_offset=Offset(10), epoch=Epoch(4), append_time_ms=0
    )
    return messages.FetchResponse(leader=LEADER, high_watermark=Offset(10), batches=(batch,))


# ---- where it goes ---------------------------------------------------------------------------------------


def test_raft_requests_go_to_the_node(server: ControllerServer, backend: FakeBackend) -> None:
    vote = messages.VoteRequest(
        epoch=Epoch(4), candidate=KEYS[2], voter=KEYS[1], last=backend.core.log.end, pre_vote=True
    )
    sent = Sent(request_to_wire(vote, CLUSTER))
    server.handle(sent.call)

    ((received, cluster_id, reply),) = backend.received
    assert (received, cluster_id) == (vote, CLUSTER)
    assert sent.frames == []
    reply(messages.VoteResponse(leader=LEADER, granted=True))
    assert response_from_wire(sent.response, "CONTROLLER") == messages.VoteResponse(
        leader=LEADER, granted=True
    )


def test_equal_fetch_responses_have_own_tags_only_for_quorate(server, backend):
    response = attrs.evolve(fetched(), history_id=77)
    found = []
    for own_tags in (True, False, True, False):
        sent = Sent(fetch())
        sent.call.own_tags = own_tags
        server.handle(sent.call)
        backend.received[-1][2](response)
        found.append(sent.response.history_id)

    assert found == [77, -1, 77, -1]


def test_a_raft_request_of_another_cluster_is_rejected(
    server: ControllerServer, backend: FakeBackend
) -> None:
    sent = Sent(fetch())
    server.handle(sent.call)
    backend.received[0][2](None)

    assert sent.response.error_code is ErrorCode.inconsistent_cluster_id


def test_a_fetch_of_another_topic_never_reaches_the_node(
    server: ControllerServer, backend: FakeBackend
) -> None:
    other = attrs.evolve(fetch(), topics=(attrs.evolve(fetch().topics[0], topic_id=KEYS[3].directory_id),))
    sent = Sent(other)
    server.handle(sent.call)

    assert backend.received == []
    assert sent.response.error_code is ErrorCode.unknown_topic_id


def test_writes_go_to_the_active_controller_with_their_context(
    server: ControllerServer, backend: FakeBackend
) -> None:
    sent = Sent(CREATE, 5)
    server.handle(sent.call)

    (pending,) = backend.submitted
    assert (pending.request, pending.token, pending.api_version) == (CREATE, sent.call, 5)
    assert (pending.principal, pending.client_id, pending.client_host) == (
        "User:alice",
        "client-1",
        "10.0.0.7",
    )
    assert pending.deadline_ms == NOW_MS + 7_000
    assert pending.direct
    assert sent.frames == []


@pytest.mark.parametrize(
    ("request_", "waits_ms"),
    [
        (HEARTBEAT, 1_000),
        (attrs.evolve(CREATE, timeout_ms=-1), 30_000),
        (attrs.evolve(CREATE, timeout_ms=0), 30_000),
        (topics.CreatePartitionsRequest(timeout_ms=0), 30_000),
        (topics.DeleteTopicsRequest(timeout_ms=0), 30_000),
        (topics.ElectLeadersRequest(timeout_ms=0), 30_000),
        (configs.IncrementalAlterConfigsRequest(), 30_000),
    ],
    ids=["heartbeat", "negative", "create", "grow", "delete", "elect", "says nothing"],
)
def test_a_writes_deadline_follows_its_timeout(
    server: ControllerServer, backend: FakeBackend, request_: Any, waits_ms: int
) -> None:
    server.handle(Sent(request_).call)

    assert backend.submitted[0].deadline_ms == NOW_MS + waits_ms


@pytest.mark.parametrize(
    "request_",
    [
        cluster.MetadataRequest(topics=()),
        cluster.DescribeClusterRequest(endpoint_type=2),
        configs.DescribeConfigsRequest(),
    ],
    ids=lambda one: type(one).__name__,
)
def test_reads_are_served_at_once_from_the_image(
    server: ControllerServer, backend: FakeBackend, request_: Any
) -> None:
    sent = Sent(request_)
    server.handle(sent.call)

    assert isinstance(sent.response, APIS[request_.api_key].response)
    assert (backend.received, backend.submitted) == ([], [])


@pytest.mark.parametrize("request_", [METADATA, DESCRIBE_CONFIGS])
def test_a_leader_confirms_its_leadership_before_it_serves_a_read(
    server: ControllerServer, backend: FakeBackend, request_: Any
) -> None:
    leads(backend)
    sent = Sent(request_)
    server.handle(sent.call)
    assert sent.frames == []
    (tell,) = backend.reads
    tell(True)
    assert len(sent.frames) == 1


def test_a_deposed_leader_does_not_respond_as_the_active_controller(
    server: ControllerServer, backend: FakeBackend
) -> None:
    leads(backend)
    topics_, configs_ = Sent(METADATA), Sent(DESCRIBE_CONFIGS)
    server.handle(topics_.call)
    server.handle(configs_.call)
    backend.leader = LeaderAndEpoch(Epoch(backend.leader.epoch + 1))
    for tell in backend.reads:
        tell(False)
    assert topics_.response.controller_id == -1
    assert [one.error_code for one in configs_.response.results] == [ErrorCode.not_controller]


def test_a_leader_deposed_in_the_same_turn_does_not_name_itself(
    server: ControllerServer, backend: FakeBackend
) -> None:
    """The core completes confirmed reads before the end of the turn, when the machine learns of the new epoch."""
    rig = leads(backend)
    sent = Sent(METADATA)
    server.handle(sent.call)
    rig.receive(rig.vote_request(2, epoch=rig.epoch + 1))
    backend.leader = rig.core.leader_and_epoch
    (tell,) = backend.reads
    tell(False)

    assert sent.response.controller_id == -1


def test_a_leader_names_itself_only_once_it_is_active(server: ControllerServer, backend: FakeBackend) -> None:
    """Before that its image may lack what former leaders acknowledged."""
    leads(backend)
    epoch = backend.active_epoch
    answers = []
    for backend.active_epoch in (None, epoch):
        sent = Sent(METADATA)
        server.handle(sent.call)
        backend.reads.pop()(True)
        answers.append(sent.response.controller_id)

    assert answers == [-1, backend.core.id]


SERVED = [APIS[key] for key in sorted(serving(FakeBackend()).serves) if key != ENVELOPE]
FORWARDABLE = [api for api in APIS.values() if api.forwardable]


@pytest.mark.sampled(5)
@pytest.mark.parametrize("api", SERVED, ids=lambda api: api.name)
@settings(max_examples=size(8, full=20))
@given(data=st.data())
def test_any_request_takes_exactly_one_path_and_never_ends_the_node(data: st.DataObject, api: Any) -> None:
    backend = FakeBackend()
    version = data.draw(st.integers(api.first, api.last))
    sent = Sent(data.draw(values(api, version, is_request=True)), version)
    handled(backend, sent.call)

    assert len(backend.received) + len(backend.submitted) + len(sent.frames) == 1
    assert bool(backend.submitted) == (api.request in HANDLERS)


@pytest.mark.parametrize("wrapped", [False, True])
def test_log_levels_are_changed_on_the_node_that_receives_the_request(
    server: ControllerServer, backend: FakeBackend, wrapped: bool
) -> None:
    of_another = configs.IncrementalAlterConfigsResource(resource_type=8, resource_name="77")
    sent = Sent(configs.IncrementalAlterConfigsRequest(resources=(of_another,)))
    server.handle(Sent(envelope_of(sent.call)).call if wrapped else sent.call)

    assert len(backend.submitted) == wrapped
    if not wrapped:
        assert sent.response.responses[0].error_message.startswith("Unexpected node id.")


# ---- envelopes -------------------------------------------------------------------------------------------


def test_a_forwarded_request_keeps_its_clients_identity(
    server: ControllerServer, backend: FakeBackend
) -> None:
    inner = Sent(CREATE, 5, correlation_id=7)
    outer = Sent(envelope_of(inner.call))
    server.handle(outer.call)

    (pending,) = backend.submitted
    assert (pending.request, pending.api_version, pending.client_host) == (CREATE, 5, "10.0.0.7")
    assert not pending.direct
    created = topics.CreateTopicsResponse(
        topics=(topics.CreatableTopicResult(name="a", error_code=ErrorCode.none),)
    )
    pending.token.respond(created)
    assert outer.response.error_code is ErrorCode.none
    assert outer.response.response_data[:4] == (7).to_bytes(4, "big")
    assert decode_response(CREATE.api_key, 5, outer.response.response_data).topics[0].name == "a"
    assert inner.frames == []


@pytest.mark.parametrize("api", FORWARDABLE, ids=lambda api: api.name)
@settings(max_examples=5)
@given(data=st.data())
def test_a_forwarded_request_of_an_unsupported_api_is_rejected(data: st.DataObject, api: Any) -> None:
    """Brokers forward whatever may be forwarded, for they may be newer than this controller: one such request must
    not take down one controller after the other."""
    backend = FakeBackend()
    inner = Sent(data.draw(values(api, api.last, is_request=True)))
    outer = Sent(envelope_of(inner.call))
    handled(backend, outer.call)

    if api.request in HANDLERS:
        assert len(backend.submitted) == 1
    elif api.request in (raft.DescribeQuorumRequest, topics.ListPartitionReassignmentsRequest):
        assert len(outer.frames) == 1
    elif api.request in (raft.AddRaftVoterRequest, raft.RemoveRaftVoterRequest):
        assert len(backend.received) == 1
    else:
        assert outer.response.error_code is ErrorCode.unsupported_version


def test_an_envelope_in_an_envelope_is_rejected(server: ControllerServer, backend: FakeBackend) -> None:
    inner = Sent(envelope_of(Sent(CREATE).call))
    outer = Sent(envelope_of(inner.call))
    server.handle(outer.call)

    assert outer.response.error_code is ErrorCode.invalid_request
    assert backend.submitted == []


# ---- followers at one offset -----------------------------------------------------------------------------


def test_followers_at_the_same_offset_get_the_same_bytes_with_their_own_correlation_ids(
    server: ControllerServer, backend: FakeBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    made: list[Any] = []
    real = Call.respond_with_frame
    monkeypatch.setattr(
        Call,
        "respond_with_frame",
        lambda call, answer, frame: (made.append(call), real(call, answer, frame))[1],
    )
    one, other = Sent(fetch(2), correlation_id=1_000), Sent(fetch(3), correlation_id=-2)
    for sent in (one, other):
        server.handle(sent.call)
    for _, _, reply in backend.received:
        reply(fetched())

    assert made == [one.call], "the second answer is put into bytes anew"
    (first,), (second,) = one.frames, other.frames
    assert (first[4:8], second[4:8]) == ((1_000).to_bytes(4, "big"), (-2).to_bytes(4, "big", signed=True))
    assert (first[:4], first[8:]) == (second[:4], second[8:])
    for sent in (one, other):
        assert response_from_wire(sent.response, "CONTROLLER") == fetched()


@pytest.mark.parametrize("versions", [(18, 13), (13, 18)])
def test_a_fetch_response_in_another_version_is_encoded_again(
    server: ControllerServer, backend: FakeBackend, versions: tuple[int, int]
) -> None:
    sent = [Sent(attrs.evolve(fetch(), topics=_without_new_fields(fetch())), version) for version in versions]
    for one in sent:
        server.handle(one.call)
    for _, _, reply in backend.received:
        reply(fetched())

    wanted = [encode_response(1, version, 42, response_to_wire(fetched())) for version in versions]
    assert wanted[0] != wanted[1]
    assert [one.frames for one in sent] == [[frame] for frame in wanted]


def _without_new_fields(request: raft.FetchRequest) -> tuple[raft.FetchTopic, ...]:
    partition = raft.FetchPartition(partition=0, fetch_offset=10, partition_max_bytes=1_000)
    return (attrs.evolve(request.topics[0], partitions=(partition,)),)


@pytest.mark.parametrize(
    "second",
    [
        fetched(13),
        attrs.evolve(fetched(), high_watermark=Offset(11)),
        attrs.evolve(fetched(), leader=LeaderAndEpoch(Epoch(5))),
        messages.FetchResponse(leader=LEADER, error=ErrorCode.fenced_leader_epoch),
    ],
    ids=["more", "high watermark", "leader", "error"],
)
def test_a_different_fetch_response_is_encoded_again(
    server: ControllerServer, backend: FakeBackend, second: messages.FetchResponse
) -> None:
    sent = [Sent(fetch(2)), Sent(fetch(3))]
    for one in sent:
        server.handle(one.call)
    backend.received[0][2](fetched())
    backend.received[1][2](second)

    assert response_from_wire(sent[0].response, "CONTROLLER") == fetched()
    assert response_from_wire(sent[1].response, "CONTROLLER") == second


# ---- a disk that is almost full --------------------------------------------------------------------------


def test_a_leader_with_a_full_disk_serves_reads_and_raft_requests(
    server: ControllerServer, backend: FakeBackend
) -> None:
    backend.core.disk_low = True
    read = Sent(cluster.MetadataRequest(topics=()))
    server.handle(read.call)
    server.handle(Sent(fetch()).call)

    assert read.response.error_code is ErrorCode.none
    assert len(backend.received) == 1


def test_a_controller_without_metadata_does_not_call_a_topic_unknown(
    server: ControllerServer, backend: FakeBackend
) -> None:
    backend.caught_up_image = None
    sent = Sent(DESCRIBE_CONFIGS)
    server.handle(sent.call)

    assert [one.error_code for one in sent.response.results] == [ErrorCode.request_timed_out]


@pytest.mark.parametrize(
    ("is_quorate", "is_forwarded", "expected"),
    [
        pytest.param(False, False, ErrorCode.request_timed_out, id="another client"),
        pytest.param(True, True, ErrorCode.request_timed_out, id="behind a broker"),
        pytest.param(True, False, ErrorCode.unknown_topic_or_partition, id="a command, which warns"),
    ],
)
def test_a_restarted_controller_shows_its_snapshot_only_to_commands(
    server: ControllerServer, backend: FakeBackend, is_quorate: bool, is_forwarded: bool, expected: ErrorCode
) -> None:
    backend.image = ClusterState().image
    backend.caught_up_image = None
    sent, discovery = Sent(DESCRIBE_CONFIGS), Sent(METADATA)
    for call in (sent.call, discovery.call):
        call.own_tags = is_quorate
        call.forwarded = is_forwarded
        server.handle(call)

    assert [one.error_code for one in sent.response.results] == [expected]
    assert (discovery.response.error_code, discovery.response.controller_id) == (ErrorCode.none, -1)


@pytest.mark.parametrize(("hears_until_ms", "named"), [(NOW_MS + 1, 2), (NOW_MS, -1)])
def test_a_follower_names_its_leader_only_while_it_hears_from_it(
    server: ControllerServer, backend: FakeBackend, hears_until_ms: int, named: int
) -> None:
    backend.core.election = attrs.evolve(backend.core.election, leader_id=KEYS[2].id)
    backend.core.role = Follower(KEYS[2], LEADER.endpoint, fetch_deadline_ms=hears_until_ms)
    backend.leader = backend.core.leader_and_epoch
    sent = Sent(METADATA)
    server.handle(sent.call)

    assert sent.response.controller_id == named


@pytest.mark.parametrize(
    "api",
    [api for api in SERVED if api.access_at_controllers is Access.CLUSTER_ACTION],
    ids=lambda api: api.name,
)
@settings(max_examples=2)
@given(data=st.data())
def test_only_the_active_controller_denies_a_broker_and_raft_keeps_its_codes(
    data: st.DataObject, api: Any
) -> None:
    request = data.draw(values(api, api.last, is_request=True))
    backend = FakeBackend()
    codes = []
    for backend.active_epoch in (Epoch(4), None):
        sent = Sent(request, api.last, principal="User:denied")
        serving(backend).handle(sent.call)
        codes.append(sent.response.error_code)

    if api.request in raft.RAFT_REQUESTS:
        assert codes[0] == codes[1] != ErrorCode.not_controller
    elif api.name == "DescribeBootstrap":  # every controller serves it
        assert codes == [ErrorCode.cluster_authorization_failed] * 2
    else:
        assert codes == [ErrorCode.cluster_authorization_failed, ErrorCode.not_controller]


@pytest.mark.parametrize(
    ("node_id", "cluster_id", "is_accepted"), [(3, CLUSTER, True), (3, "other", False), (4, "other", True)]
)
def test_a_kafka_controller_registers_as_a_voter_only_after_a_fetch_with_this_cluster_id(
    backend: FakeBackend, node_id: int, cluster_id: str, is_accepted: bool
) -> None:
    server = serving(backend)
    fetch = messages.FetchRequest(
        replica=KEYS[node_id], epoch=1, offset=0, last_fetched_epoch=0, max_wait_ms=0, max_bytes=1
    )
    server.handle(Sent(KafkaDialect(lambda: True).fetch_to_wire(fetch, cluster_id)).call)
    registration = Sent(attrs.evolve(REGISTER_CONTROLLER, controller_id=node_id))
    registration.call.own_tags = False

    server.handle(registration.call)

    assert bool(backend.submitted) is is_accepted
    assert is_accepted or registration.response.error_code is ErrorCode.invalid_registration
