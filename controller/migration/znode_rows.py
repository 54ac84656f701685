"""Decodes Kafka's znodes into rows, the common format in which migration verification compares ZooKeeper with the
metadata log (pure).

This is on purpose a second decoder besides the migration's reader: short, with the standard library, and sharing only
the cipher of passwords. If the two disagree, the comparison shows a difference.
"""

import base64
import json
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import quote, unquote_plus

import attrs

from quorate.controller.migration.rows import (
    Hider,
    Model,
    Row,
    acl_key,
    broker_fields,
    broker_key,
    credential_key,
    entity_key,
    hidden_bytes,
    ids,
    partition_key,
)
from quorate.metadata.findings import Category
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.secrets import decode_secret
from quorate.zookeeper.znodes import Tree, Znode

_KINDS: Final = {"Topic": 2, "Group": 3, "Cluster": 4, "TransactionalId": 5, "DelegationToken": 6, "User": 7}
_OPERATION_NAMES: Final = (
    "all",
    "read",
    "write",
    "create",
    "delete",
    "alter",
    "describe",
    "clusteraction",
    "describeconfigs",
    "alterconfigs",
    "idempotentwrite",
    "createtokens",
    "describetokens",
    "twophasecommit",
)
_OPERATIONS: Final = {name: number for number, name in enumerate(_OPERATION_NAMES, 2)}
_PERMISSIONS: Final = {"deny": 2, "allow": 3}
_FRACTIONS: Final = ("request_percentage", "controller_mutation_rate")
_CLIENT_QUOTAS: Final = ("producer_byte_rate", "consumer_byte_rate", *_FRACTIONS)
_MECHANISMS: Final = {"SCRAM-SHA-256": 1, "SCRAM-SHA-512": 2}


def model_of_tree(tree: Tree, hide: Hider, secrets: tuple[str, ...] = ()) -> Model:
    """The rows of a tree. Znodes that cannot be decoded are in `unreadable`."""
    return _TreeModel(tree, hide, secrets).model()


