"""The first half of `quorate storage recover`: it chooses a log, and finds what would be lost.

A record was acknowledged if a majority of the voters had it on disk. A single log does not show that. So the log with
the highest last epoch is chosen, and of these the longest, as in Raft's elections. It may be a broker's: brokers only
get committed records, so all of theirs were acknowledged. The report lists what would be lost relative to each given
log, in records, offsets and topics. Losses relative to other logs are unknown.
"""

import pathlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.client.quorum_view import IDENTITY_REQUEST, call_nodes
from quorate.admin.directories.diff import (
    Divergence,
    TopicChanges,
    compare_logs,
    log_range_text,
    topic_changes,
)
from quorate.admin.directories.identity import check_cluster_id
from quorate.admin.directories.kraft_import import check_levels
from quorate.admin.directories.member_log import salvaged_tree
from quorate.admin.directories.offline_log import (
    read_consistently,
    running_on,
)
from quorate.admin.directories.salvage import (
    UNKNOWN_CLUSTER,
    UNKNOWN_NODE,
    Salvage,
    cluster_unknown,
    read_myid,
    salvage,
)
from quorate.admin.directories.verify import verify_directory
from quorate.admin.errors import Refused, WrongUsage
from quorate.ensemble.config.member_config import NO_ENDPOINT
from quorate.ensemble.storage.new_ensemble import first_zxid, source_of_recovery
from quorate.library.cluster.node_client import ACCEPTED_CONNECTION, RequestOptions, failure_text
from quorate.library.reporting import Warn, ignore
from quorate.metadata.clock import wall_ms
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Epoch, NodeId, uuid_to_text
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.writer import digest
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import ClientSecurity, Failure, FailureKind
from quorate.metadata.raft.core.recovery_ids import first_epoch
from quorate.metadata.raft.core.voters import VoterSet
from quorate.metadata.raft.log.directory import DirectoryInfo
from quorate.metadata.raft.log.errors import StorageRefused
from quorate.metadata.raft.log.files import RealFiles
from quorate.metadata.raft.log.identity import ENSEMBLE_FORMAT, MetaProperties, read_meta
from quorate.metadata.raft.log.layout import BOOTSTRAP
from quorate.metadata.records import Voter
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.metadata.server.voter_kinds import unmarked_voters
from quorate.metadata.zookeeper.state import ServerState

_PROBE_TIMEOUT_MS: Final = 2_000
"""Timeout of the check whether a voter responds."""


@attrs.frozen(kw_only=True)
class GivenDirectory:
    """A given directory. `salvage` None: it cannot be read; `problem` has the reason."""

    directory: pathlib.Path
    is_controller: bool
    """Or a member of an ensemble."""
    is_member: bool = False
    salvage: Salvage | None = None
    problem: StorageRefused | None = None
    process: str | None = None
    """The process that uses it."""

    @property
    def info(self) -> DirectoryInfo | None:
        return None if self.salvage is None else self.salvage.info

    @property
    def is_kafka(self) -> bool:
        return self.salvage is not None and self.salvage.files.is_kafka

    @property
    def has_identity(self) -> bool:
        return self.salvage is not None and self.salvage.has_identity

    @property
    def is_complete(self) -> bool:
        """Whether all records that its node had are still there."""
        return self.salvage is not None and self.salvage.cut_short is None

    def findings(self) -> list[str]:
        found = self.salvage
        if found is None:
            return []
        lines = [*found.info.log.lines()[1:], *found.damage]
        if not found.has_identity:
            lines.append("nothing in the directory proves which cluster it belongs to")
        if found.cut_short is not None:
            lines.append(f"RECORDS LOST TO DAMAGE: {found.cut_short}")
        return lines

    @property
    def may_be_chosen(self) -> bool:
        return self.info is not None and self.info.log.end.offset > 0

    @property
    def role(self) -> str:
        return "member" if self.is_member else "controller" if self.is_controller else "broker"

    @property
    def source(self) -> pathlib.Path:
        """Where its log is."""
        return source_of_recovery(self.directory)

    @property
    def rank(self) -> tuple[int, int, bool, bool, int]:
        """Raft's rule: the last epoch, then the length.

        Of equal logs ours come first, because Kafka's form lacks our own records. Then come those of controllers, and
        then the one that is certainly flushed furthest.
        """
        if self.info is None:
            return -1, -1, False, False, -1
        log = self.info.log
        return log.end.epoch, log.end.offset, not self.is_kafka, self.is_controller, log.flushed_to

    def text(self) -> str:
        if self.info is None:
            return f"{self.directory}: cannot be read: {self.problem.what if self.problem else ''}"
        return f"{self.directory}: {self.role} {self.info.meta.node_id}, {log_range_text(self.info)}"

    def document(self) -> dict[str, Any]:
        info, problem = self.info, self.problem
        return {
            "directory": str(self.directory),
            "role": self.role,
            "node_id": None if info is None else info.meta.node_id,
            "directory_id": None if info is None else uuid_to_text(info.meta.directory_id),
            "recovery_id": None if info is None else _id_text(info.meta),
            "voter": None if info is None else votes(info),
            "log_start": None if info is None else info.log.start,
            "log_end": None if info is None else info.log.end.offset,
            "last_epoch": None if info is None else info.log.end.epoch,
            "flushed_to": None if info is None else info.log.flushed_to,
            "findings": self.findings(),
            "error": None if problem is None else problem.what,
        }


