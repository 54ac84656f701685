"""`migrate offline convert`: writes the converted metadata as a backup, the manifest (the plan for the later steps)
and the controllers' configurations. It also claims the `/controller` znode, so that no ZooKeeper-mode broker
becomes the controller (shell).

Both files get their names only once the claim is made, the manifest last. After an interruption anywhere, another run
writes the same bytes and finds its own claim.
"""

import hashlib
import os
import pathlib
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.metadata import system
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles
from quorate.metadata.findings import Finding
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.path_checks import exists
from quorate.procedures.backups.backup import backup_bytes, read_backup
from quorate.procedures.offline_migration import controller_config, conversion, server_properties
from quorate.procedures.offline_migration.claims import Claim, claim_in
from quorate.procedures.offline_migration.formats import (
    BACKUP_FILE,
    MANIFEST_FILE,
    ControllersOf,
    Manifest,
    read_manifest,
    write_manifest,
)
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.live_tree import ROOTS, differences
from quorate.zookeeper.znodes import Check, Create, Delete, ErrorCode, MultiFailed, Tree

EXPORT_FILE: Final = "export.properties"
"""The configuration with which the backup is restored before it is exported to Kafka controllers."""
EXPORT_DIRECTORY: Final = "restored"

INCOMPLETE_SUFFIX: Final = ".incomplete"
"""The suffix of incomplete controller configurations. It keeps later steps from using them."""

_PENDING: Final = ".pending"
_OWNER_ONLY: Final = 0o600


@attrs.frozen(kw_only=True)
class Converted:
    """What `publish` writes. `manifest` is None if there is a blocker."""

    issues: tuple[Finding, ...]
    manifest: Manifest | None = None
    backup: bytes = attrs.field(default=b"", repr=False)
    files: Mapping[str, bytes] = attrs.field(factory=dict, repr=False)
    """The controllers' configurations, by name."""

    @property
    def suffix(self) -> str:
        """The suffix that marks the controllers' files as incomplete, or an empty string."""
        return INCOMPLETE_SUFFIX * any(issue.code in controller_config.INCOMPLETE for issue in self.issues)


def converted(
    tree: Tree,
    request: conversion.ConversionRequest,
    directory: pathlib.Path,
    metadata_dir: str = controller_config.DIRECTORY,
) -> Converted:
    """Computes the conversion's output without writing it. `metadata_dir` is the parent of the controllers'
    directories.

    Raises:
        Refused: another conversion has claimed the cluster, or has its files in the directory.
    """
    output = conversion.convert(tree, request)
    if output.manifest is None or output.image is None:
        return Converted(issues=output.issues)
    manifest, backup = _previous_result(tree, output.manifest, output.image, directory) or _with_backup(
        output.manifest, output.image
    )
    path = directory / MANIFEST_FILE
    stored = read_manifest(path) if exists(path) else manifest
    if claim_in(tree) not in (None, Claim(content_digest(manifest))):
        raise Refused(
            "Another conversion has claimed the cluster.",
            where=paths.CONTROLLER,
            why="it had other options, inventories or znodes, or its `revert` is unfinished",
            remedy="to repeat it, give the same inventories, and the --out that has its manifest and backup. Or "
            "undo it with `quorate migrate offline revert --manifest FILE`; the manifest "
            f"of an interrupted run is {MANIFEST_FILE}{_PENDING}",
        )
    if stored != manifest:
        raise _occupied(path)
    if exists(path := directory / BACKUP_FILE) and path.read_bytes() != backup:
        raise _occupied(path)
    result = Converted(issues=output.issues, manifest=manifest, backup=backup)
    files = _controller_files(manifest, output.of_controllers, directory, metadata_dir, result.suffix)
    return attrs.evolve(result, files=dict(files))


def write_controller_files(files: Mapping[str, bytes], directory: pathlib.Path) -> list[pathlib.Path]:
    """Writes the controllers' files. Returns those that it skipped because they were edited since an earlier run."""
    edited = []
    for name, content in files.items():
        path = directory / name
        if exists(path) and not server_properties.is_unedited(path.read_bytes(), "convert"):
            edited.append(path)
            continue
        _write_secret(directory / (name + _PENDING), content)
        os.replace(directory / (name + _PENDING), path)
        (directory / (name + INCOMPLETE_SUFFIX)).unlink(missing_ok=True)
    RealFiles().sync_directory(directory)
    return edited


def _with_backup(manifest: Manifest, image: MetadataImage) -> tuple[Manifest, bytes]:
    backup = backup_bytes(manifest.cluster_id, image, None)
    digest = hashlib.sha256(backup.partition(b"\n")[2]).hexdigest()
    return attrs.evolve(manifest, backup_sha256=digest), backup


