"""Finds the ALLOWs that a removal has probably missed (pure).

A filter removes only ACLs with exactly its operation, host and pattern type. So the removal of `All` leaves `Write`,
and the removal of `Write` leaves `All`, although the principal then keeps the access that was named.
"""

from collections.abc import Iterable, Iterator, Sequence

import attrs

from quorate.admin.text import value_warnings
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.hosts import hosts_overlap
from quorate.metadata.acls.permissions import ANY, WILDCARD, Acl, Operation, Permission, Resource


def missed_allows(filters: Iterable[AclFilter], removed: Sequence[Acl]) -> list[AclFilter]:
    """Returns the filters that were to remove an ALLOW, and matched nothing."""
    exactly_removed = set(removed)

    def has_matched(acl_filter: AclFilter) -> bool:
        exact = acl_filter.exact()
        return any(map(acl_filter.matches, removed)) if exact is None else exact in exactly_removed

    return [
        acl_filter
        for acl_filter in filters
        if acl_filter.permission_type != Permission.DENY and not has_matched(acl_filter)
    ]


def mistaken_names(missed: Iterable[AclFilter]) -> Iterator[str]:
    """Yields what seems to be wrong with the names in filters that have matched nothing, such as `user:alice`.

    That is no error, because the removal of a stored mistake may be repeated.
    """
    for each in missed:
        if each.principal is not None:
            yield from value_warnings.for_principal("--allow-principal", each.principal)
        if each.resource_name is not None:
            resource = Resource(each.resource_type)
            yield from value_warnings.for_resource(resource, each.resource_name, each.pattern_type)


def widened(acl_filter: AclFilter) -> AclFilter:
    """Returns the filter for all ALLOWs with the same principal, resource type and name."""
    return attrs.evolve(
        acl_filter, pattern_type=ANY, host=None, operation=ANY, permission_type=int(Permission.ALLOW)
    )


def is_near(acl_filter: AclFilter, acl: Acl) -> bool:
    """Whether an ACL allows some of the access that a filter names.

    That Read implies Describe does not count, or a consumer's ACLs would be near to those of a producer.
    """
    operations_overlap = (
        acl_filter.operation in (ANY, Operation.ALL, acl.operation) or acl.operation == Operation.ALL
    )
    return (
        operations_overlap
        and widened(acl_filter).matches(acl)
        and hosts_overlap(acl_filter.host or WILDCARD, acl.host)
    )
