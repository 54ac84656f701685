"""Reads the ACLs of a running cluster."""

from collections.abc import Awaitable, Callable, Iterable

import attrs

from quorate.admin.client.results import check_response
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.protocol.acls import DescribeAclsRequest, DescribeAclsResponse


async def describe_acls(
    send: Callable[[DescribeAclsRequest], Awaitable[DescribeAclsResponse]], filters: Iterable[object]
) -> list[Acl]:
    """Returns the distinct ACLs that match the filters, in sorted order. A filter has the seven fields of an ACL."""
    acls: dict[Acl, None] = {}
    for acl_filter in filters:
        response = await send(convert_acl(acl_filter, DescribeAclsRequest))
        check_response("The ACLs were not listed.", response.error_code, response.error_message)
        for resource in response.resources:
            for entry in resource.acls:
                acl = Acl(
                    resource_type=resource.resource_type,
                    resource_name=resource.resource_name,
                    pattern_type=resource.pattern_type,
                    principal=entry.principal,
                    host=entry.host,
                    operation=entry.operation,
                    permission_type=entry.permission_type,
                )
                acls[acl] = None
    return sorted(acls, key=attrs.astuple)
