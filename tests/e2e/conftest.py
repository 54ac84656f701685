"""Clusters of real processes. What needs a missing program is skipped, unless TESTS_NO_SKIP is set."""

import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from typing import Any, NoReturn

import pytest

from quorate.local.cluster import Cluster, NodeProcess, running
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.network.ports import HeldPorts
from tests.rigs.ports import PORTS
from tests.rigs.secured import Secured, secured
from tests.rigs.sizes import FULL

WITHIN_S = 60.0
"""A timeout that only a hang exceeds."""

MakeCluster = Callable[..., AbstractAsyncContextManager[Cluster[NodeProcess]]]


def needs(program: str) -> None:
    """Skips the test where a program is missing; fails it where no skip is allowed."""
    if not shutil.which(program):
        skip(f"{program} is not installed")


def skip(reason: str) -> NoReturn:
    """Skips the test, or fails it where no skip is allowed."""
    if os.environ.get("TESTS_NO_SKIP"):
        pytest.fail(f"{reason}, and nothing may be skipped here")
    pytest.skip(reason)


def full() -> bool:
    """Whether the whole matrix runs (`python -m tests.full`)."""
    return FULL


@pytest.fixture(scope="session")
def security(tmp_path_factory: pytest.TempPathFactory) -> Secured:
    """The security mode of this run's clusters: TESTS_SECURITY, one of `secured.MODES`."""
    return secured(os.environ.get("TESTS_SECURITY", "plaintext"), tmp_path_factory.mktemp("security"))


@pytest.fixture
def in_the_clear(security: Secured) -> None:
    """Plaintext, for tests that send raw bytes or have their own settings. TLS is tested separately."""
    if security.mode != "plaintext":
        pytest.skip("it is about the plain protocol")


@contextmanager
def started(directory: pathlib.Path, wanted: ClusterSpec) -> Iterator[dict[str, Any]]:
    """Runs `quorate dev` and yields its JSON document once the cluster is ready."""
    lay_out(directory / "c", PORTS, random.Random(), wanted)
    command = [
        sys.executable,
        "-m",
        "quorate",
        "dev",
        "--dir",
        str(directory / "c"),
        "--output",
        "json",
    ]
    with (directory / "stderr").open("w") as errors:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, text=True)
        assert process.stdout is not None
        try:
            line = process.stdout.readline()
            assert line, (directory / "stderr").read_text()
            yield json.loads(line)
        finally:
            process.send_signal(signal.SIGTERM)
            try:
                process.communicate(timeout=WITHIN_S)
            finally:
                process.kill()


@pytest.fixture(scope="module")
def dev(tmp_path_factory: pytest.TempPathFactory, security: Secured) -> Iterator[dict[str, Any]]:
    """The JSON document of a ready `quorate dev` with 3 controllers and 2 brokers."""
    with started(tmp_path_factory.mktemp("dev"), security.wanted()) as found:
        yield found


@pytest.fixture
def make_cluster(tmp_path: pathlib.Path, security: Secured) -> MakeCluster:
    """Makes clusters whose nodes the test kills, stops and starts again."""

    @asynccontextmanager
    async def make(
        controllers: int = 3, brokers: int = 2, **settings: dict[str, str]
    ) -> AsyncIterator[Cluster[NodeProcess]]:
        wanted = security.wanted(controllers=controllers, brokers=brokers, **settings)
        with HeldPorts() as ports:
            files = lay_out(tmp_path / "cluster", ports, random.Random(), wanted)
            async with running(files) as cluster:
                await cluster.ready(within_s=WITHIN_S)
                yield cluster

    return make