@attrs.define
class _TreeModel:
    tree: Tree
    hide: Hider
    secrets: tuple[str, ...]
    result: Model = attrs.Factory(Model)
    names: dict[str, list[str]] = attrs.Factory(dict)

    def model(self) -> Model:
        for path in self.tree:
            parent, _, name = path.rpartition("/")
            self.names.setdefault(parent, []).append(name)
        for add_rows in (
            self._topics,
            self._configs,
            self._clients,
            self._producer_ids,
            self._acls,
            self._tokens,
        ):
            add_rows()
        self._decode_children("/brokers/ids", self._broker)
        return self.result

    def _decode_children(self, folder: str, decode: Callable[[str, Znode], None]) -> None:
        """Calls `decode` for each child; errors go to `unreadable`."""
        for name in self.names.get(folder, ()):
            node = self.tree[f"{folder}/{name}"]
            try:
                decode(name, node)
            except (ValueError, KeyError, TypeError, AttributeError, ZnodeFormatError) as error:
                self.result.unreadable.append((node.path, _reason(error)))

    def _add_row(self, category: Category, key: str, node: Znode, **fields: Any) -> None:
        named = {name.replace("_", " "): value for name, value in fields.items()}
        row = Row(fields=named, path=node.path, version=node.stat.version, mzxid=node.stat.mzxid)
        self.result.add(category, key, row)

    # ---- topics

    def _topics(self) -> None:
        deleted = set(self.names.get("/admin/delete_topics", ()))

        def decode(name: str, node: Znode) -> None:
            topic = json.loads(node.data or b"")
            if name in deleted:
                self.result.not_copied[Category.TOPICS][name] = Row(fields={}, path=node.path)
                return
            indexes = sorted(map(int, topic["partitions"]))
            topic_id = base64.urlsafe_b64decode(topic["topic_id"] + "==").hex()
            self._add_row(Category.TOPICS, name, node, id=topic_id, partitions=ids(indexes))
            for index in indexes:
                self._partition(name, index, topic, node)

        self._decode_children("/brokers/topics", decode)

    def _partition(self, name: str, index: int, topic: Mapping[str, Any], topic_node: Znode) -> None:
        reassigning = {
            direction: (topic.get(f"{direction}_replicas") or {}).get(str(index), [])
            for direction in ("adding", "removing")
        }
        replicas = topic["partitions"][str(index)]
        node = self.tree.get(f"/brokers/topics/{name}/partitions/{index}/state")
        key = partition_key(name, index)
        if node is None or node.data is None:
            self.result.defaulted.append(key)
            state = {"leader": replicas[0] if replicas else -1, "leader_epoch": 0, "isr": replicas}
            node, epoch = topic_node, 0
        else:
            try:
                state, epoch = json.loads(node.data), node.stat.version
            except ValueError as error:
                self.result.unreadable.append((node.path, _reason(error)))
                return
        self._add_row(
            Category.PARTITIONS,
            key,
            node,
            replicas=ids(replicas),
            adding=ids(reassigning["adding"]),
            removing=ids(reassigning["removing"]),
            leader=state["leader"],
            leader_epoch=state["leader_epoch"],
            isr=ids(state["isr"]),
            recovery=state.get("leader_recovery_state", 0),
            partition_epoch=epoch,
        )

    # ---- configs, quotas, credentials

    def _configs(self) -> None:
        topics = set(self.names.get("/brokers/topics", ()))
        deleted = set(self.names.get("/admin/delete_topics", ()))

        def of_topic(name: str, node: Znode) -> None:
            for key, value in _settings(node).items():
                if name not in topics or name in deleted:
                    self.result.not_copied[Category.TOPIC_CONFIGS][f"{name} {key}"] = Row(
                        fields={}, path=node.path
                    )
                else:
                    self._add_row(Category.TOPIC_CONFIGS, f"{name} {key}", node, value=value)

        def of_broker(name: str, node: Znode) -> None:
            for key, value in _settings(node).items():
                owner = f"{broker_key('' if name == '<default>' else name)} {key}"
                try:
                    shown = self._comparable_value(owner, key, value)
                except ZnodeFormatError as error:
                    self.result.unreadable.append((node.path, f"{key}: {error}"))
                else:
                    self._add_row(Category.BROKER_CONFIGS, owner, node, value=shown)

        self._decode_children("/config/topics", of_topic)
        self._decode_children("/config/brokers", of_broker)

    def _comparable_value(self, owner: str, key: str, value: str) -> str:
        if "encryptedPassword:" not in value:
            return self.hide(owner, value) if is_password(key) else value
        problem = ZnodeFormatError("no-secret", "it is encrypted, and no secret was given")
        for secret in self.secrets:
            try:
                return self.hide(owner, decode_secret(value, secret))
            except ZnodeFormatError as error:
                problem = error
        raise problem

    def _clients(self) -> None:
        for kind, folder in (
            ("user", "/config/users"),
            ("client-id", "/config/clients"),
            ("ip", "/config/ips"),
        ):
            self._decode_children(folder, self._entity({}, kind))
        for user in self.names.get("/config/users", ()):
            parent = {"user": None if user == "<default>" else unquote_plus(user)}
            self._decode_children(f"/config/users/{user}/clients", self._entity(parent, "client-id"))

    def _entity(self, parent: Mapping[str, str | None], kind: str) -> Callable[[str, Znode], None]:
        def decode(name: str, node: Znode) -> None:
            parts = {**parent, kind: None if name == "<default>" else unquote_plus(name, errors="strict")}
            if self._is_duplicate_entity(node.path):
                self.result.not_copied[Category.QUOTAS][node.path] = Row(fields={}, path=node.path)
                return
            for key, value in _settings(node).items():
                if key in _MECHANISMS:
                    self._credential(parts, key, value, node)
                elif _is_used(kind, key, value):
                    self._add_row(Category.QUOTAS, f"{entity_key(parts)} {key}", node, value=float(value))
                else:
                    self.result.not_copied[Category.QUOTAS][f"{node.path} {key}"] = Row(
                        fields={}, path=node.path
                    )

        return decode

    def _is_duplicate_entity(self, path: str) -> bool:
        """Whether another znode is for the same entity or parent entity, and has the name as Kafka encodes it."""
        while path.count("/") > 2:
            parent, _, name = path.rpartition("/")
            canonical_name = (
                name if name == "<default>" else quote(unquote_plus(name), safe="").replace("~", "%7E")
            )
            if canonical_name != name and f"{parent}/{canonical_name}" in self.tree:
                return True
            path = parent
        return False

    def _credential(self, parts: Mapping[str, str | None], mechanism: str, value: str, node: Znode) -> None:
        user = parts.get("user")
        if user is None or len(parts) > 1:
            raise ValueError(f"a {mechanism} credential needs a user")
        part = dict(pair.split("=", 1) for pair in value.split(","))
        self._add_row(
            Category.CREDENTIALS,
            credential_key(user, _MECHANISMS[mechanism]),
            node,
            salt=_hidden(part["salt"]),
            stored_key=_hidden(part["stored_key"]),
            server_key=_hidden(part["server_key"]),
            iterations=int(part["iterations"]),
        )

    def _producer_ids(self) -> None:
        node = self.tree.get("/latest_producer_id_block")
        if node is None or node.data is None:
            return
        try:
            next_id = int(json.loads(node.data)["block_end"]) + 1
        except (ValueError, KeyError, TypeError) as error:
            self.result.unreadable.append((node.path, _reason(error)))
            return
        self._add_row(Category.PRODUCER_IDS, "producer ids", node, next_id=next_id)

    # ---- ACLs, tokens, brokers

    def _acls(self) -> None:
        for folder, pattern in (("/kafka-acl", 3), ("/kafka-acl-extended/prefixed", 4)):
            for kind, number in _KINDS.items():
                self._decode_children(f"{folder}/{kind}", self._acls_of(number, pattern))

    def _acls_of(self, kind: int, pattern: int) -> Callable[[str, Znode], None]:
        def decode(name: str, node: Znode) -> None:
            for acl in json.loads(node.data)["acls"] if node.data else ():
                operation = _OPERATIONS.get(acl["operation"].lower(), 0)
                permission = _PERMISSIONS[acl["permissionType"].lower()]
                key = acl_key(kind, pattern, name, acl["principal"], acl["host"], operation, permission)
                self._add_row(Category.ACLS, key, node, there=True)

        return decode

    def _tokens(self) -> None:
        def decode(name: str, node: Znode) -> None:
            if not node.data:
                return
            token = json.loads(node.data)
            owner = unquote_plus(token["owner"])
            renewers = sorted({unquote_plus(renewer) for renewer in token["renewers"]})
            self._add_row(
                Category.TOKENS,
                f"token {token['tokenId']}",
                node,
                owner=owner,
                requester=unquote_plus(token.get("tokenRequester", token["owner"])),
                renewers=json.dumps(renewers, ensure_ascii=False),
                issued=token["issueTimestamp"],
                expires=token["expiryTimestamp"],
                ends=token["maxTimestamp"],
            )

        self._decode_children("/delegation_token/tokens", decode)

    def _broker(self, name: str, node: Znode) -> None:
        broker = json.loads(node.data or b"")
        endpoints = broker.get("endpoints") or [f"PLAINTEXT://{broker['host']}:{broker['port']}"]
        protocols = broker.get("listener_security_protocol_map") or {}
        listeners = {}
        for endpoint in endpoints:
            listener, address = endpoint.split("://", 1)
            host, port = address.rsplit(":", 1)
            bare = host.removeprefix("[").removesuffix("]")
            listeners[listener] = f"{bare}:{port} {protocols.get(listener, listener)}"
        self._add_row(
            Category.BROKERS, f"broker {int(name)}", node, **broker_fields(broker.get("rack"), listeners)
        )


def _is_used(kind: str, key: str, value: str) -> bool:
    """Whether brokers in ZooKeeper mode accept the quota. A value that is not a number raises ValueError."""
    if key not in (("connection_creation_rate",) if kind == "ip" else _CLIENT_QUOTAS):
        return False
    float(value)
    if key in _FRACTIONS:
        return True
    limit = 2**31 if kind == "ip" else 2**63
    return value[value[:1] in ("+", "-") :].isdecimal() and -limit <= int(value) < limit


def _settings(node: Znode) -> Mapping[str, str]:
    if node.data is None:
        return {}
    settings: Mapping[str, str] = json.loads(node.data).get("config") or {}
    if not all(isinstance(value, str) for value in settings.values()):
        raise TypeError("a value is not a string")
    return settings


def _hidden(text: str) -> str:
    return hidden_bytes(base64.b64decode(text, validate=True))


def _reason(error: Exception) -> str:
    """The error without the value, which may be a secret."""
    return (
        str(error) if isinstance(error, ZnodeFormatError) else f"it cannot be read ({type(error).__name__})"
    )
