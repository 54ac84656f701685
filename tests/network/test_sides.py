"""Which credentials an address gets, and which option an error names."""

import pytest

from quorate.metadata.protocol.cluster import (
    ApiVersion,
    ApiVersionsResponse,
    DescribeClusterBroker,
    DescribeClusterResponse,
    MetadataResponse,
    MetadataResponseBroker,
)
from quorate.metadata.protocol.raft import DescribeQuorumNode, DescribeQuorumResponse, Listener, VoteRequest
from quorate.network.addresses import Address
from quorate.network.sides import Side, Sides

_BROKER = ApiVersionsResponse()
_CONTROLLER = ApiVersionsResponse(
    api_keys=(ApiVersion(api_key=VoteRequest.api_key, min_version=0, max_version=2),)
)
_START, _ONE, _TWO = (Address("node", port) for port in range(3))
_BOTH = {Side.BROKERS: "b", Side.CONTROLLERS: "c"}
_METADATA = MetadataResponse(
    controller_id=1,
    brokers=tuple(MetadataResponseBroker(node_id=id, host="node", port=id) for id in range(3)),
)
_QUORUM = DescribeQuorumResponse(
    nodes=(
        DescribeQuorumNode(
            node_id=1, listeners=tuple(Listener(name="C", host="node", port=port) for port in range(3))
        ),
    )
)


def described(endpoint_type=1, kind=""):
    nodes = tuple(DescribeClusterBroker(broker_id=id, host="node", port=id, kind=kind) for id in range(3))
    return DescribeClusterResponse(controller_id=1, endpoint_type=endpoint_type, brokers=nodes)


@pytest.mark.parametrize(
    ("peer", "responses", "expected"),
    [
        (_BROKER, [], "---"),
        (_BROKER, [_METADATA], "-bb"),
        (_BROKER, [described()], "-bb"),
        (_BROKER, [_QUORUM], "-cc"),
        (_BROKER, [_QUORUM, _METADATA], "-cc"),
        (_BROKER, [_METADATA, _QUORUM], "-cc"),
        (_CONTROLLER, [_METADATA], "-cb"),  # the leader is listed as a broker
        (_CONTROLLER, [described()], "-cb"),
        (_CONTROLLER, [described(kind="kafka")], "-bb"),  # a broker has the leader's id
        (_CONTROLLER, [described(endpoint_type=2)], "-cc"),
    ],
)
def test_a_listed_node_gets_its_sides_credentials_unless_it_is_a_bootstrap_server(peer, responses, expected):
    sides = Sides([_START], "-", _BOTH)
    for response in responses:
        sides.learn(_START, peer, response)
    assert "".join(map(sides.security_at, (_START, _ONE, _TWO))) == expected


def test_a_side_without_settings_gets_the_default_and_never_the_other_sides():
    sides = Sides([_START], "-", {Side.BROKERS: "b"})
    sides.learn(_START, _CONTROLLER, _METADATA)
    assert (sides.security_at(_ONE), sides.security_at(_TWO)) == ("-", "b")


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        ({}, [None, None, "--broker-command-config"]),
        ({Side.BROKERS: "b"}, ["--command-config", None, "--broker-command-config"]),
        (_BOTH, ["--command-config", "--controller-command-config", "--broker-command-config"]),
    ],
)
def test_the_advice_names_an_option_only_if_the_sides_may_be_the_cause(own, expected):
    sides = Sides([_START], "-", own)
    sides.learn(_START, _CONTROLLER, _METADATA)
    advice = map(sides.advice_at, (_START, _ONE, _TWO))
    assert [text and text.split()[-1] for text in advice] == expected


def test_the_oldest_address_is_forgotten_at_the_limit(monkeypatch):
    monkeypatch.setattr("quorate.network.sides.MAX_ADDRESSES", 1)
    sides = Sides([_START], "-", _BOTH)
    sides.note(Side.BROKERS, [_ONE, _TWO])
    assert (sides.security_at(_ONE), sides.security_at(_TWO)) == ("-", "b")
