"""Matches ACLs against filters, and validates filters and new ACLs (KIP-140, KIP-290)."""

import enum
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.hosts import can_match_a_client
from quorate.metadata.acls.permissions import (
    ANY,
    CLUSTER_NAME,
    WILDCARD,
    Acl,
    Operation,
    Pattern,
    Permission,
    Resource,
)
from quorate.metadata.errors import ErrorCode, RequestRejected

_NUMBERS: Final[Mapping[type, frozenset[int]]] = {
    Resource: frozenset(Resource),
    Pattern: frozenset(Pattern),
    Operation: frozenset(Operation),
    Permission: frozenset(Permission),
}
"""The members of each enum, cached. Iterating over the enums would be a seventh of the work for one ACL change."""


@attrs.frozen(kw_only=True)
class AclFilter:
    """A filter that selects ACLs. Every field is a condition, and None and ANY match everything.

    The numbers are Kafka's wire codes.
    """

    resource_type: int = ANY
    resource_name: str | None = None
    pattern_type: int = ANY
    principal: str | None = None
    host: str | None = None
    operation: int = ANY
    permission_type: int = ANY

    def matches(self, acl: Acl) -> bool:
        return (
            self.resource_type in (ANY, acl.resource_type)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.operation in (ANY, acl.operation)
            and self.permission_type in (ANY, acl.permission_type)
            and self._matches_pattern(acl)
        )

    def exact(self) -> Acl | None:
        """Returns the only ACL that can match, or None if several can."""
        if self.resource_name is None or self.principal is None or self.host is None:
            return None
        if self.pattern_type == Pattern.MATCH or ANY in (
            self.resource_type,
            self.pattern_type,
            self.operation,
            self.permission_type,
        ):
            return None
        return convert_acl(self, Acl)

    def _matches_pattern(self, acl: Acl) -> bool:
        if self.pattern_type not in (ANY, Pattern.MATCH, acl.pattern_type):
            return False
        if self.resource_name is None or self.resource_name == acl.resource_name:
            return True
        if self.pattern_type != Pattern.MATCH:
            return False
        if acl.pattern_type == Pattern.LITERAL:
            return acl.resource_name == WILDCARD
        return self.resource_name.startswith(acl.resource_name)


def check_filter(acl_filter: AclFilter) -> None:
    """Rejects a filter with INVALID_REQUEST if it has an enum code that Kafka does not define."""
    _check_number("resourceType", acl_filter.resource_type, Resource, or_any=True)
    _check_number("patternType", acl_filter.pattern_type, Pattern, or_any=True)
    _check_number("operation", acl_filter.operation, Operation, or_any=True)
    _check_number("permissionType", acl_filter.permission_type, Permission, or_any=True)


def check_new_acl(acl: Acl) -> None:
    """Rejects an invalid ACL with INVALID_REQUEST. The checks run in Kafka's order."""
    if acl.resource_type == Resource.CLUSTER and acl.resource_name != CLUSTER_NAME:
        _reject(f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}, not {acl.resource_name!r}.")
    if not acl.resource_name:
        _reject(f"Invalid empty resource name. The name {WILDCARD!r} stands for every resource of its type.")
    _check_number("resourceType", acl.resource_type, Resource)
    if acl.pattern_type not in (Pattern.LITERAL, Pattern.PREFIXED):
        _reject(
            f"Invalid patternType {acl.pattern_type}: an ACL is for a literal name (3) or for a prefix (4)."
        )
    _check_number("operation", acl.operation, Operation)
    _check_number("permissionType", acl.permission_type, Permission)
    if ":" not in acl.principal:
        _reject(
            f"Could not parse principal from `{acl.principal}` (no colon is present separating the principal type "
            "from the principal name)."
        )


def check_new_host(acl: Acl, *, networks: bool) -> None:
    """Validates the host of a new ACL. Stored ACLs are not checked, because they may be older than these rules.

    `networks` says whether CIDR networks are enabled.

    Raises:
        RequestRejected: UNSUPPORTED_VERSION for a network if they are not, INVALID_REQUEST for an invalid one, and
            for a DENY that would deny nothing.
    """
    host = acl.host
    if not host:
        _reject(f"Host pattern cannot be null or empty. {WILDCARD!r} stands for every host.")
    if "/" in host and not networks:
        raise RequestRejected(
            ErrorCode.unsupported_version,
            "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher: raise it first "
            "(`quorate features upgrade`), or name each address.",
        )
    if can_match_a_client(host):
        return
    if "/" in host:
        _reject(f"Invalid CIDR notation {host!r}: networks are written as 10.0.0.0/8 or 2001:db8::/32.")
    if acl.permission_type == Permission.DENY:
        _reject(
            f"A DENY for the host {host!r} would deny nothing: host names are not resolved. Use an address, "
            f"a network or {WILDCARD!r}."
        )


def _check_number(field_name: str, number: int, kind: type[enum.IntEnum], *, or_any: bool = False) -> None:
    if number in _NUMBERS[kind] or (or_any and number == ANY):
        return
    valid_values = ", ".join(f"{member.value} {member.name}" for member in kind)
    _reject(
        f"Invalid {field_name} {number}: the valid values are {valid_values}{f', {ANY} ANY' if or_any else ''}."
    )


def _reject(text: str) -> None:
    raise RequestRejected(ErrorCode.invalid_request, text)
