"""Authorization at a controller, for each API: without the permission nothing is disclosed or changed."""

import uuid
from collections.abc import Iterable
from typing import Any

import attrs
import pytest
from structlog.testing import capture_logs

from quorate.controller.handlers.result import ControllerResult
from quorate.controller.handlers.table import HANDLERS
from quorate.controller.server import ControllerServer
from quorate.metadata.acls.permissions import Operation, Pattern, Permission
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import cluster, topics
from quorate.metadata.protocol.table import APIS, Access, has_error
from quorate.metadata.protocol.tokens import CreateDelegationTokenRequest, DescribeDelegationTokenRequest
from quorate.network.call import envelope_of
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.kafka_brokers.service import KafkaBrokerService
from tests.controller.cluster_state import ClusterState, config
from tests.controller.server_rig import CLUSTER, FakeBackend, Sent, decided
from tests.controller.stepped_controller import registration
from tests.network.security.cases import READS, SECRET, WRITES, Case
from tests.network.security.rights import ALICE, Right, acl_records, on_cluster, on_topic

NODE = "User:node"
ANONYMOUS = "User:ANONYMOUS"
SOME_ID = uuid.UUID(int=1)


class Controller:
    """A controller with an authorizer, a cluster with one topic, and rights of alice."""

    def __init__(self, *rights: Right) -> None:
        self.state = ClusterState(
            config=config(authorizer_class=STANDARD_AUTHORIZER, super_users=frozenset({NODE}))
        )
        self.state.add_broker(1)
        self.state.add_topic(SECRET, (1,))
        self.grant(rights)

    def grant(self, rights: Iterable[Right]) -> None:
        self.state.replay(acl_records(rights))

    @property
    def secret(self) -> bytes:
        return self.state.topic(SECRET).id.bytes

    def handle(self, sent: Sent, *, loaded: bool = True) -> FakeBackend:
        backend = FakeBackend()
        backend.image = self.state.image
        backend.caught_up_image = self.state.image if loaded else None
        stands: Any = backend
        ControllerServer(
            config=self.state.config,
            machine=stands,
            node=stands,
            scheduler=stands,
            kafka=KafkaBrokerService(stands, stands, CLUSTER),
            cluster_id=CLUSTER,
        ).handle(sent.call)
        return backend

    def ask(self, case: Case, principal: str = ALICE) -> tuple[Any, bytes, ControllerResult[Any] | None]:
        """(response, its frame, the result of a handler)."""
        request = case.request(self.state.topic(SECRET).id)
        sent = Sent(request, principal=principal)
        backend = self.handle(sent)
        if type(request) not in HANDLERS:
            return sent.response, sent.frames[0], None
        (pending,) = backend.submitted
        context = self.state.context(
            principal=principal, permits=pending.permits, api_version=pending.api_version
        )
        result = decided(context, pending.request)
        sent.call.respond(result.response)
        return result.response, sent.frames[0], result


def without_own_words(case: Case, controller: Controller, frame: bytes) -> bytes:
    """The response frame without the names and ids that the request already had."""
    asked = Sent(case.request(controller.state.topic(SECRET).id)).call.frame
    for word in (SECRET.encode(), controller.secret):
        if word in asked:
            frame = frame.replace(word, b"")
    return frame


ALL = [*READS, *WRITES]
TOKENS = {CreateDelegationTokenRequest.api_key, DescribeDelegationTokenRequest.api_key}
"""These APIs check the kind of login before any ACL; the two files test_tokens.py cover them."""


def test_the_cases_cover_every_api_that_the_controller_authorizes_by_resource() -> None:
    backend: Any = FakeBackend()
    served = ControllerServer(
        config=config(),
        machine=backend,
        node=backend,
        scheduler=backend,
        kafka=KafkaBrokerService(backend, backend, CLUSTER),
        cluster_id=CLUSTER,
    ).serves
    per_resource = {key for key in served if APIS[key].access_at_controllers is Access.PER_RESOURCE}

    assert per_resource - TOKENS == {type(case.request(SOME_ID)).api_key for case in ALL}


