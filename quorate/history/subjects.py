"""Gives each kind of metadata (topics, brokers, ACLs and so on) a display name and readable fields (pure).

The tables show these fields, and a change is the difference between the fields at two offsets.
"""

import enum
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from quorate.admin.text.broker_state import broker_state
from quorate.admin.text.record_text import time_text
from quorate.history.state import State
from quorate.metadata.acls.permissions import Acl, Operation, Pattern, Permission, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import NodeId, uuid_to_text
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.records import AccessControlEntryRecord, BrokerEndpoint, MigrationOrder
from quorate.metadata.records.features import METADATA_VERSION, describe_level
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS

Subject = tuple[str, Any]
"""A kind and a key, such as ("broker", 101). ("partition", NAME) stands for all partitions of a topic."""
Fields = dict[str, str]
"""A subject's displayed values, by field name. It is empty if the subject does not exist."""


def listed(values: Iterable[object]) -> str:
    return ", ".join(map(str, values))


def name_of(kind: str, key: Any) -> str:
    match kind:
        case "config":
            is_default = key == (ResourceType.BROKER, "")
            return "all brokers" if is_default else f"{_enum_name(ResourceType, key[0]).lower()} {key[1]}"
        case "acl":
            return "{permission} {principal} {operation} on {resource}".format_map(acl_fields(key))
        case "quota":
            return listed(f"default {part}" if name is None else f"{part} {name}" for part, name in key)
        case _:
            return str(key)


def acl_covers(acl: Acl, topic: str) -> bool:
    if acl.resource_type != Resource.TOPIC:
        return False
    prefixed = acl.pattern_type == Pattern.PREFIXED
    return topic.startswith(acl.resource_name) if prefixed else acl.resource_name in (topic, "*")


def names_token(acl: Acl | AccessControlEntryRecord) -> bool:
    """Tells whether an ACL's resource name is the id of a delegation token, or a part of one."""
    return acl.resource_type == Resource.DELEGATION_TOKEN and acl.resource_name != "*"


def acl_fields(acl: Acl) -> Fields:
    prefix = " prefix" if acl.pattern_type == Pattern.PREFIXED else ""
    return {
        "resource": f"{_enum_name(Resource, acl.resource_type).lower()}{prefix} {acl.resource_name}",
        "principal": acl.principal,
        "permission": _enum_name(Permission, acl.permission_type),
        "operation": _enum_name(Operation, acl.operation),
        "host": acl.host,
    }


def partition_fields(partition: PartitionRegistration | None) -> Fields:
    if partition is None:
        return {}
    return {
        "leader": str(partition.leader) if partition.leader >= 0 else "none",
        "replicas": listed(partition.replicas),
        "ISR": listed(partition.isr),
        "adding": listed(partition.adding_replicas),
        "removing": listed(partition.removing_replicas),
        "ELR": listed(partition.eligible_leader_replicas),
        "last known ELR": listed(partition.last_known_elr),
        "recovery": "after an unclean election" if partition.leader_recovery_state else "",
    }


def _enum_name(names: type[enum.IntEnum], number: int) -> str:
    try:
        return names(number).name
    except ValueError:
        return str(number)


def _listeners(listeners: Iterable[BrokerEndpoint]) -> str:
    return listed(f"{listener.name}://{listener.host}:{listener.port}" for listener in listeners)


def _topic(state: State, name: str) -> Fields:
    topic = state.image.topics.by_name(name)
    return {"partitions": str(topic.partition_count), "id": uuid_to_text(topic.id)} if topic else {}


def _broker(state: State, id: int) -> Fields:
    broker = state.image.cluster.broker(id)
    if broker is None:
        return {}
    return {
        "state": broker_state(
            fenced=broker.fenced, stopping=broker.is_stopping, cordoned=broker.is_fully_cordoned
        ),
        "epoch": str(broker.epoch),
        "rack": broker.rack or "",
        "listeners": _listeners(broker.listeners),
        "online directories": listed(map(uuid_to_text, broker.log_dirs)),
        "cordoned directories": listed(map(uuid_to_text, broker.cordoned_log_dirs or ())),
    }


def _controller(state: State, id: NodeId) -> Fields:
    node = state.image.cluster.registered_controllers.get(id)
    if node is None:
        return {}
    return {"listeners": _listeners(node.listeners), "incarnation": uuid_to_text(node.incarnation_id)}


def _user(state: State, name: str) -> Fields:
    """Returns a user's SCRAM credentials. The salt is the placeholder of `without_secrets`, which a new password
    changes.
    """
    return {
        SCRAM_MECHANISMS[mechanism]: f"{credential.iterations} iterations, {credential.salt.decode()}"
        for mechanism, credential in state.image.credentials.mechanisms_of(name).items()
    }


def _token(state: State, id: str) -> Fields:
    token = state.image.tokens.by_id.get(id)
    if token is None:
        return {}
    try:
        expires = time_text(token.expiration_timestamp)
    except ValueError, OverflowError:
        expires = "never"
    return {"owner": token.owner, "renewers": listed(token.renewers), "expires": expires}


def _quota(state: State, entity: QuotaKey) -> Fields:
    return {name: f"{value:.15g}" for name, value in sorted(state.image.quotas.of(entity).items())}


def _feature(state: State, name: str) -> Fields:
    level = state.image.features.level(name)
    return {"level": describe_level(level) if name == METADATA_VERSION else str(level)} if level else {}


def _quorum(state: State, _: str) -> Fields:
    quorum = state.quorum
    return {
        "leader": "" if quorum.leader is None else str(quorum.leader),
        "epoch": str(quorum.epoch or ""),
        "voters": listed(quorum.voters),
        "kraft.version": str(quorum.kraft_version),
    }


def _cluster(state: State, _: str) -> Fields:
    image = state.image
    return {
        "next producer id": str(max(0, image.producer_ids.next_producer_id)),
        "migration": image.migration.name,
        "migration order": _enum_name(MigrationOrder, image.migration_order.order)
        if image.migration_order
        else "",
        "recoveries": listed(
            f"{recovery.kind} at offset {recovery.source_end_offset}" for recovery in image.recoveries
        ),
    }


FIELDS: Final[Mapping[str, Callable[[State, Any], Fields]]] = {
    "quorum": _quorum,
    "controller": _controller,
    "broker": _broker,
    "topic": _topic,
    "config": lambda state, resource: {
        name: value or '""' for name, value in sorted(state.image.configs.of(*resource).items())
    },
    "acl": lambda state, acl: {"host": acl.host} if acl in state.image.acls.ids else {},
    "user": _user,
    "token": _token,
    "quota": _quota,
    "feature": _feature,
    "cluster": _cluster,
}
KINDS: Final = (*FIELDS, "partition")
"""All kinds of subject, in the order in which a batch shows its changes: causes before their effects on partitions."""
