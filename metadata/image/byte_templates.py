"""Speeds up the encoding of topics and partitions for Metadata responses and Kafka snapshots (pure).

It copies bytes from the image's partition table into templates, and creates no object for a partition. A *row* is
one partition in that table. Its *pattern* gives its leader and ISR as positions in its replica list.

Kafka's numbers have a fixed width. So all rows with one pattern have the same layout: each byte of the result is either
a constant, or a copy of one byte of the row. A *template* lists which, and `bytes.translate` does the copying:

    source    index · topic id · epochs · brokers · directories · the template's constants      (256 bytes)
    result    source[places[0]], source[places[1]], …

No format is spelled out here. The general encoder writes two made-up rows, which differ in every byte, and in the first
of which each byte is its own place. Where the two results agree, they have a constant. The general encoder also gets
every row without a template. With templates, converting a snapshot is about 3.4 times as fast.
"""

from array import array
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from itertools import count, pairwise, repeat
from operator import itemgetter
from struct import Struct
from typing import Final, NamedTuple, cast

from quorate.metadata.errors import check
from quorate.metadata.image.patterns import NO_OTHER_BROKERS, Pattern
from quorate.metadata.image.table import BROKER_BYTES, Page

MAX_REPLICAS: Final = 9
"""The most replicas that a row may have to be encoded with a template."""
ROWS_BEFORE_A_TEMPLATE: Final = 16
"""The number of rows of one kind after which it gets a template. Deriving one costs about as much as encoding them."""
MAX_TEMPLATES_PER_PAGE: Final = 8
"""The maximum number of templates derived from one page, so that the page stays a short step."""
MAX_KINDS: Final = 4_096
"""The number of row kinds above which a `RowTemplates` is cleared. Each takes up to about 2 kB, with its pattern."""

_ID_BYTES: Final = 16
_CONSTANT_BYTES: Final = 48
_SOURCE: Final = Struct(
    f">i {_ID_BYTES}s ii {BROKER_BYTES * MAX_REPLICAS}s {_ID_BYTES * MAX_REPLICAS}s {_CONSTANT_BYTES}s"
)
_FIRST_CONSTANT: Final = _SOURCE.size - _CONSTANT_BYTES

type EncodeRow = Callable[[Page, int], bytes]
"""The general encoder. It takes a page and a slot."""


class _Template(NamedTuple):
    places: bytes
    constants: bytes


class RowTemplates[Kind: Hashable]:
    """The byte templates for the rows of one format. Threads may share it: at worst they derive a template twice.

    A row's *kind* is its pattern, and all else that the encoder looks at and does not merely copy.
    """

    def __init__(self, *, has_directories: bool) -> None:
        """Creates an empty cache. `has_directories` says whether the format may include replica directories."""
        self._has_directories = has_directories
        self._templates: dict[Kind, _Template] = {}
        self._rows_seen: dict[Kind, int] = {}

    def write(
        self,
        page: Page,
        kinds: Sequence[Kind],
        encode: EncodeRow,
        encode_sample: Callable[[Page, Kind], bytes],
    ) -> Iterator[bytes]:
        """Lazily encodes each row of a page without free rows, with the same result as `encode`.

        `encode_sample` encodes the only row of a synthetic page as if it were of the given kind.
        """
        templates = [*map(self._templates.get, kinds)]
        if all(templates):
            return self._copy(page, cast(list[_Template], templates))
        self._derive_templates(page, kinds, encode_sample)
        templates = [*map(self._templates.get, kinds)]
        if not any(templates):
            return map(encode, repeat(page), range(len(kinds)))
        blank = _Template(b"", b"")
        copies = self._copy(page, [template or blank for template in templates])
        return (copy or encode(page, slot) for slot, copy in enumerate(copies))

    def _copy(self, page: Page, templates: list[_Template]) -> Iterator[bytes]:
        directories: Iterable[bytes] = repeat(b"")
        if self._has_directories:
            directories = by_row(page, b"".join(page.directories), _ID_BYTES)
        sources = map(
            _SOURCE.pack,
            page.indexes,
            page.topic_ids,
            page.epochs[0::2],
            page.epochs[1::2],
            by_row(page, bytes(page.brokers), BROKER_BYTES),
            directories,
            map(itemgetter(1), templates),
            strict=False,
        )
        return map(bytes.translate, map(itemgetter(0), templates), sources, strict=False)

    def _derive_templates(
        self, page: Page, kinds: Sequence[Kind], encode_sample: Callable[[Page, Kind], bytes]
    ) -> None:
        """Counts the rows of each kind, and derives templates for the kinds that have become frequent."""
        if len(self._rows_seen) > MAX_KINDS:
            self._rows_seen.clear()
            self._templates.clear()
        derivations = count(1)
        for kind, pattern in zip(kinds, page.patterns, strict=True):
            if kind in self._templates or not can_use_template(pattern):
                continue
            seen = self._rows_seen[kind] = self._rows_seen.get(kind, 0) + 1
            if seen >= ROWS_BEFORE_A_TEMPLATE and next(derivations) <= MAX_TEMPLATES_PER_PAGE:
                first = encode_sample(_synthetic_page(pattern, first_byte=0), kind)
                second = encode_sample(_synthetic_page(pattern, first_byte=1), kind)
                self._templates[kind] = _template(first, second)


