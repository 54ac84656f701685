"""Defines the basic ACL types: `Acl`, the enums with Kafka's wire codes, and `Permits`, the callback through which
request handlers ask for authorization (KIP-11, KIP-140, KIP-290). Also computes the `authorized_operations` field
of responses.

The authorizer decides; the shell binds it to the caller's principal and passes it to the handlers. They check only the
items that Kafka authorizes one by one, such as topics. Permissions for a whole API are checked earlier.
"""

import enum
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, Protocol

import attrs

CLUSTER_NAME: Final = "kafka-cluster"
"""The only name of a resource of type CLUSTER."""
WILDCARD_PRINCIPAL: Final = "User:*"
"""The wildcard principal."""
WILDCARD: Final = "*"
"""The wildcard for a literal resource name or a host."""
ANY: Final = 1
"""Matches everything in a filter. Resources, patterns, operations and permissions share this number."""


class Operation(enum.IntEnum):
    """The operation of an ACL."""

    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14
    TWO_PHASE_COMMIT = 15


class Resource(enum.IntEnum):
    """The resource type of an ACL."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class Pattern(enum.IntEnum):
    """The pattern type of an ACL. In a filter, MATCH selects every pattern that applies to a name."""

    MATCH = 2
    LITERAL = 3
    PREFIXED = 4


class Permission(enum.IntEnum):
    """Whether an ACL allows or denies."""

    DENY = 2
    ALLOW = 3


@attrs.frozen(kw_only=True)
class Acl:
    """One ACL: who may or may not do what to which resources. The numbers are Kafka's."""

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int


SUPPORTED_OPERATIONS: Final[Mapping[Resource, tuple[Operation, ...]]] = MappingProxyType(
    {
        Resource.TOPIC: (
            Operation.READ,
            Operation.WRITE,
            Operation.CREATE,
            Operation.DELETE,
            Operation.ALTER,
            Operation.DESCRIBE,
            Operation.DESCRIBE_CONFIGS,
            Operation.ALTER_CONFIGS,
        ),
        Resource.CLUSTER: (
            Operation.CREATE,
            Operation.ALTER,
            Operation.DESCRIBE,
            Operation.CLUSTER_ACTION,
            Operation.DESCRIBE_CONFIGS,
            Operation.ALTER_CONFIGS,
            Operation.IDEMPOTENT_WRITE,
        ),
        Resource.GROUP: (
            Operation.READ,
            Operation.DELETE,
            Operation.DESCRIBE,
            Operation.DESCRIBE_CONFIGS,
            Operation.ALTER_CONFIGS,
        ),
        Resource.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE, Operation.TWO_PHASE_COMMIT),
        Resource.DELEGATION_TOKEN: (Operation.DESCRIBE,),
        Resource.USER: (Operation.CREATE_TOKENS, Operation.DESCRIBE_TOKENS),
    }
)
"""The operations that apply to each resource type. Responses report these (KIP-430)."""


class Permits(Protocol):
    """A function that says whether the caller may perform an operation on a resource."""

    def __call__(
        self, operation: Operation, resource: Resource, name: str, *, log_if_denied: bool = True
    ) -> bool:
        """Returns whether the operation is allowed.

        Pass `log_if_denied=False` if a denial does not reject the request, because another permission suffices or
        an item is only omitted. The audit log then skips the denial.
        """
        ...


def permit_everything(
    operation: Operation, resource: Resource, name: str, *, log_if_denied: bool = True
) -> bool:
    """Allows every operation, as in a cluster without an authorizer."""
    return True


def authorized_operations(permits: Permits, resource: Resource, name: str) -> int:
    """The caller's permissions on a resource, as the bits of `authorized_operations` (KIP-430)."""
    return sum(
        1 << operation
        for operation in SUPPORTED_OPERATIONS[resource]
        if permits(operation, resource, name, log_if_denied=False)
    )
