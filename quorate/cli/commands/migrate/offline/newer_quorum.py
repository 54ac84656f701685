"""Refuses a rollback to ZooKeeper (`quorate migrate offline revert`) if its metadata backup lacks changes that the
controllers have. It reads the running controllers, or else their directories on this host.

The brokers' disks show only the changes that a broker has fetched. A password that was revoked, or a retention that was
raised, while the brokers were stopped is known to the controllers alone.
"""

import pathlib
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.admin.client.live_image import committed_image
from quorate.admin.client.quorum_view import IDENTITY_REQUEST
from quorate.admin.client.session import call_nodes
from quorate.cli.terminal.command import command_session
from quorate.cli.terminal.explain import translate
from quorate.cli.terminal.output import Printer
from quorate.cluster.node_client import ACCEPTED_CONNECTION, RequestOptions
from quorate.disks.kafka_disks import log_dirs
from quorate.disks.metadata_logs.salvage import salvage
from quorate.metadata.command_errors import Fault, Refused
from quorate.metadata.explained import error_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.path_checks import exists, is_dir
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.procedures.backups.backup import Backup
from quorate.procedures.offline_migration import controller_config
from quorate.procedures.offline_migration.formats import Controller, Manifest
from quorate.raft.log.errors import StorageRefused
from quorate.server.config.settings import InvalidSettings

_PROBE_MS: Final = 2000
_NOT_COMPARED: Final = "The backup was not compared with"


@attrs.frozen(kw_only=True)
class QuorumAccess:
    """What `revert` needs to find the controllers and connect to them."""

    folder: pathlib.Path
    """The manifest's folder. The controller configurations in it name their metadata directories."""
    client_config: pathlib.Path | None
    timeout_s: float | None


async def running_controllers(manifest: Manifest) -> list[Controller]:
    """Returns the manifest's controllers that are running, including those that reject this client."""
    requests = {
        controller: (Address(controller.host, controller.port), IDENTITY_REQUEST)
        for controller in manifest.controllers
    }
    responses = await call_nodes(requests, RequestOptions(timeout_ms=_PROBE_MS))
    return [
        controller
        for controller, response in responses.items()
        if not isinstance(response, Failure) or response.kind in ACCEPTED_CONNECTION
    ]


async def require_newest(printer: Printer, manifest: Manifest, backup: Backup, access: QuorumAccess) -> None:
    """Checks that the backup has all changes that the controllers have.

    A controller that cannot be read causes only a warning, because a rollback must work with broken controllers.

    Raises:
        Refused: the controllers have changes that the backup lacks.
    """
    servers = ",".join(controller.address for controller in await running_controllers(manifest))
    if servers and (image := await _live_image(printer, servers, manifest, access)) is not None:
        _compare(backup, image, servers)
        return
    for directory, image in _local_images(printer, manifest, access.folder):
        _compare(backup, image, str(directory))


def _compare(backup: Backup, image: MetadataImage, where: str) -> None:
    """Raises `Refused` if the image has changes that the backup lacks.

    A higher offset alone does not show that, because elections and idle controllers append records too.
    """
    is_of_other_attempt = image.recoveries[:1] != backup.image.recoveries[:1]
    if is_of_other_attempt or image.offset <= backup.image.offset:
        return
    saved = _parts(backup.image)
    if changed := [name for name, part in _parts(image).items() if part != saved[name]]:
        raise Refused(
            "The backup is older than the controllers' metadata.",
            where=where,
            why=f"these have changed after its offset {backup.image.offset}: {', '.join(changed)}",
            remedy="with the controllers running and all brokers stopped, write a new file with "
            "`quorate snapshot save`, and give it with --backup",
        )


def _parts(image: MetadataImage) -> dict[str, object]:
    """Returns the parts of the image that are written to ZooKeeper, or that can prevent a rollback."""
    return {
        "topics": image.topics,
        "configs": image.configs,
        "ACLs": image.acls,
        "users": image.credentials,
        "quotas": image.quotas,
        "tokens": image.tokens,
        "producer ids": image.producer_ids,
        "feature levels": image.features.levels,
    }


async def _live_image(
    printer: Printer, servers: str, manifest: Manifest, access: QuorumAccess
) -> MetadataImage | None:
    options = {"bootstrap": servers, "command_config": access.client_config, "timeout": access.timeout_s}
    try:
        async with command_session(printer, options) as session:
            if await session.cluster_id() == manifest.cluster_id:
                return await committed_image(session)
    except Exception as error:
        explained = translate(error)
        if isinstance(error, InvalidSettings) or isinstance(explained, Fault):
            raise
        remedy = "If they need TLS or authentication, add --controller-config"
        what = f"{_NOT_COMPARED} the running controllers: {explained.what}"
        printer.warn([error_text(what, why=explained.why, remedy=remedy)])
    return None


def _local_images(
    printer: Printer, manifest: Manifest, folder: pathlib.Path
) -> Iterator[tuple[pathlib.Path, MetadataImage]]:
    for controller in manifest.controllers:
        config = folder / controller_config.file_name(controller)
        try:
            path = log_dirs.read_settings(config).get("metadata.log.dir") if exists(config) else None
            if path and is_dir(directory := pathlib.Path(path)):
                salvaged = salvage(directory)
                if salvaged.info.meta.cluster_id == manifest.cluster_id:
                    yield directory, salvaged.built().image()
        except (InvalidSettings, StorageRefused, OSError) as error:
            explained = translate(error)
            what = f"{_NOT_COMPARED} the directory of controller {controller.id}: {explained.what}"
            printer.warn([error_text(what, why=explained.why)])