def _id_text(meta: MetaProperties) -> str | None:
    return None if meta.recovery_id is None else uuid_to_text(meta.recovery_id)


def votes(info: DirectoryInfo) -> bool:
    """Whether this directory id is a voter's, according to its own log."""
    key = info.voters.keys.get(info.meta.node_id)
    return key is not None and key.directory_id == info.meta.directory_id


@attrs.frozen(kw_only=True)
class Comparison:
    """The comparison of the chosen log with another one."""

    other: GivenDirectory
    divergence: Divergence
    topics: TopicChanges
    problem: StorageRefused | None = None
    """Why the topics of the other log are unknown."""
    is_kafkas_quorum: bool = False
    """Whether one of Kafka's controllers may have led last. It sends uncommitted records to brokers too."""

    @property
    def acknowledged(self) -> bool:
        """Whether all records of the other log are committed: Quorate's leader sends a broker only those."""
        return not self.other.is_controller and not self.is_kafkas_quorum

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
    """The chosen log, and the consequences."""

    chosen: GivenDirectory
    info: DirectoryInfo
    shown: tuple[GivenDirectory, ...]
    comparisons: tuple[Comparison, ...]
    digest: bytes
    epoch: Epoch
    image: MetadataImage = MetadataImage.EMPTY
    tree: ServerState[Any] | None = None
    """That of a member, which has no image."""

    @property
    def stray(self) -> dict[str, str]:
        """Topic id -> name: lost topics whose data brokers may still have."""
        return {topic_id: name for one in self.comparisons for topic_id, name in one.topics.lost.items()}

    @property
    def static_voters(self) -> dict[NodeId, Address]:
        """The registered controllers of a static quorum, whose log names no voters. Empty for any other."""
        if len(self.info.voters) > 0:
            return {}
        controllers = self.image.cluster.registered_controllers.values()
        return {
            one.id: Address(one.listeners[0].host, one.listeners[0].port)
            for one in controllers
            if one.listeners
        }

    @property
    def data_brokers(self) -> list[BrokerRegistration]:
        """Registered Apache Kafka brokers, which do not discard their old metadata log automatically."""
        brokers = self.image.cluster.brokers
        return [brokers[one] for one in sorted(brokers) if LIGHTWEIGHT not in brokers[one].features]


