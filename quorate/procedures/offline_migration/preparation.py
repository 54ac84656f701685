"""`prepare`: converts a broker's disks for KRaft mode. All checks precede the first write.

    1. a journal in each log directory
    2. meta.properties of version 1: a broker in ZooKeeper mode no longer starts
    3. the missing partition.metadata files, and one flush for all of them
    4. the new server.properties: only now can the new broker be started

Each stage is durable before the next begins. A disk that was reverted after a start is prepared again as it is.

That needs the file quorate-offline.reverted in each log directory, and /controller must still be claimed. A forgotten
broker can be prepared later, even if it has run the old Kafka release in the meantime.
"""

import os
import pathlib
import stat
from collections.abc import Callable, Iterator, Mapping

import attrs

from quorate.admin.client.hold import HOLD
from quorate.disks.kafka_disks import log_dirs, segments
from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.effective import Configs, OldConfig, effective_config
from quorate.disks.kafka_disks.host_blockers import REPAIR, Blocked, host_blocker, raise_if_any
from quorate.disks.kafka_disks.journal import ABSENT, JOURNAL, REVERTED, Journal, journal_bytes
from quorate.disks.kafka_disks.log_dirs import Broker, LogDir, Progress
from quorate.disks.kafka_disks.meta_properties import META
from quorate.disks.kafka_disks.segments import TOPIC_ID_FILE, Unreadable
from quorate.disks.kafka_disks.source_release import (
    ADDRESS_KEYS,
    derived_listeners,
    moved_addresses,
)
from quorate.metadata.command_errors import Refused
from quorate.metadata.findings import Finding
from quorate.metadata.ids import uuid_from_text
from quorate.metadata.image.configs import BROKER
from quorate.metadata.path_checks import exists
from quorate.procedures.backups.backup import read_backup
from quorate.procedures.offline_migration import host_files, server_properties
from quorate.procedures.offline_migration.broker_rules import ambiguity_message
from quorate.procedures.offline_migration.formats import BACKUP_FILE, BrokerPlan, DirectoryPlan, Manifest
from quorate.procedures.offline_migration.inspection import relevant, started_unprepared
from quorate.procedures.offline_migration.server_properties import Choices, NewConfig
from quorate.procedures.offline_migration.survey import survey
from quorate.procedures.offline_migration.zookeeper_revert import read_claim, require_claim
from quorate.server.config import files as config_files
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths

Passwords = Callable[[int], Configs | None]
"""Returns a broker's dynamic configs, including those that the manifest hides, or None if they cannot be read."""

_START_OVER = (
    "put back what the inventory saw. Or release this conversion with `revert --zookeeper`, and begin again with "
    "`inspect`; once a broker has started in KRaft mode, that needs a full rollback, with --backup"
)


@attrs.frozen(kw_only=True)
class DirectoryWork:
    """The changes that `prepare` makes in one log directory."""

    directory: LogDir
    plan: DirectoryPlan
    """The directory's manifest entry, with the id that the directory will get."""
    journal: Journal
    contents: Mapping[str, bytes]
    """The partition.metadata of each replica in the journal."""


@attrs.frozen(kw_only=True)
class Preparation:
    """The changes that `prepare` makes on one broker."""

    broker_id: int
    directories: tuple[DirectoryWork, ...]
    config_path: pathlib.Path
    config: NewConfig
    keeps_edited_config: bool
    """An earlier run wrote the file, and it was edited since."""


def prepare_broker(
    config: pathlib.Path,
    manifest: Manifest,
    choices: Choices,
    *,
    passwords: Passwords,
    dry_run: bool,
    progress: Progress,
) -> Preparation:
    """Prepares a broker's disks, and writes its new configuration. `passwords` is called only for dynamic
    passwords.

    Raises:
        Blocked, InvalidSettings, Refused
    """
    settings = log_dirs.read_settings(config)
    log_dirs.require_old_config(config, settings)
    with host_files.locked(log_dirs.read_broker(config, settings), dry_run=dry_run):
        preparation = _decide(log_dirs.read_broker(config, settings), manifest, choices, passwords, progress)
        if not dry_run:
            _apply(preparation, manifest.cluster_id, config, progress)
    return preparation


