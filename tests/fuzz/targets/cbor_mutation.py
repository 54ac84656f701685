"""Changes values inside a payload. A change of its bytes rarely leaves canonical CBOR, and gets no further."""

import random
from typing import Any, Final

from cbor2 import CBORError, dumps, loads

_NUMBERS: Final = (
    -2,
    -1,
    0,
    1,
    2,
    3,
    23,
    24,
    127,
    128,
    255,
    256,
    2**15,
    2**16,
    10**6,
    2**31 - 1,
    -(2**31),
    2**63 - 1,
)


def mutated_rows(payload: bytes, rng: random.Random) -> tuple[int, bytes] | None:
    """The number of rows and their payload, after one change. None: it is no array."""
    try:
        rows = loads(payload, max_depth=8)
        if type(rows) is not list or not rows:
            return None
        rows = _changed(rows, rng)
        return len(rows), dumps(rows, canonical=True)
    except CBORError:
        return None


def _changed(value: Any, rng: random.Random) -> Any:
    match value:
        case [_, *_]:
            at = rng.randrange(len(value))
            match rng.randrange(10):
                case 0:
                    del value[at]
                case 1:
                    value[at:at] = [rng.choice(value)] * rng.choice((1, 1, 1, 5, 24, 256))
                case _:
                    value[at] = None if rng.randrange(12) == 0 else _changed(value[at], rng)
            return value
        case bool():
            return not value
        case int():
            return rng.choice((value - 1, value + 1, rng.choice(_NUMBERS), rng.choice(_NUMBERS)))
        case bytes():
            return bytes([rng.choice((0, 1, 0x50, 0xFF))]) * len(value)
        case str():
            return rng.choice(("", "*", "é", "a:b", "-1", value[1:], value + "/"))
        case float():
            return rng.choice((0.0, -1.0, float("inf"), float("nan")))
        case _:
            return rng.choice(([], [1], [1, 1], [bytes(16)], 1, ""))
