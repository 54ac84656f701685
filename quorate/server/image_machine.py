"""Defines the base class of the controller's and the broker's Raft state machines (pure).

It loads a snapshot into a metadata image, provides the image's records for a new snapshot, and chooses a snapshot
format that the cluster's Quorate nodes can read.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, Protocol

from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.packed import PACKED_FORMAT, RECORDS_FORMAT
from quorate.metadata.image.writer import packed_snapshot_records, snapshot_records
from quorate.metadata.records import FeatureRange, VersionRange
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import (
    LOWEST_METADATA_VERSION,
    METADATA_VERSION,
    SNAPSHOT_FORMAT,
    SUPPORTED,
)
from quorate.raft.core.voters import VoterHistory
from quorate.raft.state_machine import SnapshotSource, StateMachine

SNAPSHOT_FORMATS: Final = FeatureRange(
    name=SNAPSHOT_FORMAT, min_supported_version=0, max_supported_version=PACKED_FORMAT
)
"""Controllers and brokers add this to the features of their registration."""
_NAMED_NODES: Final = 10


class Host(Protocol):
    """The part of a `Replica` that the choice of the snapshot format needs."""

    @property
    def voters(self) -> VoterHistory: ...

    def note(self, text: str) -> None: ...


class ImageMachine(StateMachine, ABC):
    """A `StateMachine` that loads and writes its snapshots as images.

    It writes format 3 while Quorate's voters and registered nodes all read it. So a node can return to an earlier
    release with its directory as it is, until the last node is upgraded.
    """

    _host: Host | None = None
    _format: int | None = None
    """The format of the last snapshot."""

    def run_on(self, host: Host) -> None:
        """Attaches the machine to its replica. Without one, the voters are unknown and snapshots use format 1."""
        self._host = host

    @abstractmethod
    def load_image(self, end: OffsetAndEpoch, image: MetadataImage) -> None:
        """Replaces the whole state by a committed image that ends there."""

    @abstractmethod
    def complete_image(self) -> MetadataImage | None:
        """The image of all applied records; None inside a transaction."""

    def load_snapshot(self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]) -> Iterator[None]:
        load = SnapshotLoad(snapshot_id)
        yield from load.steps(batches)
        self.load_image(snapshot_id, load.image())

    def snapshot_source(self) -> SnapshotSource | None:
        image = self.complete_image()
        if image is None or image.offset < 0:
            return None
        return snapshot_source_of(image, self._choose_format(image))

    def _choose_format(self, image: MetadataImage) -> int:
        if self._host is None:
            return RECORDS_FORMAT
        older = nodes_without_packed_format(image, self._host.voters.last.ids)
        chosen = RECORDS_FORMAT if older else PACKED_FORMAT
        if chosen != self._format and older:
            self._host.note(
                f"writes snapshots in format {chosen}: {', '.join(older[:_NAMED_NODES])}"
                f"{' and others' if older[_NAMED_NODES:] else ''} did not register as reading format {PACKED_FORMAT}"
            )
        elif chosen != self._format:
            self._host.note(
                f"writes snapshots in format {chosen}: no voter or registered node needs an older one"
            )
        self._format = chosen
        return chosen


def nodes_without_packed_format(image: MetadataImage, voters: Iterable[NodeId]) -> list[str]:
    """Names the voters and registered nodes that may run a Quorate release which cannot read format 3.

    Kafka controllers, Kafka brokers and brokers in ZooKeeper mode are ignored, because they read no Quorate format.
    All evidence is in the image, so a node decides the same in every role and after a restart.

    A registration may belong to an id's previous owner. That is safe, because the leader converts its snapshot for
    a replica that does not ask for format 3.
    """
    controllers = _unknown_voters(image, voters) | {
        controller.id
        for controller in image.cluster.registered_controllers.values()
        if controller.is_quorate and not _reads_packed(controller.features)
    }
    brokers = {
        broker.id
        for broker in image.cluster.brokers.values()
        if broker.is_lightweight and not (broker.is_migrating_zk_broker or _reads_packed(broker.features))
    }
    return [
        *(f"controller {node_id}" for node_id in sorted(controllers)),
        *(f"broker {node_id}" for node_id in sorted(brokers)),
    ]


def _unknown_voters(image: MetadataImage, voters: Iterable[NodeId]) -> set[NodeId]:
    """Returns the voters without a registration, unless the quorum is one in which no earlier release can vote."""
    if LOWEST_METADATA_VERSION <= image.features.metadata_version < SUPPORTED[METADATA_VERSION].lowest:
        return set()  # only Kafka controllers run at this level
    registered = image.cluster.registered_controllers
    voter_ids = set(voters)
    if any(not registered[voter_id].is_quorate for voter_id in voter_ids.intersection(registered)):
        return set()  # every release that can vote with Kafka controllers reads format 3
    return voter_ids.difference(registered)


def _reads_packed(features: Mapping[str, VersionRange]) -> bool:
    return SNAPSHOT_FORMAT in features and features[SNAPSHOT_FORMAT].max_supported_version >= PACKED_FORMAT


def snapshot_source_of(image: MetadataImage, snapshot_format: int = RECORDS_FORMAT) -> SnapshotSource | None:
    """Returns the source from which a snapshot of the image is written, or None if the image is empty."""
    provenance = image.provenance
    if provenance.offset < 0:
        return None
    end = OffsetAndEpoch(Offset(provenance.offset + 1), Epoch(provenance.epoch))
    records = packed_snapshot_records(image) if snapshot_format == PACKED_FORMAT else snapshot_records(image)
    return SnapshotSource(end, provenance.append_time_ms, records)
