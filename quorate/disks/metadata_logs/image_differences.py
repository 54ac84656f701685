"""Lists how a snapshot differs from the metadata image that replaying the log gives, for `quorate log verify`.
Secrets are redacted (pure).
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.redaction import image_without_secrets
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records.declare import REDACTED

_MAX_VALUE_CHARACTERS: Final = 200
_RESOURCES: Final = {int(kind): kind.name.lower().replace("_", " ") for kind in ResourceType}


def image_differences(log: MetadataImage, snapshot: MetadataImage) -> Iterator[str]:
    """Yields one line for each entry that differs."""
    yield from _differences_outside_topics(log, snapshot)
    for topic in log.topics:
        other = snapshot.topics.by_name(topic.name)
        if other is None:
            yield f"topic {topic.name!r} is only in the log"
        elif other != topic:
            yield from _entry_differences(_topic_entries(topic), _topic_entries(other))
    for topic in snapshot.topics:
        if log.topics.by_name(topic.name) is None:
            yield f"topic {topic.name!r} is only in the snapshot"


def _differences_outside_topics(log: MetadataImage, snapshot: MetadataImage) -> Iterator[str]:
    numbers: dict[str | bytes, int] = {}

    def numbered(secret: str | bytes) -> str:
        """Equal secrets get equal placeholders, so that they are still compared."""
        return f"{REDACTED} {numbers.setdefault(secret, len(numbers))}"

    shown_log = image_without_secrets(log, numbered)
    shown_snapshot = image_without_secrets(snapshot, numbered)
    yield from _entry_differences(dict(_entries(shown_log)), dict(_entries(shown_snapshot)))
    # The snapshot writer made the copies, so they lack whatever a bug in that writer loses.
    for part in attrs.fields_dict(MetadataImage):
        differs = part != "topics" and getattr(log, part) != getattr(snapshot, part)
        if differs and getattr(shown_log, part) == getattr(shown_snapshot, part):
            yield f"the part {part!r} differs in something that snapshots do not store"


def _entries(image: MetadataImage) -> Iterator[tuple[str, object]]:
    """Yields a description and a value for every entry of the image except the topics."""
    for name, level in sorted(image.features.levels.items()):
        yield f"feature {name!r}", level
    for node_id, broker in sorted(image.cluster.brokers.items()):
        yield f"broker {node_id}", broker
    for node_id, controller in sorted(image.cluster.controllers.items()):
        yield f"controller {node_id}", controller
    for (kind, resource), configs in image.configs.resources():
        for name, value in sorted(configs.items()):
            yield f"config {name!r} of {_RESOURCES.get(kind, kind)} {resource!r}", value
    for entity, quotas in image.quotas.entities():
        for name, quota in sorted(quotas.items()):
            yield f"quota {name!r} of {dict(entity)}", quota
    for acl_id, acl in sorted(image.acls.by_id.items()):
        yield f"ACL {uuid_to_text(acl_id)}", acl
    for (user, mechanism), credential in sorted(image.credentials.by_user.items()):
        yield f"SCRAM credential {mechanism} of user {user!r}", credential
    for name, token in image.tokens.sorted():
        yield f"delegation token {name}", token
    yield "the next producer id", image.producer_ids.next_producer_id
    yield "the migration state", image.migration.name
    yield "the last migration order", (image.migration_order, sorted(image.migration_claims))
    yield "the list of quorum recoveries", image.recoveries
    yield "the progress of the last recovery", image.recovery_state
    for topic_id, index, former in image.former_isrs:
        yield f"the former ISR of partition {index} of topic {uuid_to_text(topic_id)}", former


def _topic_entries(topic: TopicImage) -> dict[str, object]:
    partitions = {
        f"partition {index} of topic {topic.name!r}": partition for index, partition in topic.partitions()
    }
    return {f"the id of topic {topic.name!r}": uuid_to_text(topic.id), **partitions}


def _entry_differences(log: Mapping[str, Any], snapshot: Mapping[str, Any]) -> Iterator[str]:
    for subject, value in log.items():
        if subject not in snapshot:
            yield f"{subject} is only in the log"
        elif value != snapshot[subject]:
            yield from _value_differences(subject, value, snapshot[subject])
    yield from (f"{subject} is only in the snapshot" for subject in snapshot if subject not in log)


def _value_differences(subject: str, log: Any, snapshot: Any) -> Iterator[str]:
    if attrs.has(type(log)) and type(log) is type(snapshot):
        for field in attrs.fields(type(log)):
            in_log, in_snapshot = getattr(log, field.name), getattr(snapshot, field.name)
            if in_log != in_snapshot:
                yield from _value_differences(f"{field.name} of {subject}", in_log, in_snapshot)
    elif REDACTED in repr(log):
        yield f"{subject} differs"
    else:
        yield f"{subject} is {_short_repr(log)} in the log and {_short_repr(snapshot)} in the snapshot"


def _short_repr(value: object) -> str:
    text = repr(value)
    return text if len(text) <= _MAX_VALUE_CHARACTERS else text[:_MAX_VALUE_CHARACTERS] + "…"
