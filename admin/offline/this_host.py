"""The brokers of a manifest that are on this host. It only reads."""

import contextlib
import pathlib
from collections.abc import Iterator

from quorate.admin.offline import log_dirs
from quorate.admin.offline.formats import BrokerPlan, Manifest, content_digest
from quorate.admin.offline.host_blockers import Blocked
from quorate.admin.offline.log_dirs import Broker
from quorate.metadata.server.config.settings import InvalidSettings


def local_brokers(manifest: Manifest, host: str) -> Iterator[Broker]:
    """Hosts may share paths, so the disks must have the broker's id, and this manifest's journal or host."""
    digest = content_digest(manifest)
    for plan in manifest.brokers:
        if (
            (broker := _read(plan)) is not None
            and broker.id == plan.id
            and broker.cluster_id in (None, manifest.cluster_id)
        ):
            journals = (kept for one in broker.directories for kept in (one.journal, one.reverted) if kept)
            if plan.host == host or any(one.manifest == digest for one in journals):
                yield broker


def _read(plan: BrokerPlan) -> Broker | None:
    config = pathlib.Path(plan.server_properties)
    with contextlib.suppress(OSError, ValueError, Blocked, InvalidSettings):
        if config.is_file():
            return log_dirs.read_broker(config, log_dirs.read_settings(config))
    return None