def read_directories(
    directories: Sequence[pathlib.Path], cluster_id: str | None = None, warn: Warn = ignore
) -> tuple[GivenDirectory, ...]:
    """Reads every directory. Unreadable ones are reported. `cluster_id` is for those that have lost their identity.

    Raises:
        Refused: several clusters, or no usable log.
    """
    shown = tuple(_read_directory(path) for path in dict.fromkeys(path.absolute() for path in directories))
    clusters = {one.info.meta.cluster_id for one in shown if one.info is not None and one.has_identity}
    for one in shown:
        if one.salvage is not None:
            one.salvage.check_cluster(cluster_id)
    if cluster_id is not None:
        check_cluster_id(cluster_id, warn)
        clusters.add(cluster_id)
    if len({one.is_member for one in shown if one.may_be_chosen}) > 1:
        raise Refused(
            "These directories belong to different clusters.",
            where=", ".join(str(one.directory) for one in shown),
            why="some have the tree of a ZooKeeper ensemble, and others Kafka's metadata",
            remedy="name the directories of one cluster",
        )
    if len(clusters) > 1:
        raise Refused(
            "These directories belong to different clusters.",
            where=", ".join(str(one.directory) for one in shown),
            why="their cluster ids are " + ", ".join(sorted(clusters)),
            remedy="name the directories of one cluster. If a meta.properties is garbled, move that file away",
        )
    if not any(one.may_be_chosen for one in shown):
        problems = [f"{one.directory}: {one.problem.why}" for one in shown if one.problem is not None]
        problems += [f"{one.directory}: its log is empty" for one in shown if one.info is not None]
        kind = "member's" if any(one.is_member for one in shown) else "metadata"
        raise Refused(
            f"There is no {kind} log to recover from.",
            where=", ".join(str(one.directory) for one in shown),
            why="\n".join(problems),
            remedy="name the metadata.log.dir of a controller or a broker, or a member's dataDir (its dataLogDir,\n"
            "if it has one). If it is damaged, restore a copy of it, or a backup (`quorate storage restore`)",
        )
    if not clusters and not longest(shown).is_member:  # a recovered ensemble gets a new id anyway
        raise cluster_unknown(longest(shown).directory)
    return tuple(_identified(one, min(clusters, default=UNKNOWN_CLUSTER)) for one in shown)


def _read_directory(directory: pathlib.Path) -> GivenDirectory:
    given = GivenDirectory(directory=directory, is_controller=(directory / BOOTSTRAP).exists())
    try:
        read_meta(RealFiles(), given.source, ENSEMBLE_FORMAT)
        given = attrs.evolve(given, is_controller=True, is_member=True)
    except StorageRefused:
        pass
    try:
        found = salvage(given.source)
    except StorageRefused as problem:
        return attrs.evolve(given, problem=problem)
    if found.is_member:
        given = attrs.evolve(given, is_controller=True, is_member=True)
    elif found.files.is_kafka:  # Kafka formats its brokers with a bootstrap file too
        given = attrs.evolve(given, is_controller=found.info.meta.node_id in found.info.voters.ids)
    return attrs.evolve(given, salvage=found, process=running_on(directory))


def _identified(given: GivenDirectory, cluster_id: str) -> GivenDirectory:
    """Completes the identity of a directory that has lost meta.properties."""
    found = given.salvage
    if found is None or found.has_identity:
        return given
    meta = attrs.evolve(found.info.meta, cluster_id=cluster_id)
    if given.is_member:  # the copy that an interrupted recovery has left has no myid
        meta = attrs.evolve(meta, node_id=read_myid(given.directory, otherwise=meta.node_id))
    return attrs.evolve(given, salvage=attrs.evolve(found, info=attrs.evolve(found.info, meta=meta)))


def longest(shown: Sequence[GivenDirectory]) -> GivenDirectory:
    """The directory with the longest log by Raft's rule; of equal ones the first."""
    return max((one for one in shown if one.may_be_chosen), key=lambda one: one.rank)


def choose(shown: tuple[GivenDirectory, ...], wanted: pathlib.Path | None, epoch_above: int) -> Choice:
    """The requested directory, or the one with the longest log. Replays its records.

    Raises:
        WrongUsage: the requested one was not given. Refused: it is unusable.
    """
    chosen = longest(shown) if wanted is None else _named(shown, wanted.absolute())
    if chosen.salvage is None or not chosen.may_be_chosen:
        raise Refused(
            "This directory cannot be chosen.",
            where=str(chosen.directory),
            why="its log is empty" if chosen.problem is None else chosen.problem.why,
            remedy=f"choose a readable directory, such as {longest(shown).directory}",
        )
    found = _with_contradictions(chosen.salvage, chosen.source)
    chosen = attrs.evolve(chosen, salvage=found)
    shown = tuple(chosen if one.directory == chosen.directory else one for one in shown)
    if wanted is None and not any(one.is_complete and one.may_be_chosen for one in shown):
        found.check_complete()  # a backup may be newer than what is left, so the operator decides
    if chosen.is_member:
        return _choose_member(chosen, found, shown, epoch_above)
    image = found.built().image()
    _check_usable(chosen.directory, image)
    return Choice(
        chosen=chosen,
        info=found.info,
        shown=shown,
        comparisons=tuple(
            _compare(chosen, found.info, image, one, one.salvage)
            for one in shown
            if one is not chosen and one.salvage is not None
        ),
        image=image,
        digest=digest(image),
        epoch=first_epoch([epoch_above, *_known_epochs(shown)]),
    )


