"""A server for the tests of locks and elections. It grants long sessions, so no test needs to depend on speed."""

import concurrent.futures
import uuid

import pytest

from quorate.testing import ensemble
from tests.library.rig import connect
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


@pytest.fixture
def coordinator(server):
    with connect(server) as opened:
        yield opened


@pytest.fixture
def threads():
    with concurrent.futures.ThreadPoolExecutor() as pool:
        yield pool
