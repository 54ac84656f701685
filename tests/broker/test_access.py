"""Authorization at a broker, for each API: it checks the reads that it serves, and forwards writes unchecked."""

from typing import Any

import attrs
import pytest
import trio
from structlog.testing import capture_logs

from quorate.metadata.acls.permissions import Operation
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import cluster
from quorate.metadata.protocol.table import APIS, Access, has_error
from quorate.metadata.protocol.tokens import DescribeDelegationTokenRequest
from quorate.server.queries.read_scheduler import SLOW_READ_COST, ReadScheduler
from tests.broker.authorizing_broker import CLUSTER, AuthorizingBroker, with_rights
from tests.controller.server_rig import Sent
from tests.network.security.cases import BROKER_READS, READS, SECRET, WRITES, Case
from tests.network.security.rights import ALICE, Right, on_cluster, on_topic
from tests.server.access import authorizers
from tests.server.queries.small_clusters import Cluster, Partition

ANONYMOUS = "User:ANONYMOUS"
ALL_READS = (*READS, *BROKER_READS)
SECRET_ID = CLUSTER.topic_id(SECRET)


def test_the_cases_cover_every_api_that_the_broker_authorizes_by_resource() -> None:
    own = {key for key in AuthorizingBroker().server.serves if not APIS[key].forwardable}
    per_resource = {key for key in own if APIS[key].access is Access.PER_RESOURCE}

    assert per_resource - {
        cluster.DescribeClusterRequest.api_key,
        DescribeDelegationTokenRequest.api_key,
    } == {case.request(SECRET_ID).api_key for case in ALL_READS}


@pytest.mark.parametrize("principal", [ANONYMOUS, ALICE])
@pytest.mark.parametrize("case", ALL_READS, ids=str)
def test_an_unauthorized_read_discloses_nothing(case: Case, principal: str) -> None:
    broker = AuthorizingBroker(on_topic(Operation.READ, "another"), on_cluster(Operation.CLUSTER_ACTION))
    with capture_logs() as lines:
        sent = broker.ask(case.request(SECRET_ID), principal)

    asked = sent.call.frame
    assert SECRET_ID.bytes in asked or SECRET_ID.bytes not in sent.frames[0]
    assert SECRET.encode() in asked or SECRET.encode() not in sent.frames[0]
    assert broker.forwarded == []
    if case.code is None:
        assert (sent.response.topics, lines) == ((), [])
    else:
        assert has_error(sent.response, case.code)
        assert {line["event"] for line in lines} == {"denied"}


@pytest.mark.parametrize("case", ALL_READS, ids=str)
def test_a_read_with_the_required_permission_succeeds(case: Case) -> None:
    sent = AuthorizingBroker(*case.rights).ask(case.request(SECRET_ID))

    assert case.code is None or not has_error(sent.response, case.code)
    assert case.code is not None or SECRET.encode() in sent.frames[0]


@pytest.mark.parametrize("case", WRITES, ids=str)
def test_writes_are_forwarded_unchanged_without_authorization(case: Case) -> None:
    broker = AuthorizingBroker()
    sent = broker.ask(case.request(SECRET_ID), ANONYMOUS)

    assert broker.forwarded == [sent.call]
    assert sent.call.principal == ANONYMOUS


def test_describe_cluster_needs_no_permission_but_its_authorized_operations_do() -> None:
    request = cluster.DescribeClusterRequest(include_cluster_authorized_operations=True)
    broker = AuthorizingBroker(on_cluster(Operation.ALTER_CONFIGS), on_cluster(Operation.DESCRIBE))

    mine, nobodys = broker.ask(request).response, broker.ask(request, ANONYMOUS).response
    assert [node.broker_id for node in nobodys.brokers] == [1]
    assert nobodys.cluster_authorized_operations == 0
    assert mine.cluster_authorized_operations == sum(
        1 << one for one in (Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS)
    )


# ---- topics on demand ------------------------------------------------------------------------------------

ON_DEMAND = cluster.MetadataRequest(topics=(cluster.MetadataRequestTopic(name="new"),))


@pytest.mark.parametrize("create", [on_topic(Operation.CREATE, "new"), on_cluster(Operation.CREATE)])
def test_a_topic_is_auto_created_for_a_client_that_may_describe_and_create_it(create: Right) -> None:
    broker = AuthorizingBroker(on_topic(Operation.DESCRIBE, "new"), create)
    (topic,) = broker.ask(ON_DEMAND).response.topics

    assert topic.error_code is ErrorCode.unknown_topic_or_partition
    (call,) = broker.forwarded
    assert (call.principal, call.request.topics[0].name) == (ALICE, "new")


