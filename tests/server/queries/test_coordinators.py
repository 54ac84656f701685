"""FindCoordinator at a lightweight broker: it names a broker with data, or returns a retriable error."""

from typing import Any

import pytest

from quorate.metadata.acls.permissions import Operation, Resource, permit_everything
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.coordinators import (
    GROUP,
    SHARE,
    TRANSACTION,
    Coordinator,
    FindCoordinatorRequest,
)
from quorate.server.queries.coordinators import find_coordinator_response, partition_of
from quorate.server.queries.viewpoint import AtBroker
from tests.server.queries.small_clusters import CLUSTER_ID, Broker, Cluster, Partition

LISTENERS = {"PLAINTEXT": 1, "EXTERNAL": 2}
LED = {broker: Partition(replicas=(broker,), isr=(broker,), leader=broker) for broker in (1, 2, 3)}
IMAGE = Cluster(
    brokers={
        1: Broker(listeners=LISTENERS),
        2: Broker(listeners={"PLAINTEXT": 1}),
        3: Broker(listeners=LISTENERS, fenced=True),
        4: Broker(listeners=LISTENERS, lightweight=True),
    },
    topics={"__consumer_offsets": (LED[1], LED[2], LED[3]), "__share_group_state": (LED[1],)},
).image()
A_SHARE = "g:AAAAAAAAAAAAAAAAAAAAAQ:7"


def ask(key_type: int, *keys: str, version: int = 6, listener: str = "PLAINTEXT", permits: Any = None) -> Any:
    request = FindCoordinatorRequest(
        key_type=key_type, key=keys[0], coordinator_keys=keys if version >= 4 else ()
    )
    viewpoint = AtBroker(cluster_id=CLUSTER_ID, node_id=NodeId(9), listener_name=listener)
    return find_coordinator_response(IMAGE, request, viewpoint, version, permits or permit_everything)


def group_on(partition: int) -> str:
    """A group whose offsets are in this partition."""
    return next(name for name in map("g{}".format, range(100)) if partition_of(name, 3) == partition)


@pytest.mark.parametrize(
    ("key", "code"),
    [
        ("", 0),
        ("Aa", 2112),
        ("hello", 99162322),
        ("quorate", 664315435),  # overflows on the way
        ("\N{GRINNING FACE}", 1772899),  # two UTF-16 units: 0xD83D * 31 + 0xDE00
        ("polygenelubricants", 0),  # its hash code is -2**31
    ],
)
def test_partition_of_matches_javas_hash_code(key: str, code: int) -> None:
    assert [partition_of(key, count) for count in (50, 7, 1)] == [code % 50, code % 7, 0]


def test_a_negative_hash_code_is_made_positive_not_masked() -> None:
    """`Math.abs`, not `& 0x7fffffff`: "group" has the code 98629247, "consumer" -567770122."""
    assert partition_of("consumer", 50) == 567770122 % 50


def test_a_groups_coordinator_is_the_leader_of_its_partition() -> None:
    first, second, fenced = (group_on(number) for number in range(3))
    assert ask(GROUP, second, first, fenced).coordinators == (
        Coordinator(key=second, node_id=2, host="b2", port=1),
        Coordinator(key=first, node_id=1, host="b1", port=1),
        Coordinator(key=fenced, error_code=ErrorCode.coordinator_not_available),
    )


def test_the_client_gets_only_endpoints_of_its_own_listener() -> None:
    first, second = group_on(0), group_on(1)
    found = ask(GROUP, first, second, listener="EXTERNAL").coordinators
    assert [(one.node_id, one.port, one.error_code) for one in found] == [
        (1, 2, ErrorCode.none),
        (-1, -1, ErrorCode.coordinator_not_available),
    ]


def test_below_v4_the_coordinator_is_in_the_top_level_fields() -> None:
    found = ask(GROUP, group_on(1), version=3)
    assert (found.node_id, found.host, found.port, found.coordinators) == (2, "b2", 1, ())


def test_without_the_internal_topic_clients_are_sent_to_brokers_that_can_create_it() -> None:
    """Not to one that is fenced, stores no data, or cannot be reached; all of the others have their share."""
    found = ask(TRANSACTION, *"abcdefgh").coordinators
    assert {(one.node_id, one.host, one.error_code) for one in found} == {
        (1, "b1", ErrorCode.none),
        (2, "b2", ErrorCode.none),
    }
    assert ask(TRANSACTION, "t", version=2).node_id in (1, 2)
    assert {one.node_id for one in ask(TRANSACTION, *"abcdefgh", listener="EXTERNAL").coordinators} == {1}


def test_the_coordinator_is_not_available_if_no_broker_can_create_the_topic() -> None:
    found = ask(TRANSACTION, "t", version=2, listener="INTERNAL")
    assert (found.error_code, found.node_id) == (ErrorCode.coordinator_not_available, -1)


def test_share_keys_need_cluster_action_and_a_valid_format() -> None:
    (found, broken, unknown) = ask(SHARE, A_SHARE, "g:7", "g:no-id:7").coordinators
    assert (found.node_id, broken.error_code, unknown.error_code) == (
        1,
        ErrorCode.invalid_request,
        ErrorCode.invalid_request,
    )
    with pytest.raises(RequestRejected) as refused:
        ask(SHARE, A_SHARE, permits=lambda *_, **__: False)
    assert refused.value.code is ErrorCode.cluster_authorization_failed


def test_the_group_in_a_share_key_may_have_colons_but_not_be_blank() -> None:
    with_colons, blank = ask(SHARE, f"team:a:{A_SHARE}", f" {A_SHARE.removeprefix('g')}").coordinators
    assert (with_colons.node_id, blank.error_code) == (1, ErrorCode.invalid_request)


@pytest.mark.parametrize(("key_type", "version"), [(3, 6), (-1, 6), (SHARE, 5)])
def test_an_unknown_key_type_is_rejected(key_type: int, version: int) -> None:
    with pytest.raises(RequestRejected) as refused:
        ask(key_type, "k", version=version)
    assert refused.value.code is ErrorCode.invalid_request


@pytest.mark.parametrize(
    ("key_type", "resource", "code"),
    [
        (GROUP, Resource.GROUP, ErrorCode.group_authorization_failed),
        (TRANSACTION, Resource.TRANSACTIONAL_ID, ErrorCode.transactional_id_authorization_failed),
    ],
)
def test_authorization_errors_are_reported_key_by_key(
    key_type: int, resource: Resource, code: ErrorCode
) -> None:
    def permits(operation: Operation, of: Resource, name: str, *, log_if_denied: bool = True) -> bool:
        return (operation, of, name) == (Operation.DESCRIBE, resource, "mine")

    mine, other = ask(key_type, "mine", "other", permits=permits).coordinators
    assert mine.error_code is not code
    assert (other.error_code, other.node_id) == (code, -1)
