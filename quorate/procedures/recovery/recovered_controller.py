"""The second half of `quorate storage recover`: creates the directory of a single-voter quorum from the chosen log."""

import contextlib
import getpass
import pathlib
import random
import shlex
import socket
import uuid
from collections.abc import Iterator

import attrs

from quorate.controller.config import ControllerConfig
from quorate.disks.metadata_logs.identity import controller_endpoint
from quorate.disks.metadata_logs.kraft_log import is_quorate_directory
from quorate.disks.metadata_logs.new_directory import check_is_empty, is_unfinished
from quorate.disks.metadata_logs.retired_logs import is_retired_quorate_directory, set_aside_retired
from quorate.disks.metadata_logs.salvage import UNKNOWN_NODE, salvage
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.files import RealFiles, failing_storage, make_directory_like
from quorate.metadata.ids import ZERO_UUID, Endpoint, NodeId, random_uuid, uuid_to_text
from quorate.metadata.ownership import has_same_access
from quorate.metadata.path_checks import is_dir
from quorate.metadata.records import QuorumRecoveryRecord, Voter, VotersRecord
from quorate.metadata.records.control import KRAFT_VERSIONS
from quorate.procedures.recovery.attempts import RECOVER, RESTORE
from quorate.procedures.recovery.initial_metadata import InitialMetadata
from quorate.procedures.recovery.new_quorum import (
    Restoration,
    SourceChanged,
    exchange,
    restore_directory,
    with_recovery,
)
from quorate.procedures.recovery.recover import Choice
from quorate.procedures.recovery.sources import RecoverySource
from quorate.raft.log.errors import AlreadyFormatted
from quorate.raft.log.identity import DirectoryLock, MetaProperties, refuse_retired


@attrs.frozen(kw_only=True)
class NewVoter:
    """The controller that gets the chosen log."""

    node_id: NodeId
    endpoints: tuple[Endpoint, ...]
    directory: pathlib.Path
    has_old_directory: bool
    """Whether the directory is one of the recovery's sources. The new directory is then built beside it, and takes its
    name. A retired directory is reused in place instead.
    """
    was_voter: bool
    """Whether it was a voter. If not, as for a standby, its id has not been compared with the brokers' ids yet."""


@attrs.frozen(kw_only=True)
class Recovered:
    """The result of `storage recover`: the new directory and the audit record."""

    directory: pathlib.Path
    aside: pathlib.Path | None
    """The new name of the voter's old directory, if one was renamed, or the folder with a retired one's files."""
    record: QuorumRecoveryRecord


def new_voter(choice: Choice, config: ControllerConfig | None) -> NewVoter | None:
    """Selects the new quorum's voter: the controller of `config`, or else the source controller with the newest
    log.

    The chosen source has priority. Returns None if there is no such controller.
    """
    controllers = [
        source
        for source in choice.sources
        if source.is_controller and not source.is_kafka and not source.is_set_aside
    ]
    if config is not None:
        endpoint, directory = controller_endpoint(config), config.metadata_log_dir.absolute()
        return NewVoter(
            node_id=config.node_id,
            endpoints=() if endpoint is None else (endpoint,),
            directory=directory,
            has_old_directory=any(
                source.directory.resolve() == directory.resolve() and not source.is_retired
                for source in controllers
            ),
            was_voter=config.node_id in choice.info.voters.ids,
        )
    for source in sorted(
        controllers,
        key=lambda source: (not source.is_retired, source is choice.chosen, source.rank),
        reverse=True,
    ):
        if source.info is not None and source.info.meta.node_id != UNKNOWN_NODE:
            node_id = source.info.meta.node_id
            endpoints = _logged_endpoints(choice, node_id)
            return NewVoter(
                node_id=node_id,
                endpoints=endpoints,
                directory=source.directory,
                has_old_directory=not source.is_retired,
                was_voter=node_id in choice.info.voters.ids,
            )
    return None


def _logged_endpoints(choice: Choice, node_id: NodeId) -> tuple[Endpoint, ...]:
    if (voter := choice.info.voters.voters.get(node_id)) is not None and voter.endpoints:
        return voter.endpoints
    registered = choice.image.cluster.controllers.get(node_id)
    listeners = () if registered is None else registered.listeners
    return tuple(Endpoint(listener.name, listener.host, listener.port) for listener in listeners)


def checked_voter(
    voter: NewVoter | None, initial_metadata: InitialMetadata, into: pathlib.Path | None
) -> NewVoter:
    """Validates the new voter and its target directory, before the operator is asked to confirm."""
    if voter is None or not voter.endpoints:
        raise WrongUsage(
            "It is unknown which controller shall continue with this log.",
            why="nothing that was given has the id and the address of a Quorate controller",
            remedy="name its configuration with --config. The command creates the metadata.log.dir of that file",
        )
    if not (voter.has_old_directory and voter.was_voter):
        initial_metadata.check_not_broker_id(voter.node_id)
    if into is None and voter.has_old_directory:
        if voter.directory.resolve().is_mount():
            raise Refused(
                "The controller's directory cannot be renamed.",
                where=str(voter.directory),
                why="it is a mount point",
                remedy="run `quorate storage set-aside CONFIG`, and repeat this command with --config CONFIG.\n"
                "Or name a new directory with --into, and set metadata.log.dir to it",
            )
    elif is_retired_quorate_directory(target := into or voter.directory):
        return voter
    elif is_dir(target) and not is_unfinished(RealFiles(), target):
        refuse_retired(target)
        if into is None and is_quorate_directory(target):
            raise AlreadyFormatted(
                "The directory is not empty",
                where=target,
                why="the new controller's metadata.log.dir has a log that was not compared with the others",
                remedy="name that directory as a source too. The command then keeps it under another name",
            )
        check_is_empty(RealFiles(), target)
    return voter


