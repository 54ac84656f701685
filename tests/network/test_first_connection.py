"""The first connection of a process imports Kafka's schemas. That time does not count against the server."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

_PROGRAM = """
import sys, trio, trio.testing
from quorate.metadata.protocol.cluster import ApiVersion, ApiVersionsResponse
from quorate.metadata.protocol.table import API_VERSIONS, APIS, correlation_id_of, encode_response
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.network.connection import connect
from quorate.network.versions import versions_request

clock = trio.testing.MockClock()

class SlowImport:
    def find_spec(self, name, path, target):
        if name == "kio.static":
            clock.jump(60)

async def respond(stream):
    response = ApiVersionsResponse(api_keys=(ApiVersion(api_key=API_VERSIONS, min_version=0, max_version=4),))
    async for data in stream:
        await stream.send_all(encode_response(API_VERSIONS, data[7], correlation_id_of(data[8:]), response))

async def call(address):
    async with open_client([address]) as client:
        await client.call_at(address, versions_request(), 1_000)

async def open_connection(address):
    await (await connect(address, timeout_ms=1_000)).discard()

async def main():
    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, respond, [listener])
        await globals()[sys.argv[1]](Address(*listener.socket.getsockname()))
        assert trio.current_time() == 60
        nursery.cancel_scope.cancel()

sys.meta_path.insert(0, SlowImport())
trio.run(main, clock=clock)
"""


@pytest.mark.parametrize("action", ["call", "open_connection"])
def test_a_slow_import_causes_no_timeout(action):
    words = [sys.executable, "-P", "-c", _PROGRAM, action]

    ran = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)

    assert (ran.returncode, ran.stderr) == (0, "")
