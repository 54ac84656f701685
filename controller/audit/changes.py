"""Describes records as audit log changes, with names in place of ids and without secrets (pure).

A record that this module does not know shows only its type.
"""

import enum
import uuid
from collections.abc import Iterable, Iterator
from itertools import repeat
from typing import Any

import attrs

from quorate.controller.handlers.result import parts_of
from quorate.metadata import records
from quorate.metadata.acls import permissions
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import Endpoint, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.layout import TOPIC_ID
from quorate.metadata.image.runs import Run, as_record
from quorate.metadata.records import UNCHANGED, AnyDataRecord
from quorate.metadata.records.control import Voter
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS
from quorate.metadata.records.redaction import id_digest, without_secrets
from quorate.raft.core.voters import VoterSet

type Change = dict[str, Any]
"""One change as a JSON object. Its "change" member determines the other members."""


def changes_of(
    written: Iterable[AnyDataRecord], before: MetadataImage, after: MetadataImage, *, with_partitions: bool
) -> Iterator[Change | None]:
    """Yields one item for each record, in the order of their offsets: None if the record needs no description.

    Without `with_partitions`, changes of leaders and ISRs need none.
    """
    for part in parts_of(written):
        if isinstance(part, Run):
            unpacked = _unpacked(part) if with_partitions else repeat(None, len(part.flats))
            yield from (_describe(record, before, after) for record in unpacked)
        elif with_partitions or not isinstance(part, records.PartitionChangeRecord):
            yield _describe(part, before, after)
        else:
            yield None


def voter_changes(before: VoterSet, after: VoterSet) -> Iterator[Change]:
    """Yields the differences between two successive sets of voters."""
    for node_id, voter in before.voters.items():
        if node_id not in after.voters:
            yield _voter_change("remove_voter", voter)
    for node_id, voter in after.voters.items():
        if node_id not in before.voters:
            yield _voter_change("add_voter", voter)
        elif voter != before.voters[node_id]:
            yield _voter_change("update_voter", voter)


def _unpacked(run: Run) -> Iterator[AnyDataRecord | None]:
    """Yields None for most new partitions: one change describes all those of a topic, and they may be thousands."""
    yield from map(as_record, run.changes)
    previous_topic = None
    for flat in run.partitions:
        yield None if flat[TOPIC_ID] == previous_topic else as_record(flat)
        previous_topic = flat[TOPIC_ID]


def _describe(record: AnyDataRecord | None, before: MetadataImage, after: MetadataImage) -> Change | None:
    if record is None:
        return None
    if isinstance(record, records.DelegationTokenRecord | records.RemoveDelegationTokenRecord):
        return _token_change(record, before)  # it needs the secret id to find the token in the image
    record = without_secrets(record)
    match record:
        case records.ClearElrRecord() | records.BeginTransactionRecord() | records.EndTransactionRecord():
            return None
        case records.TopicRecord():
            return _topic_change("create_topic", after, record.topic_id)
        case records.RemoveTopicRecord():
            return _topic_change("delete_topic", before, record.topic_id)
        case records.PartitionRecord():
            return _added_partitions(record, before, after)
        case records.PartitionChangeRecord():
            return _partition_change(record, before)
        case records.ConfigRecord():
            return _config_change(record, before)
        case records.ClientQuotaRecord():
            entity = {part.entity_type: part.entity_name for part in record.entity}
            value = None if record.remove else record.value
            return {"change": "alter_quota", "entity": entity, "key": record.key, "value": value}
        case records.FeatureLevelRecord():
            return {
                "change": "alter_feature",
                "feature": record.name,
                "level": record.feature_level,
                "previous": before.features.level(record.name),
            }
        case _:
            return _security_change(record, before)


def _topic_change(change: str, image: MetadataImage, topic_id: uuid.UUID) -> Change:
    description: Change = {"change": change, "topic_id": uuid_to_text(topic_id)}
    topic = image.topics.by_id(topic_id)
    if topic is not None:
        description["topic"] = topic.name
        description["partitions"] = topic.partition_count
        description["replication_factor"] = topic.replication_factor
    return description


def _added_partitions(
    record: records.PartitionRecord, before: MetadataImage, after: MetadataImage
) -> Change | None:
    """Describes all new partitions of an existing topic at the first of them."""
    topic = before.topics.by_id(record.topic_id)
    if topic is None or record.partition_id != topic.partition_count:
        return None
    return {**_topic_change("add_partitions", after, record.topic_id), "previous": topic.partition_count}


