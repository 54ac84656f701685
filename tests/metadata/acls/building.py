"""Builds ACLs and their index, and asks the index for a decision."""

from quorate.metadata.acls.index import AclIndex, Decision
from quorate.metadata.acls.permissions import Acl, Operation, Pattern, Permission, Resource

ALLOW, DENY = Permission.ALLOW, Permission.DENY
LITERAL, PREFIXED = Pattern.LITERAL, Pattern.PREFIXED


def acl(
    name: str,
    operation: Operation = Operation.READ,
    permission: Permission = ALLOW,
    *,
    principal: str = "User:alice",
    host: str = "*",
    pattern: Pattern = LITERAL,
    resource: Resource = Resource.TOPIC,
) -> Acl:
    return Acl(
        resource_type=int(resource),
        resource_name=name,
        pattern_type=int(pattern),
        principal=principal,
        host=host,
        operation=int(operation),
        permission_type=int(permission),
    )


def index_of(*acls: Acl) -> AclIndex:
    return AclIndex.EMPTY.changed((), acls)


def decide(
    index: AclIndex,
    operation: Operation = Operation.READ,
    name: str = "orders",
    *,
    principal: str = "User:alice",
    host: str = "10.0.0.1",
    if_no_acl: bool = False,
) -> Decision:
    return index.decide(index.caller(principal, host), operation, Resource.TOPIC, name, if_no_acl=if_no_acl)
