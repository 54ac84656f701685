"""Messages: kazoo's requests are decoded; invalid ones are rejected or close the connection."""

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.steps import finish
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.client.multi_read import MultiRead as Theirs
from quorate.zookeeper.messages import (
    Connect,
    InvalidRequest,
    Multi,
    MultiRead,
    OpCode,
    Read,
    read_connect,
    read_request,
    write_synced,
)
from quorate.zookeeper.pending_write import InvalidCreate, SetAcl
from quorate.zookeeper.znodes import JUTE_MAXBUFFER, Check, Create, Delete, ErrorCode, SetData

DIGEST = make_digest_acl("me", "secret", read=True)
OURS = (Acl(1, "digest", DIGEST.id.id),)


def decoded(data: bytes):
    return finish(read_request(data))


def sent(request: object, xid: int = 7) -> bytes:
    kind: int = request.type  # type: ignore[attr-defined]
    return kazoo.int_int_struct.pack(xid, kind) + bytes(request.serialize())  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("theirs", "ours"),
    [
        (kazoo.Create("/a", b"x", OPEN_ACL_UNSAFE, 0), Create("/a", b"x")),
        (kazoo.Create("/a", None, [DIGEST], 3), Create("/a", None, True, True, OURS)),
        (kazoo.Create2("/\u4e2d", b"", OPEN_ACL_UNSAFE, 1), Create("/\u4e2d", b"", True)),
        (kazoo.Create("/a", b"", OPEN_ACL_UNSAFE, 5), InvalidCreate("/a")),
        (kazoo.Create("/a", b"", OPEN_ACL_UNSAFE, 9), InvalidCreate("/a")),
        (kazoo.Delete("/a", 3), Delete("/a", 3)),
        (kazoo.SetData("/a", None, -1), SetData("/a", None, -1)),
        (kazoo.SetACL("/a", [DIGEST], 2), SetAcl("/a", OURS, 2)),
        (kazoo.GetData("/a", print), Read("/a", True)),
        (kazoo.Exists("/a", None), Read("/a", False)),
        (kazoo.GetChildren2("/a", None), Read("/a", False)),
        (kazoo.GetACL("/a"), "/a"),
        (
            kazoo.Transaction([kazoo.Create("/a", b"", OPEN_ACL_UNSAFE, 0), kazoo.CheckVersion("/b", 4)]),
            Multi([Create("/a", b""), Check("/b", 4)], [OpCode.CREATE, OpCode.CHECK]),
        ),
    ],
    ids=lambda one: type(one).__name__,
)
def test_kazoos_requests_are_decoded_and_truncated_ones_rejected(theirs: object, ours: object) -> None:
    request = decoded(sent(theirs))

    assert (request.xid, request.body) == (7, ours)
    data = sent(theirs)
    for end in range(8, len(data)):
        with pytest.raises(InvalidRequest) as invalid:
            decoded(data[:end])
        assert (invalid.value.xid, invalid.value.code) == (7, ErrorCode.MARSHALLING_ERROR)


def test_open_acls_are_decoded_to_one_shared_object() -> None:
    """Of which a large tree has hundreds of thousands."""
    body = decoded(sent(kazoo.Create("/a", b"x", OPEN_ACL_UNSAFE, 0))).body

    assert isinstance(body, Create)
    assert body.acl is OPEN


def test_multi_read_request_is_decoded() -> None:

    assert decoded(sent(Theirs(8, ["/a", "/b"]))).body == MultiRead(
        [(OpCode.GET_CHILDREN, "/a"), (OpCode.GET_CHILDREN, "/b")]
    )


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (kazoo.int_int_struct.pack(7, 99), ErrorCode.UNIMPLEMENTED),
        (sent(kazoo.CheckVersion("/a", 4)), ErrorCode.UNIMPLEMENTED),
        (sent(kazoo.GetData(None, None)), ErrorCode.MARSHALLING_ERROR),
        (kazoo.int_int_struct.pack(7, 101) + bytes(8) + b"\x7f\xff\xff\xff", ErrorCode.MARSHALLING_ERROR),
    ],
)
def test_unsupported_or_invalid_request_gets_its_error_code(data: bytes, code: ErrorCode) -> None:
    with pytest.raises(InvalidRequest) as invalid:
        decoded(data)
    assert invalid.value.code is code


def test_message_without_a_header_is_a_protocol_error() -> None:
    with pytest.raises(RemoteProtocolError):
        decoded(b"\0\0\0\1\0")


def test_connect_request_is_decoded_with_and_without_read_only() -> None:
    data = bytes(kazoo.Connect(0, 9, 4000, 77, b"p" * 16, False).serialize())

    assert read_connect(data) == Connect(9, 4000, 77, b"p" * 16, True)
    assert read_connect(data[:-1]) == Connect(9, 4000, 77, b"p" * 16, False)
    with pytest.raises(RemoteProtocolError):
        read_connect(data[:-10])


def test_frames_are_reassembled_from_pieces_of_any_size() -> None:
    stream = b"".join(len(one).to_bytes(4, "big") + one for one in (b"", b"a", b"bc" * 300))

    for step in (1, 3, 1000):
        frames = FrameBuffer(JUTE_MAXBUFFER)
        found: list[bytes] = []
        for at in range(0, len(stream), step):
            frames.feed(stream[at : at + step])
            found += iter(frames.next_frame, None)
        assert found == [b"", b"a", b"bc" * 300]


@pytest.mark.parametrize("size", [-1, JUTE_MAXBUFFER + 1])
def test_frame_with_an_invalid_length_is_a_protocol_error(size: int) -> None:
    frames = FrameBuffer(JUTE_MAXBUFFER)
    frames.feed(size.to_bytes(4, "big", signed=True))
    with pytest.raises(RemoteProtocolError, match=str(size)):
        frames.next_frame()


def test_sync_of_a_long_path_is_written_in_steps():
    path = "/" + "\U0001f600" * 50_000

    assert len([*write_synced(1, 2, path)]) >= 10
    assert b"".join(finish(write_synced(1, 2, path)))[24:] == b"/" + b"\xed\xa0\xbd\xed\xb8\x80" * 50_000