@pytest.mark.parametrize(
    "rights", [(), (on_topic(Operation.DESCRIBE, "new"),), (on_cluster(Operation.CREATE),)]
)
def test_a_topic_is_not_auto_created_for_an_unauthorized_client(rights: tuple[Right, ...]) -> None:
    broker = AuthorizingBroker(*rights)
    (topic,) = broker.ask(ON_DEMAND).response.topics

    assert (topic.error_code, topic.name) == (ErrorCode.topic_authorization_failed, "new")
    assert broker.forwarded == []


def test_metadata_without_auto_creation_needs_no_create_permission() -> None:
    request = attrs.evolve(ON_DEMAND, allow_auto_topic_creation=False)
    (topic,) = AuthorizingBroker(on_topic(Operation.DESCRIBE, "new")).ask(request).response.topics

    assert topic.error_code is ErrorCode.unknown_topic_or_partition


# ---- startup and cache -----------------------------------------------------------------------------------


def test_only_super_users_are_authorized_before_the_first_image() -> None:
    broker = AuthorizingBroker(on_cluster(Operation.DESCRIBE), published=False)
    asked = [api for key, api in APIS.items() if key in broker.server.serves and api.name == "DescribeAcls"]
    request = asked[0].request(resource_type_filter=1, pattern_type_filter=1, operation=1, permission_type=1)

    assert broker.ask(request).response.error_code is ErrorCode.request_timed_out
    assert broker.ask(request, "User:node").response.error_code is ErrorCode.none


def test_a_cached_response_is_never_sent_to_another_principal() -> None:
    """A cached response is sent again only to the same principal, and under the same ACLs."""
    many = tuple(Partition(replicas=(1,), isr=(1,), leader=1) for _ in range(SLOW_READ_COST + 1))
    image = Cluster(brokers=CLUSTER.brokers, topics={SECRET: many}).image()
    asked: list[Any] = []

    class AlwaysSlowScheduler(ReadScheduler):
        def submit_slow(self, call: Any, work: Any, sources: Any = None) -> None:
            asked.append(sources)

    broker = AuthorizingBroker()
    broker.image = image
    broker.server._reads._scheduler = AlwaysSlowScheduler()
    for principal in (ALICE, ANONYMOUS):
        broker.ask(cluster.MetadataRequest(topics=None), principal)
    broker.image = with_rights(image, [on_topic(Operation.DESCRIBE, SECRET)])
    broker.ask(cluster.MetadataRequest(topics=None), ALICE)

    alice, anonymous, later = asked
    assert alice.client_key != anonymous.client_key
    assert alice.client_key == later.client_key
    assert alice.parts[2] is not later.parts[2]


async def test_a_large_read_that_a_python_authorizer_decided_is_not_cached(
    monkeypatch: pytest.MonkeyPatch, mock_clock: object
) -> None:
    submitted, sources = trio.open_memory_channel[Any](1)
    monkeypatch.setattr(ReadScheduler, "submit_slow", lambda *arguments: submitted.send_nowait(arguments[-1]))
    broker = AuthorizingBroker(authorizer_class=f"{authorizers.__name__}:NoSecrets")
    request = cluster.MetadataRequest(topics=(cluster.MetadataRequestTopic(name=SECRET),) * 2_001)

    for principal, is_cached in ((ALICE, False), ("User:node", True)):
        broker.ask(request, principal)
        assert (await sources.receive() is not None) == is_cached


@pytest.mark.parametrize("is_created", [True, False], ids=["created", "deleted"])
async def test_a_topic_that_changes_while_a_python_authorizer_decides_is_not_denied(
    monkeypatch: pytest.MonkeyPatch, mock_clock: object, is_created: bool
) -> None:
    broker = AuthorizingBroker(
        authorizer_class=f"{authorizers.__name__}:NoSecrets", auto_create_topics_enable=True
    )
    (topic,) = broker.image.topics
    wanted, later = cluster.MetadataRequestTopic(name=SECRET), attrs.evolve(CLUSTER, topics={}).image()
    if is_created:
        wanted = cluster.MetadataRequestTopic(name=None, topic_id=topic.id)
        broker.image, later = later, broker.image

    def allow_all(_self: object, _context: object, actions: Any) -> list[bool]:
        broker.image = later
        return [True] * len(actions)

    delivered, responses = trio.open_memory_channel[Any](1)
    monkeypatch.setattr(authorizers.NoSecrets, "authorize", allow_all)
    monkeypatch.setattr(Sent, "deliver", lambda _self, _call, response, _: delivered.send_nowait(response))
    # The second topic makes sure that the authorizer is asked.
    both = (wanted, cluster.MetadataRequestTopic(name=SECRET + "?")) if is_created else (wanted,)

    broker.ask(cluster.MetadataRequest(topics=both))

    expected = ErrorCode.unknown_topic_id if is_created else ErrorCode.none
    assert (await responses.receive()).topics[0].error_code is expected
