"""Faults of disks. At most one disk at a time is lost, so whatever was acknowledged must be there in the end."""

from collections.abc import Mapping
from typing import Final

import trio

from tests.e2e.commands import directory_id, put_new_disk, quorum
from tests.e2e.disks import SNAPSHOT_STEPS, fill
from tests.e2e.faults.lost_files import LOSSES
from tests.e2e.faults.nemesis import Deed, Nemesis, Stuck, names
from tests.e2e.faults.nodes import PipedNode

_ENDS_WITHIN_S: Final = 20.0
"""A node notices a failing flush only at its next write."""
_REPLACED_WITHIN_S: Final = 120.0
"""Long, because network faults may follow each other meanwhile."""


async def _failing_fsync(nemesis: Nemesis, hold_s: float) -> None:
    fsync, node = nemesis.disks.fsync, (await nemesis.some())[0]
    if fsync is None or node.pid is None:
        return
    async with nemesis.doing("fsync fails", names([node])), nemesis.allowed_to_end(node):
        fsync.fail(node.pid)
        with trio.move_on_after(_ENDS_WITHIN_S):
            code = await node.wait()
            if code != 1:
                nemesis.problems.append(f"{node.name} could not flush, and ended with exit code {code}")
        await trio.sleep(min(hold_s, 3.0))


async def _slow_fsync(nemesis: Nemesis, hold_s: float) -> None:
    fsync, victims = nemesis.disks.fsync, await nemesis.some()
    if fsync is None:
        return
    ms = nemesis.rng.choice((20, 100, 400, 1000, 1500))
    async with nemesis.doing(f"fsync takes {ms} ms longer", names(victims)):
        try:
            for node in victims:
                if node.pid is not None:
                    fsync.slow(node.pid, ms)
            await trio.sleep(hold_s)
        finally:
            for node in victims:
                nemesis.heal_disk(node)


