"""What holds for every test.

Hypothesis never judges by the clock: a loaded machine is no failure. It draws new examples in `tests.full` only.

Value classes are frozen in the process of the tests. The processes that tests start have them plain, as users do.
"""

import gc
import itertools
import math
import os
from unittest import mock

import pytest
from hypothesis import HealthCheck, settings

from tests.browser import browser, page  # noqa: F401 - fixtures
from tests.e2e.java.artifacts import QUICK_START
from tests.fork_server import forking
from tests.sizes import FULL, size

with mock.patch.dict(os.environ, QUORATE_FROZEN_VALUES="1"):
    import quorate.metadata.values  # noqa: F401 - reads the variable once

settings.register_profile(
    "any-machine",
    max_examples=size(30, full=100),
    deadline=None,
    derandomize=not FULL,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("any-machine")

os.environ["KAFKA_HEAP_OPTS"] = " ".join(("-Xmx256m", *QUICK_START))
gc.set_threshold(20_000)  # the collected tests are a large heap, which each full collection traverses


@pytest.fixture(scope="session", autouse=True)
def fork_server():
    with forking():
        yield


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not FULL:
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("full")])
        items[:] = [item for item in items if not item.get_closest_marker("full")]
    items[:] = _in_shares(items, getattr(config, "workerinput", {}).get("workercount", 1))


def _in_shares(items: list[pytest.Item], workers: int) -> list[pytest.Item]:
    """`--dist worksteal` starts each worker on an equal slice. Half of the slices begin with end-to-end modules.

    Those tests are the longest and often wait; the other workers use the CPU meanwhile.
    """
    shares: list[list[pytest.Item]] = [[] for _ in range(max(1, workers // 2))]
    e2e = (item for item in items if item.get_closest_marker("e2e"))
    others = (item for item in items if not item.get_closest_marker("e2e"))
    for share, (_, module) in zip(itertools.cycle(shares), itertools.groupby(e2e, lambda item: item.path)):
        share.extend(module)
    for share in shares:
        share.extend(itertools.islice(others, max(0, math.ceil(len(items) / workers) - len(share))))
    return [*itertools.chain(*shares), *others]
