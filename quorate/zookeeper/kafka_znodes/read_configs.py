"""Converts the znodes of broker configs, client quotas, SCRAM credentials and producer ids to metadata records."""

from collections.abc import Iterable, Iterator

import attrs

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.java_values import trimmed_for_controller
from quorate.metadata.configs.keys import key_for
from quorate.metadata.findings import Category
from quorate.metadata.ids import NodeId
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records import (
    AnyDataRecord,
    ClientQuotaRecord,
    ConfigRecord,
    ProducerIdsRecord,
    QuotaEntity,
    UserScramCredentialRecord,
)
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.clients import (
    NOTHING_PRESERVED,
    Entity,
    PreservedData,
    find_clients,
    find_preserved,
)
from quorate.zookeeper.kafka_znodes.configs import (
    MECHANISM_NUMBERS,
    QUOTA_KEYS,
    ClientConfig,
    client_config,
    decode_config,
)
from quorate.zookeeper.kafka_znodes.formats import INT64_MAX, ZnodeFormatError
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.nodes import decode_producer_ids
from quorate.zookeeper.kafka_znodes.reading import Batch, ReadOptions
from quorate.zookeeper.kafka_znodes.secrets import CBC, cipher_of, decode_secret, looks_encrypted

_NO_BROKER_EPOCH = -1


def is_password(key: str) -> bool:
    """Whether a broker's config is encrypted in ZooKeeper."""
    definition = key_for(ResourceType.BROKER, key)
    return definition is not None and definition.sensitive


def decrypted(value: str, secrets: Iterable[str]) -> str:
    """Decrypts a value with the first of the secrets that fits.

    Raises:
        ZnodeFormatError: none fits.
    """
    problem = ZnodeFormatError("no-secret", "it is encrypted, and no password.encoder.secret was given")
    for secret in secrets:
        try:
            return decode_secret(value, secret)
        except ZnodeFormatError as error:
            problem = error
    raise problem


