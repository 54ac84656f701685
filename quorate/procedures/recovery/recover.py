"""The first half of `quorate storage recover`: it chooses a log or a backup, and finds what would be lost.

A record was acknowledged if a majority of the voters had it on disk. A single log does not show that. So the log with
the highest last epoch is chosen, and of these the longest, as in Raft's elections. It may be a broker's: brokers only
get committed records, so all of theirs were acknowledged. The report lists what would be lost relative to each given
log, in records, offsets and topics. Losses relative to other logs are unknown.
"""

import pathlib
from collections.abc import Sequence
from typing import Any

import attrs

from quorate.disks.metadata_logs.diff import (
    Divergence,
    TopicChanges,
    compare_logs,
    topic_changes,
)
from quorate.disks.metadata_logs.kraft_import import check_levels
from quorate.disks.metadata_logs.member_log import salvaged_tree
from quorate.disks.metadata_logs.salvage import (
    UNKNOWN_NODE,
    Salvage,
)
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.ensemble.storage.new_ensemble import first_zxid
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Epoch, NodeId, OffsetAndEpoch
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.writer import digest
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.network.addresses import Address
from quorate.procedures.backups.backup import Backup
from quorate.procedures.recovery.attempts import RESTORE, abandoned_at, is_later
from quorate.procedures.recovery.sources import RecoverySource, most_up_to_date
from quorate.raft.core.safeguards.recovery_ids import first_epoch
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.errors import StorageRefused
from quorate.server.voter_kinds import registered_as_kafka
from quorate.zookeeper.state import ServerState


@attrs.frozen(kw_only=True)
class Comparison:
    """The comparison of the chosen log with another one."""

    other: RecoverySource
    divergence: Divergence
    topics: TopicChanges
    problem: StorageRefused | None = None
    """Why the topics of the other log are unknown."""
    is_kafka_quorum: bool = False
    """Whether a Kafka controller may have been the last leader. Those send uncommitted records to brokers too."""
    lost_after: OffsetAndEpoch | None = None
    """The point after which the other log's records are lost, because of this recovery or an earlier one."""

    @property
    def acknowledged(self) -> bool:
        """Whether all records of the other log are committed: Quorate's leader sends a broker only those."""
        if self.other.backup is not None:
            return not self.other.backup.may_have_uncommitted
        return not self.other.is_controller and not self.is_kafka_quorum

    def document(self) -> dict[str, Any]:
        divergence = self.divergence
        return {
            "directory": str(self.other.directory),
            "compared_from": divergence.compared_from,
            "part_at": {"offset": divergence.at.offset, "epoch": divergence.at.epoch},
            "surely_acknowledged": self.acknowledged,
            "lost": divergence.right.document(),
            "kept": divergence.left.document(),
            "topics_lost": dict(self.topics.lost),
            "topics_back": dict(self.topics.back),
        }


@attrs.frozen(kw_only=True)
class Choice:
    """The source that a recovery continues from, and its comparison with each of the others."""

    chosen: RecoverySource
    info: DirectoryInfo
    sources: tuple[RecoverySource, ...]
    comparisons: tuple[Comparison, ...]
    digest: bytes
    epoch: Epoch
    image: MetadataImage = MetadataImage.EMPTY
    tree: ServerState[Any] | None = None
    """The state of an ensemble member, which has no metadata image."""

    @property
    def is_from_backup(self) -> bool:
        attempt = self.chosen.attempt
        return self.chosen.backup is not None or (attempt is not None and attempt.kind == RESTORE)

    @property
    def stray(self) -> dict[str, str]:
        """The names of the lost topics whose data the brokers may still have, by topic id."""
        return {
            topic_id: name for compared in self.comparisons for topic_id, name in compared.topics.lost.items()
        }

    @property
    def static_voters(self) -> dict[NodeId, Address]:
        return static_voter_addresses(self.info, self.image)

    @property
    def data_brokers(self) -> list[BrokerRegistration]:
        """Registered Apache Kafka brokers, which do not discard their old metadata log automatically."""
        brokers = self.image.cluster.brokers
        return [
            brokers[broker_id]
            for broker_id in sorted(brokers)
            if LIGHTWEIGHT not in brokers[broker_id].features
        ]


def static_voter_addresses(info: DirectoryInfo, image: MetadataImage) -> dict[NodeId, Address]:
    """Returns the registered addresses of a static quorum's voters, because its log has no others.

    Every registered controller counts if even the ids are unknown, as in a backup. A dynamic quorum has none.
    """
    if info.kraft_version > 0:
        return {}
    controllers = image.cluster.registered_controllers
    return {
        controller.id: Address(controller.listeners[0].host, controller.listeners[0].port)
        for controller in controllers.values()
        if controller.listeners and controller.id in (info.voters.ids or controllers)
    }


