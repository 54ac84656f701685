"""Frames out of whatever pieces a socket gives."""

import doctest

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.protocol import framing
from quorate.metadata.protocol.framing import FrameBuffer, framed


def drain(buffer: FrameBuffer) -> list[bytes]:
    frames = []
    while (frame := buffer.next_frame()) is not None:
        frames.append(frame)
    return frames


def test_docstring_example_passes() -> None:
    assert doctest.testmod(framing).failed == 0


def test_frames_fed_byte_by_byte_are_complete() -> None:
    buffer = FrameBuffer()
    sent = [b"", b"a", b"hello" * 100]
    received = []

    for byte in b"".join(map(framed, sent)):
        buffer.feed(bytes([byte]))
        received += drain(buffer)

    assert received == sent
    assert buffer.size == 0


@given(st.lists(st.binary(max_size=50)), st.lists(st.integers(0, 400)))
def test_any_split_of_the_input_gives_the_same_frames(frames: list[bytes], cuts: list[int]) -> None:
    stream = b"".join(map(framed, frames))
    ends = sorted({min(cut, len(stream)) for cut in cuts} | {len(stream)})
    buffer = FrameBuffer()
    received = []

    for start, end in zip([0, *ends], ends, strict=False):
        buffer.feed(stream[start:end])
        received += drain(buffer)

    assert received == frames


def test_size_counts_the_bytes_of_an_incomplete_frame() -> None:
    buffer = FrameBuffer()

    buffer.feed(framed(b"whole") + b"\0\0\0\5cut")

    assert drain(buffer) == [b"whole"]
    assert buffer.size == 7


def test_frame_at_the_limit_is_accepted_and_a_larger_one_rejected() -> None:
    buffer = FrameBuffer(limit=4)
    buffer.feed(framed(b"four"))
    assert drain(buffer) == [b"four"]

    buffer.feed(b"\0\0\0\5")
    with pytest.raises(RemoteProtocolError, match="5 bytes is over the limit of 4"):
        buffer.next_frame()


@pytest.mark.parametrize(
    ("start", "told"),
    [
        (b"\x7f\xff\xff\xff", "a frame of 2147483647 bytes is over the limit"),
        (b"\xff\xff\xff\xff", "cannot have -1 bytes"),
        (b"GET / HTTP/1.1\r\n", "HTTP request"),
        (b"HTTP/1.1 400 Bad Request\r\n", "HTTP response"),
        (b"\x16\x03\x01\x02\x00\x01", "beginning of TLS"),
        (b"\x15\x03\x03\x00\x02\x02\x46", "TLS alert"),
        (b"SSH-2.0-OpenSSH_9.6\r\n", "SSH"),
    ],
)
def test_error_names_the_other_protocol(start: bytes, told: str) -> None:
    buffer = FrameBuffer(1_000_000)

    buffer.feed(start)

    with pytest.raises(RemoteProtocolError, match=told):
        buffer.next_frame()


@given(st.lists(st.tuples(st.sampled_from([bytes, bytearray]), st.binary(max_size=5), st.booleans())))
def test_frames_are_bytes_and_survive_further_input_and_a_reused_chunk(steps) -> None:
    buffer = FrameBuffer()
    received = []

    for kind, frame, drains in steps:
        chunk = kind(framed(frame))
        buffer.feed(chunk)
        if kind is bytearray:
            chunk.clear()
        if drains:
            received += drain(buffer)
    received += drain(buffer)

    assert [(type(frame), frame) for frame in received] == [(bytes, frame) for _, frame, _ in steps]
