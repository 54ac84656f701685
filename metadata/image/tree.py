"""Presents a metadata image as a browsable tree of directories, whose leaves are plain JSON values.

Paths are those of kafka-metadata-shell's `/image`, which operators know:

    provenance
    features/{metadataVersion,finalized_<feature>}
    cluster/{brokers,controllers}/<id>
    topics/byName/<name>/{id,name,<partition>}
    topics/byId/<id>/{id,name,<partition>}
    configs/<TYPE>:<name>/<key>
    clientQuotas/<entity>/<key>
    producerIds/nextProducerId
    acls/byId/<id>
    scram/<mechanism>/<user>
    delegationToken/<id>
    migration
    migrationOrder
    recoveries/<recovery id>

Secrets never appear: the tree is made of an image in which they read `[redacted]`.
Directories are lazy: looking at one topic does not unpack the others.
"""

import fnmatch
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final
from urllib.parse import unquote

import attrs

from quorate.metadata.acls.permissions import Acl
from quorate.metadata.ids import NodeId, uuid_from_text, uuid_to_text
from quorate.metadata.image.cluster import BrokerRegistration, ControllerRegistration
from quorate.metadata.image.configs import Resource
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.redaction import image_without_secrets
from quorate.metadata.image.security import DelegationToken, ScramCredential
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records import MigrationOrder, MigrationOrderRecord, QuorumRecoveryRecord
from quorate.metadata.records.features import METADATA_VERSION, describe_level
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS
from quorate.metadata.records.redaction import redacted_id

type Json = bool | int | float | str | Sequence[Json] | Mapping[str, Json] | None

RESOURCE_TYPES: Final = {2: "TOPIC", 4: "BROKER", 8: "BROKER_LOGGER", 16: "CLIENT_METRICS", 32: "GROUP"}
_ENTITY_TYPES: Final = {"client-id": "clientId", "user": "user", "ip": "ip"}


@attrs.frozen
class Directory:
    """A node with named children."""

    names: Callable[[], list[str]]
    """The names of the children, in display order."""
    get: Callable[[str], Node | None]
    """The child with that name, or None."""


@attrs.frozen
class Leaf:
    """A tree node that holds a JSON value."""

    value: Json


type Node = Directory | Leaf


class NoSuchPath(LookupError):
    """A path does not exist. The message names its last existing directory and that directory's entries."""


def browse(image: MetadataImage) -> Directory:
    """Returns the root of an image."""
    image = image_without_secrets(image)
    return _lazy_directory(
        {
            "provenance": lambda: Leaf(_provenance(image.provenance)),
            "features": lambda: _features(image),
            "cluster": lambda: _lazy_directory(
                {"brokers": lambda: _brokers(image), "controllers": lambda: _controllers(image)}
            ),
            "topics": lambda: _lazy_directory(
                {"byName": lambda: _topics_by_name(image), "byId": lambda: _topics_by_id(image)}
            ),
            "configs": lambda: _configs(image),
            "clientQuotas": lambda: _quotas(image),
            "producerIds": lambda: _values({"nextProducerId": image.producer_ids.next_producer_id}),
            "acls": lambda: _lazy_directory({"byId": lambda: _acls(image)}),
            "scram": lambda: _scram(image),
            "delegationToken": lambda: _tokens(image),
            "migration": lambda: Leaf(image.migration.name),
            "migrationOrder": lambda: _migration_order(image.migration_order),
            "recoveries": lambda: _recoveries(image),
        }
    )


def find(root: Directory, path: str) -> Node:
    """Returns the node at a path; slashes at either end do not matter.

    Raises:
        NoSuchPath: the path does not exist.
    """
    node: Node = root
    walked = ""
    for name in _split(path):
        child = node.get(name) if isinstance(node, Directory) else None
        if child is None:
            raise NoSuchPath(_not_found_message(path, walked or "/", name, node))
        node = child
        walked = f"{walked}/{name}"
    return node


def _not_found_message(path: str, walked: str, name: str, node: Node) -> str:
    if isinstance(node, Leaf):
        return f"{path}: {walked} is a value, there is nothing below it"
    names = node.names()
    missing = f"{path}: there is no {name!r} in {walked}"
    if not names:
        return f"{missing}, which is empty"
    shown = names if len(names) <= _NAMES_SHOWN else [*names[:_NAMES_SHOWN], "…"]
    return f"{missing}, only {', '.join(shown)}"


