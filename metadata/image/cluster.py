"""Holds the broker and controller registrations of the metadata image, and replays the records that change them."""

import enum
import functools
import uuid
from collections.abc import Mapping
from typing import ClassVar, Final

import attrs
from immutables import Map

from quorate.metadata.configs.releases import (
    HIGHEST_LEVEL_OF_3_9,
    KAFKA_3_9,
    KAFKA_4,
    KafkaRelease,
)
from quorate.metadata.ids import LOST_DIRECTORY, MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY, NodeId
from quorate.metadata.image.patch import patched
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import (
    UNCHANGED,
    BrokerEndpoint,
    BrokerRegistrationChangeRecord,
    FeatureRange,
    FenceBrokerRecord,
    RegisterBrokerRecord,
    RegisterControllerRecord,
    UnfenceBrokerRecord,
    UnregisterBrokerRecord,
    UnregisterControllerRecord,
    VersionRange,
)
from quorate.metadata.records.features import LIGHTWEIGHT, METADATA_VERSION, SNAPSHOT_FORMAT, UNREGISTERED

_NO_FEATURES: Final[Map[str, VersionRange]] = Map()
_LEVELS_OF_RELEASE_0_1: Final = (
    VersionRange(min_supported_version=21, max_supported_version=30),
    VersionRange(min_supported_version=21, max_supported_version=33),
)
"""The ranges of metadata.version that the two releases 0.1.0 register. Kafka 3's begin at 1, and Kafka 4's at 7."""


class RegistrationState(enum.Enum):
    """The state of a registered broker. Only `BrokerRegistration.state` derives it from the two stored flags."""

    ACTIVE = "active"
    """The broker may lead, and be in an ISR."""
    STOPPING = "stopping"
    """The broker is in a controlled shutdown. Clients still see it, but it gets no leadership and no new replica."""
    STOPPED = "stopped"
    """The controlled shutdown has ended. The broker counts as fenced, and only a new process can be unfenced."""
    FENCED = "fenced"
    """The broker is starting or unresponsive, or it stopped while it had no leadership to hand over."""


@attrs.frozen(kw_only=True)
class BrokerRegistration:
    """The registration of one broker."""

    id: NodeId
    epoch: int
    """The offset of the record that made this registration; every request of the broker carries it."""
    incarnation_id: uuid.UUID
    listeners: tuple[BrokerEndpoint, ...]
    features: Map[str, VersionRange] = _NO_FEATURES
    rack: str | None = None
    fenced: bool = True
    in_controlled_shutdown: bool = False
    """Whether a controlled shutdown has begun. It stays set until the broker registers again, so use `state`."""
    is_migrating_zk_broker: bool = False
    log_dirs: tuple[uuid.UUID, ...] = ()
    cordoned_log_dirs: tuple[uuid.UUID, ...] | None = None
    """The cordoned log directories, or None until the broker has reported them."""

    def listener(self, name: str) -> BrokerEndpoint | None:
        """Returns the broker's listener with that name, or None."""
        return next((listener for listener in self.listeners if listener.name == name), None)

    @property
    def state(self) -> RegistrationState:
        if self.in_controlled_shutdown:
            return RegistrationState.STOPPED if self.fenced else RegistrationState.STOPPING
        return RegistrationState.FENCED if self.fenced else RegistrationState.ACTIVE

    @property
    def is_active(self) -> bool:
        return self.state is RegistrationState.ACTIVE

    @property
    def is_stopping(self) -> bool:
        return self.state is RegistrationState.STOPPING

    @property
    def is_lightweight(self) -> bool:
        """Tells whether the broker stores no topic data."""
        return LIGHTWEIGHT in self.features

    @property
    def is_before_kafka_4(self) -> bool:
        """Tells whether the broker has said that it supports no metadata.version of Kafka 4."""
        levels = self.features.get(METADATA_VERSION)
        return levels is not None and levels.max_supported_version <= HIGHEST_LEVEL_OF_3_9

    @property
    def is_fully_cordoned(self) -> bool:
        """Tells whether every directory is cordoned. The broker keeps its replicas, but gets no new ones (KIP-1066)."""
        return bool(self.log_dirs) and set(self.log_dirs) <= set(self.cordoned_log_dirs or ())

    def has_online_directory(self, directory: uuid.UUID) -> bool:
        """Tells whether a replica in that directory is usable.

        As in Kafka, an unassigned directory counts as online, and so does every directory of a broker that reported
        none. A lightweight broker keeps no replica in its directory, so it may come back with another one.
        """
        if directory.int in (MIGRATING_DIRECTORY.int, UNASSIGNED_DIRECTORY.int) or self.is_lightweight:
            return True
        if directory.int == LOST_DIRECTORY.int:
            return False
        return not self.log_dirs or directory in self.log_dirs


@attrs.frozen(kw_only=True)
class ControllerRegistration:
    """The registration of one controller."""

    id: NodeId
    incarnation_id: uuid.UUID
    zk_migration_ready: bool
    listeners: tuple[BrokerEndpoint, ...]
    features: Map[str, VersionRange] = _NO_FEATURES

    @classmethod
    def of(cls, record: RegisterControllerRecord) -> ControllerRegistration:
        return cls(
            id=record.controller_id,
            incarnation_id=record.incarnation_id,
            zk_migration_ready=record.zk_migration_ready,
            listeners=record.end_points,
            features=_ranges(record.features),
        )

    @property
    def is_quorate(self) -> bool:
        """Whether this is a Quorate controller, as opposed to a Kafka controller.

        Release 0.1 registers no feature of its own. It is recognized by its metadata.version range, which no Kafka
        release has.
        """
        return (
            SNAPSHOT_FORMAT in self.features or self.features.get(METADATA_VERSION) in _LEVELS_OF_RELEASE_0_1
        )

    def listener(self, name: str) -> BrokerEndpoint | None:
        """Returns the controller's listener with that name, or None."""
        return next((listener for listener in self.listeners if listener.name == name), None)


