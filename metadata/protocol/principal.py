"""Encodes and decodes the client's principal in an Envelope request, as Kafka's default principal builder does."""

import struct
from functools import cache
from typing import Final

from kio.schema.default_principal_data.v0.data import DefaultPrincipalData as Version0

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.protocol.convert import StructPlan, data_plan
from quorate.metadata.protocol.envelope import DefaultPrincipalData
from quorate.metadata.protocol.reading import read_data
from quorate.metadata.protocol.sizes import MAX_ELEMENTS_OF_SMALL_API, ElementCount
from quorate.metadata.protocol.writing import write_data

_VERSION: Final = struct.Struct(">h")


def encode_principal(principal: str, *, by_token: bool = False) -> bytes:
    """Encodes a principal such as `User:alice` for an envelope. `by_token` says that it used a delegation token."""
    kind, _, name = principal.partition(":")
    out = bytearray(_VERSION.pack(0))
    write_data(out, _plan(), DefaultPrincipalData(type=kind, name=name, token_authenticated=by_token))
    return bytes(out)


def decode_principal(data: bytes) -> tuple[str, bool]:
    """Returns the principal as text, such as `User:alice`, and whether it authenticated with a delegation token.

    Raises:
        RemoteProtocolError: another version, or the bytes are not a principal.
    """
    if len(data) < _VERSION.size:
        raise RemoteProtocolError(f"a principal of {len(data)} bytes is too short")
    (version,) = _VERSION.unpack_from(data)
    if version != 0:
        raise RemoteProtocolError(f"the principal has version {version}; only 0 is supported")
    principal: DefaultPrincipalData = read_data(
        _plan(), data, _VERSION.size, ElementCount(MAX_ELEMENTS_OF_SMALL_API)
    )
    return f"{principal.type}:{principal.name}", principal.token_authenticated


@cache
def _plan() -> StructPlan:
    return data_plan(DefaultPrincipalData, Version0)
