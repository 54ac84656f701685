"""The pytest plugin. It imports a cluster's code only when a test uses the fixture.

It imports pytest only when pytest calls it, so `cluster()` works without pytest. PYTEST_DONT_REWRITE, as the package.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from pytest import Config  # noqa: PT013

_FIXTURES: Final = "quorate-fixtures"


def pytest_configure(config: "Config") -> None:
    """Registers the fixture and its marker, once: the entry point and `pytest_plugins` may both lead here."""
    import pytest

    if config.pluginmanager.has_plugin(_FIXTURES):
        return

    class Fixtures:
        @pytest.fixture
        def quorate_cluster(
            self, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
        ) -> Iterator[Any]:
            """A new cluster for this test. `@pytest.mark.quorate(...)` takes the options of `cluster()`."""
            from quorate.metadata import system

            if sentence := system.unsupported():
                pytest.fail(sentence, pytrace=False)
            from quorate.testing.local_cluster import cluster

            options: dict[str, Any] = {"directory": tmp_path_factory.mktemp("quorate")}
            for marker in reversed(list(request.node.iter_markers("quorate"))):
                if marker.args:
                    raise TypeError("pytest.mark.quorate takes keyword arguments only, such as brokers=1")
                options |= marker.kwargs
            # pytest shows this line if the test fails.
            print(f"The cluster's logs are in {options['directory']}")  # noqa: T201
            with cluster(**options) as running:
                yield running

    config.addinivalue_line("markers", "quorate(**options): the options of the fixture quorate_cluster")
    config.pluginmanager.register(Fixtures(), _FIXTURES)
