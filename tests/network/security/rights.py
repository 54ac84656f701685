"""ACLs for tests: their records and their principal."""

import uuid
from collections.abc import Iterable, Iterator

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Pattern, Permission, Resource
from quorate.metadata.records import AccessControlEntryRecord

ALICE = "User:alice"
"""The principal of the rights that a test grants."""
type Right = tuple[Operation, Resource, str]


def on_cluster(operation: Operation) -> Right:
    return operation, Resource.CLUSTER, CLUSTER_NAME


def on_topic(operation: Operation, name: str) -> Right:
    return operation, Resource.TOPIC, name


def acl_records(
    rights: Iterable[Right],
    *,
    principal: str = ALICE,
    permission: Permission = Permission.ALLOW,
    host: str = "*",
) -> Iterator[AccessControlEntryRecord]:
    for operation, resource, name in rights:
        yield AccessControlEntryRecord(
            id=uuid.uuid5(
                uuid.NAMESPACE_OID, f"{principal} {permission.name} {operation.name} {resource} {name}"
            ),
            resource_type=int(resource),
            resource_name=name,
            pattern_type=int(Pattern.LITERAL),
            principal=principal,
            host=host,
            operation=int(operation),
            permission_type=int(permission),
        )