async def _low_space(nemesis: Nemesis, hold_s: float) -> None:
    """Free space below the floor: the node rejects writes and hands over."""
    node = nemesis.rng.choice(nemesis.disks.small)
    async with nemesis.doing("disk below its floor", names([node])), nemesis.allowed_to_end(node):
        fill(node.files.data, nemesis.disks.floor_bytes // 2)
        await trio.sleep(max(hold_s, 3.0))


async def _no_space(nemesis: Nemesis, hold_s: float) -> None:
    """No free space: the node may exit, and may be restarted on the full disk."""
    node = nemesis.rng.choice(nemesis.disks.small)
    async with nemesis.doing("disk full to the last byte", names([node])), nemesis.allowed_to_end(node):
        fill(node.files.data, 0)
        await trio.sleep(max(hold_s, 3.0) / 2)
        if node.running and nemesis.rng.random() < 0.5:
            node.kill()
        if not node.running:
            await node.wait()
            await node.start()
        await trio.sleep(max(hold_s, 3.0) / 2)


async def _hanging_fsync(nemesis: Nemesis, hold_s: float) -> None:
    """The others must go on, also if it is the leader."""
    fsync, node = nemesis.disks.fsync, (await nemesis.some())[0]
    if fsync is None or not await nemesis.answers(node, "before its flushes hang") or node.pid is None:
        return
    async with nemesis.doing("fsync hangs", names([node])):
        try:
            fsync.hang(node.pid)
            await trio.sleep(hold_s)
            if len(nemesis.cluster.controllers) >= 3:
                await nemesis.acknowledges(f"while the flushes of {node.name} hang")
        finally:
            nemesis.heal_disk(node)


async def _failing_snapshots(nemesis: Nemesis, hold_s: float) -> None:
    """The log is still durable, so even a majority must go on."""
    fsync, victims = nemesis.disks.fsync, await nemesis.some()
    if fsync is None:
        return
    step = nemesis.rng.choice(SNAPSHOT_STEPS)
    async with nemesis.doing(f"snapshots fail at {step}", names(victims)):
        try:
            for node in victims:
                if await nemesis.answers(node, "before its snapshots fail") and node.pid is not None:
                    fsync.fail_snapshots(node.pid, step)
            await trio.sleep(hold_s)
            await nemesis.acknowledges("while snapshots fail")
        finally:
            for node in victims:
                nemesis.heal_disk(node)


async def _new_disk(nemesis: Nemesis, hold_s: float) -> None:
    node = nemesis.rng.choice(_replaceable(nemesis))
    async with nemesis.doing("disk lost and replaced", names([node])):
        node.kill()
        await node.wait()
        nemesis.disks.archive.keep(node.files)
        await _replace_disk(nemesis, node, hold_s)


async def _lost_files(nemesis: Nemesis, hold_s: float) -> None:
    """Files vanish under a running controller. It must exit; then its disk is replaced."""
    leader, replaceable = await nemesis.leader(), _replaceable(nemesis)
    node = nemesis.rng.choice([*replaceable, *[leader] * (leader in replaceable)])
    what = nemesis.rng.choice(sorted(LOSSES))
    if not await nemesis.answers(node, "before it loses files"):
        return
    async with nemesis.doing(what, names([node])):
        async with nemesis.allowed_to_end(node, restart=False):
            node.suspend()  # so that it creates no file while they are listed
            nemesis.disks.archive.keep(node.files)
            is_repaired = LOSSES[what](node.files.data)
            node.resume()
            code = None
            with trio.move_on_after(_ENDS_WITHIN_S):
                code = await node.wait()
            if code != 1 and not (code is None and is_repaired()):
                outcome = "still runs" if code is None else f"ended with exit code {code}"
                nemesis.problems.append(f"{what}, and {node.name} {outcome}: {node.last_output()}")
            node.kill()
            await node.wait()
        node.files.data.mkdir(exist_ok=True)
        nemesis.disks.archive.keep(node.files)
        await _replace_disk(nemesis, node, hold_s)


def _replaceable(nemesis: Nemesis) -> list[PipedNode]:
    return [one for one in nemesis.cluster.controllers if one not in nemesis.disks.small]


async def _replace_disk(nemesis: Nemesis, node: PipedNode, hold_s: float) -> None:
    """Moves the controller's vote to a new disk. No other process or disk fault runs meanwhile, so that a majority
    keeps its data.
    """
    put_new_disk(nemesis.cluster, node, nemesis.rng)
    await trio.sleep(min(hold_s, 3.0))
    await node.start()
    with trio.move_on_after(_REPLACED_WITHIN_S):
        while not await _votes_again(nemesis, node):  # noqa: ASYNC110  a command is given again
            await trio.sleep(0.5)
        return
    raise Stuck(f"{node.name} got no vote for its new disk within {_REPLACED_WITHIN_S:g} s")


async def _votes_again(nemesis: Nemesis, node: PipedNode) -> bool:
    """Runs the command once. Without a response it may still have succeeded, which `add-controller` then reports."""
    # The directory id is explicit: the leader may still list an earlier lost disk as an observer.
    which = (str(node.files.id), "--directory-id", directory_id(node))
    code, _ = await quorum(nemesis.cluster, "replace-controller", *which, timeout_s=10)
    if code:
        code, _ = await quorum(nemesis.cluster, "add-controller", *which, timeout_s=10)
    return code == 0


LOSS_FAULTS: Final[Mapping[str, Deed]] = {"new-disk": _new_disk, "files-lost": _lost_files}
FSYNC_FAULTS: Final[Mapping[str, Deed]] = {
    "fsync-fails": _failing_fsync,
    "fsync-slow": _slow_fsync,
    "fsync-hangs": _hanging_fsync,
    "snapshots-fail": _failing_snapshots,
}
ROOM_FAULTS: Final[Mapping[str, Deed]] = {"disk-low": _low_space, "disk-full": _no_space}
