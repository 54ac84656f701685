"""The guest's disks, and the lines that a run prints at its end."""

import os
from collections.abc import Callable, Iterator

import pytest

from tests.e2e.conftest import skip
from tests.machine.build import Disks, build, missing_programs
from tests.rigs.fork_server import forking

_PROPERTY = "summary"


@pytest.fixture(scope="session")
def disks() -> Disks:
    if missing := missing_programs():
        skip(f"{', '.join(missing)} must be installed")
    if os.geteuid() != 0:
        skip("building the guest needs root")
    return build()


@pytest.fixture(scope="module")
def forks() -> Iterator[None]:
    """Forks each `python -m quorate` of the host from one process, because a test starts hundreds of them."""
    with forking(even_at_full_size=True):
        yield


@pytest.fixture
def summary(request: pytest.FixtureRequest) -> Callable[[str], None]:
    """Adds a text to the summary of the run, such as the number of disks that a test has replayed."""
    return lambda text: request.node.user_properties.append((_PROPERTY, text))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    reports = (*terminalreporter.getreports("passed"), *terminalreporter.getreports("failed"))
    texts = [text for report in reports for name, text in report.user_properties if name == _PROPERTY]
    if texts:
        terminalreporter.section("what ran in the guest")
        for text in texts:
            terminalreporter.line(text)
