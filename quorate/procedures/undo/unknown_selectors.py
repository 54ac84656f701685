"""Finds the selectors of a restore that name nothing in the states that it compares (pure).

Such a selector is probably misspelt. Its restore would do nothing, which looks like one that is complete.
"""

from collections.abc import Iterator, Sequence, Set
from typing import Any

from quorate.admin.text.quota_text import entity_text
from quorate.metadata.acls.permissions import Pattern, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.undo.selection import Selection


def unknown_selectors(
    selection: Selection, images: Sequence[MetadataImage], subjects: Set[tuple[str, Any]]
) -> Iterator[str]:
    """Yields a description of each selector that occurs in none of the images, and in none of the changed subjects.

    The cluster and the defaults have no name that could be misspelt, so they are always known.
    """
    yield from _unknown_to_acls(selection, images, subjects)
    for entity in sorted(selection.entities, key=repr):
        is_default = all(name is None for _, name in entity)
        has_quota = any(image.quotas.of(entity) for image in images)
        if not (is_default or has_quota or ("quota", entity) in subjects):
            yield f"a quota of {entity_text(entity)}"
    for broker in filter(None, selection.brokers):
        is_known = any(
            image.cluster.broker(int(broker)) or image.configs.of(BROKER, broker) for image in images
        )
        if not (is_known or ("config", (BROKER, broker)) in subjects):
            yield f"broker {broker}"


def _unknown_to_acls(
    selection: Selection, images: Sequence[MetadataImage], subjects: Set[tuple[str, Any]]
) -> Iterator[str]:
    """Yields the resources and principals that no ACL has. A topic, or a group with configs, needs no ACL."""
    resources = {resource for resource in selection.resources if resource[0] != Resource.CLUSTER}
    principals = set(selection.principals)
    for name in [name for _, _, name in resources if selection.names_topic(name)]:
        if ("topic", name) in subjects or any(image.topics.key_of(name) for image in images):
            resources.discard((Resource.TOPIC, Pattern.LITERAL, name))
    for name in [name for _, _, name in resources if selection.has_group(name)]:
        group = ResourceType.GROUP, name
        if ("config", group) in subjects or any(image.configs.of(*group) for image in images):
            resources.discard((Resource.GROUP, Pattern.LITERAL, name))
    if not (resources or principals):
        return
    for acls in (*(image.acls.ids for image in images), [key for kind, key in subjects if kind == "acl"]):
        for acl in acls:
            resources.discard((acl.resource_type, acl.pattern_type, acl.resource_name))
            principals.discard(acl.principal)
    for kind, pattern, name in sorted(resources):
        resource = f"{Resource(kind).name.lower().replace('_', ' ')} {name}"
        if pattern == Pattern.PREFIXED:
            yield f"an ACL on prefixed {resource}"
        else:
            yield resource if kind == Resource.TOPIC and name != "*" else f"an ACL on {resource}"
    for principal in sorted(principals):
        yield f"an ACL for {principal}"