@pytest.mark.parametrize("principal", [ANONYMOUS, ALICE])
@pytest.mark.parametrize("case", ALL, ids=str)
def test_an_unauthorized_request_discloses_and_changes_nothing(case: Case, principal: str) -> None:
    controller = Controller(on_topic(Operation.READ, "another"), on_cluster(Operation.CLUSTER_ACTION))
    with capture_logs() as lines:
        response, frame, result = controller.ask(case, principal)

    told = without_own_words(case, controller, frame)
    assert SECRET.encode() not in told
    assert controller.secret not in told
    assert result is None or tuple(result.records) == ()
    if case.code is None:
        assert response.topics == ()
        assert lines == []
    else:
        assert has_error(response, case.code)
        assert {line["event"] for line in lines} == {"denied"}
        assert {line["principal"] for line in lines} == {principal}


@pytest.mark.parametrize("case", ALL, ids=str)
def test_a_request_with_the_required_permission_succeeds(case: Case) -> None:
    controller = Controller(*case.rights)
    with capture_logs() as lines:
        response, frame, result = controller.ask(case)

    assert case.code is None or not has_error(response, case.code)
    assert [line for line in lines if line["event"] == "denied"] == []
    if case.changes:
        assert result is not None
        assert result.records
    elif case.code is None:
        assert SECRET.encode() in frame


@pytest.mark.parametrize(
    ("denied", "principal"),
    [([on_topic(Operation.WRITE, "mine")], ALICE), ([on_topic(Operation.ALL, "*")], ALICE), ([], ANONYMOUS)],
)
def test_init_producer_id_is_rejected_if_write_is_denied_or_granted_to_another_principal(
    denied: list[Right], principal: str
) -> None:
    """KIP-679: an ACL that allows it is not enough, it must be one that counts for the asker."""
    controller = Controller(on_topic(Operation.WRITE, "mine"))
    controller.state.replay(acl_records(denied, permission=Permission.DENY))
    case = next(case for case in WRITES if case.name.startswith("InitProducerId"))

    response, _, result = controller.ask(case, principal)

    assert response.error_code is ErrorCode.cluster_authorization_failed
    assert result is not None
    assert tuple(result.records) == ()


@pytest.mark.parametrize(
    ("allowed", "denied", "code"),
    [
        # As Authorizer.authorizeByResourceType has it: more topics begin with "orders" than that one.
        (("orders", Pattern.PREFIXED), ("orders", Pattern.LITERAL), ErrorCode.none),
        (("orders", Pattern.PREFIXED), ("orders-old", Pattern.PREFIXED), ErrorCode.none),
        (("orders", Pattern.PREFIXED), ("ord", Pattern.PREFIXED), ErrorCode.cluster_authorization_failed),
        (("orders", Pattern.PREFIXED), ("*", Pattern.LITERAL), ErrorCode.cluster_authorization_failed),
        (("orders", Pattern.LITERAL), ("ord", Pattern.PREFIXED), ErrorCode.cluster_authorization_failed),
        (("*", Pattern.LITERAL), ("a", Pattern.PREFIXED), ErrorCode.none),
    ],
)
def test_init_producer_id_succeeds_with_write_on_any_topic(
    allowed: tuple[str, Pattern], denied: tuple[str, Pattern], code: ErrorCode
) -> None:
    controller = Controller()
    for (name, pattern), permission in ((allowed, Permission.ALLOW), (denied, Permission.DENY)):
        (record,) = acl_records([on_topic(Operation.WRITE, name)], permission=permission)
        controller.state.replay([attrs.evolve(record, pattern_type=int(pattern))])
    case = next(case for case in WRITES if case.name.startswith("InitProducerId"))

    response, _, _ = controller.ask(case)

    assert response.error_code is code


def test_init_producer_id_succeeds_if_topics_without_acls_are_open() -> None:
    controller = Controller(on_cluster(Operation.ALTER))
    controller.state.config = attrs.evolve(controller.state.config, allow_everyone_if_no_acl_found=True)
    case = next(case for case in WRITES if case.name.startswith("InitProducerId"))

    response, _, _ = controller.ask(case)

    assert response.error_code is ErrorCode.none


def test_an_unauthorized_client_cannot_tell_whether_a_topic_exists() -> None:
    controller = Controller()
    for case in READS:
        request = case.request(controller.state.topic(SECRET).id)
        if "by name" not in case.name:
            continue
        there, _, _ = controller.ask(case)
        absent = Sent(type(request)(topics=(type(request.topics[0])(name="absent"),)))
        controller.handle(absent)
        assert repr(absent.response).replace("absent", SECRET) == repr(there)