@attrs.frozen
class ClusterImage:
    """Every registered node."""

    EMPTY: ClassVar[ClusterImage]

    brokers: Map[NodeId, BrokerRegistration]
    controllers: Map[NodeId, ControllerRegistration]
    """The registrations that the log has, including those that are marked `UNREGISTERED`."""
    may_have_had_brokers: bool = attrs.field(default=False, eq=False, repr=False)
    """Whether a broker may ever have registered. Snapshots do not store this, so it is true after one is loaded."""

    def broker(self, broker_id: int) -> BrokerRegistration | None:
        return self.brokers.get(NodeId(broker_id))

    @property
    def registered_controllers(self) -> dict[NodeId, ControllerRegistration]:
        return {node.id: node for node in self.controllers.values() if UNREGISTERED not in node.features}

    @functools.cached_property
    def kafka_release(self) -> KafkaRelease:
        """The Kafka release whose config rules apply: 3.9 if Kafka brokers are registered and all are that old."""
        kafka_brokers = [broker for broker in self.brokers.values() if not broker.is_lightweight]
        return (
            KAFKA_3_9
            if kafka_brokers and all(broker.is_before_kafka_4 for broker in kafka_brokers)
            else KAFKA_4
        )

    @property
    def has_data(self) -> bool:
        """Tells whether any registered broker stores topic data, even if it is offline."""
        return not all(broker.is_lightweight for broker in self.brokers.values())

    def is_active(self, broker_id: int) -> bool:
        """Tells whether a broker is registered, not fenced and not about to stop. Then it may lead and join an ISR."""
        broker = self.brokers.get(NodeId(broker_id))
        return broker is not None and broker.is_active


ClusterImage.EMPTY = ClusterImage(Map(), Map())


class ClusterDelta:
    """Changes to registrations. None marks a removed one."""

    __slots__ = ("_base", "brokers", "controllers")

    def __init__(self, base: ClusterImage) -> None:
        self._base = base
        self.brokers: dict[NodeId, BrokerRegistration | None] = {}
        self.controllers: dict[NodeId, ControllerRegistration | None] = {}

    def replay_register(self, record: RegisterBrokerRecord) -> None:
        self.brokers[record.broker_id] = BrokerRegistration(
            id=record.broker_id,
            epoch=record.broker_epoch,
            incarnation_id=record.incarnation_id,
            listeners=record.end_points,
            features=_ranges(record.features),
            rack=record.rack,
            fenced=record.fenced,
            in_controlled_shutdown=record.in_controlled_shutdown,
            is_migrating_zk_broker=record.is_migrating_zk_broker,
            log_dirs=record.log_dirs,
            cordoned_log_dirs=record.cordoned_log_dirs,
        )

    def replay_unregister(self, record: UnregisterBrokerRecord) -> None:
        self._broker_or_raise(record.broker_id, record.broker_epoch, record)
        self.brokers[record.broker_id] = None

    def replay_fence(self, record: FenceBrokerRecord | UnfenceBrokerRecord) -> None:
        broker = self._broker_or_raise(record.id, record.epoch, record)
        self.brokers[record.id] = attrs.evolve(broker, fenced=isinstance(record, FenceBrokerRecord))

    def replay_change(self, record: BrokerRegistrationChangeRecord) -> None:
        before = self._broker_or_raise(record.broker_id, record.broker_epoch, record)
        self.brokers[record.broker_id] = attrs.evolve(
            before,
            fenced=before.fenced if record.fenced is UNCHANGED else record.fenced,
            in_controlled_shutdown=(
                before.in_controlled_shutdown
                if record.in_controlled_shutdown is UNCHANGED
                else record.in_controlled_shutdown
            ),
            log_dirs=before.log_dirs if record.log_dirs is UNCHANGED else record.log_dirs,
            cordoned_log_dirs=(
                before.cordoned_log_dirs
                if record.cordoned_log_dirs is UNCHANGED
                else record.cordoned_log_dirs
            ),
        )

    def replay_register_controller(self, record: RegisterControllerRecord) -> None:
        self.controllers[record.controller_id] = ControllerRegistration.of(record)

    def replay_unregister_controller(self, record: UnregisterControllerRecord) -> None:
        controller_id = record.controller_id
        if self.controllers.get(controller_id, self._base.controllers.get(controller_id)) is None:
            raise ReplayError(f"{record} refers to a controller that is not registered")
        self.controllers[controller_id] = None

    def _broker_or_raise(self, broker_id: NodeId, epoch: int, record: object) -> BrokerRegistration:
        broker = self.brokers[broker_id] if broker_id in self.brokers else self._base.brokers.get(broker_id)
        if broker is None:
            raise ReplayError(f"{record} refers to a broker that is not registered")
        if broker.epoch != epoch:
            raise ReplayError(
                f"{record} refers to another registration: the broker's epoch is {broker.epoch}"
            )
        return broker

    def apply(self) -> ClusterImage:
        return ClusterImage(
            patched(self._base.brokers, self.brokers),
            patched(self._base.controllers, self.controllers),
            self._base.may_have_had_brokers or bool(self.brokers),
        )


def _ranges(features: tuple[FeatureRange, ...]) -> Map[str, VersionRange]:
    by_name: Mapping[str, VersionRange] = {
        feature.name: VersionRange(
            min_supported_version=feature.min_supported_version,
            max_supported_version=feature.max_supported_version,
        )
        for feature in features
    }
    return Map(by_name)
