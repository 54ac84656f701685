"""Replays metadata records onto an image, to produce the next image and the list of its changes.

The active controller, its followers and the brokers all replay records here, so each record has one meaning. A delta
collects changes in plain dicts and only reads its base image. `apply` then writes each changed entry once. Sub-deltas
are created on first use, since most batches need only one.

Replay is strict, as in Kafka's controller: an inconsistent record raises `ReplayError`. Raft handles control records,
and `committed.CommittedImage` handles transaction records.
"""

import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from quorate.metadata.ids import NodeId
from quorate.metadata.image.changes import Changes, Deferred
from quorate.metadata.image.cluster import BrokerRegistration, ClusterDelta, ControllerRegistration
from quorate.metadata.image.configs import TOPIC, ConfigsDelta, Resource
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.runs import Run
from quorate.metadata.image.security import AclsDelta, CredentialsDelta, TokensDelta
from quorate.metadata.image.settings import FeaturesDelta, QuotasDelta
from quorate.metadata.image.topics import TopicImage, TopicsDelta
from quorate.metadata.image.unclean import UncleanElection
from quorate.metadata.records import (
    AccessControlEntryRecord,
    AnyRecord,
    BrokerRegistrationChangeRecord,
    ClearElrRecord,
    ClientQuotaRecord,
    ConfigRecord,
    DelegationTokenRecord,
    FeatureLevelRecord,
    FenceBrokerRecord,
    FormerIsrRecord,
    MigrationOrder,
    MigrationOrderRecord,
    MigrationState,
    NoOpRecord,
    PartitionChangeRecord,
    PartitionRecord,
    ProducerIdsRecord,
    QuorumRecoveryRecord,
    RecoveryStateRecord,
    RegisterBrokerRecord,
    RegisterControllerRecord,
    RemoveAccessControlEntryRecord,
    RemoveDelegationTokenRecord,
    RemoveTopicRecord,
    RemoveUserScramCredentialRecord,
    TopicRecord,
    UnfenceBrokerRecord,
    UnregisterBrokerRecord,
    UnregisterControllerRecord,
    UserScramCredentialRecord,
    ZkMigrationStateRecord,
)


