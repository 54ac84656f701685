"""Each check of a handler gets the verdict that the authorizer would give if the handler could ask it."""

from unittest import mock

import pytest

from quorate.admin.client.configs import node_configs_request
from quorate.controller.handlers.table import HANDLERS
from quorate.controller.loggers import alter_log_levels, is_log_level_request
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.protocol import cluster, configs, coordinators, tokens, topics
from quorate.metadata.protocol.table import APIS, Access
from quorate.metadata.records import DelegationTokenRecord
from quorate.server.access import actions
from quorate.server.access.actions import COLLECTORS_BY_REQUEST, DecisionCollector
from quorate.server.access.request_authorizer import RequestAuthorizer
from quorate.server.log_levels import LOG_LEVELS
from tests.broker import authorizing_broker
from tests.controller.cluster_state import ClusterState
from tests.controller.server_rig import decided
from tests.network.security.cases import BROKER_READS, READS, SECRET, WRITES

RULES = {
    "all": lambda *_: True,
    "nothing": lambda *_: False,
    "not the cluster": lambda operation, resource, _: (
        resource is not Resource.CLUSTER and operation is not Operation.WRITE
    ),
    "not tokens": lambda _, resource, __: resource is not Resource.DELEGATION_TOKEN,
}
STATE = ClusterState()
STATE.add_broker(1)
for _name in ("a", "b", SECRET):
    STATE.add_topic(_name, (1,))
STATE.replay(
    [
        DelegationTokenRecord(
            owner="User:bob",
            requester="User:bob",
            renewers=(),
            issue_timestamp=1,
            max_timestamp=3,
            expiration_timestamp=2,
            token_id="1",
        )
    ]
)
_LOGGER = configs.IncrementalAlterConfigsResource(resource_type=8, resource_name="1")
REQUESTS = [
    *((case.request(STATE.topic(SECRET).id), None) for case in (*READS, *BROKER_READS, *WRITES)),
    (cluster.MetadataRequest(topics=None), 0),
    (cluster.MetadataRequest(topics=(cluster.MetadataRequestTopic(name="new"),)), None),
    (
        cluster.MetadataRequest(
            topics=None, include_topic_authorized_operations=True, include_cluster_authorized_operations=True
        ),
        8,
    ),
    (cluster.DescribeClusterRequest(include_cluster_authorized_operations=True), None),
    (
        topics.DescribeTopicPartitionsRequest(
            response_partition_limit=1, cursor=topics.Cursor(topic_name="a", partition_index=1)
        ),
        None,
    ),
    (coordinators.FindCoordinatorRequest(key="g"), 3),
    (coordinators.FindCoordinatorRequest(key_type=coordinators.SHARE, coordinator_keys=("g",)), None),
    (configs.IncrementalAlterConfigsRequest(resources=(_LOGGER,)), None),
    (node_configs_request(1), None),
    (
        tokens.CreateDelegationTokenRequest(
            owner_principal_type="User", owner_principal_name="bob", max_lifetime_ms=-1
        ),
        None,
    ),
    (tokens.DescribeDelegationTokenRequest(owners=None), None),
]


def verdicts_for(request, rule, image=STATE.image):
    inquiry = DecisionCollector(lambda batch: [rule(*one) for one in batch], image)
    COLLECTORS_BY_REQUEST[type(request)](inquiry, request)
    return inquiry.verdicts


def test_every_api_that_is_authorized_by_resource_has_an_inquiry_and_a_request_here():
    by_resource = {
        key for key, api in APIS.items() if Access.PER_RESOURCE in (api.access, api.access_at_controllers)
    }
    by_resource &= authorizing_broker.AuthorizingBroker().server.serves | {kind.api_key for kind in HANDLERS}

    assert (
        {kind.api_key for kind in COLLECTORS_BY_REQUEST}
        == by_resource
        == {request.api_key for request, _ in REQUESTS}
    )


@pytest.mark.parametrize("rule", RULES.values(), ids=RULES)
def test_handlers_check_only_what_the_authorizer_was_asked(rule):
    for request, version in REQUESTS:
        verdicts = verdicts_for(request, rule)
        permits = mock.Mock(side_effect=lambda *action, **_: rule(*action))
        if is_log_level_request(request):
            alter_log_levels(LOG_LEVELS, 1, request, permits)
        elif type(request) in HANDLERS:
            decided(STATE.context(permits=permits, principal="User:alice"), request)
        else:
            broker = authorizing_broker.AuthorizingBroker(delegation_token_secret_key="secret")
            broker.image = STATE.image
            with (
                mock.patch.object(RequestAuthorizer, "permits", return_value=permits),
                mock.patch("quorate.broker.server.AutoTopicCreator.create"),
            ):
                broker.ask(request, version=version)

        checked = [one.args for one in permits.call_args_list]
        assert checked, request
        assert [one for one in checked if verdicts.allows(*one) != rule(*one)] == [], request


def test_write_on_one_topic_allows_a_producer_id():
    verdicts = verdicts_for(
        coordinators.InitProducerIdRequest(), lambda *one: one == (Operation.WRITE, Resource.TOPIC, "b")
    )

    assert verdicts.allows(Operation.IDEMPOTENT_WRITE, Resource.CLUSTER, CLUSTER_NAME)


def test_write_on_all_topics_allows_a_producer_id_before_the_first_topic_exists():
    verdicts = verdicts_for(
        coordinators.InitProducerIdRequest(), lambda *one: one[0] is Operation.WRITE, ClusterState().image
    )

    assert verdicts.allows(Operation.IDEMPOTENT_WRITE, Resource.CLUSTER, CLUSTER_NAME)


def test_the_search_for_a_writable_topic_ends_at_the_first_one(monkeypatch):
    monkeypatch.setattr(actions, "MAX_ACTIONS", 1)
    names = {topic.name for topic in STATE.image.topics}
    rule = mock.Mock(side_effect=lambda *one: one[2] in names)

    verdicts_for(coordinators.InitProducerIdRequest(), rule)

    assert sum(one.args[2] in names for one in rule.call_args_list) == 1