_NAMES_SHOWN: Final = 10


def matching(root: Directory, pattern: str) -> Iterator[tuple[str, Node]]:
    """Yields the path and the node of every match of a path with `*`, `?` and `[…]` in its parts."""
    matches: list[tuple[str, Node]] = [("", root)]
    for part in _split(pattern):
        matches = [step for path, node in matches for step in _matching_children(path, node, part)]
    yield from ((path or "/", node) for path, node in matches)


def _matching_children(path: str, node: Node, part: str) -> Iterator[tuple[str, Node]]:
    if isinstance(node, Leaf):
        return
    if node.get(part) is not None:
        names = [part]  # a name may itself contain a wildcard's character
    elif any(wildcard in part for wildcard in "*?["):
        names = fnmatch.filter(node.names(), part)
    else:
        return
    for name in names:
        child = node.get(name)
        if child is not None:
            yield f"{path}/{name}", child


def ls(node: Node) -> list[str]:
    """Returns the names in a directory; directories among them end in a slash. A value has none."""
    if isinstance(node, Leaf):
        return []
    return [f"{name}/" if isinstance(node.get(name), Directory) else name for name in node.names()]


def cat(node: Node) -> Json:
    """Returns the value of a leaf, or everything below a directory as nested objects."""
    if isinstance(node, Leaf):
        return node.value
    children = ((name, node.get(name)) for name in node.names())
    return {name: cat(child) for name, child in children if child is not None}


def tree(node: Node, depth: int | None = None) -> Iterator[tuple[int, str, Json]]:
    """Yields the level, name and value of everything below, top down. A directory has a slash, and no value."""
    yield from _tree(node, 0, depth)


def _tree(node: Node, level: int, depth: int | None) -> Iterator[tuple[int, str, Json]]:
    if isinstance(node, Leaf) or (depth is not None and level >= depth):
        return
    for name in node.names():
        child = node.get(name)
        if isinstance(child, Leaf):
            yield level, name, child.value
        elif child is not None:
            yield level, f"{name}/", None
            yield from _tree(child, level + 1, depth)


def _split(path: str) -> list[str]:
    return [part for part in path.split("/") if part]


def _lazy_directory(children: Mapping[str, Callable[[], Node]]) -> Directory:
    def get(name: str) -> Node | None:
        make = children.get(name)
        return None if make is None else make()

    return Directory(lambda: list(children), get)


def _quoted(name: str) -> str:
    """Escapes the slashes in a user-defined name."""
    return name.replace("%", "%25").replace("/", "%2F")


def _values(values: Mapping[str, Json]) -> Directory:
    return Directory(lambda: list(values), lambda name: Leaf(values[name]) if name in values else None)


def _provenance(provenance: Provenance) -> dict[str, Json]:
    return {
        "offset": provenance.offset,
        "epoch": provenance.epoch,
        "appendTimeMs": provenance.append_time_ms,
    }


def _features(image: MetadataImage) -> Directory:
    levels = image.features.levels
    values: dict[str, Json] = {"metadataVersion": describe_level(image.features.metadata_version)}
    values |= {f"finalized_{name}": levels[name] for name in sorted(levels) if name != METADATA_VERSION}
    return _values(values)


def _number(text: str) -> int | None:
    return int(text) if text.isascii() and text.isdecimal() and str(int(text)) == text else None


def _brokers(image: MetadataImage) -> Directory:
    def get(name: str) -> Node | None:
        number = _number(name)
        broker = None if number is None else image.cluster.brokers.get(NodeId(number))
        return None if broker is None else Leaf(broker_json(broker))

    return Directory(lambda: [str(node_id) for node_id in sorted(image.cluster.brokers)], get)


def _controllers(image: MetadataImage) -> Directory:
    def get(name: str) -> Node | None:
        number = _number(name)
        controller = None if number is None else image.cluster.controllers.get(NodeId(number))
        return None if controller is None else Leaf(controller_json(controller))

    return Directory(lambda: [str(node_id) for node_id in sorted(image.cluster.controllers)], get)