def passwords_in_backup(backup: pathlib.Path, manifest: Manifest, broker_id: int) -> Configs:
    """Reads a broker's dynamic configs, with passwords, from the backup. Raises `Refused` if it is not the
    manifest's.
    """
    read = read_backup(backup)
    if read.sha256 != manifest.backup_sha256:
        remedy = f"use the {BACKUP_FILE} that `convert` wrote beside this manifest"
        raise Refused("The backup is not the manifest's.", where=str(backup), remedy=remedy)
    stored = {name: read.image.configs.of(BROKER, name) for name in ("", str(broker_id))}
    return effective_config(broker_id, {}, stored).dynamic


async def passwords_in_zookeeper(
    zookeeper: ZooKeeper, manifest: Manifest, broker_id: int, secrets: tuple[str, ...]
) -> Configs:
    """Reads a broker's dynamic configs from ZooKeeper as `convert` saw them, and decrypts passwords with `secrets`.

    Raises:
        Refused, ZooKeeperError
    """
    config_paths = [paths.broker_config(name) for name in ("", str(broker_id))]
    tree = await read_claim(zookeeper, paths.parent(config_paths[0]), *config_paths)
    require_claim(tree, manifest)
    for path in config_paths:
        if path in tree and tree[path].stat.mzxid > tree[paths.CONTROLLER].stat.czxid:
            raise Refused(f"{path} has changed since `convert`.")
    return survey(tree, manifest.target, secrets, ()).old_config(broker_id, {}).dynamic


def raised_start_offsets(directory: LogDir, manifest: Manifest) -> dict[str, int]:
    """Returns the replicas whose checkpointed start offset hides messages that the manifest expects, with the
    correct start offsets.

    The fingerprint misses this, because the segments stay until the next check of the retention.
    """
    checkpoint, raised = log_dirs.checkpoint(directory, log_dirs.START_OFFSETS), {}
    plan = manifest.broker(directory.meta.broker_id)
    strays = {name for log_dir in plan.directories for name in log_dir.strays} if plan else set()
    for name in sorted(set(directory.replicas).intersection(checkpoint).difference(strays)):
        topic, _, index = name.rpartition("-")
        planned = manifest.topics[topic].start_offsets if topic in manifest.topics else ()
        if int(index) >= len(planned):
            continue
        first_segment = segments.file_offsets(os.listdir(f"{directory.path}/{name}"), ".log")[:1]
        start = max([planned[int(index)], *first_segment])
        if checkpoint[name] > start:
            raised[name] = start
    return raised


def _decide(
    broker: Broker, manifest: Manifest, choices: Choices, passwords: Passwords, progress: Progress
) -> Preparation:
    """Runs all checks and plans the changes, without writing. Raises `Blocked` if a check fails."""
    plan, digest = manifest.broker(broker.id), content_digest(manifest)
    raise_if_any(broker.id, started_unprepared(broker))
    raise_if_any(broker.id, _manifest_mismatches(broker, manifest, plan, digest))
    assert plan is not None
    blockers = list(log_dirs.unexpected_directories(broker))
    path, plans = (
        log_dirs.kraft_config_path(broker.config),
        {log_dir.path: log_dir for log_dir in plan.directories},
    )
    planned = (
        _plan_directory(log_dir, plans[log_dir.path], manifest, digest, path, blockers, progress)
        for log_dir in broker.directories
    )
    works = [work for work in planned if work is not None]
    statements = config_files.read_statements(broker.config)
    old = _old_config(broker, plan, manifest, choices, passwords)
    new = server_properties.rewrite(str(broker.config), statements, old, broker.id, manifest, choices)
    existing = path.read_bytes() if exists(path) else None
    is_edited = existing is not None and not server_properties.is_unedited(existing)
    blockers += [
        *new.blockers,
        *_ambiguous_values(broker, old, choices),
        *_config_path_blockers(broker, path, existing),
    ]
    if is_edited and not blockers:
        blockers += _lacks_dynamic_values(path, new)
    raise_if_any(broker.id, blockers)
    if old.ignored or moved_addresses(old.file):
        ignored = _ignored_keys(old, choices)
        works = [
            attrs.evolve(work, journal=attrs.evolve(work.journal, ignored_keys=ignored)) for work in works
        ]
    return Preparation(
        broker_id=broker.id,
        directories=tuple(works),
        config_path=path,
        config=new,
        keeps_edited_config=is_edited,
    )


