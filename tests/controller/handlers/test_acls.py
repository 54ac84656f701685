"""CreateAcls and DeleteAcls: what is written, what is refused and in which words, and what a filter means."""

from typing import Any

import pytest

from quorate.controller.handlers.acls import create_acls, delete_acls
from quorate.metadata.acls.permissions import CLUSTER_NAME, Acl, Operation, Permission
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest
from quorate.metadata.records.features import format_records
from tests.controller.world import World, config, refused
from tests.metadata.network.security.rights import acl_records, on_topic

TOPIC, GROUP, CLUSTER = 2, 3, 4
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
ALL, READ, WRITE, DESCRIBE = 2, 3, 4, 8
DENY, ALLOW = 2, 3


def creation(**changes: Any) -> AclCreation:
    values: dict[str, Any] = {
        "resource_type": TOPIC,
        "resource_name": "orders",
        "resource_pattern_type": LITERAL,
        "principal": "User:alice",
        "host": "*",
        "operation": READ,
        "permission_type": ALLOW,
    }
    return AclCreation(**(values | changes))


def create(world: World, *creations: AclCreation) -> list[ErrorCode]:
    response = world.run(create_acls, CreateAclsRequest(creations=creations))
    return [result.error_code for result in response.results]


def wanted(**changes: Any) -> DeleteAclsFilter:
    values: dict[str, Any] = {
        "resource_type_filter": ANY,
        "pattern_type_filter": ANY,
        "operation": ANY,
        "permission_type": ANY,
    }
    return DeleteAclsFilter(**(values | changes))


def names(world: World) -> list[str]:
    return sorted(acl.resource_name for acl in world.image.acls.ids)


@pytest.fixture
def world() -> World:
    return World()


def test_an_acl_is_written_as_it_was_asked_for(world: World) -> None:
    assert create(world, creation()) == [ErrorCode.none]

    assert list(world.image.acls.ids) == [
        Acl(
            resource_type=TOPIC,
            resource_name="orders",
            pattern_type=LITERAL,
            principal="User:alice",
            host="*",
            operation=READ,
            permission_type=ALLOW,
        )
    ]


def test_one_that_exists_is_a_success_and_no_record(world: World) -> None:
    assert create(world, creation(), creation()) == [ErrorCode.none] * 2
    assert len(world.image.acls) == 1
    assert list(world.decide(create_acls, CreateAclsRequest(creations=(creation(),))).records) == []


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"resource_type": 0}, "Invalid resourceType 0"),
        ({"resource_type": ANY}, "Invalid resourceType 1"),
        ({"resource_type": 8}, "Invalid resourceType 8"),
        ({"resource_pattern_type": ANY}, "Invalid patternType 1"),
        ({"resource_pattern_type": MATCH}, "Invalid patternType 2"),
        ({"operation": ANY}, "Invalid operation 1"),
        ({"operation": 99}, "Invalid operation 99"),
        ({"permission_type": ANY}, "Invalid permissionType 1"),
        ({"permission_type": 0}, "Invalid permissionType 0"),
        ({"resource_name": ""}, "Invalid empty resource name"),
        ({"resource_type": CLUSTER}, f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}"),
        ({"principal": "alice"}, "Could not parse principal from `alice`"),
    ],
)
def test_what_means_nothing_is_refused_and_the_others_are_made(
    world: World, changes: dict[str, Any], words: str
) -> None:
    request = CreateAclsRequest(creations=(creation(**changes), creation(resource_name="fine")))
    response = world.run(create_acls, request)

    bad, good = response.results
    assert (bad.error_code, good.error_code) == (ErrorCode.invalid_request, ErrorCode.none)
    assert bad.error_message.startswith(words)
    assert names(world) == ["fine"]


def made_for(world: World, host: str, permission: int = ALLOW) -> tuple[ErrorCode, str]:
    request = CreateAclsRequest(creations=(creation(host=host, permission_type=permission),))
    (result,) = world.run(create_acls, request).results
    return result.error_code, result.error_message or ""


@pytest.mark.parametrize("permission", [ALLOW, DENY])
@pytest.mark.parametrize(
    ("level", "host", "code", "words"),
    [
        (32, "192.168.0.0/24", ErrorCode.none, ""),
        (32, "2001:db8::/32", ErrorCode.none, ""),
        (21, "192.168.0.1", ErrorCode.none, ""),
        (21, "*", ErrorCode.none, ""),
        (32, "192.168.0.0/33", ErrorCode.invalid_request, "Invalid CIDR notation '192.168.0.0/33'"),
        (32, "example.com/test", ErrorCode.invalid_request, "Invalid CIDR notation"),
        (31, "192.168.0.0/24", ErrorCode.unsupported_version, "CIDR-based ACL host patterns require"),
        (31, "192.168.0.0/33", ErrorCode.unsupported_version, "CIDR-based ACL host patterns require"),
        (21, "", ErrorCode.invalid_request, "Host pattern cannot be null or empty"),
    ],
)
def test_hosts_as_kafka_takes_them(
    level: int, host: str, code: ErrorCode, words: str, permission: int
) -> None:
    world = World()
    world.replay(format_records(level))

    found, text = made_for(world, host, permission)

    assert found is code
    assert text.startswith(words)
    assert len(world.image.acls) == (code is ErrorCode.none)


