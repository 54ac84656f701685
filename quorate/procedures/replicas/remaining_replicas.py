"""Confirms that drained brokers are empty: asks them which replicas are still on their disks, and waits for the
deletion. A Metadata response is not enough, because it omits topics that the principal may not describe.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.procedures.replicas.disks import read_disks
from quorate.procedures.replicas.unlisted import read_unlisted

_POLL_INTERVAL_S: Final = 0.25
_DELETION_S: Final = 5.0
"""How long to wait for a deletion. Until it completes, a deleted topic's replica looks like a hidden one."""


@attrs.frozen(kw_only=True)
class RemainingReplicas:
    """The replicas that drained brokers report on their disks."""

    held: Sequence[TopicPartition]
    hidden: Sequence[TopicPartition]
    """The replicas on disk that the Metadata response does not show."""
    unconfirmed: Mapping[int, str]
    """The brokers that may hold more, each with the reason."""


async def read_remaining_replicas(session: Session, drained: Collection[int]) -> RemainingReplicas:
    """Asks the drained brokers for their replicas, and records why a broker's list may be incomplete."""
    brokers = await read_brokers(session)
    addresses = {id: address for id, address in brokers.running_with_data.items() if id in drained}
    disks = await read_disks(session, addresses, with_replicas=True)
    unconfirmed = {
        id: log_dirs.why_incomplete for id, log_dirs in disks.items() if log_dirs.why_incomplete is not None
    }
    for id in {*drained} - addresses.keys():
        is_running = id in brokers.running
        unconfirmed[id] = "a lightweight broker stores no replicas" if is_running else "it is not running"
    for id, status in (await read_unlisted(session, brokers, drained)).items():
        if status.may_be_running:
            unconfirmed[id] = f"it is {status.value}"
    on_disk = sorted({partition for log_dirs in disks.values() for partition in log_dirs.sizes})
    visible = await ClusterReader(session).partitions() if on_disk else {}
    return RemainingReplicas(
        held=on_disk,
        hidden=[partition for partition in on_disk if partition not in visible],
        unconfirmed=unconfirmed,
    )


async def read_hidden_replicas(session: Session, drained: Collection[int]) -> list[TopicPartition]:
    """Returns the replicas that Metadata does not show, ignoring topics that were just created or deleted."""
    hidden = set((await read_remaining_replicas(session, drained)).hidden)
    if hidden:
        await trio.sleep(_DELETION_S)
        hidden.intersection_update((await read_remaining_replicas(session, drained)).hidden)
    return sorted(hidden)


async def wait_until_empty(session: Session, drained: Collection[int]) -> RemainingReplicas:
    """Waits for the brokers to delete the replicas that have moved, and returns any that remain at the timeout."""
    started_s = trio.current_time()
    while True:
        remains = await read_remaining_replicas(session, drained)
        timeout_s = _DELETION_S if remains.held == remains.hidden else session.timeout_ms / 1000
        if not remains.held or trio.current_time() >= started_s + timeout_s:
            return remains
        await trio.sleep(_POLL_INTERVAL_S)