def test_topic_lists_and_cursors_name_only_authorized_topics() -> None:
    controller = Controller(on_topic(Operation.READ, "a"), on_topic(Operation.ALTER, "z"))
    controller.state.add_topic("a", (1,))
    controller.state.add_topic("z", (1,))

    for request in (cluster.MetadataRequest(topics=None), topics.DescribeTopicPartitionsRequest()):
        sent = Sent(request)
        controller.handle(sent)
        assert sorted(topic.name for topic in sent.response.topics) == ["a", "z"]
    sent = Sent(topics.DescribeTopicPartitionsRequest(response_partition_limit=1))
    controller.handle(sent)
    assert [topic.name for topic in sent.response.topics] == ["a"]
    assert sent.response.next_cursor.topic_name == "z"


def test_authorized_operations_are_those_of_the_caller() -> None:
    controller = Controller(
        on_topic(Operation.READ, SECRET), on_cluster(Operation.ALTER), on_cluster(Operation.CREATE)
    )
    asked = cluster.MetadataRequest(
        topics=None, include_topic_authorized_operations=True, include_cluster_authorized_operations=True
    )
    sent = Sent(asked, 10)
    controller.handle(sent)

    (topic,) = sent.response.topics
    assert topic.topic_authorized_operations == 1 << Operation.READ | 1 << Operation.DESCRIBE
    mine = 1 << Operation.ALTER | 1 << Operation.CREATE | 1 << Operation.DESCRIBE
    assert sent.response.cluster_authorized_operations == mine

    nobody = Sent(asked, 10, principal=ANONYMOUS)
    controller.handle(nobody)
    assert nobody.response.cluster_authorized_operations == 0


# ---- envelopes -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("case", WRITES, ids=str)
def test_a_forwarded_request_does_not_get_the_brokers_permissions(case: Case) -> None:
    """The sender of the envelope is a super user; the inner request is authorized for its own principal."""
    controller = Controller()
    inner = Sent(case.request(controller.state.topic(SECRET).id), principal=ALICE)
    outer = Sent(envelope_of(inner.call), principal=NODE)
    (pending,) = controller.handle(outer).submitted
    context = controller.state.context(permits=pending.permits, api_version=pending.api_version)
    result = decided(context, pending.request)

    assert tuple(result.records) == ()
    assert case.code is not None
    assert has_error(result.response, case.code)


def test_an_envelope_needs_cluster_action_for_any_inner_principal() -> None:
    inner = Sent(WRITES[0].request(SOME_ID), principal=NODE)
    outer = Sent(envelope_of(inner.call), principal=ALICE)
    backend = Controller(on_cluster(Operation.ALTER)).handle(outer)

    assert outer.response.error_code is ErrorCode.cluster_authorization_failed
    assert backend.submitted == []


@pytest.mark.parametrize(("operation", "submitted"), [(Operation.ALTER, 0), (Operation.CLUSTER_ACTION, 1)])
def test_a_registration_needs_cluster_action_before_it_can_cause_a_probe(
    operation: Operation, submitted: int
) -> None:
    backend = Controller(on_cluster(operation)).handle(Sent(registration(), principal=ALICE))

    assert len(backend.submitted) == submitted


def test_a_host_acl_matches_the_clients_address_and_not_the_brokers() -> None:
    controller = Controller()
    (record,) = acl_records([on_topic(Operation.DELETE, SECRET)])
    controller.state.replay([type(record)(**{**_fields(record), "host": "10.0.0.7"})])
    inner = Sent(WRITES[3].request(controller.state.topic(SECRET).id))
    outer = Sent(envelope_of(inner.call), principal=NODE)
    outer.call.client_host = "10.9.9.9"
    (pending,) = controller.handle(outer).submitted

    assert pending.permits(*on_topic(Operation.DELETE, SECRET))


def _fields(record: Any) -> dict[str, Any]:
    names = ("id", "resource_type", "resource_name", "pattern_type", "principal", "operation")
    return {name: getattr(record, name) for name in (*names, "permission_type")}


def test_only_super_users_are_authorized_before_the_log_is_loaded() -> None:
    controller = Controller(on_topic(Operation.DESCRIBE, SECRET))
    everything = READS[0].request(SOME_ID)
    early, node = Sent(everything), Sent(everything, principal=NODE)
    controller.handle(early, loaded=False)
    controller.handle(node, loaded=False)

    assert early.is_abandoned
    assert [topic.name for topic in node.response.topics] == [SECRET]
