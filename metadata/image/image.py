"""MetadataImage: the cluster's metadata at one offset, immutable and structurally shared.

A delta creates the next image, which shares all unchanged parts. To roll back, keep the older image. Equality does not
depend on the records that built an image. Maps with string keys iterate in an order that differs between processes, so
decisions must use the sorted iterators.
"""

import uuid
from typing import ClassVar

import attrs

from quorate.metadata.image.cluster import ClusterImage
from quorate.metadata.image.configs import ConfigsImage
from quorate.metadata.image.former_isrs import NO_FORMER_ISRS, FormerIsrsImage
from quorate.metadata.image.security import AclsImage, CredentialsImage, TokensImage
from quorate.metadata.image.settings import FeaturesImage, ProducerIdsImage, QuotasImage
from quorate.metadata.image.topics import TopicsImage
from quorate.metadata.records import (
    MigrationOrderRecord,
    MigrationState,
    QuorumRecoveryRecord,
    RecoveryStateRecord,
)
from quorate.metadata.values import value_class


@value_class
class Provenance:
    """The last record that an image contains."""

    offset: int
    """The last offset contained; -1 in the empty image."""
    epoch: int
    append_time_ms: int
    """When the leader appended that record's batch, wall clock ms; 0 in the empty image."""


EMPTY_PROVENANCE = Provenance(offset=-1, epoch=0, append_time_ms=0)


@value_class
class MetadataImage:
    """The metadata of the whole cluster."""

    EMPTY: ClassVar[MetadataImage]

    provenance: Provenance
    features: FeaturesImage
    cluster: ClusterImage
    topics: TopicsImage
    configs: ConfigsImage
    quotas: QuotasImage
    producer_ids: ProducerIdsImage
    acls: AclsImage
    credentials: CredentialsImage
    tokens: TokensImage
    migration: MigrationState
    migration_order: MigrationOrderRecord | None
    """The last command that was recorded for the ZooKeeper migration, if any."""
    migration_claims: frozenset[uuid.UUID]
    """The claims in ZooKeeper that this quorum treats as its own, besides the last order's attempt: earlier attempts,
    and claims that it was allowed to replace."""
    recoveries: tuple[QuorumRecoveryRecord, ...]
    """The quorum's recoveries without a majority, oldest first."""
    recovery_state: RecoveryStateRecord | None
    """The progress of the last recovery; None if it left nothing to do, or if there was none."""
    former_isrs: FormerIsrsImage

    @property
    def awaited_brokers(self) -> tuple[int, ...]:
        """The brokers whose disks a recovery has compared, and that have not served since."""
        return () if self.recovery_state is None else self.recovery_state.awaited_brokers

    @property
    def absent_brokers(self) -> tuple[int, ...]:
        """The awaited brokers that the last recovery could not reach, and that may still run."""
        return () if self.recovery_state is None else self.recovery_state.absent_brokers

    @property
    def offset(self) -> int:
        """The last offset contained."""
        return self.provenance.offset

    def same_metadata(self, other: MetadataImage) -> bool:
        """Tells whether the images are equal apart from their provenance."""
        return attrs.evolve(self, provenance=other.provenance) == other


MetadataImage.EMPTY = MetadataImage(
    provenance=EMPTY_PROVENANCE,
    features=FeaturesImage.EMPTY,
    cluster=ClusterImage.EMPTY,
    topics=TopicsImage.EMPTY,
    configs=ConfigsImage.EMPTY,
    quotas=QuotasImage.EMPTY,
    producer_ids=ProducerIdsImage.EMPTY,
    acls=AclsImage.EMPTY,
    credentials=CredentialsImage.EMPTY,
    tokens=TokensImage.EMPTY,
    migration=MigrationState.NONE,
    migration_order=None,
    migration_claims=frozenset(),
    recoveries=(),
    recovery_state=None,
    former_isrs=NO_FORMER_ISRS,
)
