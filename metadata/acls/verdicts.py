"""Stores a custom authorizer's decisions for one request (pure)."""

from quorate.metadata.acls.permissions import Operation, Resource


class Verdicts:
    """The actions that a custom authorizer allowed.

    All others are denied, including those that it was never asked about.
    """

    def __init__(self) -> None:
        # Operations as bits: a request may name a million topics.
        self._allowed: dict[Resource, dict[str, int]] = {resource: {} for resource in Resource}

    def allow(self, operation: Operation, resource: Resource, name: str) -> None:
        names = self._allowed[resource]
        names[name] = names.get(name, 0) | 1 << operation

    def allows(self, operation: Operation, resource: Resource, name: str) -> bool:
        return bool(self._allowed[resource].get(name, 0) >> operation & 1)