def _partition_change(record: records.PartitionChangeRecord, before: MetadataImage) -> Change:
    topic = before.topics.by_id(record.topic_id)
    fields = {
        "leader": record.leader,
        "isr": record.isr,
        "replicas": record.replicas,
        "adding": record.adding_replicas,
        "removing": record.removing_replicas,
    }
    description: Change = {
        "change": "alter_partition",
        "topic": None if topic is None else topic.name,
        "partition": record.partition_id,
        **{name: value for name, value in fields.items() if value is not UNCHANGED},
    }
    if record.leader_recovery_state == records.RECOVERING:
        description["unclean"] = True
    return description


def _config_change(record: records.ConfigRecord, before: MetadataImage) -> Change:
    previous = before.configs.of(record.resource_type, record.resource_name).get(record.name)
    return {
        "change": "alter_config",
        "resource_type": _enum_name(ResourceType, record.resource_type),
        "resource": record.resource_name,
        "key": record.name,
        "value": record.value,
        "previous": without_secrets(attrs.evolve(record, value=previous)).value,
    }


def _security_change(record: AnyDataRecord, before: MetadataImage) -> Change:
    match record:
        case records.AccessControlEntryRecord():
            return _acl_change("create_acl", record)
        case records.RemoveAccessControlEntryRecord():
            return _acl_change("delete_acl", before.acls.by_id[record.id])
        case records.UserScramCredentialRecord():
            return {
                "change": "set_credential",
                "user": record.name,
                "mechanism": SCRAM_MECHANISMS.get(record.mechanism),
                "iterations": record.iterations,
            }
        case records.RemoveUserScramCredentialRecord():
            mechanism = SCRAM_MECHANISMS.get(record.mechanism)
            return {"change": "delete_credential", "user": record.name, "mechanism": mechanism}
        case _:
            return _node_change(record)


def _token_change(
    record: records.DelegationTokenRecord | records.RemoveDelegationTokenRecord, before: MetadataImage
) -> Change:
    token = id_digest(record.token_id)
    if isinstance(record, records.RemoveDelegationTokenRecord):
        return {"change": "delete_token", "token": token, "owner": before.tokens.by_id[record.token_id].owner}
    return {
        "change": "alter_token" if record.token_id in before.tokens.by_id else "create_token",
        "token": token,
        "owner": record.owner,
        "renewers": record.renewers,
        "expires_ms": record.expiration_timestamp,
    }


def _node_change(record: AnyDataRecord) -> Change:
    match record:
        case records.RegisterBrokerRecord():
            listeners = _listeners(record.end_points)
            return {"change": "register_broker", "id": record.broker_id, "listeners": listeners}
        case records.UnregisterBrokerRecord():
            return {"change": "unregister_broker", "id": record.broker_id}
        case records.RegisterControllerRecord():
            listeners = _listeners(record.end_points)
            return {"change": "register_controller", "id": record.controller_id, "listeners": listeners}
        case records.UnregisterControllerRecord():
            return {"change": "unregister_controller", "id": record.controller_id}
        case _:
            return {"change": type(record).__name__}


def _acl_change(change: str, acl: permissions.Acl | records.AccessControlEntryRecord) -> Change:
    return {
        "change": change,
        "resource_type": _enum_name(permissions.Resource, acl.resource_type),
        "resource": acl.resource_name,
        "pattern_type": _enum_name(permissions.Pattern, acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "operation": _enum_name(permissions.Operation, acl.operation),
        "permission": _enum_name(permissions.Permission, acl.permission_type),
    }


def _voter_change(change: str, voter: Voter) -> Change:
    return {
        "change": change,
        "id": voter.voter_id,
        "directory_id": uuid_to_text(voter.voter_directory_id),
        "listeners": _listeners(voter.endpoints),
    }


def _listeners(endpoints: Iterable[Endpoint | records.BrokerEndpoint]) -> list[str]:
    return [f"{endpoint.name}://{endpoint.host}:{endpoint.port}" for endpoint in endpoints]


def _enum_name(enum_type: type[enum.IntEnum], number: int) -> str:
    """Returns the enum member's name, or the number as text: a newer Kafka controller may have stored an unknown
    one.
    """
    try:
        return enum_type(number).name
    except ValueError:
        return str(number)