def _check_usable(directory: pathlib.Path, image: MetadataImage) -> None:
    if not image.features.levels:
        raise Refused(
            "This log has no metadata yet.",
            where=str(directory),
            remedy="name another node's directory, restore a backup, or begin anew with `quorate storage format`",
        )
    check_levels(directory, image)  # the log may be one of Kafka's quorum


def _with_contradictions(found: Salvage, directory: pathlib.Path) -> Salvage:
    """Adds what checksums cannot show, such as a snapshot that differs from the log before it."""
    if found.damage or found.cut_short:
        return found
    try:
        verify_directory(directory)
    except (Refused, StorageRefused, InvariantViolated, ReplayError, MalformedRecord) as problem:
        summary = str(problem).splitlines()[0]
        return attrs.evolve(found, damage=(f"`quorate log verify` fails: {summary}",))
    return found


def _choose_member(
    chosen: GivenDirectory, found: Salvage, shown: tuple[GivenDirectory, ...], epoch_above: int
) -> Choice:
    info = found.info
    if info.meta.node_id == UNKNOWN_NODE:
        raise Refused(
            "The id of this member is unknown.",
            where=str(chosen.directory),
            why="neither meta.properties nor myid can be read there",
            remedy="write the member's id into a file myid in this directory, and run the command again",
        )
    tree, no_topics = salvaged_tree(found), TopicChanges(lost={}, back={})
    zxid = first_zxid([epoch_above, tree.state.last_zxid >> 32, *_known_epochs(shown)], wall_ms())
    divergences = [
        (one, compare_logs(chosen.source, info.log, one.source, one.info.log))
        for one in shown
        if one is not chosen and one.info is not None
    ]
    return Choice(
        chosen=chosen,
        info=info,
        shown=shown,
        comparisons=tuple(Comparison(other=one, divergence=at, topics=no_topics) for one, at in divergences),
        digest=bytes.fromhex(tree.digest()),
        epoch=Epoch(zxid >> 32),
        tree=tree.state,
    )


def _known_epochs(shown: Sequence[GivenDirectory]) -> list[int]:
    return [one.salvage.known_epoch for one in shown if one.salvage is not None]


def _named(shown: Sequence[GivenDirectory], wanted: pathlib.Path) -> GivenDirectory:
    for one in shown:
        if one.directory == wanted:
            return one
    raise WrongUsage(
        "--from names a directory that is not an argument.",
        where=str(wanted),
        remedy="add it as an argument: " + ", ".join(str(one.directory) for one in shown),
    )


def _compare(
    chosen: GivenDirectory,
    info: DirectoryInfo,
    image: MetadataImage,
    other: GivenDirectory,
    found: Salvage,
) -> Comparison:
    divergence = compare_logs(chosen.directory, info.log, other.directory, found.info.log)
    try:
        if other.process is None:
            replaced = found.built().image()
        else:  # a running broker may have deleted the files that were listed
            replaced = read_consistently(other.directory, lambda: salvage(other.directory).built()).image()
    except StorageRefused as problem:
        unknown = TopicChanges(lost={}, back={})
        return Comparison(other=other, divergence=divergence, topics=unknown, problem=problem)
    return Comparison(
        other=other,
        divergence=divergence,
        topics=topic_changes(image, replaced),
        is_kafkas_quorum=other.is_kafka and bool(unmarked_voters(replaced.cluster, found.info.voters)),
    )


def missing_paths(shown: Sequence[GivenDirectory]) -> list[str]:
    """Returns a warning for each path that does not exist. It is no error, because its disk may be lost."""
    return [
        f"{one.directory} does not exist. If that is a typing error, the newest log may have been left out"
        for one in shown
        if not one.directory.exists()
    ]


def check_all_stopped(shown: Sequence[GivenDirectory]) -> None:
    """Raises: Refused: a process uses a controller's directory. Brokers may keep running."""
    for one in shown:
        if one.process is not None and one.is_controller:
            raise Refused(
                f"A {one.role} is using one of these directories.",
                where=str(one.directory),
                why=f"its lock is held by process {one.process}",
                remedy=f"stop all {one.role}s first: a running one may append to its log, and may form a quorum",
            )