def _plan_directory(
    directory: LogDir,
    plan: DirectoryPlan,
    manifest: Manifest,
    digest: str,
    config: pathlib.Path,
    blockers: list[Finding],
    progress: Progress,
) -> DirectoryWork | None:
    """Plans the changes in one log directory, and appends its problems to `blockers`. Returns None if its logs have
    changed.
    """
    reverted = directory.reverted if directory.reverted and directory.reverted.manifest == digest else None
    fingerprint = plan.fingerprint if reverted is None else reverted.fingerprint
    # A new id shows a start in KRaft mode: in ZooKeeper mode, a broker generates one only for an online migration.
    # That broker may have led the replicas that have a topic id.
    started_early = reverted is None and directory.meta.directory_id not in (None, plan.directory_id)
    if not log_dirs.is_unchanged(directory, fingerprint, progress, may_have_led=started_early):
        message = f"the logs have changed since {'the inventory' if reverted is None else '`revert`'}"
        has_new_strays = reverted is None and not set(directory.strays) <= set(plan.earlier_strays)
        remedy = REPAIR if has_new_strays else _START_OVER
        blockers.append(host_blocker(code="changed", path=directory.path, message=message, remedy=remedy))
        return None
    for name, start in raised_start_offsets(directory, manifest).items() if reverted is None else ():
        message = f"its log start offset was raised above {start}: the new broker would delete the messages before it"
        remedy = "stop all brokers, and restore it with `quorate migrate offline repair`"
        blockers.append(
            host_blocker(code="start-raised", path=f"{directory.path}/{name}", message=message, remedy=remedy)
        )
    # A broker that was started too early has generated an id, and the controllers may know it.
    own_id = (reverted and reverted.directory_id) or directory.meta.directory_id or plan.directory_id
    contents, missing = (
        ({}, {}) if reverted else _topic_id_files(directory, plan, manifest, blockers, progress)
    )
    journal = directory.journal or Journal(
        manifest=digest,
        fingerprint=fingerprint,
        kraft_config=str(config),
        old_meta=pathlib.Path(directory.path, META).read_bytes().decode("latin-1"),
        topic_id_files=missing,
        strays=plan.strays,
        started=reverted is not None,
        metadata_end=None if reverted is None else reverted.metadata_end,
        directory_id=None if own_id == plan.directory_id else own_id,
    )
    journal = attrs.evolve(journal, topic_id_files={**missing, **journal.topic_id_files})
    contents = {name: contents[name] for name in journal.topic_id_files if name in contents}
    replicas = [f"{directory.path}/{name}" for name in contents]
    blockers += [*host_files.not_owned(replicas), *log_dirs.read_only(replicas)]
    return DirectoryWork(
        directory=directory, plan=attrs.evolve(plan, directory_id=own_id), journal=journal, contents=contents
    )


def _old_config(
    broker: Broker, plan: BrokerPlan, manifest: Manifest, choices: Choices, passwords: Passwords
) -> OldConfig:
    """Returns the broker's old configuration, including the passwords and plugin values that the manifest hides."""
    old = manifest.old_config(plan, broker.settings)
    hidden = [key for key, value in old.dynamic.items() if value is None and key not in choices.settings]
    if not hidden:
        return old
    clear = passwords(broker.id) or {}
    if lacking := [key for key in hidden if clear.get(key) is None]:
        message = f"the broker ran with dynamic values that the manifest hides: {', '.join(lacking)}"
        remedy = f"copy {BACKUP_FILE} of `convert` beside the manifest, or name it with --backup; delete it afterwards"
        raise Blocked(
            broker.id,
            [host_blocker(code="dynamic-password", path=str(broker.config), message=message, remedy=remedy)],
        )
    return effective_config(
        broker.id,
        broker.settings,
        {"": {**old.dynamic, **{key: clear[key] for key in hidden}}},
        manifest.source,
    )


def _ignored_keys(old: OldConfig, choices: Choices) -> tuple[str, ...]:
    """Returns the keys that the broker ignored. If its release is unknown, the address in --set shows that."""
    derived = derived_listeners(old.values)
    if any(choices.settings.get(key) != derived[key] for key in old.ambiguous if key in derived):
        return (*old.ignored, *(key for key in ADDRESS_KEYS if key in old.file))
    return old.ignored