class MetadataDelta:
    """The changes from one image to the next."""

    __slots__ = (
        "_acls",
        "_cluster",
        "_configs",
        "_credentials",
        "_features",
        "_former_isrs",
        "_migration",
        "_migration_claims",
        "_migration_order",
        "_producer_ids",
        "_quotas",
        "_recoveries",
        "_recovery_state",
        "_tokens",
        "_topics",
        "image",
    )

    def __init__(self, image: MetadataImage) -> None:
        self.image: Final = image
        """The base image."""
        self._features: FeaturesDelta | None = None
        self._cluster: ClusterDelta | None = None
        self._topics: TopicsDelta | None = None
        self._configs: ConfigsDelta | None = None
        self._quotas: QuotasDelta | None = None
        self._acls: AclsDelta | None = None
        self._credentials: CredentialsDelta | None = None
        self._tokens: TokensDelta | None = None
        self._producer_ids = image.producer_ids
        self._migration = image.migration
        self._migration_order = image.migration_order
        self._migration_claims = image.migration_claims
        self._recoveries = image.recoveries
        self._recovery_state = image.recovery_state
        self._former_isrs = image.former_isrs

    def replay(self, record: AnyRecord | Run, offset: int | None = None) -> None:
        """Replays one record.

        Raises:
            ReplayError: the record is inconsistent; the delta must be discarded.
        """
        interpret = _INTERPRETERS.get(type(record))
        if interpret is None:
            raise ReplayError(
                _with_offset(
                    offset, f"the metadata image cannot replay a record of type {type(record).__name__}"
                ),
                record_type=type(record).__name__,
            )
        try:
            interpret(self, record)
        except ReplayError as error:
            record_type = None if isinstance(record, Run) else type(record).__name__
            raise ReplayError(_with_offset(offset, str(error)), record_type=record_type) from None

    def replay_all(self, records: Iterable[AnyRecord | Run], base_offset: int | None = None) -> None:
        """Replays records. `base_offset` is the offset of the first one, for error messages.

        Raises:
            ReplayError: see `replay`.
        """
        offset = base_offset
        for record in records:
            self.replay(record, offset)
            if offset is not None:
                offset += len(record.flats) if type(record) is Run else 1

    def apply(self, provenance: Provenance) -> MetadataImage:
        """Returns the next image, which shares everything that no record has touched."""
        before = self.image
        return MetadataImage(
            provenance,
            before.features if self._features is None else self._features.apply(),
            before.cluster if self._cluster is None else self._cluster.apply(),
            before.topics if self._topics is None else self._topics.apply(),
            before.configs if self._configs is None else self._configs.apply(),
            before.quotas if self._quotas is None else self._quotas.apply(),
            self._producer_ids,
            before.acls if self._acls is None else self._acls.apply(),
            before.credentials if self._credentials is None else self._credentials.apply(),
            before.tokens if self._tokens is None else self._tokens.apply(),
            self._migration,
            self._migration_order,
            self._migration_claims,
            self._recoveries,
            self._recovery_state,
            self._former_isrs,
        )

    @property
    def created_topics(self) -> Mapping[uuid.UUID, str]:
        """The names of the new topics, by id."""
        return {} if self._topics is None else self._topics.created

    @property
    def deleted_topics(self) -> Mapping[uuid.UUID, TopicImage]:
        """The last state of each deleted topic, by id. It is collected anew at each call."""
        return {} if self._topics is None else self._topics.deleted()

    @property
    def changed_topics(self) -> Mapping[uuid.UUID, Mapping[int, PartitionRegistration]]:
        """Each written or created partition, by topic id and number. They are decoded anew at each call."""
        return {} if self._topics is None else self._topics.changed()

    @property
    def changed_topic_names(self) -> set[str]:
        """The names of the created, changed and deleted topics. No partition is decoded for them."""
        return set() if self._topics is None else self._topics.changed_names()

    @property
    def unclean_elections(self) -> Sequence[UncleanElection]:
        return () if self._topics is None else self._topics.unclean

    @property
    def changed_brokers(self) -> Mapping[NodeId, BrokerRegistration | None]:
        return {} if self._cluster is None else self._cluster.brokers

    @property
    def changed_controllers(self) -> Mapping[NodeId, ControllerRegistration | None]:
        return {} if self._cluster is None else self._cluster.controllers

    @property
    def changed_configs(self) -> Mapping[Resource, Mapping[str, str | None]]:
        """The new values by resource and key. A deleted key has None."""
        return {} if self._configs is None else self._configs.changed

    @property
    def changed_features(self) -> Mapping[str, int | None]:
        return {} if self._features is None else self._features.changed

    def changes(self) -> Changes:
        """Returns all changes as one value, for publishers."""
        base = self.image
        migration_changed = (
            self._migration != base.migration
            or self._migration_order != base.migration_order
            or self._migration_claims != base.migration_claims
        )
        recoveries_changed = (
            self._recoveries != base.recoveries
            or self._recovery_state != base.recovery_state
            or self._former_isrs is not base.former_isrs
        )
        return Changes(
            created_topics=self.created_topics,
            deleted_topics=self.deleted_topics,
            changed_topics=Deferred(lambda: self.changed_topics),
            changed_brokers=self.changed_brokers,
            changed_controllers=self.changed_controllers,
            changed_configs=self.changed_configs,
            changed_features=self.changed_features,
            changed_quotas={} if self._quotas is None else self._quotas.changed,
            changed_acls={} if self._acls is None else self._acls.changed,
            changed_credentials={} if self._credentials is None else self._credentials.changed,
            changed_tokens={} if self._tokens is None else self._tokens.changed,
            producer_ids_changed=self._producer_ids != base.producer_ids,
            migration_changed=migration_changed,
            recoveries_changed=recoveries_changed,
        )

    # Records that no single sub-delta replays.

    def _replay_remove_topic(self, record: RemoveTopicRecord) -> None:
        name = self._topics_delta().replay_remove(record)
        self._configs_delta().forget((TOPIC, name))

    def _replay_producer_ids(self, record: ProducerIdsRecord) -> None:
        self._producer_ids = self._producer_ids.after(record)

    def _replay_migration_state(self, record: ZkMigrationStateRecord) -> None:
        try:
            self._migration = MigrationState(record.zk_migration_state)
        except ValueError:
            raise ReplayError(f"{record} has an unknown migration state") from None

    def _replay_migration_order(self, record: MigrationOrderRecord) -> None:
        try:
            MigrationOrder(record.order)
        except ValueError:
            raise ReplayError(f"{record} has an unknown order") from None
        before = self._migration_order
        if before is not None and before.attempt != record.attempt:
            self._migration_claims |= {before.attempt}
        if record.is_claim:
            self._migration_claims |= {record.attempt}
        self._migration_order = record

    def _replay_recovery(self, record: QuorumRecoveryRecord) -> None:
        if any(earlier.recovery_id == record.recovery_id for earlier in self._recoveries):
            raise ReplayError(f"{record} names a recovery id that was used before")
        self._recoveries = (*self._recoveries, record)

    def _replay_recovery_state(self, record: RecoveryStateRecord) -> None:
        self._recovery_state = record

    def _replay_former_isr(self, record: FormerIsrRecord) -> None:
        self._former_isrs = self._former_isrs.after(record)

    def _features_delta(self) -> FeaturesDelta:
        if self._features is None:
            self._features = FeaturesDelta(self.image.features)
        return self._features

    def _cluster_delta(self) -> ClusterDelta:
        if self._cluster is None:
            self._cluster = ClusterDelta(self.image.cluster)
        return self._cluster

    def _topics_delta(self) -> TopicsDelta:
        if self._topics is None:
            self._topics = TopicsDelta(self.image.topics)
        return self._topics

    def _configs_delta(self) -> ConfigsDelta:
        if self._configs is None:
            self._configs = ConfigsDelta(self.image.configs)
        return self._configs

    def _quotas_delta(self) -> QuotasDelta:
        if self._quotas is None:
            self._quotas = QuotasDelta(self.image.quotas)
        return self._quotas

    def _acls_delta(self) -> AclsDelta:
        if self._acls is None:
            self._acls = AclsDelta(self.image.acls)
        return self._acls

    def _credentials_delta(self) -> CredentialsDelta:
        if self._credentials is None:
            self._credentials = CredentialsDelta(self.image.credentials)
        return self._credentials

    def _tokens_delta(self) -> TokensDelta:
        if self._tokens is None:
            self._tokens = TokensDelta(self.image.tokens)
        return self._tokens