def broker_json(broker: BrokerRegistration) -> dict[str, Json]:
    """Returns a registration as a JSON value."""
    cordoned = broker.cordoned_log_dirs
    return {
        "id": broker.id,
        "epoch": broker.epoch,
        "incarnationId": uuid_to_text(broker.incarnation_id),
        "listeners": _listeners(broker),
        "supportedFeatures": _ranges(broker),
        "rack": broker.rack,
        "fenced": broker.fenced,
        "inControlledShutdown": broker.in_controlled_shutdown,
        "isMigratingZkBroker": broker.is_migrating_zk_broker,
        "directories": [uuid_to_text(directory) for directory in broker.log_dirs],
        "cordonedDirectories": None
        if cordoned is None
        else [uuid_to_text(directory) for directory in cordoned],
    }


def controller_json(controller: ControllerRegistration) -> dict[str, Json]:
    """Returns a registration as a JSON value."""
    return {
        "id": controller.id,
        "incarnationId": uuid_to_text(controller.incarnation_id),
        "zkMigrationReady": controller.zk_migration_ready,
        "listeners": _listeners(controller),
        "supportedFeatures": _ranges(controller),
    }


def _listeners(node: BrokerRegistration | ControllerRegistration) -> Json:
    return [
        {
            "name": listener.name,
            "host": listener.host,
            "port": listener.port,
            "securityProtocol": listener.security_protocol,
        }
        for listener in node.listeners
    ]


def _ranges(node: BrokerRegistration | ControllerRegistration) -> Json:
    return {
        name: {
            "min": node.features[name].min_supported_version,
            "max": node.features[name].max_supported_version,
        }
        for name in sorted(node.features)
    }


def _topics_by_name(image: MetadataImage) -> Directory:
    def get(name: str) -> Node | None:
        topic = image.topics.by_name(name)
        return None if topic is None else _topic(topic)

    return Directory(image.topics.names, get)


def _topics_by_id(image: MetadataImage) -> Directory:
    def get(name: str) -> Node | None:
        try:
            topic = image.topics.by_id(uuid_from_text(name))
        except ValueError:
            return None
        return None if topic is None else _topic(topic)

    return Directory(lambda: sorted(uuid_to_text(topic.id) for topic in image.topics), get)


def _topic(topic: TopicImage) -> Directory:
    def get(name: str) -> Node | None:
        if name == "name":
            return Leaf(topic.name)
        if name == "id":
            return Leaf(uuid_to_text(topic.id))
        number = _number(name)
        partition = None if number is None else topic.partition(number)
        return None if partition is None else Leaf(partition_json(partition))

    return Directory(lambda: ["id", "name", *map(str, topic.indexes())], get)


def partition_json(partition: PartitionRegistration) -> dict[str, Json]:
    """Returns a partition as a JSON value."""
    return {
        "replicas": list(partition.replicas),
        "directories": [uuid_to_text(directory) for directory in partition.directories],
        "isr": list(partition.isr),
        "removingReplicas": list(partition.removing_replicas),
        "addingReplicas": list(partition.adding_replicas),
        "elr": list(partition.eligible_leader_replicas),
        "lastKnownElr": list(partition.last_known_elr),
        "leader": partition.leader,
        "leaderRecoveryState": "RECOVERING" if partition.leader_recovery_state else "RECOVERED",
        "leaderEpoch": partition.leader_epoch,
        "partitionEpoch": partition.partition_epoch,
    }


def _configs(image: MetadataImage) -> Directory:
    def settings(resource: Resource) -> Callable[[], Node]:
        kind, name = resource
        values = image.configs.of(kind, name)
        shown = {key: values[key] for key in sorted(values)}
        return lambda: _values(shown)

    def title(resource: Resource) -> str:
        kind, name = resource
        return f"{RESOURCE_TYPES.get(kind, str(kind))}:{_quoted(name)}"

    return _lazy_directory({title(resource): settings(resource) for resource, _ in image.configs.resources()})


def _quotas(image: MetadataImage) -> Directory:
    def values(quotas: Mapping[str, float]) -> Callable[[], Node]:
        return lambda: _values({key: quotas[key] for key in sorted(quotas)})

    return _lazy_directory(
        {_entity_name(entity): values(quotas) for entity, quotas in image.quotas.entities()}
    )


def _entity_name(entity: QuotaKey) -> str:
    """Names an entity as kafka-metadata-shell does: `user(alice)_clientId(app)`. The default has an empty name."""
    named = ((_ENTITY_TYPES.get(kind, kind), _escaped(name or "")) for kind, name in entity)
    return "_".join(f"{kind}({name})" for kind, name in named)


