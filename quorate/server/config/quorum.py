"""Defines `QuorumSettings`: the node id, bootstrap servers, timeouts, and snapshot and retention limits from which
the Raft node of a controller, a broker or a ZooKeeper server is built.
"""

import pathlib

import attrs

from quorate.metadata.ids import Endpoint, NodeId


@attrs.frozen(kw_only=True)
class QuorumSettings:
    """The settings of a Raft node. `NodeConfig` documents the fields of the same names."""

    node_id: NodeId
    listener_name: str
    """The listener on which the voters are reached."""
    bootstrap_endpoints: tuple[Endpoint, ...]
    metadata_log_dir: pathlib.Path

    election_timeout_ms: int
    fetch_timeout_ms: int
    election_backoff_max_ms: int
    request_timeout_ms: int
    retry_backoff_ms: int
    fetch_max_bytes: int
    fetch_snapshot_max_bytes: int

    snapshot_after_bytes: int
    snapshot_interval_ms: int
    retention_bytes: int
    retention_ms: int
    free_space_floor_bytes: int
    slow_flush_ms: int
