"""Finds the selectors of a restore that name nothing in the states that it compares (pure).

Such a selector is probably misspelt. Its restore would do nothing, which looks like one that is complete.
"""

from collections.abc import Iterator, Sequence

from quorate.admin.text.quota_text import entity_text
from quorate.metadata.acls.permissions import Pattern, Resource
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.undo.selection import Selection, SingleChange


def unknown_selectors(
    selection: Selection, images: Sequence[MetadataImage], change: SingleChange | None
) -> Iterator[str]:
    """Yields a description of each selector that occurs in none of the images, and not in the change.

    The cluster and the defaults have no name that could be misspelt, so they are always known.
    """
    subjects = change.subjects if change else frozenset[tuple[str, object]]()
    yield from _unknown_to_acls(selection, images, change)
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
    selection: Selection, images: Sequence[MetadataImage], change: SingleChange | None
) -> Iterator[str]:
    """Yields the resources and principals that no ACL has. A topic needs no ACL, because it also has configs."""
    resources = {resource for resource in selection.resources if resource[0] != Resource.CLUSTER}
    principals = set(selection.principals)
    for name in [name for _, _, name in resources if selection.names_topic(name)]:
        is_changed = change is not None and ("topic", name) in change.subjects
        if is_changed or any(image.topics.key_of(name) for image in images):
            resources.discard((Resource.TOPIC, Pattern.LITERAL, name))
    if not (resources or principals):
        return
    for acls in (*(image.acls.ids for image in images), change.acls if change else ()):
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