def _escaped(name: str) -> str:
    for special in ("\\", "(", ")"):
        name = name.replace(special, f"\\{special}")
    return _quoted(name)


def _acls(image: MetadataImage) -> Directory:
    def get(name: str) -> Node | None:
        try:
            acl = image.acls.by_id.get(uuid_from_text(name))
        except ValueError:
            return None
        return None if acl is None else Leaf(_acl_json(acl))

    return Directory(lambda: sorted(uuid_to_text(acl_id) for acl_id in image.acls.by_id), get)


def _acl_json(acl: Acl) -> dict[str, Json]:
    return {
        "resourceType": acl.resource_type,
        "resourceName": acl.resource_name,
        "patternType": acl.pattern_type,
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation,
        "permissionType": acl.permission_type,
    }


def _scram(image: MetadataImage) -> Directory:
    credentials = image.credentials

    def users(mechanism: int) -> Callable[[], Node]:
        user_credentials = ((user, credentials.of(user, mechanism)) for user in credentials.users())
        values = {
            _quoted(user): _credential_json(credential)
            for user, credential in user_credentials
            if credential is not None
        }
        return lambda: _values(values)

    return _lazy_directory({name: users(mechanism) for mechanism, name in SCRAM_MECHANISMS.items()})


def _credential_json(credential: ScramCredential) -> dict[str, Json]:
    return {
        "salt": credential.salt.decode(),
        "storedKey": credential.stored_key.decode(),
        "serverKey": credential.server_key.decode(),
        "iterations": credential.iterations,
    }


def _tokens(image: MetadataImage) -> Directory:
    """Lists the tokens by the placeholders of their ids. A token is also found by its id."""
    listed = _values({name: _token_json(token) for name, token in image.tokens.sorted()})
    return Directory(listed.names, lambda name: listed.get(name) or listed.get(redacted_id(unquote(name))))


def _token_json(token: DelegationToken) -> dict[str, Json]:
    return {
        "owner": token.owner,
        "requester": token.requester,
        "renewers": list(token.renewers),
        "issueTimestamp": token.issue_timestamp,
        "maxTimestamp": token.max_timestamp,
        "expirationTimestamp": token.expiration_timestamp,
    }


def _recoveries(image: MetadataImage) -> Directory:
    """Lists the recoveries by id, in the order in which they happened. The last one has its progress too."""
    documents = {uuid_to_text(recovery.recovery_id): recovery_json(recovery) for recovery in image.recoveries}
    state = image.recovery_state
    if image.recoveries and state is not None:
        documents[uuid_to_text(image.recoveries[-1].recovery_id)]["progress"] = {
            "formerVoters": state.former_voters,
            "holdsKafkaBrokers": state.holds_kafka_brokers,
            "awaitedBrokers": list(state.awaited_brokers),
            "runningBrokers": list(state.running_brokers),
            "absentBrokers": list(state.absent_brokers),
            "givenUpBrokers": list(state.given_up_brokers),
            "lostBrokers": [broker.broker_id for broker in state.lost_brokers],
            "firstEpoch": state.first_epoch,
            "brokerEpochBase": state.broker_epoch_base,
            "countersRaised": state.is_raised,
            "partitionsWithFormerIsr": len(image.former_isrs),
        }
    return _values(documents)


def _migration_order(order: MigrationOrderRecord | None) -> Leaf:
    if order is None:
        return Leaf(None)
    return Leaf(
        {
            "order": MigrationOrder(order.order).name,
            "attempt": uuid_to_text(order.attempt),
            "forced": order.forced,
            "timeMs": order.time_ms,
            "operator": order.operator,
        }
    )


def recovery_json(recovery: QuorumRecoveryRecord) -> dict[str, Json]:
    """Returns the audit record of a recovery as a JSON value."""
    previous_id = recovery.previous_recovery_id
    return {
        "recoveryId": uuid_to_text(recovery.recovery_id),
        "previousRecoveryId": None if previous_id.int == 0 else uuid_to_text(previous_id),
        "kind": recovery.kind,
        "timeMs": recovery.time_ms,
        "operator": recovery.operator,
        "source": recovery.source,
        "sourceDirectoryId": uuid_to_text(recovery.source_directory_id),
        "sourceEndOffset": recovery.source_end_offset,
        "sourceEpoch": recovery.source_epoch,
        "epoch": recovery.epoch,
        "digest": recovery.digest.hex(),
        "shown": list(recovery.shown),
    }
