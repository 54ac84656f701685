"""Holds the feature levels, client quotas and next producer id of the metadata image, and replays their records."""

from collections.abc import Collection, Iterable, Iterator
from typing import ClassVar, Final

import attrs
from immutables import Map

from quorate.metadata.image.patch import patched, regrouped
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import ClientQuotaRecord, FeatureLevelRecord, ProducerIdsRecord, QuotaEntity
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import LOWEST_METADATA_VERSION, METADATA_VERSION, METADATA_VERSIONS


@attrs.frozen
class FeaturesImage:
    """The finalized level of every feature. kraft.version is not here: the quorum keeps it in control records."""

    EMPTY: ClassVar[FeaturesImage]

    levels: Map[str, int]

    @property
    def metadata_version(self) -> int:
        """The finalized metadata.version, or the lowest one if the log has none yet."""
        return self.levels.get(METADATA_VERSION, LOWEST_METADATA_VERSION)

    def level(self, feature: str) -> int:
        """Returns the finalized level, or 0 if the feature is not used."""
        return self.levels.get(feature, 0)


FeaturesImage.EMPTY = FeaturesImage(Map())


class FeaturesDelta:
    """Changes to feature levels. None marks a disabled feature."""

    __slots__ = ("_base", "changed")

    def __init__(self, base: FeaturesImage) -> None:
        self._base = base
        self.changed: dict[str, int | None] = {}

    def replay(self, record: FeatureLevelRecord) -> None:
        if record.name == KRAFT_VERSION:
            return  # As in Kafka: only the control record counts.
        if record.name == METADATA_VERSION and record.feature_level not in METADATA_VERSIONS:
            raise ReplayError(f"{record} has a metadata.version that this node does not know")
        self.changed[record.name] = None if record.feature_level == 0 else record.feature_level

    def apply(self) -> FeaturesImage:
        return FeaturesImage(patched(self._base.levels, self.changed))


type QuotaKey = tuple[tuple[str, str | None], ...]
"""The type and the name of each part of an entity, sorted by type. A name of None is the default of that type."""

_NO_QUOTAS: Final[Map[str, float]] = Map()


def quota_key(entity: tuple[QuotaEntity, ...]) -> QuotaKey:
    """Returns the key of a record's entity. If two parts have the same type, the later one wins."""
    return tuple(sorted({part.entity_type: part.entity_name for part in entity}.items()))


def _by_name(key: QuotaKey) -> tuple[tuple[str, bool, str], ...]:
    """Returns a sort key that puts the default of a type before its names, since None does not compare with text."""
    return tuple((kind, name is not None, name or "") for kind, name in key)


@attrs.frozen
class QuotasImage:
    """Client quotas by entity; an entity without any quota is not here."""

    EMPTY: ClassVar[QuotasImage]

    _entities: Map[QuotaKey, Map[str, float]] = attrs.field(repr=False)
    _by_part: Map[tuple[str, str | None], Map[QuotaKey, bool]] = attrs.field(repr=False, eq=False)

    def of(self, entity: QuotaKey) -> Map[str, float]:
        """Returns the quotas of one entity."""
        return self._entities.get(entity, _NO_QUOTAS)

    def unordered(self) -> Iterator[QuotaKey]:
        """Yields all entities, in an order that differs between processes."""
        return iter(self._entities)

    def candidates(self, parts: Iterable[tuple[str, str | None]]) -> Collection[QuotaKey]:
        """Returns the entities that have the rarest of these parts, or all if there is no part."""
        return min((self._by_part.get(part, Map()) for part in parts), key=len, default=self._entities)

    def entities(self, among: Iterable[QuotaKey] | None = None) -> Iterator[tuple[QuotaKey, Map[str, float]]]:
        """Yields all entities, or the given ones, with their quotas, sorted."""
        chosen = self._entities if among is None else among
        return ((entity, self._entities[entity]) for entity in sorted(chosen, key=_by_name))

    def __len__(self) -> int:
        return len(self._entities)


QuotasImage.EMPTY = QuotasImage(Map(), Map())


class QuotasDelta:
    """Changes to quotas; None is a quota that was removed."""

    __slots__ = ("_base", "changed")

    def __init__(self, base: QuotasImage) -> None:
        self._base = base
        self.changed: dict[QuotaKey, dict[str, float | None]] = {}

    def replay(self, record: ClientQuotaRecord) -> None:
        quotas = self.changed.setdefault(quota_key(record.entity), {})
        quotas[record.key] = None if record.remove else record.value

    def apply(self) -> QuotasImage:
        after: dict[QuotaKey, Map[str, float] | None] = {}
        for entity, changes in self.changed.items():
            quotas = patched(self._base.of(entity), changes)
            after[entity] = quotas if quotas else None  # None removes the entity
        parts = ((part, entity, True if kept else None) for entity, kept in after.items() for part in entity)
        return QuotasImage(patched(self._base._entities, after), regrouped(self._base._by_part, parts))


@attrs.frozen
class ProducerIdsImage:
    """The producer id allocator. Ids below the next one are allocated; it is -1 before the first block."""

    EMPTY: ClassVar[ProducerIdsImage]

    next_producer_id: int

    def after(self, record: ProducerIdsRecord) -> ProducerIdsImage:
        """Returns the allocator after a record. It never goes back, or two producers would share an id."""
        if record.next_producer_id <= self.next_producer_id:
            raise ReplayError(
                f"{record} does not advance the next producer id beyond {self.next_producer_id}"
            )
        return ProducerIdsImage(record.next_producer_id)


ProducerIdsImage.EMPTY = ProducerIdsImage(-1)
