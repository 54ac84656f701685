"""Finds the quota entities (users, client ids and IPs) below `/config`, and their settings that brokers ignore (pure).

Operators edit these znodes by hand. Settings that Kafka brokers in ZooKeeper mode ignore are not copied, and writes
to their znodes preserve them.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.configs import client_config, decode_config
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError


@attrs.frozen
class Entity:
    """The owner of the quotas and credentials in a znode."""

    path: str
    parts: tuple[tuple[str, str | None], ...]
    """The type and name of each part of the entity. A name of None stands for the default entity."""

    @property
    def is_named_user(self) -> bool:
        (kind, name), *more = self.parts
        return kind == "user" and name is not None and not more

    @property
    def quota_type(self) -> str:
        """The type of the last part, which determines the valid quotas."""
        return self.parts[-1][0]


@attrs.frozen
class PreservedData:
    """Settings and znodes that are not copied to the metadata log, and that writes to ZooKeeper must preserve."""

    settings: Mapping[str, Mapping[str, str]] = attrs.Factory(dict)
    """The settings that brokers ignore, by znode path."""
    znodes: frozenset[str] = frozenset()
    """Znodes that stay: those with such settings, and all znodes of an entity that has several."""

    def holds(self, path: str) -> bool:
        """Whether the znode, or one below it, must stay."""
        return any(znode_path == path or znode_path.startswith(f"{path}/") for znode_path in self.znodes)

    def merged(self, path: str, settings: Mapping[str, str]) -> dict[str, str]:
        """Returns the znode's full data: `settings` from the log, and the preserved ones."""
        return {**self.settings.get(path, {}), **settings}

    def without(self, path: str, settings: Mapping[str, str]) -> dict[str, str]:
        """Returns the znode's settings without the preserved ones."""
        preserved = self.settings.get(path, {})
        return {key: value for key, value in settings.items() if preserved.get(key) != value}


NOTHING_PRESERVED: Final = PreservedData()


@attrs.define
class Clients:
    """The quota entities that have a znode, and the znodes with invalid or duplicate names."""

    entities: list[Entity] = attrs.Factory(list)
    """Users, clients, (user, client) pairs, IPs: in the order of Kafka's migration, each sorted."""
    malformed: list[tuple[str, ZnodeFormatError]] = attrs.Factory(list)
    """Znodes with invalid names."""
    duplicates: dict[str, str] = attrs.Factory(dict)
    """Maps each duplicate znode to the effective one of the same entity, such as `a b` to `a%20b`."""


def find_clients(child_index: ChildIndex) -> Clients:
    """Finds the quota entities below `/config`, from the names of their znodes alone."""
    clients = Clients()
    users = list(_entity_children(child_index, paths.USERS, clients))
    for node, user in users:
        clients.entities.append(Entity(f"{paths.USERS}/{node}", (("user", user),)))
    for node, client in _entity_children(child_index, paths.CLIENTS, clients):
        clients.entities.append(Entity(f"{paths.CLIENTS}/{node}", (("client-id", client),)))
    for user_node, user in users:
        folder = f"{paths.USERS}/{user_node}/clients"
        for node, client in _entity_children(child_index, folder, clients):
            clients.entities.append(Entity(f"{folder}/{node}", (("user", user), ("client-id", client))))
    for node, ip in _entity_children(child_index, paths.IPS, clients):
        clients.entities.append(Entity(f"{paths.IPS}/{node}", (("ip", ip),)))
    return clients


def _entity_children(
    child_index: ChildIndex, folder: str, clients: Clients
) -> Iterator[tuple[str, str | None]]:
    """Yields (znode name, entity name) for each valid child. Of duplicates it prefers the one in Kafka's spelling."""
    nodes: dict[str | None, list[str]] = {}
    for node in child_index.children(folder):
        try:
            nodes.setdefault(paths.entity_name(node), []).append(node)
        except ZnodeFormatError as error:
            clients.malformed.append((f"{folder}/{node}", error))
    for name, spellings in nodes.items():
        effective = paths.entity_node(name) if paths.entity_node(name) in spellings else spellings[0]
        clients.duplicates.update(
            {
                f"{folder}/{spelling}": f"{folder}/{effective}"
                for spelling in spellings
                if spelling != effective
            }
        )
        yield effective, name


def find_preserved(child_index: ChildIndex, clients: Clients) -> PreservedData:
    """Finds the settings that brokers ignore."""
    settings: dict[str, Mapping[str, str]] = {}
    for entity in clients.entities:
        try:
            stored = decode_config(child_index.data(entity.path))
        except ZnodeFormatError:
            continue
        ignored = client_config(stored, entity.quota_type, is_named_user=entity.is_named_user).ignored
        if ignored:
            settings[entity.path] = {key: stored[key] for key in ignored}
    return PreservedData(settings, frozenset({*settings, *clients.duplicates, *clients.duplicates.values()}))
