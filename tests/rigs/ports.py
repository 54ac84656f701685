"""Ports for servers that cannot listen on port 0.

A port that was bound and closed again may go to another worker's connection before the server binds it.
"""

import random
from collections.abc import Iterator

import pytest

from quorate.network.ports import HeldPorts

PORTS = HeldPorts()
"""Those of the running test."""


def free_port() -> int:
    """A port on loopback that is reserved until the test ends."""
    return PORTS.reserve(random.Random())


@pytest.fixture(autouse=True)
def release_ports() -> Iterator[None]:
    with PORTS:
        yield
