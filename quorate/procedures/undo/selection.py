"""Describes what a restore is to bring back (pure)."""

from collections.abc import Collection, Set
from typing import Any, Final

import attrs

from quorate.metadata.acls.permissions import Acl, Pattern, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.settings import QuotaKey

KINDS: Final = ("acls", "configs", "quotas")

type Item = tuple[Any, str | None]
"""A config resource or a quota entity with one of its keys, or an ACL with None."""


@attrs.frozen
class SingleChange:
    """One step of the log. A restore that is limited to it leaves all other items as they are."""

    offset: int
    before: MetadataImage = attrs.field(repr=False)
    subjects: Set[tuple[str, Any]]
    """The kind and the key of everything that it has changed, as in `history show`."""
    previous: dict[Any, dict[str, Any]] = attrs.Factory(dict)
    """The values that it has replaced, by config resource or quota entity. None means that a key was not set."""
    acls: set[Acl] = attrs.Factory(set)
    changed_again: dict[Item, int] = attrs.Factory(dict)
    """The offset of the last later change of each item."""

    def names(self, resource_type: int) -> list[str]:
        """Returns the topics or the brokers whose configs it has changed."""
        return sorted(key[1] for kind, key in self.subjects if kind == "config" and key[0] == resource_type)


@attrs.frozen(kw_only=True)
class Selection:
    """What to restore. All names are exact. `principals` narrows the selection to their ACLs."""

    everything: bool = False
    resources: Collection[tuple[int, int, str]] = ()
    """The type, pattern type and name of each resource. A literal topic also stands for its configs."""
    principals: Collection[str] = ()
    entities: Collection[QuotaKey] = ()
    brokers: Collection[str] = ()
    """The ids of the brokers whose defaults of topic configs are selected, or only "" for those of all brokers."""
    kinds: Collection[str] = KINDS
    removes_added_acls: bool = False
    accepts_risks: bool = False

    def names_topic(self, name: str) -> bool:
        return (Resource.TOPIC, Pattern.LITERAL, name) in self.resources

    def has_all_kinds(self) -> bool:
        return {*self.kinds} == {*KINDS}

    def has_acls(self) -> bool:
        return "acls" in self.kinds and bool(self.everything or self.resources or self.principals)

    def has_acl(self, acl: Acl) -> bool:
        is_named = (acl.resource_type, acl.pattern_type, acl.resource_name) in self.resources
        return (self.everything or is_named or not self.resources) and (
            not self.principals or acl.principal in self.principals
        )

    def has_topic(self, name: str) -> bool:
        return "configs" in self.kinds and not self.principals and (self.everything or self.names_topic(name))

    def has_group(self, name: str) -> bool:
        """Whether a group's configs are meant. No restore changes them, but it names those that differ."""
        is_named = (Resource.GROUP, Pattern.LITERAL, name) in self.resources
        return "configs" in self.kinds and not self.principals and is_named

    def meets(self, change: SingleChange) -> bool:
        """Whether the change has touched something that is selected, even if that has been undone since."""
        if self.everything and self.has_all_kinds() and not self.principals:
            return True
        return any(self._has_subject(kind, key) for kind, key in change.subjects)

    def _has_subject(self, kind: str, key: Any) -> bool:
        match kind, key:
            case "acl", _:
                return self.has_acls() and self.has_acl(key)
            case "quota", _:
                return self.has_entity(key)
            case (("topic" | "partition"), name) | ("config", (ResourceType.TOPIC, name)):
                return self.has_topic(name)
            case "config", (ResourceType.GROUP, name) if self.has_group(name):
                return True
            case "config", (ResourceType.BROKER, name) if name in self.brokers:
                return True
            case _:
                return kind == "config" and self.everything and self.has_topic("*")

    def has_entity(self, entity: QuotaKey) -> bool:
        return "quotas" in self.kinds and (
            entity in self.entities or (self.everything and not self.principals)
        )