def _ambiguous_values(broker: Broker, old: OldConfig, choices: Choices) -> Iterator[Finding]:
    """Yields blockers that `convert` missed, because the file was edited since."""
    for key, old_keys in old.ambiguous.items():
        if key not in choices.settings:
            message, remedy = (
                ambiguity_message(key, old_keys),
                f"give the value that it ran with: --set {key}=VALUE",
            )
            yield host_blocker(
                code="release-unknown", path=str(broker.config), message=message, remedy=remedy
            )


def _lacks_dynamic_values(path: pathlib.Path, new: NewConfig) -> Iterator[Finding]:
    edited = log_dirs.read_settings(path)
    if keys := [
        key for key, value in new.from_dynamic.items() if key not in HOLD and edited.get(key) != value.strip()
    ]:
        message = (
            f"the file was edited, and lacks the dynamic values of {', '.join(keys)}: Kafka may reject all"
        )
        remedy = "move it away, and run this command again with your changes as --set KEY=VALUE"
        yield host_blocker(code="config-outdated", path=str(path), message=message, remedy=remedy)


def _manifest_mismatches(
    broker: Broker, manifest: Manifest, plan: BrokerPlan | None, digest: str
) -> Iterator[Finding]:
    """Yields blockers if the manifest does not match this broker in its current state."""
    config = str(broker.config)
    if broker.has_started and not all(
        log_dir.reverted and log_dir.reverted.manifest == digest and not log_dir.has_metadata_log
        for log_dir in broker.directories
    ):
        message = "the broker has already run in KRaft mode"
        remedy = f"start it with {log_dirs.kraft_config_path(broker.config)}, or go back with `revert`"
        yield host_blocker(code="started", path=config, message=message, remedy=remedy)
    elif broker.cluster_id not in (None, manifest.cluster_id):
        message = f"the broker is of cluster {broker.cluster_id}, and the manifest of {manifest.cluster_id}"
        yield host_blocker(
            code="other-cluster", path=config, message=message, remedy="use this cluster's manifest"
        )
    elif plan is None:
        yield host_blocker(
            code="no-inventory", path=config, message="the manifest lacks this broker", remedy=_START_OVER
        )
    elif any(controller.id == broker.id for controller in manifest.controllers):
        message = "a controller has this broker's id"
        remedy = "run `convert` with other ids for the controllers"
        yield host_blocker(code="controller-id", path=config, message=message, remedy=remedy)
    elif {log_dir.path for log_dir in plan.directories} != {log_dir.path for log_dir in broker.directories}:
        message = (
            f"the inventory had the log directories {', '.join(log_dir.path for log_dir in plan.directories)}"
        )
        yield host_blocker(code="changed", path=config, message=message, remedy=_START_OVER)
    elif changed := sorted({key for key, _ in relevant(broker.settings).items() ^ plan.settings.items()}):
        message = f"{', '.join(changed)} changed since the inventory"
        yield host_blocker(code="changed", path=config, message=message, remedy=_START_OVER)
    else:
        ids = {log_dir.path: log_dir.directory_id for log_dir in plan.directories}
        others = {log_dir.directory_id for other in manifest.brokers for log_dir in other.directories}
        for log_dir in broker.directories:
            if log_dir.journal is not None and log_dir.journal.manifest != digest:
                message, remedy = "it was prepared with another manifest", f"run `revert {config}` first"
                yield host_blocker(code="other-manifest", path=log_dir.path, message=message, remedy=remedy)
                return
            elif log_dir.journal is not None and log_dir.journal.kraft_config != str(
                log_dirs.kraft_config_path(broker.config)
            ):
                message = f"it was prepared for {log_dir.journal.kraft_config}"
                remedy = f"run `revert {config}` first"
                yield host_blocker(code="other-config", path=log_dir.path, message=message, remedy=remedy)
            elif (
                log_dir.meta.directory_id not in (None, ids[log_dir.path])
                and log_dir.meta.directory_id in others
            ):
                message = f"its directory.id {log_dir.meta.directory_id} is that of another directory"
                yield host_blocker(
                    code="directory-id",
                    path=f"{log_dir.path}/{META}",
                    message=message,
                    remedy="check the mounts",
                )


