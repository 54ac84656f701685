"""The response to DescribeAcls: the ACLs that match a filter, grouped by resource (pure; KIP-140)."""

from collections import defaultdict

from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter, check_filter
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.acls import (
    AclDescription,
    DescribeAclsRequest,
    DescribeAclsResource,
    DescribeAclsResponse,
)


def describe_acls_response(image: MetadataImage, request: DescribeAclsRequest) -> DescribeAclsResponse:
    """Lists the ACLs that match the request's filter.

    Raises RequestRejected with INVALID_REQUEST if the filter has an unknown enum value.
    """
    acl_filter = convert_acl(request, AclFilter)
    check_filter(acl_filter)
    by_resource: defaultdict[tuple[int, str, int], list[AclDescription]] = defaultdict(list)
    for acl in image.acls.matching(acl_filter):
        by_resource[acl.resource_type, acl.resource_name, acl.pattern_type].append(
            AclDescription(
                principal=acl.principal,
                host=acl.host,
                operation=acl.operation,
                permission_type=acl.permission_type,
            )
        )
    return DescribeAclsResponse(
        resources=tuple(
            DescribeAclsResource(
                resource_type=resource_type,
                resource_name=name,
                pattern_type=pattern_type,
                acls=tuple(sorted(acls, key=_sort_key)),
            )
            for (resource_type, name, pattern_type), acls in sorted(by_resource.items())
        )
    )


def _sort_key(acl: AclDescription) -> tuple[str, str, int, int]:
    return acl.principal, acl.host, acl.operation, acl.permission_type
