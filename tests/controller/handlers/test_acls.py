"""CreateAcls and DeleteAcls: records, rejections and their messages, and filters."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.controller.handlers import acls
from quorate.controller.handlers.acls import create_acls, delete_acls
from quorate.controller.handlers.cost import cost_of
from quorate.controller.handlers.producer_ids import init_producer_id
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.permissions import CLUSTER_NAME, Acl, Operation, Permission, Resource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest, DeleteAclsFilter, DeleteAclsRequest
from quorate.metadata.protocol.coordinators import InitProducerIdRequest
from quorate.metadata.records.features import format_records
from tests.controller.cluster_state import ClusterState, config, permit_only, rejection_code
from tests.network.security.rights import acl_records, on_topic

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


def create(cluster: ClusterState, *creations: AclCreation) -> list[ErrorCode]:
    response = cluster.run(create_acls, CreateAclsRequest(creations=creations))
    return [result.error_code for result in response.results]


def wanted(**changes: Any) -> DeleteAclsFilter:
    values: dict[str, Any] = {
        "resource_type_filter": ANY,
        "pattern_type_filter": ANY,
        "operation": ANY,
        "permission_type": ANY,
    }
    return DeleteAclsFilter(**(values | changes))


def names(cluster: ClusterState) -> list[str]:
    return sorted(acl.resource_name for acl in cluster.image.acls.ids)


@pytest.fixture
def cluster() -> ClusterState:
    return ClusterState()


def test_create_acls_stores_every_field(cluster: ClusterState) -> None:
    assert create(cluster, creation()) == [ErrorCode.none]

    assert list(cluster.image.acls.ids) == [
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


def test_create_acls_accepts_a_duplicate_without_a_record(cluster: ClusterState) -> None:
    assert create(cluster, creation(), creation()) == [ErrorCode.none] * 2
    assert len(cluster.image.acls) == 1
    assert list(cluster.decide(create_acls, CreateAclsRequest(creations=(creation(),))).records) == []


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
def test_create_acls_rejects_an_invalid_entry_and_creates_the_others(
    cluster: ClusterState, changes: dict[str, Any], words: str
) -> None:
    request = CreateAclsRequest(creations=(creation(**changes), creation(resource_name="fine")))
    response = cluster.run(create_acls, request)

    bad, good = response.results
    assert (bad.error_code, good.error_code) == (ErrorCode.invalid_request, ErrorCode.none)
    assert bad.error_message.startswith(words)
    assert names(cluster) == ["fine"]


def made_for(cluster: ClusterState, host: str, permission: int = ALLOW) -> tuple[ErrorCode, str]:
    request = CreateAclsRequest(creations=(creation(host=host, permission_type=permission),))
    (result,) = cluster.run(create_acls, request).results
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
def test_create_acls_validates_hosts_as_kafka_does(
    level: int, host: str, code: ErrorCode, words: str, permission: int
) -> None:
    cluster = ClusterState()
    cluster.replay(format_records(level))

    found, text = made_for(cluster, host, permission)

    assert found is code
    assert text.startswith(words)
    assert len(cluster.image.acls) == (code is ErrorCode.none)


def test_create_acls_warns_of_allow_and_rejects_deny_for_a_host_name(
    cluster: ClusterState,
) -> None:
    assert made_for(cluster, "example.com", DENY)[0] is ErrorCode.invalid_request
    assert len(cluster.image.acls) == 0

    result = cluster.decide(create_acls, CreateAclsRequest(creations=(creation(host="example.com"),)))

    assert len(result.records) == 1
    assert result.warning.startswith("ACLs allow nothing for the host 'example.com'")


@pytest.mark.parametrize("host", ["10.0.0.0/8", "10.0.0.0/99", "example.com", ""])
def test_create_acls_accepts_an_existing_acl_whose_host_is_now_invalid(
    cluster: ClusterState, host: str
) -> None:
    """Declarative scripts create the same ACLs on every run."""
    cluster.replay(acl_records([on_topic(Operation.READ, "orders")], permission=Permission.DENY, host=host))

    assert made_for(cluster, host, DENY)[0] is ErrorCode.none
    assert made_for(cluster, host + "0", DENY)[0] is not ErrorCode.none
    assert len(cluster.image.acls) == 1


@pytest.fixture
def full(cluster: ClusterState) -> ClusterState:
    create(
        cluster,
        creation(),
        creation(resource_name="ord", resource_pattern_type=PREFIXED),
        creation(resource_name="*", operation=WRITE, permission_type=DENY),
        creation(resource_name="payments", principal="User:bob", host="10.0.0.1"),
        creation(resource_name="app", resource_type=GROUP),
    )
    return cluster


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
def test_delete_acls_removes_exactly_the_matching_acls(
    full: ClusterState, changes: dict[str, Any], gone: list[str]
) -> None:
    before = names(full)
    response = full.run(delete_acls, DeleteAclsRequest(filters=(wanted(**changes),)))

    (result,) = response.filter_results
    assert result.error_code is ErrorCode.none
    assert sorted(acl.resource_name for acl in result.matching_acls) == gone
    assert names(full) == sorted(set(before) - set(gone))


def test_each_filter_returns_all_its_matches_and_each_acl_is_deleted_once(full: ClusterState) -> None:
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
def test_delete_acls_rejects_a_filter_with_an_unknown_code(
    full: ClusterState, changes: dict[str, Any]
) -> None:
    before = names(full)
    response = full.run(
        delete_acls, DeleteAclsRequest(filters=(wanted(**changes), wanted(resource_name_filter="app")))
    )

    assert [result.error_code for result in response.filter_results] == [
        ErrorCode.invalid_request,
        ErrorCode.none,
    ]
    assert names(full) == [name for name in before if name != "app"]


def test_acl_requests_over_the_record_limit_are_rejected() -> None:
    cluster = ClusterState(config=config(max_records_per_operation=2))
    three = CreateAclsRequest(creations=tuple(creation(resource_name=name) for name in "abc"))
    assert rejection_code(cluster, create_acls, three) is ErrorCode.policy_violation

    for name in "abc":
        create(cluster, creation(resource_name=name))
    assert (
        rejection_code(cluster, delete_acls, DeleteAclsRequest(filters=(wanted(),)))
        is ErrorCode.invalid_request
    )


def test_a_filter_that_names_its_resource_visits_only_the_acls_of_that_name(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = ClusterState()
    create(cluster, *(creation(resource_name=f"topic-{number}") for number in range(100)))
    create(cluster, creation(), creation(resource_type=GROUP), creation(resource_pattern_type=PREFIXED))
    filters = (
        wanted(resource_name_filter="orders"),
        wanted(resource_name_filter="orders", resource_type_filter=TOPIC, pattern_type_filter=LITERAL),
    )
    request = DeleteAclsRequest(filters=filters)
    monkeypatch.setattr(acls, "MAX_COMPARISONS", 16)

    assert cost_of(request, 0, cluster.image, config()) < 100
    assert cost_of(DeleteAclsRequest(filters=(wanted(),)), 0, cluster.image, config()) == 103
    response = cluster.run(delete_acls, request)

    assert [len(result.matching_acls) for result in response.filter_results] == [3, 1]
    assert len(cluster.image.acls) == 100


@pytest.fixture
def compared(monkeypatch: pytest.MonkeyPatch) -> list[Acl]:
    """Collects each ACL that is compared with a filter."""
    seen: list[Acl] = []
    matches = AclFilter.matches
    monkeypatch.setattr(AclFilter, "matches", lambda self, acl: seen.append(acl) or matches(self, acl))
    return seen


@pytest.fixture
def crowded() -> ClusterState:
    """Each of 200 principals has its own host, and may write to one topic and to one prefix."""
    cluster = ClusterState()
    for pattern in (LITERAL, PREFIXED):
        each = (
            {"resource_name": f"t{n}.", "principal": f"User:{n}", "host": f"10.0.0.{n}"} for n in range(200)
        )
        create(cluster, *(creation(resource_pattern_type=pattern, operation=WRITE, **own) for own in each))
    return cluster


@pytest.mark.parametrize(
    ("field", "text", "pattern"),
    [
        ("principal_filter", "User:{}", ANY),
        ("host_filter", "10.0.0.{}", ANY),
        ("resource_name_filter", "t{}.", MATCH),
    ],
)
def test_many_filters_visit_only_the_acls_that_they_remove(
    crowded: ClusterState,
    compared: list[Acl],
    monkeypatch: pytest.MonkeyPatch,
    field: str,
    text: str,
    pattern: int,
) -> None:
    monkeypatch.setattr(acls, "MAX_COMPARISONS", 400)
    filters = tuple(wanted(pattern_type_filter=pattern, **{field: text.format(n)}) for n in range(50))

    crowded.run(delete_acls, DeleteAclsRequest(filters=filters))

    assert len(compared) == 100
    assert names(crowded) == sorted([f"t{n}." for n in range(50, 200)] * 2)


def test_filters_that_cost_too_much_are_refused_before_any_comparison(
    crowded: ClusterState, compared: list[Acl], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(acls, "MAX_COMPARISONS", 799)
    request = DeleteAclsRequest(filters=(wanted(operation=READ), wanted(operation=DESCRIBE)))

    assert rejection_code(crowded, delete_acls, request) is ErrorCode.invalid_request
    assert compared == []


@pytest.mark.parametrize("grantee", ["User:alice", "User:*"])
def test_a_producer_id_is_authorized_from_the_acls_of_its_principal(
    crowded: ClusterState, compared: list[Acl], grantee: str
) -> None:
    create(crowded, creation(principal=grantee, operation=WRITE))
    context = crowded.context(
        principal="User:alice", permits=permit_only((Operation.WRITE, Resource.TOPIC, "orders"))
    )

    assert init_producer_id(context, InitProducerIdRequest()).response.producer_id == 0
    assert len(compared) == 1


NAMES, PRINCIPALS, HOSTS = ["a", "ab", "abc", "b", "*"], ["User:a", "User:b", "User:*"], ["*", "10.0.0.1"]
CREATIONS = st.builds(
    creation,
    resource_type=st.sampled_from([TOPIC, GROUP]),
    resource_name=st.sampled_from(NAMES),
    resource_pattern_type=st.sampled_from([LITERAL, PREFIXED]),
    principal=st.sampled_from(PRINCIPALS),
    host=st.sampled_from(HOSTS),
    operation=st.sampled_from([ALL, READ]),
    permission_type=st.sampled_from([ALLOW, DENY]),
)
FILTERS = st.builds(
    wanted,
    resource_type_filter=st.sampled_from([ANY, TOPIC, GROUP]),
    resource_name_filter=st.sampled_from([*NAMES, "abcd", "", None]),
    pattern_type_filter=st.sampled_from([MATCH, ANY, LITERAL, PREFIXED]),
    principal_filter=st.none() | st.sampled_from(PRINCIPALS),
    host_filter=st.none() | st.sampled_from(HOSTS),
    operation=st.sampled_from([ANY, READ]),
    permission_type=st.sampled_from([ANY, ALLOW]),
)


@given(
    st.lists(
        st.tuples(st.lists(CREATIONS, min_size=10), st.lists(FILTERS, min_size=1)), min_size=1, max_size=3
    )
)
def test_the_indexes_find_what_a_scan_finds(
    rounds: list[tuple[list[AclCreation], list[DeleteAclsFilter]]],
) -> None:
    cluster = ClusterState()
    # With these, the index of resources is mostly the cheaper one.
    create(cluster, *(creation(resource_name=f"other-{n}", principal="User:a") for n in range(100)))
    for creations, filters in rounds:
        create(cluster, *creations)
        before = [*cluster.image.acls.ids]
        expected = [{*filter(convert_acl(each, AclFilter).matches, before)} for each in filters]

        results = cluster.run(delete_acls, DeleteAclsRequest(filters=tuple(filters))).filter_results

        for result, scanned in zip(results, expected, strict=True):
            assert len(result.matching_acls) == len(scanned)
            assert {convert_acl(match, Acl) for match in result.matching_acls} == scanned
        left = {*before}.difference(*expected)
        assert {*cluster.image.acls.ids} == left
        assert {*cluster.image.acls.by_principal} == {acl.principal for acl in left}
