"""Kafka's integers of variable length: seven bits a byte, the lowest first (pure).

The high bit of a byte says that another follows. Messages have them since KIP-482, and record batches since format 2.
"""

from typing import Final

INT_BYTES: Final = 5
LONG_BYTES: Final = 10
"""The most bytes for a number of 32 and of 64 bits."""


class VarintTooLong(ValueError):
    """Raised when a varint does not end within its maximum length."""


def read_varint(buffer: bytes, position: int, max_bytes: int = INT_BYTES) -> tuple[int, int]:
    """Reads an unsigned varint, and returns it with the position after it.

    Raises:
        IndexError: the buffer ends first.
        VarintTooLong: it has more than `max_bytes`.
    """
    value = shift = 0
    while (byte := buffer[position]) > 0x7F:
        value |= (byte & 0x7F) << shift
        position, shift = position + 1, shift + 7
        if shift == 7 * max_bytes:
            raise VarintTooLong(f"a varint that does not end within {max_bytes} bytes")
    return value | byte << shift, position + 1


def signed(value: int) -> int:
    """Undoes the zigzag encoding, in which 0, -1, 1, -2 are 0, 1, 2, 3."""
    return (value >> 1) ^ -(value & 1)


def put_varint(out: bytearray, value: int) -> None:
    """Appends an unsigned varint."""
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
