"""Prepares `metadata.log.dir` when a broker starts in ZooKeeper mode: creates or verifies `meta.properties`, and
deletes any metadata log left from an earlier run in KRaft mode (shell).

As in Kafka, the broker writes `meta.properties` itself, because the cluster id comes from ZooKeeper. The directory id
stays the same when the broker moves to the quorum.
"""

import contextlib
import random
import uuid
from pathlib import Path

from quorate.metadata.files import RealFiles
from quorate.raft.log.directory import FormatPlan, Quorum, discard_copy, format_directory
from quorate.raft.log.errors import HalfFormatted, NotFormatted
from quorate.raft.log.identity import MetaProperties, check_identity, read_meta
from quorate.raft.log.layout import QUORUM_STATE
from quorate.server.service_manager import check_writable
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig


def check_directory(config: ZooKeeperBrokerConfig) -> None:
    """Raises the errors of `claim_directory` that are known before ZooKeeper responds."""
    directory = config.metadata_log_dir
    if directory is None:
        return
    check_writable(directory)
    with contextlib.suppress(NotFormatted, HalfFormatted):
        check_identity(read_meta(RealFiles(), directory), directory, node_id=config.node_id, cluster_id=None)


def claim_directory(config: ZooKeeperBrokerConfig, cluster_id: str, rng: random.Random) -> uuid.UUID | None:
    """Formats the directory if needed, deletes any log in it, and returns its id, or None if none is configured.

    Raises:
        StorageRefused: it belongs to another node or cluster.
        StorageFailed: the disk failed.
    """
    directory = config.metadata_log_dir
    if directory is None:
        return None
    try:
        meta = read_meta(RealFiles(), directory)
        check_identity(meta, directory, node_id=config.node_id, cluster_id=cluster_id)
        _delete_log(directory, meta)
    except NotFormatted, HalfFormatted:
        plan = FormatPlan(
            directory=directory,
            cluster_id=cluster_id,
            node_id=config.node_id,
            listener="",
            is_controller=False,
            quorum=Quorum.NONE,
        )
        meta = format_directory(plan, rng).meta
    return meta.directory_id


def _delete_log(directory: Path, meta: MetaProperties) -> None:
    """Deletes the metadata log of an earlier time in KRaft mode; keeps meta.properties.

    ZooKeeper is authoritative here. A second migration has a new quorum, whose epochs start at 1 again under the same
    cluster id: an old log could pass for a prefix of the new one (KAFKA-16463).
    """
    files = RealFiles()
    discard_copy(directory, meta.recovery_id, files)
    if QUORUM_STATE in files.names(directory):
        files.remove(directory / QUORUM_STATE)
        files.sync_directory(directory)