def recover(
    choice: Choice,
    initial_metadata: InitialMetadata,
    voter: NewVoter,
    into: pathlib.Path | None,
    rng: random.Random,
) -> Recovered:
    """Creates the recovered controller's directory. An old directory that it replaces is renamed and kept.

    Raises:
        StorageRefused, StorageFailed: see `new_quorum`; an old directory has its old or its new name.
    """
    record = _audit_record(choice, initial_metadata, random_uuid(rng))
    name = uuid_to_text(record.recovery_id)
    # Renaming a link would move the log to the link's file system.
    home = voter.directory.resolve() if voter.directory.is_symlink() else voter.directory
    replaces = voter.has_old_directory and into is None
    target = home.with_name(f"{home.name}.recovered-{name}") if replaces else (into or home).absolute()
    is_prepared_for_a_user = is_dir(target) and target.stat().st_uid != 0
    # An interrupted attempt has given the target the old directory's access already.
    copies_access = voter.has_old_directory and (not is_prepared_for_a_user or has_same_access(home, target))
    with _lock_if_unchanged(choice.chosen):
        retired_files = set_aside_retired(target)
        if copies_access:  # before the credentials are written there
            with failing_storage("Creating the directory", target):
                make_directory_like(home, target)
        restoration = _restoration(choice, initial_metadata, voter, record, target, random_uuid(rng))
        restore_directory(restoration, like=home if copies_access else None)
    if not replaces:
        return Recovered(directory=target, aside=retired_files, record=record)
    aside = home.with_name(f"{home.name}.before-{name}")
    with _locked(home):
        exchange(home, target, aside)
    return Recovered(directory=home, aside=aside, record=record)


@contextlib.contextmanager
def _locked(directory: pathlib.Path) -> Iterator[None]:
    lock = DirectoryLock.take(RealFiles(), directory)
    try:
        yield
    finally:
        lock.release()


@contextlib.contextmanager
def _lock_if_unchanged(source: RecoverySource) -> Iterator[None]:
    """Checks that the source log is unchanged, and locks it if it is a Quorate controller's.

    A log that grew while the operator read the report shows that the old quorum has run again.
    """
    if source.backup is not None:
        yield
        return
    is_quorate_controller = source.is_controller and not source.is_kafka and not source.is_retired
    with _locked(source.directory) if is_quorate_controller else contextlib.nullcontext():
        end = salvage(source.directory).info.log.end
        if source.info is not None and end != source.info.log.end:
            raise SourceChanged.of(source.directory, end, source.info.log.end)
        yield


def _restoration(
    choice: Choice,
    initial_metadata: InitialMetadata,
    voter: NewVoter,
    record: QuorumRecoveryRecord,
    target: pathlib.Path,
    directory_id: uuid.UUID,
) -> Restoration:
    """Describes the only voter's new directory. It gets a new directory id, so that no old copy can act as that
    voter.
    """
    only = Voter(
        voter_id=voter.node_id,
        voter_directory_id=directory_id,
        endpoints=voter.endpoints,
        kraft_version_feature=KRAFT_VERSIONS,
    )
    return Restoration(
        target=target,
        meta=MetaProperties(
            cluster_id=choice.info.meta.cluster_id,
            node_id=voter.node_id,
            directory_id=directory_id,
            recovery_id=record.recovery_id,
        ),
        snapshot_id=initial_metadata.snapshot_id,
        voters=VotersRecord(voters=(only,)),
        image=with_recovery(initial_metadata.image, record),
    )


def owner_warnings(voter: NewVoter, recovered: Recovered) -> list[str]:
    """Warns if the new directory has another owner than the old one, since only root can give files away."""
    if not voter.has_old_directory:
        return []
    old_uid, new_uid = (recovered.aside or voter.directory).stat().st_uid, recovered.directory.stat().st_uid
    if new_uid == old_uid:
        return []
    chown = shlex.join(["chown", "-R", str(old_uid), str(recovered.directory)])
    return [f"the new directory belongs to user {new_uid}. If the node runs as user {old_uid}, run: {chown}"]


def _audit_record(
    choice: Choice, initial_metadata: InitialMetadata, recovery_id: uuid.UUID
) -> QuorumRecoveryRecord:
    info = choice.info
    return QuorumRecoveryRecord(
        recovery_id=recovery_id,
        previous_recovery_id=_previous_recovery_id(choice),
        kind=RESTORE if choice.is_from_backup else RECOVER,
        time_ms=wall_ms(),
        operator=f"{_user()}@{socket.gethostname()}",
        source=str(choice.chosen.directory),
        source_directory_id=info.meta.directory_id,
        source_end_offset=choice.chosen.history_end.offset,
        source_epoch=choice.chosen.history_end.epoch,
        epoch=initial_metadata.snapshot_id.epoch,
        digest=choice.digest,
        shown=tuple(source.text() for source in choice.sources),
    )


def _previous_recovery_id(choice: Choice) -> uuid.UUID:
    """Returns the id of the latest earlier recovery, even an abandoned one. A Kafka broker's log records none."""
    records = [
        *choice.image.recoveries,
        *(source.attempt for source in choice.sources if source.attempt is not None),
    ]
    if not records:
        return choice.info.meta.recovery_id or ZERO_UUID
    return max(records, key=lambda record: record.epoch).recovery_id


def _user() -> str:
    try:
        return getpass.getuser()
    except OSError, KeyError:  # a user id without a name, as in containers
        return "unknown"
