"""Encodes and decodes Kafka's ACL and delegation token znodes, and builds ACL paths and change notifications."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.acls.permissions import Acl, Operation, Pattern, Permission, Resource
from quorate.metadata.image.security import DelegationToken
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import (
    ZnodeFormatError,
    decoded,
    encoded,
    long,
    objects,
    text,
    texts,
    version_of,
)

UNKNOWN: Final = 0
"""AclOperation.UNKNOWN: Kafka maps any unknown text to it."""

ACL_VERSION: Final = 1
TOKEN_VERSION: Final = 3


def pascal(name: str) -> str:
    """Converts a name such as `DESCRIBE_CONFIGS` to `DescribeConfigs`."""
    return "".join(part.capitalize() for part in name.split("_"))


RESOURCE_NODES: Final[Mapping[str, int]] = {pascal(kind.name): kind.value for kind in Resource}
"""The resource type number for each znode name below `/kafka-acl`, such as `Topic`."""
_NODE_OF_RESOURCE: Final = {number: node for node, number in RESOURCE_NODES.items()}
_OPERATIONS: Final = {pascal(operation.name).lower(): operation.value for operation in Operation}
_OPERATION_NAMES: Final = {operation.value: pascal(operation.name) for operation in Operation} | {
    UNKNOWN: "Unknown"
}
_PERMISSIONS: Final = {pascal(permission.name).lower(): permission.value for permission in Permission}
_PERMISSION_NAMES: Final = {permission.value: pascal(permission.name) for permission in Permission}
_STORES: Final = {Pattern.LITERAL.value: paths.LITERAL_ACLS, Pattern.PREFIXED.value: paths.PREFIXED_ACLS}


@attrs.frozen(order=True)
class AclNode:
    """The resource of a znode with ACLs. The numbers are Kafka's."""

    resource_type: int
    pattern_type: int
    name: str

    @property
    def path(self) -> str:
        return f"{_STORES[self.pattern_type]}/{_NODE_OF_RESOURCE[self.resource_type]}/{self.name}"

    @property
    def change_prefix(self) -> str:
        """The path prefix of its notifications."""
        literal = self.pattern_type == Pattern.LITERAL
        return paths.LITERAL_ACL_CHANGE_PREFIX if literal else paths.PREFIXED_ACL_CHANGE_PREFIX

    @property
    def change(self) -> bytes:
        """The notification: text for a literal resource, JSON for a prefix."""
        kind = Resource(self.resource_type).name
        if self.pattern_type == Pattern.LITERAL:
            return f"{kind}:{self.name}".encode()
        return encoded({"version": 1, "resourceType": kind, "name": self.name, "patternType": "PREFIXED"})


def acl_node(acl: Acl) -> AclNode:
    return AclNode(acl.resource_type, acl.pattern_type, acl.resource_name)


def why_no_acl_node(node: AclNode) -> str | None:
    """Returns why ZooKeeper cannot store ACLs of this resource, or None if it can."""
    if node.pattern_type not in _STORES or node.resource_type not in _NODE_OF_RESOURCE:
        return "a pattern or a type of resource that Kafka's ZooKeeper mode does not have"
    return paths.why_invalid_name(node.name)


@attrs.frozen
class AclEntry:
    """One ACL of a znode, or its error; both if the operation is unknown."""

    acl: Acl | None
    error: ZnodeFormatError | None = attrs.field(default=None, eq=False)


def decode_acls(node: AclNode, data: bytes | None) -> list[AclEntry]:
    """The ACLs of a resource; null or empty data: none.

    Raises:
        ZnodeFormatError: the znode as a whole is invalid.
    """
    if not data:
        return []
    members = decoded(data)
    version_of(members, ACL_VERSION, ACL_VERSION)
    return [_entry(node, entry) for entry in objects(members, "acls")]


def _entry(node: AclNode, members: Mapping[str, Any]) -> AclEntry:
    try:
        permission = text(members, "permissionType")
        if permission.lower() not in _PERMISSIONS:
            raise ZnodeFormatError("unknown-permission", f"an ACL has the unknown permission {permission!r}")
        operation = text(members, "operation")
        acl = Acl(
            resource_type=node.resource_type,
            resource_name=node.name,
            pattern_type=node.pattern_type,
            principal=text(members, "principal"),
            host=text(members, "host"),
            operation=_OPERATIONS.get(operation.lower(), UNKNOWN),
            permission_type=_PERMISSIONS[permission.lower()],
        )
        if not acl.principal.partition(":")[1]:
            raise ZnodeFormatError("bad-principal", f"the principal {acl.principal!r} is not TYPE:NAME")
    except ZnodeFormatError as error:
        return AclEntry(None, error)
    if acl.operation == UNKNOWN:
        return AclEntry(
            acl,
            ZnodeFormatError(
                "unknown-operation", f"an ACL of {acl.principal} has the unknown operation {operation!r}"
            ),
        )
    return AclEntry(acl)


def encode_acls(acls: Iterable[Acl]) -> bytes:
    """Encodes a resource's ACLs in the given order. Kafka treats them as a set."""
    entries = [
        {
            "principal": acl.principal,
            "permissionType": _PERMISSION_NAMES[acl.permission_type],
            "host": acl.host,
            "operation": _OPERATION_NAMES.get(acl.operation, _OPERATION_NAMES[UNKNOWN]),
        }
        for acl in acls
    ]
    return encoded({"acls": entries, "version": ACL_VERSION})


def decode_token(data: bytes | None) -> tuple[str, DelegationToken]:
    """Decodes a token znode of versions 1 to 3, and returns the id and the token.

    The HMAC is not stored: each node computes it from the id and the shared secret.

    Raises:
        ZnodeFormatError
    """
    members = decoded(data)
    version = version_of(members, 1, TOKEN_VERSION)
    owner = _principal(text(members, "owner"))
    requester = _principal(text(members, "tokenRequester")) if version == TOKEN_VERSION else owner
    return text(members, "tokenId"), DelegationToken(
        owner=owner,
        requester=requester,
        renewers=tuple(map(_principal, texts(members, "renewers"))),
        issue_timestamp=long(members, "issueTimestamp"),
        max_timestamp=long(members, "maxTimestamp"),
        expiration_timestamp=long(members, "expiryTimestamp"),
    )


def encode_token(token_id: str, token: DelegationToken) -> bytes:
    """Encodes a delegation token in version 3."""
    return encoded(
        {
            "issueTimestamp": token.issue_timestamp,
            "renewers": [paths.sanitized(renewer) for renewer in token.renewers],
            "tokenRequester": paths.sanitized(token.requester),
            "tokenId": token_id,
            "owner": paths.sanitized(token.owner),
            "expiryTimestamp": token.expiration_timestamp,
            "maxTimestamp": token.max_timestamp,
            "version": TOKEN_VERSION,
        }
    )


def _principal(value: str) -> str:
    principal = paths.desanitized(value)
    if not principal.partition(":")[1]:
        raise ZnodeFormatError("bad-principal", f"the principal {principal!r} is not TYPE:NAME")
    return principal