def check_no_voter_responds(choice: Choice, security: ClientSecurity) -> None:
    """Tries to reach every voter of these logs at its address.

    Raises:
        Refused: a voter of this cluster responds: there may be a quorum.
    """
    shown = choice.shown
    cluster_id = choice.info.meta.cluster_id
    voters = voters_of(shown)
    addresses = choice.static_voters | {
        node_id: Address(found.host, found.port)
        for node_id in voters.ids
        if (found := voters.endpoint(node_id)) is not None and found != NO_ENDPOINT
    }
    request_options = RequestOptions(timeout_ms=_PROBE_TIMEOUT_MS, security=security)
    responses = trio.run(
        call_nodes,
        {node_id: (address, IDENTITY_REQUEST) for node_id, address in addresses.items()},
        request_options,
    )
    _check_no_kafka_controller(responses, addresses)
    check_no_unidentified_process(responses, addresses)
    alive = {
        node_id: response
        for node_id, response in responses.items()
        if failure_text(response) is None and cluster_id in (response.cluster_id, UNKNOWN_CLUSTER)
    }
    if not alive:
        return
    leaders = {response.controller_id for response in alive.values()} - {-1}
    role = "member" if longest(shown).is_member else "controller"
    replace = "by emptying them" if role == "member" else "with `quorate quorum replace-controller`"
    reasons = [f"{role} {node_id} at {addresses[node_id]} responds" for node_id in alive]
    reasons += [f"{role} {leader} is the leader: the quorum is working" for leader in sorted(leaders)]
    raise Refused(
        "A voter of this cluster is running.",
        where=", ".join(str(addresses[node_id]) for node_id in alive),
        why="\n".join(reasons),
        remedy="if you can start a majority of the voters, do so: nothing is lost, and you can replace single disks\n"
        f"{replace}. Otherwise stop all {role}s first",
    )


def running_controllers(servers: Sequence[Address], cluster_id: str) -> list[Address]:
    """The servers that respond as nodes of this cluster, without TLS and authentication."""
    addresses = {NodeId(number): (server, IDENTITY_REQUEST) for number, server in enumerate(servers)}
    responses = trio.run(call_nodes, addresses, RequestOptions(timeout_ms=_PROBE_TIMEOUT_MS))
    return [
        servers[number]
        for number, response in responses.items()
        if failure_text(response) is None and response.cluster_id == cluster_id
    ]


def _check_no_kafka_controller(responses: Mapping[NodeId, Any], addresses: Mapping[NodeId, Address]) -> None:
    """Kafka's controllers are the only nodes that do not offer the request for their identity."""
    running = [
        node_id
        for node_id, response in responses.items()
        if isinstance(response, Failure) and response.kind is FailureKind.UNSUPPORTED_VERSION
    ]
    if running:
        raise Refused(
            "One of Apache Kafka's controllers is running at the address of a voter.",
            where=", ".join(str(addresses[node_id]) for node_id in running),
            why="it may still be a part of a quorum, and two quorums would then serve the cluster",
            remedy="if you can start a majority of the voters, do so: nothing is lost.\n"
            "Otherwise stop all controllers first",
        )


def check_no_unidentified_process(
    responses: Mapping[NodeId, Any], addresses: Mapping[NodeId, Address]
) -> None:
    """Raises: Refused: one of them accepted the connection and did not respond."""
    unidentified = {
        node_id: response.text
        for node_id, response in responses.items()
        if isinstance(response, Failure) and response.kind in ACCEPTED_CONNECTION
    }
    if unidentified:
        raise Refused(
            "A process listens at the address of a voter of this cluster, and could not be identified.",
            where=", ".join(str(addresses[node_id]) for node_id in unidentified),
            why="\n".join(unidentified.values()),
            remedy="if its listener requires TLS or authentication, add --command-config. If it is a controller of\n"
            "this cluster, stop it first",
        )


def voters_of(shown: Sequence[GivenDirectory]) -> VoterSet:
    """All voters of any of these logs."""
    found: dict[NodeId, Voter] = {}
    for one in sorted((one for one in shown if one.may_be_chosen), key=lambda one: one.rank):
        if one.info is not None:
            found |= one.info.voters.voters
    return VoterSet.of(found.values())
