"""A server for the tests of `quorate zookeeper lock`. It grants long sessions, so no test needs to depend on speed."""

import uuid

import pytest

from quorate.testing import ensemble
from tests.testing.kazoo_client import client_of


@pytest.fixture(scope="module")
def server():
    with ensemble(members=1, config={"maxSessionTimeout": 600_000}) as running:
        yield running


@pytest.fixture
def client(server):
    with client_of(server.hosts, timeout=600) as (client, _):
        yield client


@pytest.fixture
def path():
    return f"/locks/{uuid.uuid4().hex}"
