import pytest

from quorate.metadata.varints import LONG_BYTES, VarintTooLong, put_varint, read_varint, signed


@pytest.mark.parametrize(
    ("number", "text"), [(0, "00"), (127, "7f"), (128, "8001"), (300, "ac02"), (2**32 - 1, "ffffffff0f")]
)
def test_varints_have_the_lowest_bits_first(number, text):
    out = bytearray()
    put_varint(out, number)

    assert out.hex() == text
    assert read_varint(b"\xff%b\xff" % out, 1) == (number, 1 + len(out))
    with pytest.raises(IndexError):
        read_varint(out[:-1], 0)


def test_varints_end_within_five_bytes_and_long_ones_within_ten():
    assert read_varint(b"\xff" * 9 + b"\x01", 0, LONG_BYTES) == (2**64 - 1, 10)
    with pytest.raises(VarintTooLong):
        read_varint(b"\x80" * 5 + b"\x00", 0)
    with pytest.raises(VarintTooLong):
        read_varint(b"\x80" * 10 + b"\x00", 0, LONG_BYTES)


def test_signed_varints_alternate_around_zero():
    assert [*map(signed, (0, 1, 2, 3, 2**64 - 1))] == [0, -1, 1, -2, -(2**63)]