def choose(
    sources: tuple[RecoverySource, ...], requested_dir: pathlib.Path | None, epoch_above: int
) -> Choice:
    """Chooses the requested directory, or else the one with the longest log, and replays its records.

    Raises:
        WrongUsage: the requested one was not given. Refused: it is unusable.
    """
    chosen = (
        most_up_to_date(sources) if requested_dir is None else _source_at(sources, requested_dir.absolute())
    )
    if not chosen.may_be_chosen:
        raise Refused(
            "This directory cannot be chosen.",
            where=str(chosen.directory),
            why="its log is empty" if chosen.problem is None else chosen.problem.why,
            remedy=f"choose a readable directory, such as {most_up_to_date(sources).directory}",
        )
    if chosen.salvage is None:
        return _choice_of(chosen, chosen.image(), sources, epoch_above)
    salvaged = _with_verification_errors(chosen.salvage, chosen.source)
    chosen = attrs.evolve(chosen, salvage=salvaged)
    sources = tuple(chosen if source.directory == chosen.directory else source for source in sources)
    if requested_dir is None and not any(source.is_complete and source.may_be_chosen for source in sources):
        salvaged.check_complete()  # a backup may be newer than what is left, so the operator decides
    if chosen.is_member:
        return _choose_member(chosen, salvaged, sources, epoch_above)
    image = salvaged.built().image()
    _check_has_metadata(chosen.directory, image)
    return _choice_of(chosen, image, sources, epoch_above)


def choice_of_backup(path: pathlib.Path, backup: Backup, epoch_above: int = 0) -> Choice:
    """Returns the `Choice` for a restore, whose only source is a backup."""
    only = RecoverySource.of_backup(path, backup)
    return _choice_of(only, backup.image, (only,), epoch_above)


def _choice_of(
    chosen: RecoverySource, image: MetadataImage, sources: tuple[RecoverySource, ...], epoch_above: int
) -> Choice:
    """Compares a readable copy of the metadata with the others."""
    info = chosen.info
    assert info is not None
    check_levels(chosen.directory, image)  # it may be of Kafka's quorum
    return Choice(
        chosen=chosen,
        info=info,
        sources=sources,
        comparisons=tuple(
            _compare(chosen, info, image, source, source.info)
            for source in sources
            if source is not chosen and source.info is not None
        ),
        image=image,
        digest=digest(image) if chosen.backup is None else bytes.fromhex(chosen.backup.image_digest),
        epoch=first_epoch([epoch_above, *_known_epochs(sources)]),
    )


def _check_has_metadata(directory: pathlib.Path, image: MetadataImage) -> None:
    if not image.features.levels:
        raise Refused(
            "This log has no metadata yet.",
            where=str(directory),
            remedy="if the cluster has run before, name another node's directory or restore a backup.\n"
            "Only if it has never run: create it with `quorate storage format`",
        )


def _with_verification_errors(salvaged: Salvage, directory: pathlib.Path) -> Salvage:
    """Adds what checksums cannot show, such as a snapshot that differs from the log before it."""
    if salvaged.damage or salvaged.cut_short:
        return salvaged
    try:
        verify_directory(directory)
    except (Refused, StorageRefused, InvariantViolated, ReplayError, MalformedRecord) as problem:
        summary = str(problem).splitlines()[0]
        return attrs.evolve(salvaged, damage=(f"`quorate log verify` fails: {summary}",))
    return salvaged


def _choose_member(
    chosen: RecoverySource, salvaged: Salvage, sources: tuple[RecoverySource, ...], epoch_above: int
) -> Choice:
    info = salvaged.info
    if info.meta.node_id == UNKNOWN_NODE:
        raise Refused(
            "The id of this member is unknown.",
            where=str(chosen.directory),
            why="neither meta.properties nor myid can be read there",
            remedy="write the member's id into a file myid in this directory, and run the command again",
        )
    tree, no_topics = salvaged_tree(salvaged), TopicChanges(lost={}, back={})
    zxid = first_zxid([epoch_above, tree.state.last_zxid >> 32, *_known_epochs(sources)], wall_ms())
    divergences = [
        (source, compare_logs(chosen.source, info.log, source.source, source.info.log))
        for source in sources
        if source is not chosen and source.info is not None
    ]
    return Choice(
        chosen=chosen,
        info=info,
        sources=sources,
        comparisons=tuple(
            Comparison(other=source, divergence=at, topics=no_topics) for source, at in divergences
        ),
        digest=bytes.fromhex(tree.digest()),
        epoch=Epoch(zxid >> 32),
        tree=tree.state,
    )


def _known_epochs(sources: Sequence[RecoverySource]) -> list[int]:
    return [source.known_epoch for source in sources]


def _source_at(sources: Sequence[RecoverySource], requested_dir: pathlib.Path) -> RecoverySource:
    for source in sources:
        if source.directory == requested_dir:
            return source
    raise WrongUsage(
        "--from names a directory that is not an argument.",
        where=str(requested_dir),
        remedy="add it as an argument: " + ", ".join(str(source.directory) for source in sources),
    )


def _compare(
    chosen: RecoverySource,
    info: DirectoryInfo,
    image: MetadataImage,
    other: RecoverySource,
    other_info: DirectoryInfo,
) -> Comparison:
    divergence = compare_logs(chosen.directory, info.log, other.directory, other_info.log)
    is_newer = is_later(other.history_end, chosen.history_end)
    lost_after = chosen.history_end if is_newer else abandoned_at(image, other.history_end)
    try:
        replaced = other.image()
    except StorageRefused as problem:
        unknown = TopicChanges(lost={}, back={})
        return Comparison(
            other=other, divergence=divergence, topics=unknown, problem=problem, lost_after=lost_after
        )
    return Comparison(
        other=other,
        divergence=divergence,
        topics=topic_changes(image, replaced),
        is_kafka_quorum=other.is_kafka and bool(registered_as_kafka(replaced.cluster, other_info.voters)),
        lost_after=lost_after,
    )