def test_a_host_that_no_client_has_may_be_allowed_with_a_warning_and_not_denied(world: World) -> None:
    assert made_for(world, "example.com", DENY)[0] is ErrorCode.invalid_request
    assert len(world.image.acls) == 0

    result = world.decide(create_acls, CreateAclsRequest(creations=(creation(host="example.com"),)))

    assert len(result.records) == 1
    assert result.warning.startswith("ACLs allow nothing for the host 'example.com'")


@pytest.mark.parametrize("host", ["10.0.0.0/8", "10.0.0.0/99", "example.com", ""])
def test_an_acl_of_before_these_rules_may_be_asked_for_again(world: World, host: str) -> None:
    """By scripts that say every time what there should be."""
    world.replay(acl_records([on_topic(Operation.READ, "orders")], permission=Permission.DENY, host=host))

    assert made_for(world, host, DENY)[0] is ErrorCode.none
    assert made_for(world, host + "0", DENY)[0] is not ErrorCode.none
    assert len(world.image.acls) == 1


@pytest.fixture
def full(world: World) -> World:
    create(
        world,
        creation(),
        creation(resource_name="ord", resource_pattern_type=PREFIXED),
        creation(resource_name="*", operation=WRITE, permission_type=DENY),
        creation(resource_name="payments", principal="User:bob", host="10.0.0.1"),
        creation(resource_name="app", resource_type=GROUP),
    )
    return world


@pytest.mark.parametrize(
    ("changes", "gone"),
    [
        ({}, ["*", "app", "ord", "orders", "payments"]),
        ({"resource_type_filter": GROUP}, ["app"]),
        ({"resource_name_filter": "orders"}, ["orders"]),
        ({"resource_name_filter": "orders", "pattern_type_filter": PREFIXED}, []),
        ({"resource_name_filter": "orders", "pattern_type_filter": MATCH}, ["*", "ord", "orders"]),
        ({"resource_name_filter": "ord", "pattern_type_filter": LITERAL}, []),
        ({"resource_name_filter": "ord", "pattern_type_filter": PREFIXED}, ["ord"]),
        ({"pattern_type_filter": PREFIXED}, ["ord"]),
        ({"principal_filter": "User:bob"}, ["payments"]),
        ({"host_filter": "*"}, ["*", "app", "ord", "orders"]),
        ({"operation": WRITE}, ["*"]),
        ({"operation": ALL}, []),
        ({"permission_type": DENY}, ["*"]),
        ({"principal_filter": ""}, []),
    ],
)
def test_what_a_filter_means(full: World, changes: dict[str, Any], gone: list[str]) -> None:
    before = names(full)
    response = full.run(delete_acls, DeleteAclsRequest(filters=(wanted(**changes),)))

    (result,) = response.filter_results
    assert result.error_code is ErrorCode.none
    assert sorted(acl.resource_name for acl in result.matching_acls) == gone
    assert names(full) == sorted(set(before) - set(gone))


def test_each_filter_returns_all_its_matches_and_each_acl_is_deleted_once(full: World) -> None:
    response = full.run(
        delete_acls,
        DeleteAclsRequest(filters=(wanted(resource_name_filter="app"), wanted(resource_type_filter=GROUP))),
    )

    assert [len(result.matching_acls) for result in response.filter_results] == [1, 1]
    assert names(full) == ["*", "ord", "orders", "payments"]


@pytest.mark.parametrize(
    "changes",
    [{"resource_type_filter": 0}, {"pattern_type_filter": 5}, {"operation": 0}, {"permission_type": 4}],
)
def test_a_filter_with_an_unknown_number_removes_nothing(full: World, changes: dict[str, Any]) -> None:
    before = names(full)
    response = full.run(
        delete_acls, DeleteAclsRequest(filters=(wanted(**changes), wanted(resource_name_filter="app")))
    )

    assert [result.error_code for result in response.filter_results] == [
        ErrorCode.invalid_request,
        ErrorCode.none,
    ]
    assert names(full) == [name for name in before if name != "app"]


def test_more_than_one_request_may_change() -> None:
    world = World(config=config(max_records_per_operation=2))
    three = CreateAclsRequest(creations=tuple(creation(resource_name=name) for name in "abc"))
    assert refused(world, create_acls, three) is ErrorCode.policy_violation

    for name in "abc":
        create(world, creation(resource_name=name))
    assert refused(world, delete_acls, DeleteAclsRequest(filters=(wanted(),))) is ErrorCode.invalid_request
