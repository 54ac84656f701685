"""DescribeAcls: the ACLs that match a filter, grouped by resource."""

import pytest

from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.permissions import Operation, Permission
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.server.queries.acls import describe_acls_response
from quorate.server.queries.cost import SLOW_READ_COST, cost_of
from tests.network.security.rights import acl_records, on_cluster, on_topic


@pytest.fixture(scope="module")
def image() -> MetadataImage:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(
        [
            *acl_records([on_topic(Operation.WRITE, "b"), on_topic(Operation.READ, "b")]),
            *acl_records([on_topic(Operation.READ, "a"), on_cluster(Operation.ALTER)]),
            *acl_records([on_topic(Operation.READ, "b")], principal="User:bob", permission=Permission.DENY),
        ]
    )
    return delta.apply(Provenance(offset=5, epoch=1, append_time_ms=0))


def asked(**conditions: object) -> DescribeAclsRequest:
    everything = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
    return DescribeAclsRequest(**(everything | conditions))  # type: ignore[arg-type]


def described(image: MetadataImage, **conditions: object) -> list[tuple[str, list[tuple[str, int, int]]]]:
    found = describe_acls_response(image, asked(**conditions))
    return [
        (one.resource_name, [(acl.principal, acl.operation, acl.permission_type) for acl in one.acls])
        for one in found.resources
    ]


def test_describe_acls_groups_all_acls_by_resource_in_order(image: MetadataImage) -> None:
    assert described(image) == [
        ("a", [("User:alice", 3, 3)]),
        ("b", [("User:alice", 3, 3), ("User:alice", 4, 3), ("User:bob", 3, 2)]),
        ("kafka-cluster", [("User:alice", 7, 3)]),
    ]


def test_describe_acls_returns_only_acls_that_match_the_filter(image: MetadataImage) -> None:
    assert described(image, principal_filter="User:bob") == [("b", [("User:bob", 3, 2)])]
    assert described(image, resource_name_filter="a") == [("a", [("User:alice", 3, 3)])]
    assert described(image, resource_name_filter="nothing") == []
    assert described(image, resource_type_filter=4) == [("kafka-cluster", [("User:alice", 7, 3)])]


def test_describe_acls_rejects_an_unknown_enum_value(image: MetadataImage) -> None:
    with pytest.raises(RequestRejected) as raised:
        describe_acls_response(image, asked(operation=77))

    assert raised.value.code is ErrorCode.invalid_request


@pytest.mark.parametrize(
    "conditions",
    [
        {"resource_name_filter": "t7"},
        {"resource_name_filter": "t7", "pattern_type_filter": 2},
        {"principal_filter": "User:7"},
    ],
)
def test_the_acls_of_one_resource_or_principal_are_a_quick_read(
    monkeypatch: pytest.MonkeyPatch, conditions: dict[str, object]
) -> None:
    delta = MetadataDelta(MetadataImage.EMPTY)
    for n in range(600):
        delta.replay_all([*acl_records([on_topic(Operation.READ, f"t{n}")], principal=f"User:{n}")])
    image = delta.apply(Provenance(offset=600, epoch=1, append_time_ms=0))
    monkeypatch.setattr(AclFilter, "matches", lambda *_: True)  # so the response lists each visited ACL

    assert described(image, **conditions) == [("t7", [("User:7", Operation.READ, Permission.ALLOW)])]
    assert cost_of(asked(**conditions), image) < SLOW_READ_COST < cost_of(asked(), image)