def by_row(page: Page, column: bytes, width: int) -> Iterable[bytes]:
    """Splits a column with `width` bytes for each replica of a page into the bytes of each row."""
    return [column[width * begin : width * end] for begin, end in pairwise(page.starts)]


def can_use_template(pattern: Pattern) -> bool:
    """Whether rows with this pattern can use a template: their lists are short, and name only replicas."""
    if pattern.size > MAX_REPLICAS or pattern.others != NO_OTHER_BROKERS:
        return False
    return max(map(len, pattern.positions.lists)) <= MAX_REPLICAS


def _synthetic_page(pattern: Pattern, first_byte: int) -> Page:
    """Returns a page with one row, whose source counts up from this byte."""
    source = bytes(range(first_byte, first_byte + _FIRST_CONSTANT)) + bytes(_CONSTANT_BYTES)
    index, topic_id, leader_epoch, partition_epoch, brokers, directories, _ = _SOURCE.unpack(source)
    return Page(
        topic_ids=[topic_id],
        indexes=array("i", [index]),
        starts=array("i", [0, pattern.size]),
        brokers=bytearray(brokers[: BROKER_BYTES * pattern.size]),
        directories=[directories[_ID_BYTES * at : _ID_BYTES * (at + 1)] for at in range(pattern.size)],
        patterns=[pattern],
        epochs=array("i", [leader_epoch, partition_epoch]),
    )


def _template(first: bytes, second: bytes) -> _Template:
    """Derives a template from the encodings of the two synthetic rows."""
    pairs = [*zip(first, second, strict=False)]
    only_copies = len(first) == len(second) and {other - byte for byte, other in pairs} <= {0, 1}
    check(only_copies, "an encoder computes with the values of a row, so no template can replace it")
    constants = bytes({byte for byte, other in pairs if byte == other})
    source_positions = [
        _FIRST_CONSTANT + constants.index(byte) if byte == other else byte for byte, other in pairs
    ]
    return _Template(bytes(source_positions), constants)


class TopicTemplate(NamedTuple):
    """The constants of a topic, which is written as `before · name · id[:id_bytes] · between · rows · after`."""

    before: bytes
    id_bytes: int
    """The size of the topic id, or 0 if the format has none."""
    between: bytes
    after: bytes


def topic_template(name_bytes: int, encode: Callable[[str, bytes, bytes], bytes]) -> TopicTemplate:
    """Derives the template for topics with a name of this size. `encode` takes a name, an id, and the encoded rows."""
    first = encode("a" * name_bytes, b"i" * _ID_BYTES, b"r")
    second = encode("b" * name_bytes, b"j" * _ID_BYTES, b"s")
    copied = [at for at, byte in enumerate(first) if byte != second[at]]
    name_at = copied[0]
    rows_at = copied.pop()
    id_bytes = len(copied) - name_bytes
    id_end = name_at + len(copied)
    is_in_order = first[name_at:id_end] == b"a" * name_bytes + b"i" * id_bytes
    check(is_in_order, "a topic's id does not follow its name, so no template can replace it")
    return TopicTemplate(first[:name_at], id_bytes, first[id_end:rows_at], first[rows_at + 1 :])
