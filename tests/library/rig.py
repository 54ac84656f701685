"""What the tests of the `Coordinator` share."""

import asyncio

import pytest
import trio

import quorate
from tests.rigs.waiting import wait_until
from tests.testing.kazoo_client import WITHIN_S


def connect(server, **options):
    return quorate.Coordinator(server.hosts, session_timeout=600, timeout=WITHIN_S, **options)


def in_asyncio(main):
    return asyncio.run(main(asyncio.sleep))


def in_trio(main):
    return trio.run(main, trio.sleep)


both_loops = pytest.mark.parametrize("run", [in_asyncio, in_trio])


def queue_has(client, path, count):
    wait_until(lambda: client.exists(path) and len(client.get_children(path)) == count, f"{count} contenders")
