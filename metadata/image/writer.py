"""Converts a metadata image to the records of a snapshot, and computes the digest with which nodes' images are
compared.

Records are in the order of Kafka's snapshots, with metadata.version first and each type sorted, so equal images give
the same records. Records are computed lazily, so that the caller can pause between steps.

Record versions follow the image's metadata.version. The codec raises for a value that the version cannot hold, which
only an unsafe downgrade could leave.
"""

import uuid
from collections.abc import Iterable, Iterator
from hashlib import sha256
from itertools import chain, islice
from typing import Final

import attrs

from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.ids import NodeId
from quorate.metadata.image.chunks import chunk_contents
from quorate.metadata.image.cluster import BrokerRegistration, ControllerRegistration
from quorate.metadata.image.former_isrs import former_isr_records
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.layout import FlatPartition
from quorate.metadata.image.packed import BLOCK_BYTES, PACKED_FORMAT, format_block, topic_blocks
from quorate.metadata.image.partition import partition_record
from quorate.metadata.image.runs import Run, encode_run, in_version
from quorate.metadata.image.settings import FeaturesImage, ProducerIdsImage, QuotasImage
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.records import (
    AccessControlEntryRecord,
    AnyDataRecord,
    BrokerRegistrationChangeRecord,
    ClientQuotaRecord,
    ConfigRecord,
    DelegationTokenRecord,
    FeatureLevelRecord,
    FeatureRange,
    MigrationOrderRecord,
    MigrationState,
    OpaqueRecord,
    PartitionRecord,
    ProducerIdsRecord,
    QuotaEntity,
    RegisterBrokerRecord,
    RegisterControllerRecord,
    TopicRecord,
    UserScramCredentialRecord,
    VersionRange,
    ZkMigrationStateRecord,
)
from quorate.metadata.records.batching import are_one_batch
from quorate.metadata.records.codec import EncodedRecords, encode_payload
from quorate.metadata.records.features import CORDONED_DIRECTORIES_SINCE, METADATA_VERSION, record_version

DIGEST_FORM: Final = b"\x01"
"""The first byte of every digest: digests of different forms cannot be compared."""
_DIGEST_LEVEL: Final = 30
"""The metadata.version at which records are hashed, whatever the image's own. It can hold every field."""
_SUM_BYTES: Final = 32
_PIECE_RECORDS: Final = 64
"""The number of Partition records that are encoded together. Five such runs fill a snapshot batch."""
_NO_BROKER: Final = NodeId(-1)


def image_records(image: MetadataImage) -> Iterator[AnyDataRecord]:
    """Yields the records that rebuild the image from the empty one."""
    version = image.features.metadata_version
    topics = (record for topic in image.topics for record in _topic(topic, version))
    return _records_at(image, version, topics)


def snapshot_records(image: MetadataImage) -> Iterator[AnyDataRecord | EncodedRecords]:
    """Yields the data of a snapshot in format 1: the records of `image_records`, with the partitions encoded."""
    version = image.features.metadata_version
    topics = (record for topic in image.topics for record in _encoded_topic(topic, version))
    return _records_at(image, version, topics)


def packed_snapshot_records(
    image: MetadataImage, block_bytes: int = BLOCK_BYTES
) -> Iterator[AnyDataRecord | OpaqueRecord]:
    """Yields the data of a snapshot in format 3."""
    yield format_block(PACKED_FORMAT)
    yield from _records_at(image, image.features.metadata_version, topic_blocks(image.topics, block_bytes))


def records_without_topics(image: MetadataImage) -> Iterator[AnyDataRecord]:
    """Yields the records of everything except topics and partitions, in versions that lose no field."""
    return _records_at(image, _DIGEST_LEVEL, ())