def _topic_id_files(
    directory: LogDir, plan: DirectoryPlan, manifest: Manifest, blockers: list[Finding], progress: Progress
) -> tuple[dict[str, bytes], dict[str, int]]:
    """Returns the expected partition.metadata of each replica, and the current file sizes for the replicas without
    a topic id.
    """
    contents: dict[str, bytes] = {}
    missing: dict[str, int] = {}
    present = set(directory.replicas)
    with progress(f"Reading topic ids in {directory.path}", len(present)) as advance:
        for topic, partitions in plan.replicas.items():
            expected_id = uuid_from_text(manifest.topics[topic].id)
            content = segments.topic_id_bytes(expected_id)
            for partition in partitions:
                name = f"{topic}-{partition}"
                path, contents[name] = f"{directory.path}/{name}/{TOPIC_ID_FILE}", content
                try:
                    stored_id = segments.read_topic_id(f"{directory.path}/{name}")
                except Unreadable as error:
                    blockers.append(log_dirs.unreadable(error))
                    continue
                if stored_id is None and name in present:
                    missing[name] = os.path.getsize(path) if os.path.lexists(path) else ABSENT
                elif stored_id not in (None, expected_id):
                    message = (
                        f"its topic id is not {manifest.topics[topic].id}: the replica would be served empty"
                    )
                    remedy = "if the directory has this topic's messages, delete this file, and run this command again"
                    blockers.append(host_blocker(code="topic-id", path=path, message=message, remedy=remedy))
            advance(len(contents))
    for name in sorted(present.difference(plan.strays) ^ contents.keys()):
        message = (
            "the manifest lacks this replica" if name in present else "the manifest's replica is missing"
        )
        blockers.append(
            host_blocker(
                code="replicas", path=f"{directory.path}/{name}", message=message, remedy=_START_OVER
            )
        )
    return contents, missing


def _config_path_blockers(broker: Broker, path: pathlib.Path, existing: bytes | None) -> Iterator[Finding]:
    if existing is not None and not all(log_dir.journal for log_dir in broker.directories):
        message = (
            "the file exists, and a broker that is started with it too early serves its partitions empty"
        )
        yield host_blocker(code="config-exists", path=str(path), message=message, remedy="move it away")
    if not os.access(path.parent, os.W_OK):
        remedy = (
            "run the command as root, or on a copy of server.properties in a directory that it can write to"
        )
        yield host_blocker(code="owner", path=str(path), message="the file cannot be created", remedy=remedy)


def _apply(preparation: Preparation, cluster_id: str, old_config: pathlib.Path, progress: Progress) -> None:
    for work in preparation.directories:
        path = work.directory.path
        host_files.replace_durably(
            f"{path}/{JOURNAL}", journal_bytes(work.journal), os.stat(f"{path}/{META}")
        )
    for work in preparation.directories:
        lines = (
            "version=1",
            f"cluster.id={config_files.escaped(cluster_id)}",
            f"node.id={preparation.broker_id}",
            f"directory.id={work.plan.directory_id}",
        )
        path = f"{work.directory.path}/{META}"
        host_files.replace_durably(path, "".join(f"{line}\n" for line in lines).encode(), os.stat(path))
    for work in preparation.directories:
        with progress(f"Writing topic ids in {work.directory.path}", len(work.contents)) as advance:
            for index, (name, content) in enumerate(work.contents.items()):
                _write_topic_id(f"{work.directory.path}/{name}", content, work.journal.topic_id_files[name])
                advance(index)
    written = (f"{work.directory.path}/{name}" for work in preparation.directories for name in work.contents)
    host_files.flush_all(written, TOPIC_ID_FILE)
    if not preparation.keeps_edited_config:
        like = old_config.stat()
        if preparation.config.secrets:  # the old file may be root's, and readable by all
            _, *rest = os.stat(f"{preparation.directories[0].directory.path}/{META}")
            like = os.stat_result((stat.S_IFREG | stat.S_IRUSR | stat.S_IWUSR, *rest))
        host_files.replace_durably(str(preparation.config_path), preparation.config.content, like)
    for work in preparation.directories:
        if work.directory.reverted is not None:
            host_files.remove(f"{work.directory.path}/{REVERTED}")


def _write_topic_id(replica: str, content: bytes, old_size: int) -> None:
    path = f"{replica}/{TOPIC_ID_FILE}"
    if segments.read_small(path) != content:
        host_files.write_file(path, content, os.stat(replica if old_size == ABSENT else path))