@attrs.define
class ConfigsReader:
    """Reads `/config`, except topics."""

    child_index: ChildIndex
    options: ReadOptions
    issues: FindingCollector
    kept: PreservedData = NOTHING_PRESERVED
    """The data that stays in ZooKeeper and is not copied. It is set once `clients` is exhausted."""

    def brokers(self) -> Iterator[Batch]:
        """Yields the configs of each broker by id, after the defaults of all brokers."""
        names = self.child_index.children(paths.BROKER_CONFIGS)
        numbered = sorted((name for name in names if name.isdecimal()), key=int)
        default = [name for name in names if name == paths.DEFAULT_ENTITY]
        for name in sorted(set(names).difference(numbered, default)):
            path = f"{paths.BROKER_CONFIGS}/{name}"
            error = ZnodeFormatError("malformed-name", f"{name!r} is not a broker id")
            self.issues.undecodable(Category.BROKER_CONFIGS, path, error)
        for name in default + numbered:
            records = tuple(self._broker("" if name == paths.DEFAULT_ENTITY else name))
            if records:
                path = f"{paths.BROKER_CONFIGS}/{name}"
                yield Batch(category=Category.BROKER_CONFIGS, path=path, records=records)

    def _broker(self, name: str) -> Iterator[AnyDataRecord]:
        path = paths.broker_config(name)
        try:
            settings = decode_config(self.child_index.data(path))
        except ZnodeFormatError as error:
            self.issues.undecodable(Category.BROKER_CONFIGS, path, error)
            return
        for key in sorted(settings):
            value = self._clear_text(path, key, trimmed_for_controller(key, settings[key]))
            if value is not None:
                yield ConfigRecord(resource_type=BROKER, resource_name=name, name=key, value=value)

    def _clear_text(self, path: str, key: str, value: str) -> str | None:
        """Returns the value in clear text, or None if it cannot be decrypted. Ciphertext is never used as a
        password.
        """
        if not looks_encrypted(value):
            if is_password(key):
                message = f"The password {key} is in clear text: it is copied unchanged"
                self.issues.warn(
                    Category.BROKER_CONFIGS,
                    path,
                    "clear-password",
                    message,
                    "Set it again with kafka-configs",
                )
            return value
        if cipher_of(value) not in ("", CBC):
            cipher = cipher_of(value)
            message = (
                f"{key} is encrypted by {cipher}: Kafka's migration would fail on it, but Quorate's reads it"
            )
            self.issues.note(Category.BROKER_CONFIGS, path, "other-cipher", message)
        try:
            return decrypted(value, self.options.secrets)
        except ZnodeFormatError as error:
            key_error = ZnodeFormatError(error.code, f"{key}: {error}")
            self.issues.undecodable(Category.BROKER_CONFIGS, path, key_error, "The key is left out")
            return None

    def clients(self) -> Iterator[Batch]:
        """The quotas and credentials of all entities."""
        clients = find_clients(self.child_index)
        for path, error in clients.malformed:
            self.issues.undecodable(Category.QUOTAS, path, error)
        for path, effective in clients.duplicates.items():
            name = paths.name(effective)
            message = f"Duplicate of {name}, which takes effect. It is not copied, and stays in ZooKeeper"
            remedy = "Set its values with kafka-configs, if intended, then remove it"
            self.issues.warn(Category.QUOTAS, path, "second-znode", message, remedy)
        self.kept = find_preserved(self.child_index, clients)
        for entity in clients.entities:
            records = tuple(self._client(entity))
            if records:
                yield Batch(category=Category.QUOTAS, path=entity.path, records=records)

    def _client(self, entity: Entity) -> Iterator[AnyDataRecord]:
        try:
            settings = decode_config(self.child_index.data(entity.path))
        except ZnodeFormatError as error:
            self.issues.undecodable(Category.QUOTAS, entity.path, error)
            return
        config = client_config(settings, entity.quota_type, is_named_user=entity.is_named_user)
        self._add_issues(entity, config)
        user = entity.parts[0][1]
        for mechanism, credential in sorted(config.credentials.items()):
            if user is not None:
                yield UserScramCredentialRecord(
                    name=user,
                    mechanism=mechanism,
                    salt=credential.salt,
                    stored_key=credential.stored_key,
                    server_key=credential.server_key,
                    iterations=credential.iterations,
                )
        parts = tuple(QuotaEntity(entity_type=kind, entity_name=name) for kind, name in entity.parts)
        for key, value in sorted(config.quotas.items()):
            yield ClientQuotaRecord(entity=parts, key=key, value=value, remove=False)

    def _add_issues(self, entity: Entity, config: ClientConfig) -> None:
        for bad in config.bad:
            category = Category.CREDENTIALS if bad.key in MECHANISM_NUMBERS else Category.QUOTAS
            self.issues.undecodable(category, entity.path, ZnodeFormatError(bad.code, bad.message))
        for key, why in config.ignored.items():
            code = "unheeded-quota" if key in QUOTA_KEYS[entity.quota_type] else "unknown-quota"
            message = f"{why}: it has no effect. It is not copied, and stays in ZooKeeper"
            remedy = "Set the quota with kafka-configs, if intended"
            self.issues.warn(Category.QUOTAS, entity.path, code, message, remedy)

    def producer_ids(self) -> Iterator[Batch]:
        """Yields the record of the last allocated producer id block, if there is one."""
        path = paths.PRODUCER_IDS
        try:
            block = decode_producer_ids(self.child_index.data(path))
            if block is not None and block.last == INT64_MAX:
                raise ZnodeFormatError("wrong-value", "all producer ids are used up")
        except ZnodeFormatError as error:
            message = "Ids would be allocated twice"
            self.issues.undecodable(Category.PRODUCER_IDS, path, error, message)
            return
        if block is not None:
            record = ProducerIdsRecord(
                broker_id=NodeId(block.broker_id),
                broker_epoch=_NO_BROKER_EPOCH,
                next_producer_id=block.last + 1,
            )
            yield Batch(category=Category.PRODUCER_IDS, path=path, records=(record,))