def _records_at[Record](
    image: MetadataImage, version: int, topic_records: Iterable[Record]
) -> Iterator[AnyDataRecord | Record]:
    yield from _features(image.features)
    if image.migration is not MigrationState.NONE:
        yield ZkMigrationStateRecord(zk_migration_state=int(image.migration))
    for broker_id in sorted(image.cluster.brokers):
        yield from _registration(broker_record(image.cluster.brokers[broker_id], version))
    for controller_id in sorted(image.cluster.controllers):
        yield controller_record(image.cluster.controllers[controller_id])
    yield from topic_records
    yield from _records_after_topics(image)


def _records_after_topics(image: MetadataImage) -> Iterator[AnyDataRecord]:
    """Yields the records after those of the topics."""
    for (kind, resource), settings in image.configs.resources():
        for name in sorted(settings):
            yield ConfigRecord(resource_type=kind, resource_name=resource, name=name, value=settings[name])
    yield from _quotas(image.quotas)
    yield from _producer_ids(image.producer_ids)
    yield from _acls(image)
    yield from _credentials(image)
    yield from _tokens(image)
    yield from image.recoveries
    if image.recovery_state is not None:
        yield image.recovery_state
    yield from former_isr_records(image.former_isrs)
    for claim in sorted(image.migration_claims):
        yield MigrationOrderRecord.of_claim(claim)
    if image.migration_order is not None:
        yield image.migration_order


def _features(features: FeaturesImage) -> Iterator[AnyDataRecord]:
    # metadata.version comes first, since it determines how the other records are read.
    for name in sorted(features.levels, key=lambda name: (name != METADATA_VERSION, name)):
        yield FeatureLevelRecord(name=name, feature_level=features.levels[name])


def broker_record(broker: BrokerRegistration, metadata_version: int) -> RegisterBrokerRecord:
    """Returns a registration as its record."""
    return RegisterBrokerRecord(
        version=record_version(RegisterBrokerRecord, metadata_version),
        broker_id=broker.id,
        is_migrating_zk_broker=broker.is_migrating_zk_broker,
        incarnation_id=broker.incarnation_id,
        broker_epoch=broker.epoch,
        end_points=broker.listeners,
        features=_ranges(broker),
        rack=broker.rack,
        fenced=broker.fenced,
        in_controlled_shutdown=broker.in_controlled_shutdown,
        log_dirs=broker.log_dirs,
        cordoned_log_dirs=broker.cordoned_log_dirs,
    )


def _registration(record: RegisterBrokerRecord) -> Iterator[AnyDataRecord]:
    """Yields a broker's registration. Its cordoned directories get their own record if both exceed one batch.

    That can happen because cordoned directories arrive in a later heartbeat.
    """
    cordoned = record.cordoned_log_dirs
    if not cordoned or are_one_batch([record]):
        yield record
        return
    yield attrs.evolve(record, cordoned_log_dirs=None)
    yield BrokerRegistrationChangeRecord(
        version=record_version(BrokerRegistrationChangeRecord, CORDONED_DIRECTORIES_SINCE),
        broker_id=record.broker_id,
        broker_epoch=record.broker_epoch,
        cordoned_log_dirs=cordoned,
    )


def controller_record(controller: ControllerRegistration) -> RegisterControllerRecord:
    """Returns a registration as its record."""
    return RegisterControllerRecord(
        controller_id=controller.id,
        incarnation_id=controller.incarnation_id,
        zk_migration_ready=controller.zk_migration_ready,
        end_points=controller.listeners,
        features=_ranges(controller),
    )


def _ranges(node: BrokerRegistration | ControllerRegistration) -> tuple[FeatureRange, ...]:
    def named(name: str, levels: VersionRange) -> FeatureRange:
        return FeatureRange(
            name=name,
            min_supported_version=levels.min_supported_version,
            max_supported_version=levels.max_supported_version,
        )

    return tuple(named(name, node.features[name]) for name in sorted(node.features))


