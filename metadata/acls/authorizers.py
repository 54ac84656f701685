"""The interface of an operator's authorizer, which decides in place of the ACLs (KIP-504; pure).

    class ReadOnly:
        def configure(self, configs: Mapping[str, str]) -> None:  # optional
            self.reader = configs["authorizer.reader"]

        def authorize(self, context: RequestContext, actions: Sequence[Action]) -> list[bool]:
            return [context.principal == self.reader and one.operation is Operation.DESCRIBE for one in actions]

`authorizer.class.name` names it as `our_rules:ReadOnly`. A node creates it without arguments at startup, and passes
the keys and values of its configuration to `configure`. docs/security.md has the limits of time and threads.
"""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

import attrs

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource

__all__ = ["CLUSTER_NAME", "Action", "Authorizer", "Operation", "RequestContext", "Resource"]


@attrs.frozen(kw_only=True)
class RequestContext:
    """Who asks. For a forwarded request this is the client, not the broker."""

    principal: str
    """As `User:alice`. Never a super user."""
    client_address: str
    client_id: str | None
    """Chosen by the client, so it proves nothing."""
    api: str
    """As `CreateTopics`."""


class Action(NamedTuple):
    """An operation on one resource."""

    operation: Operation
    resource_type: Resource
    resource_name: str
    """`CLUSTER_NAME` for the cluster. It comes from the client, and may be no valid name."""


class Authorizer(Protocol):
    def authorize(self, context: RequestContext, actions: Sequence[Action]) -> Sequence[bool]:
        """Whether each action is allowed, in their order. No operation implies another.

        It is called in several threads at once, for one request possibly several times, and may block. An exception,
        a result of another form or a timeout fails the whole request with a retriable error.
        """
        ...
