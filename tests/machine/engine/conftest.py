"""One guest for all tests of the engine, because loading the image takes minutes."""

import shutil
import sys
from collections.abc import Iterator

import pytest

from tests.e2e.conftest import needs
from tests.machine.build import Disks
from tests.machine.engine.docker import Docker, running


@pytest.fixture(scope="package")
def engine(disks: Disks, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Docker]:
    needs("buildah")
    scratch = tmp_path_factory.mktemp("engine")
    with running(disks, scratch) as docker:
        yield docker
    shutil.rmtree(scratch)  # gigabytes


@pytest.fixture
def docker(engine: Docker) -> Iterator[Docker]:
    """The engine, without containers or volumes."""
    yield engine
    sys.stdout.write(engine.logs())  # pytest shows it after a failure
    engine.remove_all()
