"""A new ensemble from an old tree: its zxids, its sessions, and a power failure at every step."""

import itertools
import random

import pytest

from quorate.ensemble.settings import NO_ENDPOINT
from quorate.ensemble.storage.conversion import RECOVERING, import_tree, prepare_directory
from quorate.ensemble.storage.new_ensemble import first_zxid, replace_log, take_over
from quorate.ensemble.storage.source import SourceRefused
from quorate.metadata.files import read_whole
from quorate.raft.log.identity import ENSEMBLE_FORMAT, read_meta
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.tree import Node
from tests.ensemble.storage.artefacts import picture
from tests.ensemble.storage.building import first_state
from tests.ensemble.storage.conversion_rig import (
    CONFIG,
    HOME,
    NestedFiles,
    finishes,
    open_as_member,
    source,
    state_after,
)

NEW_YEAR_2026_MS = 1_767_225_600_000


@pytest.mark.parametrize(
    ("known", "seconds", "epoch"),
    [([3, 7, 0], 0, 1007), ([7], -(10**9), 1007), ([7], 86_400, 86_400), ([86_000], 86_400, 87_000)],
)
def test_zxids_begin_above_the_known_epochs_and_above_the_clock(known, seconds, epoch) -> None:
    assert first_zxid(known, NEW_YEAR_2026_MS + 1000 * seconds) == epoch << 32


def test_sessions_lose_their_passwords_and_keep_their_ephemeral_znodes() -> None:
    state = state_after()
    take_over(state, 5 << 32)

    assert [one.password for one in state.sessions.values()] == [b""]
    assert (len(state.tree.children("/a")), state.last_zxid) == (1, 5 << 32)


def test_sessions_that_share_a_queue_get_the_longest_of_their_timeouts() -> None:
    state = ServerState()
    owned = {
        1: ["/a/lock-0000000001"],
        2: ["/a/lock-0000000002", "/b/lock-0000000001"],
        3: ["/c/lock-0000000001"],
        4: ["/b/lock-0000000002"],
        5: ["/a/no-contender"],
    }
    for parent in ("/a", "/b", "/c"):
        state.tree.add(parent, Node(b"", (), 0, 1, 0))
    for session, paths in owned.items():
        state.open_session(session, 1000 * session, b"password", time_ms=0)
        for path in paths:
            state.tree.add(path, Node(b"", (), session, 1, 0))

    take_over(state, 5 << 32)

    assert [one.timeout_ms for one in state.sessions.values()] == [4000, 4000, 3000, 4000, 5000]


def log_files(disk, directory):
    names = [
        name
        for name in disk.names(directory)
        if name[0] == "0" or name in ("meta.properties", "quorum-state")
    ]
    return {name: read_whole(disk, directory / name) for name in names}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(2))
def test_after_a_power_failure_a_member_has_the_old_log_or_the_new_one_or_refuses(seed: int) -> None:
    rng, state, outcomes = random.Random(seed), state_after(), set()
    take_over(state, 5 << 32)
    for step in itertools.count(1):
        disk = NestedFiles()
        import_tree(CONFIG, source, disk)
        open_as_member(HOME, disk)
        disk.crash(rng)
        old = log_files(disk, HOME)

        def recover(disk=disk) -> None:
            replace_log(disk, HOME, 1, NO_ENDPOINT, state, "ESTMZIqiy3EHCA8-Rz6otg")

        is_done = finishes(disk, recover, step, rng)
        if RECOVERING in disk.names(HOME):
            outcomes.add("refuses")
            with pytest.raises(SourceRefused, match="recovery of this directory has not finished"):
                prepare_directory(CONFIG, disk)
            assert log_files(disk, HOME / RECOVERING) == old
            recover()
        elif log_files(disk, HOME) == old:
            outcomes.add("old")
            recover()

        prepare_directory(CONFIG, disk)
        open_as_member(HOME, disk)
        assert picture(first_state(HOME, disk)) == picture(state)
        assert log_files(disk, HOME / f"before-{read_meta(disk, HOME, ENSEMBLE_FORMAT).cluster_id}") == old
        if is_done:
            break
    assert outcomes == {"refuses", "old"}
