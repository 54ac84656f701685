"""Curator's own tests of locks, elections, caches and nodes pass, except those that need a server in their JVM."""

import pathlib

import pytest

from tests.e2e.conftest import needs
from tests.e2e.ensemble import curator
from tests.rigs.fork_server import forking

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_INSIDE = "it replaces a class of Apache's server, which then drops a connection"
FAILING = {
    "leader.TestLeaderSelectorEdges#flappingTest": _INSIDE,
    "leader.TestLeaderSelectorEdges#createProtectedNodeInBackgroundTest": _INSIDE,
    "leader.TestLeaderSelectorEdges#createProtectedNodeInBackgroundTestNoRetry": _INSIDE,
}
"""With the reason. They also fail on Apache's server in another process (`--apache`)."""

QUICK = (
    "locks.TestInterProcessMutex#testContainerCleanup",
    "locks.TestLockACLs#testLockACLs",
    "leader.TestLeaderSelectorParticipants#testId",
    "cache.TestCuratorCache#testAfterInitialized",
    "cache.TestCuratorCacheEdges#testServerLoss",
    "nodes.TestPersistentNode#testBasic",
)


@pytest.mark.full
def test_a_part_of_curators_tests_passes(tmp_path: pathlib.Path) -> None:
    needs("mvn")

    results = curator.run(tmp_path, [f"^({'|'.join(QUICK)})$"])

    assert sorted(results) == [(name, "passed", "") for name in sorted(QUICK)]


@pytest.mark.full
def test_curators_recipe_tests_pass(tmp_path: pathlib.Path) -> None:
    needs("mvn")

    with forking(even_at_full_size=True):  # each test starts a server
        results = curator.run(tmp_path, ["^locks", "^leader", "^cache", "^nodes"])

    failed = {one.name: one.why for one in results if one.outcome == "failed"}
    assert failed.keys() == FAILING.keys(), failed
    assert sum(one.outcome == "passed" for one in results) >= 200
