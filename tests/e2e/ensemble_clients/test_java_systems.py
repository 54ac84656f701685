"""Systems on Java's client, each with all its nodes in one JVM. The scenarios are in `programs/java`."""

from collections.abc import Callable

import pytest

from tests.e2e.conftest import needs
from tests.e2e.ensemble_clients import software
from tests.e2e.ensemble_clients.members import Members
from tests.e2e.ensemble_clients.program import Program

pytestmark = [pytest.mark.e2e, pytest.mark.full]


@pytest.mark.parametrize("main", ["Bookies", "Flink", "Hadoop", "HBase", "Helix", "Pulsar"])
def test_a_system_works_through_three_failovers(
    main: str, members: Members, start: Callable[..., Program], free_port: Callable[[], int]
) -> None:
    needs("mvn")

    system = start(
        [*software.java(main, "-Djava.io.tmpdir=."), members.hosts, *(free_port() for _ in range(3))]
    )

    assert system.play(members.fail_over) == 3
