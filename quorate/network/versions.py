"""Negotiates API versions with ApiVersions, the first request on a client connection (shell)."""

from functools import cache

import trio

from quorate import __version__
from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.own_tags import SOFTWARE_NAME
from quorate.metadata.protocol.table import (
    API_VERSIONS,
    APIS,
    correlation_id_of,
    decode_response,
    encode_request,
)
from quorate.network.poller import READ_BYTES


def common_versions(peer: ApiVersionsResponse) -> dict[int, int]:
    """The newest version of each API that both sides support."""
    common = {}
    for offered in peer.api_keys:
        api = APIS.get(offered.api_key)
        if api is not None:
            newest = min(api.last, offered.max_version)
            if newest >= max(api.first, offered.min_version):
                common[api.key] = newest
    return common


def versions_request() -> ApiVersionsRequest:
    return ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version=__version__)


@cache
def load_schemas() -> None:
    """Imports the library of Kafka's schemas. Call it before starting a timeout, or the import counts against that.

    The import blocks the event loop, for seconds on a busy host.
    """
    encode_request(versions_request(), APIS[API_VERSIONS].last, 0, "")


async def fetch_api_versions(
    stream: trio.abc.Stream, buffer: FrameBuffer, client_id: str
) -> ApiVersionsResponse:
    """Sends ApiVersions in the newest version; an older node returns error 35 as v0, with its range (KIP-511)."""
    version = APIS[API_VERSIONS].last
    while True:
        await stream.send_all(encode_request(versions_request(), version, 0, client_id))
        frame = await _next_frame(stream, buffer)
        if correlation_id_of(frame) != 0:
            raise RemoteProtocolError(
                f"the first response has the correlation id {correlation_id_of(frame)}, not 0"
            )
        is_unsupported = frame[4:6] == ErrorCode.unsupported_version.to_bytes(2, "big")
        response: ApiVersionsResponse = decode_response(API_VERSIONS, 0 if is_unsupported else version, frame)
        if response.error_code is ErrorCode.none:
            return response
        if not is_unsupported or version == 0:
            raise RemoteProtocolError(f"ApiVersions failed with {response.error_code.name.upper()}")
        peer_versions = [api.max_version for api in response.api_keys if api.api_key == API_VERSIONS]
        version = min(version - 1, max(0, *peer_versions, 0))


async def _next_frame(stream: trio.abc.Stream, buffer: FrameBuffer) -> bytes:
    while (frame := buffer.next_frame()) is None:
        data = await stream.receive_some(READ_BYTES)
        if not data:
            raise trio.BrokenResourceError("end of stream")
        buffer.feed(data)
    return frame