def _topic(topic: TopicImage, metadata_version: int) -> Iterator[AnyDataRecord]:
    yield TopicRecord(name=topic.name, topic_id=topic.id)
    version = record_version(PartitionRecord, metadata_version)
    for index, partition in topic.partitions():
        yield partition_record(topic.id, index, partition, version)


def _encoded_topic(topic: TopicImage, metadata_version: int) -> Iterator[AnyDataRecord | EncodedRecords]:
    yield TopicRecord(name=topic.name, topic_id=topic.id)
    for part in snapshot_runs(topic.flats(), metadata_version):
        yield encode_run(part) if isinstance(part, Run) else part


def snapshot_runs(flats: Iterator[FlatPartition], metadata_version: int) -> Iterator[PartitionRecord | Run]:
    """Yields a topic's Partition records, in the version that a snapshot has."""
    version = record_version(PartitionRecord, metadata_version)
    while True:
        piece = [*islice(flats, _PIECE_RECORDS)]
        if not piece:
            return
        yield from in_version(piece, version)


def _quotas(quotas: QuotasImage) -> Iterator[AnyDataRecord]:
    for key, values in quotas.entities():
        entity = tuple(QuotaEntity(entity_type=kind, entity_name=name) for kind, name in key)
        for name in sorted(values):
            yield ClientQuotaRecord(entity=entity, key=name, value=values[name], remove=False)


def _producer_ids(producer_ids: ProducerIdsImage) -> Iterator[AnyDataRecord]:
    if producer_ids.next_producer_id >= 0:
        # As in Kafka, the image does not keep the broker that requested the last block.
        yield ProducerIdsRecord(
            broker_id=_NO_BROKER, broker_epoch=-1, next_producer_id=producer_ids.next_producer_id
        )


def _acls(image: MetadataImage) -> Iterator[AnyDataRecord]:
    for acl_id in sorted(image.acls.by_id, key=lambda acl_id: acl_id.int):
        yield acl_record(acl_id, image.acls.by_id[acl_id])


def acl_record(acl_id: uuid.UUID, acl: Acl) -> AccessControlEntryRecord:
    """Returns an ACL as its record."""
    return convert_acl(acl, AccessControlEntryRecord, id=acl_id)


def _credentials(image: MetadataImage) -> Iterator[AnyDataRecord]:
    for user, mechanism in sorted(image.credentials.by_user):
        credential = image.credentials.by_user[user, mechanism]
        yield UserScramCredentialRecord(
            name=user,
            mechanism=mechanism,
            salt=credential.salt,
            stored_key=credential.stored_key,
            server_key=credential.server_key,
            iterations=credential.iterations,
        )


def _tokens(image: MetadataImage) -> Iterator[AnyDataRecord]:
    for token_id, token in image.tokens.sorted():
        yield DelegationTokenRecord(
            owner=token.owner,
            requester=token.requester,
            renewers=token.renewers,
            issue_timestamp=token.issue_timestamp,
            max_timestamp=token.max_timestamp,
            expiration_timestamp=token.expiration_timestamp,
            token_id=token_id,
        )


def digest(image: MetadataImage) -> bytes:
    """Sums the SHA-256 of every topic and of every other record. A million partitions take seconds.

    The provenance is excluded: equal metadata has an equal digest.
    """
    no_topics: tuple[AnyDataRecord, ...] = ()
    total = sum(
        _hash((b"record", encode_payload([record])))
        for record in _records_at(image, _DIGEST_LEVEL, no_topics)
    )
    for topic in image.topics:
        total += _hash(chain((b"topic", topic.name.encode(), topic.key), chunk_contents(topic)))
    return DIGEST_FORM + (total % (1 << 8 * _SUM_BYTES)).to_bytes(_SUM_BYTES)


def _hash(parts: Iterable[bytes]) -> int:
    hashed = sha256()
    for part in parts:
        hashed.update(len(part).to_bytes(4) + part)
    return int.from_bytes(hashed.digest())
