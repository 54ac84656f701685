"""Strings that are not UTF-8 are read as Kafka reads them, and stay within the limit of a string."""

import pytest

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.protocol.principal import decode_principal, encode_principal
from quorate.metadata.protocol.reading import MAX_STRING_BYTES
from quorate.metadata.protocol.table import decode_header, decode_request, encode_request
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicState,
)

AS_IN_JAVA = [
    (b"caf\xe9", "caf\ufffd"),
    (b"\xe9t\xe9", "\ufffdt\ufffd"),
    (b"a\xf0\x9f\x98", "a\ufffd"),
    (b"\xe2\x82a", "\ufffda"),
    (b"\xc0\x80", "\ufffd\ufffd"),
    (b"\xf4\x90\x80\x80", "\ufffd" * 4),
    (b"caf\xc3\xa9", "café"),
]
"""Bytes, and the result of Java's `new String(bytes, UTF_8)`."""


def create(name: str) -> CreateTopicsRequest:
    return CreateTopicsRequest(topics=(CreatableTopic(name=name),))


def delete(name: str) -> DeleteTopicsRequest:
    return DeleteTopicsRequest(topics=(DeleteTopicState(name=name),), timeout_ms=1)


REQUESTS = pytest.mark.parametrize(("build", "version"), [(create, 4), (create, 7), (delete, 1), (delete, 5)])


def frame_with(data: bytes, build, version: int) -> bytes:
    """Returns a request whose client id and topic name are these bytes."""
    placeholder = "~" * len(data)
    return encode_request(build(placeholder), version, 1, placeholder)[4:].replace(placeholder.encode(), data)


@REQUESTS
@pytest.mark.parametrize(("data", "text"), AS_IN_JAVA)
def test_invalid_bytes_are_replaced_in_the_header_and_the_body(build, version, data, text) -> None:
    frame = frame_with(data, build, version)

    request = decode_request(frame)

    assert (request.client_id, request.body) == (text, build(text))
    assert decode_header(frame)[0].client_id == text


def test_invalid_bytes_are_replaced_in_a_forwarded_principal() -> None:
    data = encode_principal("User:caf~").replace(b"~", b"\xe9")

    assert decode_principal(data) == ("User:caf\ufffd", False)


@REQUESTS
@pytest.mark.parametrize("invalid", [0, 1, MAX_STRING_BYTES // 3])
def test_a_string_is_accepted_up_to_the_limit_after_replacement(build, version, invalid) -> None:
    rest = "a" * (MAX_STRING_BYTES - 3 * invalid)

    request = decode_request(frame_with(b"\xff" * invalid + rest.encode(), build, version))

    assert request.body == build("\ufffd" * invalid + rest)


@REQUESTS
@pytest.mark.parametrize("data", [b"\xff" * 10_923, b"\xff" + b"a" * 32_765], ids=["all", "one"])
def test_a_string_that_replacement_makes_too_long_is_rejected(build, version, data) -> None:
    with pytest.raises(RemoteProtocolError, match=r"not valid UTF-8, and has 3276[89] bytes"):
        decode_request(frame_with(data, build, version))


def test_the_longest_invalid_client_id_is_served_and_can_be_sent_on() -> None:
    """A broker creates a topic automatically with the id of the client that has asked for it."""
    client_id = "~" * MAX_STRING_BYTES
    frame = encode_request(create("a"), 7, 1, client_id)[4:].replace(b"~", b"\xff")
    received = decode_request(frame)

    sent_on = decode_request(encode_request(received.body, 7, 1, received.client_id)[4:])

    assert received.client_id == "\ufffd" * MAX_STRING_BYTES
    assert (sent_on.client_id, sent_on.body) == ("\ufffd" * (MAX_STRING_BYTES // 3), create("a"))
