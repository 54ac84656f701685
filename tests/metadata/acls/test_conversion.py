"""The conversion between the classes that carry an ACL's fields."""

import uuid

import attrs
import pytest

from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.protocol.acls import (
    AclCreation,
    AclDescription,
    DeleteAclsFilter,
    DeleteAclsMatchingAcl,
    DescribeAclsRequest,
)
from quorate.metadata.records import AccessControlEntryRecord

ACL = Acl(
    resource_type=5,
    resource_name="n",
    pattern_type=4,
    principal="User:a",
    host="h",
    operation=7,
    permission_type=2,
)


@pytest.mark.parametrize(
    "target", [AclFilter, AclCreation, DeleteAclsFilter, DeleteAclsMatchingAcl, DescribeAclsRequest]
)
def test_convert_acl_copies_every_field_in_both_directions(target):
    converted = convert_acl(ACL, target)

    assert attrs.astuple(converted)[-7:] == (5, "n", 4, "User:a", "h", 7, 2)
    assert convert_acl(converted, Acl) == ACL


def test_convert_acl_passes_other_fields_to_the_target():
    record = convert_acl(ACL, AccessControlEntryRecord, id=uuid.UUID(int=9))

    assert (record.id.int, convert_acl(record, Acl)) == (9, ACL)


def test_convert_acl_raises_for_a_class_that_lacks_a_field():
    with pytest.raises(TypeError, match="AclDescription does not have the seven fields"):
        convert_acl(ACL, AclDescription)
