"""Settings for every test, and the selection by the markers `slow`, `sampled` and `full`.

Hypothesis has no deadlines, because a loaded machine is not a failure. It draws new examples only in `tests.full`.

Value classes are frozen in the test process. In the processes that tests start they are mutable, as in production.
"""

import collections
import contextlib
import gc
import importlib
import itertools
import math
import os
import pathlib
import sys
from collections.abc import Generator, Iterator
from unittest import mock

import pytest
import structlog
from hypothesis import HealthCheck, settings

from tests.e2e.java.artifacts import QUICK_START
from tests.rigs import split_run
from tests.rigs.browser import browser, page  # noqa: F401 - fixtures
from tests.rigs.caches import caching
from tests.rigs.fork_server import forking
from tests.rigs.ports import release_ports  # noqa: F401 - a fixture
from tests.rigs.sizes import FULL, size

# The caller's variables would configure every node, and point commands at the caller's own cluster.
for _name in [name for name in os.environ if name.startswith("QUORATE_")]:
    del os.environ[_name]
os.environ.pop("PYTEST_ADDOPTS", None)  # they would change the runs of pytest that tests start
with mock.patch.dict(os.environ, QUORATE_FROZEN_VALUES="1"):
    import quorate.metadata.values  # noqa: F401 - reads the variable once

# pytest shows the compared values only in test modules, and in the rigs that are named here.
pytest.register_assert_rewrite(
    "tests.procedures.offline_migration.finishing",
    "tests.broker.server_rig",
    "tests.controller.handlers.config_requests",
    "tests.controller.handlers.quota_requests",
    "tests.controller.migration.steering",
    "tests.e2e.scraping",
    "tests.ensemble.limited_server",
    "tests.raft.core.steps",
    "tests.raft.log.crash_script",
    "tests.raft.log.damaged_logs",
    "tests.raft.log.directories",
    "tests.rigs.command_fixtures",
    "tests.paper.roles",
    "tests.paper.voter_changes",
)

_TESTS = pathlib.Path(__file__).resolve().parent

settings.register_profile(
    "any-machine",
    max_examples=size(30, full=100),
    deadline=None,
    derandomize=not FULL,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("any-machine")

# kio imports Hypothesis if it is installed. Each command would build its tables again, in its working directory.
os.environ.setdefault("HYPOTHESIS_STORAGE_DIRECTORY", str(_TESTS.parent / ".hypothesis"))
os.environ["KAFKA_HEAP_OPTS"] = " ".join(("-Xmx256m", *QUICK_START))
gc.set_threshold(50_000, 20, 20)  # the collected tests are a large heap, which each full collection traverses
# The default renderer spends seconds on a traceback, because it colours the source and prints every local variable.
structlog.configure(
    processors=[
        *structlog.get_config()["processors"][:-1],
        structlog.dev.ConsoleRenderer(colors=False, exception_formatter=structlog.dev.plain_traceback),
    ]
)


@pytest.fixture(scope="session", autouse=True)
def fork_server():
    with forking():
        yield


@pytest.fixture(scope="session", autouse=True)
def caches():
    with contextlib.nullcontext() if FULL else caching():
        yield


def _one_worker_at_a_time(path: pathlib.Path) -> contextlib.AbstractContextManager[None]:
    return split_run.locked(path) if "PYTEST_XDIST_WORKER" in os.environ else contextlib.nullcontext()


def pytest_configure(config: pytest.Config) -> None:
    split_run.register(config)


def pytest_collection() -> None:
    # If kio finds Hypothesis, it spends seconds on strategies that no test uses.
    strategies = importlib.import_module("hypothesis.strategies")
    sys.modules[strategies.__name__] = None
    try:
        import kio.static.primitive  # noqa: F401
    finally:
        sys.modules[strategies.__name__] = strategies


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    if not isinstance(collector, pytest.Module):  # the collectors of folders nest, and could share a path
        return (yield)
    with _one_worker_at_a_time(collector.path):  # compiles the module and its imports
        return (yield)


def pytest_collection_finish() -> None:
    gc.freeze()  # the tests stay until the end, so collections need not visit them


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    for item in list(_also_slow(items)):  # before pytest applies -m
        item.add_marker("slow")
    with _one_worker_at_a_time(_TESTS):  # Hypothesis parses every module for its constants
        yield
    named = [(config.invocation_params.dir / word.partition("::")[0]).resolve() for word in config.args]
    named = [path for path in named if path.is_relative_to(_TESTS) and path != _TESTS]
    left_out = {item for item in items if not _is_selected(item, named)}
    config.hook.pytest_deselected(items=list(left_out))
    selected = [item for item in items if item not in left_out]
    items[:] = _in_shares(selected, getattr(config, "workerinput", {}).get("workercount", 1))


def _also_slow(items: list[pytest.Item]) -> Iterator[pytest.Item]:
    """Tests that use the browser, and the cases outside a sample."""
    sampled = collections.defaultdict(list)
    for item in items:
        markers = {marker.name: marker for marker in item.iter_markers()}
        if "browser" in item.fixturenames:
            yield item
        elif "sampled" in markers and not markers.keys() & {"slow", "full"}:
            sampled[item.parent, item.originalname, markers["sampled"].args[0]].append(item)
    for (_, _, count), cases in sampled.items():
        sample = _sample([case.name for case in cases], count)
        yield from (case for case in cases if case.name not in sample)


def _sample(names: list[str], count: int) -> list[str]:
    """The last case, which is the newest release or version, and one from each other equal part of the list.

    Each has as many new parameter values as possible, because a fixed step can meet the same value every time.
    """
    names, count = names[::-1], min(count, len(names))
    values = {name: set(enumerate(name.split("-"))) for name in names}
    sample, seen = [names[0]], set()
    for number in range(1, count):
        seen.update(values[sample[-1]])
        part = names[number * len(names) // count : (number + 1) * len(names) // count]
        sample.append(min(part, key=lambda name: len(values[name] & seen)))
    return sample


def _is_selected(item: pytest.Item, named: list[pathlib.Path]) -> bool:
    """A slow test runs if -m mentions `slow`, or if the command line names the test, its file or its folder."""
    if FULL:
        return True
    if item.get_closest_marker("full"):
        return False
    if item.get_closest_marker("slow") and "slow" not in item.config.option.markexpr:
        return any(map(item.path.resolve().is_relative_to, named))
    return True


def _in_shares(items: list[pytest.Item], workers: int) -> list[pytest.Item]:
    """`--dist worksteal` starts each worker on an equal slice. Three of four slices begin with end-to-end modules.

    Those tests are the longest and often wait; the other workers use the CPU meanwhile. With fewer such slices the
    short tests end first, and the run ends with long ones on idle cores.
    """
    shares: list[list[pytest.Item]] = [[] for _ in range(max(1, workers * 3 // 4))]
    e2e = (item for item in items if item.get_closest_marker("e2e"))
    others = (item for item in items if not item.get_closest_marker("e2e"))
    for share, (_, module) in zip(itertools.cycle(shares), itertools.groupby(e2e, lambda item: item.path)):
        share.extend(module)
    for share in shares:
        share.extend(itertools.islice(others, max(0, math.ceil(len(items) / workers) - len(share))))
    return [*itertools.chain(*shares), *others]
