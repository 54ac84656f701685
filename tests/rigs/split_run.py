"""Makes `--dist loadfile` divide the files among the workers before they are collected.

With xdist's own schedulers, every worker imports every module, and no test starts until all have done so. Here each
worker collects only its share, and starts at once. The workers collect in turn, beginning with share 0, so the first
results come early, and the others find the source compiled.

A worker that has finished cannot take over another's tests.
"""

import collections
import contextlib
import fcntl
import itertools
import os
import pathlib
import zlib
from collections.abc import Iterator, Sequence
from typing import Any, Final

import pytest

_QUEUED_TESTS: Final = 16
"""A worker is sent only a few tests ahead, so that `--exitfirst` stops it soon."""


def register(config: pytest.Config) -> None:
    """Leaves the run to xdist if it names single tests, which a worker could not ignore."""
    if share := getattr(config, "workerinput", {}).get("share"):
        config.pluginmanager.register(_Worker(*share))
    elif config.getoption("dist", None) == "loadfile" and config.getoption("numprocesses"):
        is_special = config.getoption("collectonly") or config.getoption("lf", False)
        if not is_special and all(map(os.path.isdir, config.args)):
            config.pluginmanager.register(_Scheduler(config))


@contextlib.contextmanager
def locked(path: pathlib.Path) -> Iterator[None]:
    """In a fresh clone the first worker fills a cache, and the others read it instead of repeating its work."""
    file = os.open(path, os.O_RDONLY)
    try:
        with contextlib.suppress(OSError):  # a file system without locks only costs time
            fcntl.flock(file, fcntl.LOCK_EX)
        yield
    finally:
        os.close(file)


class _Worker:
    """The hooks of the worker that has share `number` of `count`."""

    def __init__(self, number: int, count: int) -> None:
        self._number, self._count = number, count

    @pytest.hookimpl(wrapper=True)
    def pytest_collection(self, session: pytest.Session):
        with locked(session.config.rootpath) if self._number else contextlib.nullcontext():
            return (yield)

    def pytest_ignore_collect(self, collection_path: pathlib.Path, config: pytest.Config) -> bool | None:
        if not collection_path.match("test_*.py") and not collection_path.match("*_test.py"):
            return None
        # Before a worker's first test, Hypothesis parses all imported source if that worker has any of its tests.
        lowest = 1 if self._count > 1 and b"hypothesis" in collection_path.read_bytes() else 0
        name = os.fsencode(os.path.relpath(collection_path, config.rootpath))
        return None if lowest + zlib.crc32(name) % (self._count - lowest) == self._number else True

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]):
        """Gives each worker another time for its end-to-end tests, which often wait. All end with short tests."""
        yield
        e2e = [item for item in items if item.get_closest_marker("e2e")]
        others = (item for item in items if not item.get_closest_marker("e2e"))
        modules = [list(module) for _, module in itertools.groupby(others, lambda item: item.path)]
        at = len(modules) * (self._number + 1) // (2 * self._count)
        items[:] = itertools.chain(*modules[:at], e2e, *modules[at:])


class _Scheduler:
    """xdist's `Scheduling` protocol, and the hooks that install it and give each worker a share."""

    def __init__(self, config: pytest.Config) -> None:
        self._count = len(config.getoption("tx"))
        self._first_turn = contextlib.ExitStack()
        """Holds the workers' lock on behalf of share 0, which could otherwise lose the race for it."""
        self._first_turn.enter_context(locked(config.rootpath))
        self._vacant = list(reversed(range(self._count)))
        """The shares without a worker. The replacement of a crashed worker takes the last one."""
        self._shares: dict[Any, int] = {}
        self._ids: dict[int, Sequence[str]] = {}
        self._done: set[str] = set()
        self._unsent: dict[Any, Iterator[int]] = {}
        self._sent: dict[Any, collections.deque[int]] = {}

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        self._session = session

    def pytest_configure_node(self, node: Any) -> None:
        self._shares[node] = self._vacant.pop()
        node.workerinput["share"] = (self._shares[node], self._count)

    def pytest_xdist_make_scheduler(self) -> _Scheduler:
        return self

    def pytest_testnodedown(self) -> None:
        self._first_turn.close()

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Fails if a share is missing, because its workers have crashed during collection."""
        self._first_turn.close()
        if session.exitstatus == pytest.ExitCode.OK and not self.tests_finished:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    @property
    def nodes(self) -> list[Any]:
        return list(self._sent)

    @property
    def collection_is_completed(self) -> bool:
        return len(self._ids) == self._count

    @property
    def has_pending(self) -> bool:
        return len(self._done) < sum(map(len, self._ids.values()))

    @property
    def tests_finished(self) -> bool:
        return self.collection_is_completed and not self.has_pending

    def add_node(self, node: Any) -> None:
        self._sent[node] = collections.deque()

    def add_node_collection(self, node: Any, collection: Sequence[str], *_groups: object) -> None:
        self._first_turn.close()
        self._ids[self._shares[node]] = collection
        # Until every share is collected, the total behind the percentage is an estimate.
        self._session.testscollected = sum(map(len, self._ids.values())) * self._count // len(self._ids)
        self._unsent[node] = (index for index, test in enumerate(collection) if test not in self._done)
        self._send(node)

    def schedule(self) -> None:
        """Does nothing, because each worker has started after its own collection."""

    def mark_test_complete(self, node: Any, item_index: int, duration: float = 0) -> None:
        self._sent[node].remove(item_index)
        self._done.add(self._ids[self._shares[node]][item_index])
        self._send(node)

    def remove_node(self, node: Any) -> str | None:
        """Returns the test in which the worker has crashed, if any."""
        self._vacant.append(self._shares.pop(node))
        if not (sent := self._sent.pop(node)):
            return None
        crashed = self._ids[self._vacant[-1]][sent[0]]
        self._done.add(crashed)
        return crashed

    def _send(self, node: Any) -> None:
        if node.shutting_down or len(self._sent[node]) > _QUEUED_TESTS:
            return
        indices = list(itertools.islice(self._unsent[node], _QUEUED_TESTS))
        self._sent[node].extend(indices)
        with contextlib.suppress(OSError):  # the worker has crashed, and `remove_node` follows
            node.send_runtest_some(indices)
        if len(indices) < _QUEUED_TESTS:
            node.shutdown()  # after the tests that it has
