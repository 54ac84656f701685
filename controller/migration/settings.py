"""The configuration of the migration driver (shell)."""

import os
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import attrs
import trio

from quorate.controller.mixed.compared_settings import ComparedSettings
from quorate.zookeeper.kafka_znodes.secrets import Entropy
from quorate.zookeeper.znodes import JUTE_MAXBUFFER


@attrs.frozen(kw_only=True)
class DriverSettings:
    """The driver's part of its node's configuration."""

    cluster_id: str
    ask_voters: Callable[[], Awaitable[Mapping[int, ComparedSettings | None]]]
    """Returns the settings of each voter; None if they are unknown."""
    secrets: tuple[str, ...] = attrs.field(default=(), repr=False)
    """`password.encoder.secret` and `password.encoder.old.secret`."""
    batch_records: int = 200
    max_deleted_percent: int = 50
    jute_maxbuffer: int = JUTE_MAXBUFFER
    entropy: Entropy = os.urandom
    """The source of random salts for passwords that are encrypted for ZooKeeper."""
    run_in_thread: Callable[[Callable[[], Any]], Awaitable[Any]] = trio.to_thread.run_sync
    """Runs slow functions on immutable data in a thread, so that they do not delay elections."""
