"""Size limits for requests and responses (pure).

The limit of a frame does not bound the work: 8 MiB hold four million elements of two bytes, and each becomes an object.
So the decoder counts elements, and stops before it creates too many. An element is a structure or a string in a list,
or a tagged field; four numbers in a list count as one.
"""

from typing import Final

from quorate.metadata.errors import RemoteProtocolError

LARGE_REQUEST_BYTES: Final = 4 * 1024
"""A larger request is decoded in a thread. Decoding a smaller one takes a few milliseconds at most."""
LARGE_RESPONSE_BYTES: Final = 128 * 1024
"""A response whose lists are longer is encoded in a thread."""
MAX_RESPONSE_BYTES: Final = 512 * 1024 * 1024

MAX_ELEMENTS: Final = 2**20
"""The element limit for any request whose frame is within the default size limit."""
MAX_ELEMENTS_OF_WRITE: Final = 100_000
"""The element limit for a write: ten times the records that one write may produce."""
MAX_ELEMENTS_OF_SMALL_API: Final = 5_000
"""The element limit for requests that list no topics, such as Raft requests, heartbeats and registrations."""
NUMBERS_PER_ELEMENT: Final = 4
_BYTES_PER_ELEMENT: Final = 8


def max_elements(frame_bytes: int) -> int:
    """Returns a request's element limit. It grows for frames above the default size, which an operator must allow."""
    by_size = frame_bytes // _BYTES_PER_ELEMENT
    return by_size if by_size > MAX_ELEMENTS else MAX_ELEMENTS


class ElementCount:
    """Counts the elements of a message while it is decoded, and enforces their limit."""

    __slots__ = ("count", "limit")

    def __init__(self, limit: int) -> None:
        self.count = 0
        self.limit = limit

    def add(self, count: int) -> None:
        """Counts the elements of a list before they are read.

        Raises:
            RemoteProtocolError: the limit is exceeded.
        """
        self.count += count
        if self.count > self.limit:
            raise self.over_limit()

    def over_limit(self) -> RemoteProtocolError:
        return RemoteProtocolError(
            f"the message has more than {self.limit} list elements and tagged fields, which is the limit; split it"
        )
