"""A request that fails never gets a response that looks like an empty list."""

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol import cluster, log_dirs, topics
from quorate.metadata.protocol.table import APIS, has_error
from quorate.network.call import ForwardingBroker, envelope_of, open_envelope
from tests.controller.server_rig import Sent

LISTINGS = [
    cluster.MetadataRequest(topics=None),
    topics.DescribeTopicPartitionsRequest(topics=()),
    topics.ElectLeadersRequest(topic_partitions=None),
    topics.ListPartitionReassignmentsRequest(topics=None),
    log_dirs.DescribeLogDirsRequest(topics=None),
]


@pytest.mark.parametrize("listing", LISTINGS, ids=lambda one: type(one).__name__)
def test_a_rejected_listing_shows_its_error_or_gets_no_response(listing):
    api = APIS[listing.api_key]
    for version in range(max(api.first, 1 if api.name == "Metadata" else 0), api.last + 1):
        sent = Sent(listing, version)
        sent.call.reject_as_retriable("busy")

        assert sent.is_abandoned or has_error(sent.response, ErrorCode.request_timed_out), version


@pytest.mark.parametrize("code", [ErrorCode.not_controller, ErrorCode.request_timed_out])
def test_the_envelope_carries_the_error_that_a_forwarded_listing_cannot(code):
    listing = Sent(topics.DescribeTopicPartitionsRequest(topics=())).call
    broker = ForwardingBroker(broker_id=NodeId(1), listener_name="PLAINTEXT", configs={})
    outer = Sent(envelope_of(listing, broker))

    open_envelope(outer.call, {listing.api_key}, lambda: 0).reject(code)

    assert outer.response.error_code is code