def _with_offset(offset: int | None, why: str) -> str:
    return why if offset is None else f"offset {offset}: {why}"


_INTERPRETERS: Final[Mapping[type, Callable[[MetadataDelta, Any], object]]] = {
    RegisterBrokerRecord: lambda delta, record: delta._cluster_delta().replay_register(record),
    UnregisterBrokerRecord: lambda delta, record: delta._cluster_delta().replay_unregister(record),
    TopicRecord: lambda delta, record: delta._topics_delta().replay_topic(record),
    Run: lambda delta, record: delta._topics_delta().replay_run(record),
    PartitionRecord: lambda delta, record: delta._topics_delta().replay_partition(record),
    ConfigRecord: lambda delta, record: delta._configs_delta().replay(record),
    PartitionChangeRecord: lambda delta, record: delta._topics_delta().replay_change(record),
    FenceBrokerRecord: lambda delta, record: delta._cluster_delta().replay_fence(record),
    UnfenceBrokerRecord: lambda delta, record: delta._cluster_delta().replay_fence(record),
    RemoveTopicRecord: MetadataDelta._replay_remove_topic,
    DelegationTokenRecord: lambda delta, record: delta._tokens_delta().replay(record),
    UserScramCredentialRecord: lambda delta, record: delta._credentials_delta().replay(record),
    FeatureLevelRecord: lambda delta, record: delta._features_delta().replay(record),
    ClientQuotaRecord: lambda delta, record: delta._quotas_delta().replay(record),
    ProducerIdsRecord: MetadataDelta._replay_producer_ids,
    BrokerRegistrationChangeRecord: lambda delta, record: delta._cluster_delta().replay_change(record),
    AccessControlEntryRecord: lambda delta, record: delta._acls_delta().replay(record),
    RemoveAccessControlEntryRecord: lambda delta, record: delta._acls_delta().replay_remove(record),
    NoOpRecord: lambda _delta, _record: None,
    ZkMigrationStateRecord: MetadataDelta._replay_migration_state,
    RemoveUserScramCredentialRecord: lambda delta, record: delta._credentials_delta().replay_remove(record),
    RemoveDelegationTokenRecord: lambda delta, record: delta._tokens_delta().replay_remove(record),
    RegisterControllerRecord: lambda delta, record: delta._cluster_delta().replay_register_controller(record),
    UnregisterControllerRecord: lambda delta, record: delta._cluster_delta().replay_unregister_controller(
        record
    ),
    ClearElrRecord: lambda delta, record: delta._topics_delta().replay_clear_elr(record),
    QuorumRecoveryRecord: MetadataDelta._replay_recovery,
    RecoveryStateRecord: MetadataDelta._replay_recovery_state,
    FormerIsrRecord: MetadataDelta._replay_former_isr,
    MigrationOrderRecord: MetadataDelta._replay_migration_order,
}
