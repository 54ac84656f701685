"""The public interface of a custom authorizer, which replaces the ACLs (KIP-504; pure)."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

import attrs

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource

__all__ = ["CLUSTER_NAME", "Action", "Authorizer", "Operation", "RequestContext", "Resource"]


@attrs.frozen(kw_only=True)
class RequestContext:
    """The client that sent a request. For a forwarded request, this is the original client, not the broker."""

    principal: str
    """The principal, such as `User:alice`. Super users never reach the authorizer."""
    client_address: str
    """The client's IP address."""
    client_id: str | None
    """The `client.id`. The client chooses it freely, so do not trust it."""
    api: str
    """The name of the request's API, such as `CreateTopics`."""


class Action(NamedTuple):
    """An operation on one resource."""

    operation: Operation
    """The requested operation."""
    resource_type: Resource
    """The type of the resource."""
    resource_name: str
    """The name as the client sent it, which may be invalid. For the cluster, it is this module's `CLUSTER_NAME`."""


class Authorizer(Protocol):
    """The protocol of a custom authorizer, which decides on requests instead of the ACLs (KIP-504).

    Set `authorizer.class.name` to your class, such as `our_rules:ReadOnly`. At startup, a node instantiates the class
    without arguments and passes its configuration to the optional `configure` method. For the limits on time and
    threads, see docs/plug-ins.md.

    Example::

        class ReadOnly:
            def configure(self, configs):
                self.reader = configs["authorizer.reader"]

            def authorize(self, context, actions):
                is_reader = context.principal == self.reader
                return [is_reader and action.operation is Operation.DESCRIBE for action in actions]
    """

    def authorize(self, context: RequestContext, actions: Sequence[Action]) -> Sequence[bool]:
        """Decides whether each action is allowed. No operation implies another.

        The method may block. It is called from several threads at once, and possibly several times for one request. An
        exception, a malformed result or a timeout fails the whole request with a retriable error.

        Args:
            context: The client and its request.
            actions: The actions to decide on.

        Returns:
            One boolean for each action, in the same order.
        """
        ...