def _previous_result(
    tree: Tree, manifest: Manifest, image: MetadataImage, directory: pathlib.Path
) -> tuple[Manifest, bytes] | None:
    """Returns the earlier run's manifest and backup, if only ZooKeeper's producer ids have changed since its claim.

    Before protocol 3.0, a broker that is started by mistake takes a block of them despite the claim. It leads no
    partition, so no log has those ids.
    """
    claim = claim_in(tree)
    if claim is None or not all(exists(directory / name) for name in (MANIFEST_FILE, BACKUP_FILE)):
        return None
    block = tree.get(paths.PRODUCER_IDS)
    if block is None or block.stat.mzxid < tree[paths.CONTROLLER].stat.czxid:
        return None
    producer_ids = read_backup(directory / BACKUP_FILE).image.producer_ids
    manifest, backup = _with_backup(manifest, attrs.evolve(image, producer_ids=producer_ids))
    manifest = attrs.evolve(manifest, notices=read_manifest(directory / MANIFEST_FILE).notices)
    return (manifest, backup) if content_digest(manifest) == claim.conversion else None


def _controller_files(
    manifest: Manifest, common: Mapping[str, str | None], out: pathlib.Path, metadata_dir: str, suffix: str
) -> Iterator[tuple[str, bytes]]:
    voters = manifest.controllers
    for voter in voters:
        directory = os.path.join(metadata_dir, f"controller-{voter.id}")
        yield (
            controller_config.file_name(voter) + suffix,
            controller_config.controller_file(voter, voters, directory, common),
        )
    if manifest.controllers_of is ControllersOf.KAFKA:
        restored = os.path.abspath(out / EXPORT_DIRECTORY)
        yield EXPORT_FILE, controller_config.controller_file(voters[0], voters, restored, {})


async def publish(
    zookeeper: ZooKeeper, tree: Tree, manifest: Manifest, backup: bytes, directory: pathlib.Path
) -> None:
    """Claims the cluster in ZooKeeper, and writes the backup and the manifest. `tree` is the input of `converted`.

    Raises:
        Refused: ZooKeeper has changed since the tree was read.
        ZooKeeperError, OSError
    """
    files = RealFiles()
    files.make_directory(directory)
    _write_secret(directory / (BACKUP_FILE + _PENDING), backup)
    read_backup(directory / (BACKUP_FILE + _PENDING))
    write_manifest(directory / (MANIFEST_FILE + _PENDING), manifest)
    is_new = claim_in(tree) is None
    if is_new:
        claim = Claim(content_digest(manifest), backup_sha256=manifest.backup_sha256)
        data = claim.encode(manifest.controllers[0].id)
        fence = Check(paths.CONTROLLER_EPOCH, tree[paths.CONTROLLER_EPOCH].stat.version)
        try:
            await zookeeper.multi([fence, Create(paths.CONTROLLER, data)])
        except MultiFailed as error:
            if error.code not in (ErrorCode.BAD_VERSION, ErrorCode.NODE_EXISTS):
                raise
            raise _changed(error.path) from None
    for path in await _changes(zookeeper, tree):
        if is_new:
            await zookeeper.multi([Delete(paths.CONTROLLER, 0)])
        raise _changed(path)
    for name in (BACKUP_FILE, MANIFEST_FILE):
        os.replace(directory / (name + _PENDING), directory / name)
        files.sync_directory(directory)


async def _changes(zookeeper: ZooKeeper, tree: Tree) -> tuple[str, ...]:
    """Returns the znodes that have changed.

    Partition znodes are skipped. Only brokers write them, and a broker's start shows in /brokers/ids.
    """

    def is_watched(path: str) -> bool:
        is_partition = path.startswith(f"{paths.TOPICS}/") and path.count("/") > 3
        return not is_partition and path not in ("/", paths.CONTROLLER, paths.CONSUMERS)

    watched = sorted(filter(is_watched, {*tree, *ROOTS}))
    await zookeeper.sync()
    now = {node.path: node for node in await zookeeper.get_many(watched) if node is not None}
    return differences({path: tree[path] for path in watched if path in tree}, now)


def _write_secret(path: pathlib.Path, content: bytes) -> None:
    """Writes a file that only its owner can read. The backup and the controllers' files have clear-text passwords."""
    path.unlink(missing_ok=True)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, _OWNER_ONLY), "wb") as file:
        file.write(content)
        file.flush()
        system.fsync(file.fileno())


def _occupied(path: pathlib.Path) -> Refused:
    return Refused(
        "The directory has the result of another conversion.",
        where=str(path),
        why="existing files are never overwritten",
        remedy="name another --out, or move the directory away",
    )


def _changed(path: str) -> Refused:
    return Refused(
        "ZooKeeper changed during the conversion.",
        where=path,
        why="a broker or a tool is still at work",
        remedy="stop it, and run this command again",
    )
