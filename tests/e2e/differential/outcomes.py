"""Turns responses and images into fields by subject, without what may differ: ids, times, wording and order."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.protocol.reading import Packed
from tests.e2e.differential.plan import CONTROLLER_ID
from tests.e2e.differential.side import Key, Side

Fields = dict[str, Any]
Subjects = dict[Key | str, Fields]

RESPONSE: Final = "the response"
"""The subject of all parts of a response that are not about one partition."""
EXCEPTION: Final = "an exception in Kafka's controller"
ERROR: Final = "response.error_code"
_FREE: Final = frozenset({
    "error_message", "throttle_time_ms", "topic_id", "broker_epoch", "token_id", "hmac",
    "issue_timestamp_ms", "expiry_timestamp_ms", "max_timestamp_ms",
})  # fmt: skip
_ONLY_OURS: Final = frozenset({"min_isr_compared", "warning"})
_NAMING: Final = (
    "name", "topic", "user", "feature", "entity_type", "entity_name", "resource_type", "resource_name",
    "pattern_type", "principal", "host", "operation", "permission_type",
)  # fmt: skip
"""The fields that tell the entries of a list apart. Entries without any are matched by their position."""
_PARTITION_LISTS: Final = ("partitions", "partition_result")
_DAY_MS: Final = 86_400_000


def of_response(side: Side, response: Any) -> Subjects:
    found: Subjects = {}
    for subject, path, value in _leaves(side, response, RESPONSE, "response"):
        found.setdefault(subject, {})[path] = value
    return found


def _leaves(side: Side, part: Any, subject: Key | str, path: str) -> Iterator[tuple[Key | str, str, Any]]:
    fields = attrs.asdict(part, recurse=False)
    if fields.get("error_code", ErrorCode.none) is not ErrorCode.none:
        fields = {"error_code": part.error_code}  # the others have no meaning then
    for name, value in fields.items():
        if name in _FREE or name in _ONLY_OURS or name in _NAMING or value in (None, ()):
            continue
        if name in _PARTITION_LISTS:
            topic = fields.get("name") or fields.get("topic") or side.topic_name(part.topic_id)
            for one in value:
                index = one.partition_id if name == "partition_result" else one.partition_index
                yield from _leaves(side, one, Key(topic, index), "response")
        elif isinstance(value, tuple | Packed) and attrs.has(type(value[0])):
            for position, one in enumerate(value):
                label = _label(one) or f"number {position}"
                yield from _leaves(side, one, subject, f"{path}.{name}[{label}]")
        else:
            yield subject, f"{path}.{name}", value
    if fields.keys() <= set(_NAMING):
        yield subject, path, "listed"


def _label(entry: Any) -> str:
    if hasattr(entry, "entity"):
        return str(sorted(map(_label, entry.entity)))
    return " ".join(repr(getattr(entry, name)) for name in _NAMING if hasattr(entry, name))


def of_partition(partition: PartitionRegistration | None) -> Fields:
    if partition is None:
        return {}
    # Kafka keeps the eligible replicas in a hash set.
    return attrs.asdict(partition, recurse=False) | {
        "eligible_leader_replicas": set(partition.eligible_leader_replicas)
    }


def with_partitions(
    response: Subjects, partitions: Mapping[Key, PartitionRegistration], keys: list[Key]
) -> Subjects:
    """Adds the state of these partitions to what a response says about them."""
    return response | {key: of_partition(partitions.get(key)) | response.get(key, {}) for key in keys}


def of_cluster(side: Side) -> Subjects:
    """Returns all state but the partitions."""
    image = side.image
    found: Subjects = {
        "topics": dict.fromkeys(image.topics.names(), "exists"),
        "features": {name: level for name, level in image.features.levels.items() if level},
        "controllers": {
            str(id): "registered" for id in image.cluster.registered_controllers if id != CONTROLLER_ID
        },
        "configs": {
            f"{int(kind)} {name}": dict(values) for (kind, name), values in image.configs.unordered()
        },
        "quotas": {str(entity): dict(values) for entity, values in image.quotas.entities()},
        "ACLs": {"all": set(image.acls.ids)},
        "credentials": {str(user): one for user, one in image.credentials.by_user.items()},
        "tokens": {str(number): _of_token(side, one.token_id) for number, one in enumerate(side.tokens)},
        "producer ids": {"next": image.producer_ids.next_producer_id},
    }
    for id, broker in image.cluster.brokers.items():
        found[f"broker {id}"] = {
            "incarnation_id": broker.incarnation_id,
            "features": broker.features,
            "rack": broker.rack,
            "fenced": broker.fenced,
            # Whether a finished shutdown had leaders to move also depends on partitions that have diverged.
            "is_active": image.cluster.is_active(id),
            "log_dirs": set(broker.log_dirs),
            "cordoned_log_dirs": set(broker.cordoned_log_dirs or ()),
        }
    return found


def _of_token(side: Side, id: str) -> tuple[Any, ...] | None:
    token = side.image.tokens.by_id.get(id)
    if token is None:
        return None
    days = [
        round((end - token.issue_timestamp) / _DAY_MS)
        for end in (token.expiration_timestamp, token.max_timestamp)
    ]
    return token.owner, token.requester, token.renewers, days
