"""What holds for every test.

Hypothesis never judges by the clock: a loaded machine is no failure. What starts processes comes first: such tests are
the longest, and of two workers none should have one left when the other has finished.

Value classes are frozen in the process of the tests. The processes that tests start have them plain, as users do.
"""

import os
from unittest import mock

import pytest
from hypothesis import HealthCheck, settings

from tests.browser import browser, page  # noqa: F401 - fixtures

with mock.patch.dict(os.environ, QUORATE_FROZEN_VALUES="1"):
    import quorate.metadata.values  # noqa: F401 - reads the variable once

settings.register_profile("any-machine", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("any-machine")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: item.get_closest_marker("e2e") is None)
