"""Holds the dynamic configs of topics, brokers and other resources in the metadata image, and replays
ConfigRecords.

Keys and values are not validated here.
"""

from collections.abc import Iterator
from itertools import takewhile
from typing import ClassVar, Final

import attrs
from immutables import Map

from quorate.metadata.image.guardrails import Guardrails
from quorate.metadata.image.patch import patched
from quorate.metadata.image.sorted_keys import SortedKeys
from quorate.metadata.records import ConfigRecord
from quorate.metadata.values import value_class

TOPIC: Final = 2
BROKER: Final = 4
"""Resource types, by Kafka's numbers."""

type Resource = tuple[int, str]
"""The type and the name of a resource. The default of all brokers has the name ""."""

CLUSTER: Final = (BROKER, "")
"""The resource with the defaults of all brokers."""
_NO_CONFIGS: Final[Map[str, str]] = Map()


@value_class
class ConfigsImage:
    """The dynamic configs. A resource without any is absent."""

    EMPTY: ClassVar[ConfigsImage]

    _resources: Map[Resource, Map[str, str]] = attrs.field(repr=False)
    _order: SortedKeys[Resource] = attrs.field(repr=False, eq=False)
    guardrails: Guardrails = attrs.field(repr=False)
    """Derived from the cluster-wide broker configs."""

    def of(self, resource_type: int, name: str) -> Map[str, str]:
        """Returns the configs of one resource."""
        return self._resources.get((resource_type, name), _NO_CONFIGS)

    def resources(self) -> Iterator[tuple[Resource, Map[str, str]]]:
        """Yields each resource with its configs, sorted by type and name."""
        return ((resource, self._resources[resource]) for resource in self._order)

    def names(self, resource_type: int) -> Iterator[str]:
        """Yields the sorted names of the resources of one type."""
        following = self._order.starting_at((resource_type, ""))
        return (name for _, name in takewhile(lambda resource: resource[0] == resource_type, following))

    def unordered(self) -> Iterator[tuple[Resource, Map[str, str]]]:
        """Yields the same as `resources`, in an order that differs between processes. No decision may depend on it."""
        return iter(self._resources.items())

    def __len__(self) -> int:
        return len(self._resources)


ConfigsImage.EMPTY = ConfigsImage(Map(), SortedKeys(), Guardrails())


class ConfigsDelta:
    """Changes to configurations; a value of None is a key that was deleted."""

    __slots__ = ("_base", "changed")

    def __init__(self, base: ConfigsImage) -> None:
        self._base = base
        self.changed: dict[Resource, dict[str, str | None]] = {}

    def replay(self, record: ConfigRecord) -> None:
        resource = (record.resource_type, record.resource_name)
        keys = self.changed.get(resource)
        if keys is None:
            keys = {}
            self.changed[resource] = keys
        keys[record.name] = record.value

    def forget(self, resource: Resource) -> None:
        """Removes all configs of a deleted resource."""
        if resource in self._base._resources or resource in self.changed:
            keys = {*self._base.of(*resource), *self.changed.get(resource, ())}
            self.changed[resource] = dict.fromkeys(keys)

    def apply(self) -> ConfigsImage:
        resources = self._base._resources
        removed = []
        added = []
        for resource, keys in self.changed.items():
            before = resources.get(resource, _NO_CONFIGS)
            after = patched(before, keys)
            if after:
                resources = resources.set(resource, after)
                if not before:
                    added.append(resource)
            elif before:
                resources = resources.delete(resource)
                removed.append(resource)
        order = self._base._order
        if removed or added:
            order = order.changed(removed, added)
        guardrails = self._base.guardrails
        if CLUSTER in self.changed:
            guardrails = guardrails.changed(self.changed[CLUSTER])
        return ConfigsImage(resources, order, guardrails)
