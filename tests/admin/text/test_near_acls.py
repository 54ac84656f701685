"""Which ALLOWs a removal has probably missed."""

import attrs
import pytest

from quorate.admin.text.near_acls import is_near, missed_allows
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.permissions import ANY, Acl, Operation, Pattern, Permission, Resource

WRITE = Acl(
    resource_type=Resource.TOPIC,
    resource_name="orders",
    pattern_type=Pattern.LITERAL,
    principal="User:alice",
    host="*",
    operation=Operation.WRITE,
    permission_type=Permission.ALLOW,
)


def _filter(**changes):
    return attrs.evolve(convert_acl(WRITE, AclFilter), **changes)


@pytest.mark.parametrize(
    ("removed", "stored", "expected"),
    [
        ({"operation": Operation.ALL}, {}, True),
        ({}, {"operation": Operation.ALL}, True),
        ({}, {"pattern_type": Pattern.PREFIXED}, True),
        ({"pattern_type": Pattern.PREFIXED}, {}, True),
        ({}, {"host": "10.0.0.1"}, True),
        ({"host": "10.0.0.1"}, {}, True),
        ({"host": "10.0.0.1"}, {"host": "10.0.0.0/8"}, True),
        ({"principal": None, "host": None, "operation": ANY}, {"pattern_type": Pattern.PREFIXED}, True),
        ({"host": "10.0.0.1"}, {"host": "10.0.0.2"}, False),
        ({"operation": Operation.READ}, {}, False),
        ({"operation": Operation.DESCRIBE}, {}, False),
        ({}, {"principal": "User:*"}, False),
        ({}, {"resource_name": "*"}, False),
        ({}, {"resource_type": Resource.TRANSACTIONAL_ID}, False),
        ({}, {"permission_type": Permission.DENY}, False),
    ],
)
def test_a_near_acl_has_the_same_names_and_overlaps_the_access(removed, stored, expected):
    assert is_near(_filter(**removed), attrs.evolve(WRITE, **stored)) == expected


def test_only_a_filter_for_an_allow_that_removed_nothing_has_missed():
    read, others = _filter(operation=Operation.READ), _filter(resource_name="other", operation=ANY)
    filters = [_filter(), _filter(operation=ANY), _filter(permission_type=Permission.DENY), read, others]

    assert missed_allows(filters, [WRITE]) == [read, others]
