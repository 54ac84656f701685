"""The ACL index, compared with a rule-by-rule model of StandardAuthorizer (KIP-11, KIP-290)."""

import weakref

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.acls.index import Decision
from quorate.metadata.acls.permissions import Acl, Operation, Permission, Resource
from quorate.metadata.memo import MAX_BYTES
from tests.metadata.acls.building import ALLOW, DENY, LITERAL, PREFIXED, acl, decide, index_of


@pytest.mark.parametrize(
    "about",
    [
        acl("orders"),
        acl("*"),
        acl("ord", pattern=PREFIXED),
        acl("orders", pattern=PREFIXED),
        acl("orders", principal="User:*"),
        acl("orders", host="10.0.0.1"),
        acl("orders", Operation.ALL),
    ],
)
def test_a_matching_allow_acl_allows_the_operation(about: Acl) -> None:
    assert decide(index_of(about)) == Decision(True)


@pytest.mark.parametrize(
    "about",
    [
        acl("Orders"),
        acl("order"),
        acl("orders-2"),
        acl("orders2", pattern=PREFIXED),
        acl("orders", principal="User:bob"),
        acl("orders", principal="Group:alice"),
        acl("orders", host="10.0.0.2"),
        acl("orders", Operation.WRITE),
        acl("orders", resource=Resource.GROUP),
        acl("*", pattern=PREFIXED),
    ],
)
def test_an_allow_acl_that_does_not_match_allows_nothing(about: Acl) -> None:
    assert decide(index_of(about)) == Decision(False)


@pytest.mark.parametrize("first", [ALLOW, DENY])
@pytest.mark.parametrize("denying", [acl("*", permission=DENY), acl("o", permission=DENY, pattern=PREFIXED)])
def test_a_matching_deny_wins_over_every_allow(first: Permission, denying: Acl) -> None:
    allowing = acl("orders", Operation.ALL)
    index = index_of(allowing, denying) if first is ALLOW else index_of(denying, allowing)

    assert decide(index) == Decision(False, denying)
    assert decide(index, Operation.WRITE) == Decision(True)


@pytest.mark.parametrize("allowed", [Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER])
def test_allowing_a_topic_operation_implies_describe(allowed: Operation) -> None:
    assert decide(index_of(acl("orders", allowed)), Operation.DESCRIBE).allowed
    assert not decide(index_of(acl("orders", allowed)), Operation.DESCRIBE_CONFIGS).allowed


def test_allowing_alter_configs_implies_only_describe_configs() -> None:
    index = index_of(acl("orders", Operation.ALTER_CONFIGS))

    assert decide(index, Operation.DESCRIBE_CONFIGS).allowed
    assert not decide(index, Operation.DESCRIBE).allowed


def test_denying_read_does_not_deny_describe() -> None:
    index = index_of(acl("orders", Operation.READ, DENY), acl("orders", Operation.DESCRIBE))

    assert decide(index, Operation.DESCRIBE).allowed


def test_a_resource_without_acls_follows_allow_everyone_if_no_acl_found() -> None:
    assert decide(index_of(), if_no_acl=True) == Decision(True)
    assert decide(index_of(acl("payments")), if_no_acl=True) == Decision(True)
    assert decide(index_of(acl("orders", principal="User:bob")), if_no_acl=True) == Decision(False)


_NAMES = st.sampled_from(["a", "ab", "abc", "b", "*"])
_ACLS = st.builds(
    acl,
    _NAMES,
    st.sampled_from([Operation.ALL, Operation.READ, Operation.DESCRIBE, Operation.ALTER_CONFIGS]),
    st.sampled_from(Permission),
    principal=st.sampled_from(["User:alice", "User:bob", "User:*"]),
    host=st.sampled_from(["*", "h"]),
    pattern=st.sampled_from([LITERAL, PREFIXED]),
    resource=st.sampled_from([Resource.TOPIC, Resource.GROUP]),
)
_IMPLIED = {
    Operation.DESCRIBE: {Operation.READ, Operation.WRITE, Operation.DELETE, Operation.ALTER},
    Operation.DESCRIBE_CONFIGS: {Operation.ALTER_CONFIGS},
}


def reference_decision(
    acls: set[Acl], principal: str, host: str, operation: Operation, name: str, otherwise: bool
) -> bool:
    def about(one: Acl) -> bool:
        if one.resource_type != Resource.TOPIC:
            return False
        if one.pattern_type == PREFIXED:
            return name.startswith(one.resource_name)
        return one.resource_name in (name, "*")

    def applies(one: Acl) -> bool:
        return one.principal in (principal, "User:*") and one.host in (host, "*")

    here = [one for one in acls if about(one)]
    mine = [one for one in here if applies(one)]
    if any(one.permission_type == DENY and one.operation in (operation, Operation.ALL) for one in mine):
        return False
    good = {operation, Operation.ALL} | _IMPLIED.get(operation, set())
    if any(one.permission_type == ALLOW and one.operation in good for one in mine):
        return True
    return otherwise and not here


@given(
    acls=st.lists(_ACLS, max_size=8, unique=True),
    removed=st.lists(_ACLS, max_size=8, unique=True),
    principal=st.sampled_from(["User:alice", "User:bob"]),
    host=st.sampled_from(["h", "i"]),
    operation=st.sampled_from([Operation.READ, Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS]),
    name=_NAMES,
    otherwise=st.booleans(),
)
def test_the_index_agrees_with_the_reference_model(
    acls: list[Acl],
    removed: list[Acl],
    principal: str,
    host: str,
    operation: Operation,
    name: str,
    otherwise: bool,
) -> None:
    """Also after other ACLs were added and removed."""
    come_and_gone = [one for one in removed if one not in acls]
    full = index_of(*acls, *come_and_gone)
    index = full.changed(come_and_gone, ())

    for here, there in ((index, acls), (full, [*acls, *come_and_gone])):  # the older index is unchanged
        found = here.decide(
            here.caller(principal, host), operation, Resource.TOPIC, name, if_no_acl=otherwise
        )
        assert found.allowed == reference_decision(set(there), principal, host, operation, name, otherwise)
        if found.forbidden_by is not None:
            assert not found.allowed
            assert found.forbidden_by in there
    emptied = full.changed([*acls, *come_and_gone], ())
    assert [
        list(one.literals) + list(one.prefixes) + list(one.lengths) for one in emptied.types.values()
    ] == [[] for _ in emptied.types]


@pytest.mark.parametrize("written", ["2001:db8::1", "2001:db8:0:0:0:0:0:1", "2001:0DB8::0:1"])
def test_an_ipv6_host_matches_in_every_notation(written: str) -> None:
    index = index_of(acl("orders", host=written))

    assert decide(index, host="2001:db8::1").allowed
    assert not decide(index, host="2001:db8::2").allowed


def test_the_caller_cache_does_not_keep_the_hosts_of_an_old_index_alive() -> None:
    index = index_of(acl("orders", host="10.0.0.0/8"))
    assert decide(index).allowed
    hosts = weakref.ref(index.hosts)

    index = index.changed([acl("orders", host="10.0.0.0/8")], [acl("orders", host="11.0.0.0/8")])

    assert hosts() is None
    assert not decide(index).allowed


def test_the_caller_cache_forgets_long_principals_before_it_exceeds_its_bytes() -> None:
    index = index_of(acl("orders", host="10.0.0.0/8"))

    callers = [weakref.ref(index.caller(f"User:{n:030000}", "10.0.0.1")) for n in range(2_000)]

    assert 0 < sum(caller() is not None for caller in callers) * 30_000 <= MAX_BYTES
