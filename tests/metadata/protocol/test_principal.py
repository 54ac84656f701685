"""The principal inside an envelope."""

import pytest

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.protocol.principal import decode_principal, encode_principal

ANONYMOUS = bytes.fromhex("0000 05") + b"User" + b"\x0a" + b"ANONYMOUS" + b"\0\0"
"""As a Kafka broker sent it."""


def test_principal_is_encoded_as_kafka_does() -> None:
    assert encode_principal("User:ANONYMOUS") == ANONYMOUS


def test_principal_encoded_by_kafka_is_decoded() -> None:
    assert decode_principal(ANONYMOUS) == ("User:ANONYMOUS", False)


def test_principal_name_may_contain_colons() -> None:
    assert decode_principal(encode_principal("User:CN=a:b")) == ("User:CN=a:b", False)


def test_token_flag_round_trips_with_the_principal() -> None:
    data = encode_principal("User:alice", by_token=True)

    assert data == bytes.fromhex("0000 05") + b"User" + b"\x06" + b"alice" + b"\1\0"
    assert decode_principal(data) == ("User:alice", True)


@pytest.mark.parametrize("data", [b"", b"\0", b"\0\1" + ANONYMOUS[2:], ANONYMOUS[:-1], ANONYMOUS + b"\0"])
def test_malformed_principal_raises_a_protocol_error(data: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        decode_principal(data)
