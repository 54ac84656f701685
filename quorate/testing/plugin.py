"""Implements the pytest plugin that provides the `quorate_cluster` and `quorate_ensemble` fixtures and their
markers. It imports a cluster's code only when a test uses a fixture.

It imports pytest only when pytest calls it, so `cluster()` works without pytest. PYTEST_DONT_REWRITE, as the package.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from pytest import Config, FixtureRequest, TempPathFactory  # noqa: PT013

_FIXTURES: Final = "quorate-fixtures"


def pytest_configure(config: "Config") -> None:  # noqa: UP037  pluggy 1.6 evaluates it
    """The pytest hook that registers the fixtures `quorate_cluster` and `quorate_ensemble`.

    Each test gets a new `LocalCluster` or `LocalEnsemble`. `@pytest.mark.quorate(...)` takes the arguments of
    `cluster`, and `@pytest.mark.quorate_ensemble(...)` takes those of `ensemble`. A second call has no effect, because
    both the entry point and `pytest_plugins` may load the plugin.
    """
    import pytest

    if config.pluginmanager.has_plugin(_FIXTURES):
        return

    class Fixtures:
        @pytest.fixture
        def quorate_cluster(
            self, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
        ) -> Iterator[Any]:
            """A new cluster for this test. `@pytest.mark.quorate(...)` takes the options of `cluster()`."""
            yield from _run("cluster", "quorate", request, tmp_path_factory)

        @pytest.fixture
        def quorate_ensemble(
            self, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
        ) -> Iterator[Any]:
            """A new ZooKeeper ensemble. `@pytest.mark.quorate_ensemble(...)` takes the options of `ensemble()`."""
            yield from _run("ensemble", "quorate_ensemble", request, tmp_path_factory)

    config.addinivalue_line("markers", "quorate(**options): the options of the fixture quorate_cluster")
    config.addinivalue_line("markers", "quorate_ensemble(**options): the options of that fixture")
    config.pluginmanager.register(Fixtures(), _FIXTURES)


def _run(kind: str, marker_name: str, request: FixtureRequest, paths: TempPathFactory) -> Iterator[Any]:
    import pytest

    from quorate import testing
    from quorate.metadata import system

    if reason := system.unsupported():
        pytest.fail(reason, pytrace=False)
    options: dict[str, Any] = {"directory": paths.mktemp("quorate")}
    for marker in reversed(list(request.node.iter_markers(marker_name))):
        if marker.args:
            raise TypeError(f"pytest.mark.{marker_name} takes keyword arguments only, such as timeout=60")
        options |= marker.kwargs
    # pytest shows this line if the test fails.
    print(f"The {kind}'s logs are in {options['directory']}")  # noqa: T201
    with getattr(testing, kind)(**options) as running:
        yield running
