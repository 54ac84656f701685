"""Defines the state of the lab's web page (lesson, step, seed, options, user actions and time), and encodes,
decodes and validates it as a short string that can be shared in a URL.
"""

import base64
import importlib.metadata
import json
import re
import zlib
from typing import Any, Final

import attrs

from quorate.lab.model import Click, LabError
from quorate.lab.run import MAX_RUN_MS

VERSION: Final = importlib.metadata.version("quorate")
MAX_CLICKS: Final = 100
_MAX_JSON_BYTES: Final = 100_000


@attrs.frozen
class State:
    lesson: str
    step: int = 1
    seed: int | None = None
    """None selects the step's default seed."""
    options: dict[str, int] = attrs.Factory(dict)
    clicks: tuple[Click, ...] = ()
    """The reader's clicks. The step's script ends at the first of them."""
    at_ms: int = 0
    version: str = VERSION

    def document(self) -> dict[str, Any]:
        clicks = [[click.at_ms, click.action, list(click.nodes), click.value] for click in self.clicks]
        return attrs.asdict(self) | {"clicks": clicks}

    def text(self) -> str:
        """Encodes the state as text that needs no quoting in a shell or URL.

        zlib's checksum detects a damaged copy.
        """
        _, *values = self.document().values()
        packed = zlib.compress(json.dumps(values, separators=(",", ":")).encode(), 9)
        return f"{self.lesson}.{base64.urlsafe_b64encode(packed).decode().rstrip('=')}"


def from_text(text: str) -> State:
    """Decodes a state text. Also accepts a lesson name, NAME/STEP, a whole URL, and line-wrapped text."""
    text = "".join(text.rpartition(" --open ")[2].rpartition("#")[2].split()).strip("'\"`<>.")
    if match := re.fullmatch(r"([\w-]+)(?:/(\d{1,4}))?", text):
        return State(match[1].lower(), int(match[2] or 1))
    lesson, _, packed = text.partition(".")
    unpacker = zlib.decompressobj()
    try:
        values = json.loads(unpacker.decompress(base64.urlsafe_b64decode(packed + "=="), _MAX_JSON_BYTES))
    except ValueError, RecursionError, zlib.error:
        values = None
    if not unpacker.eof or not isinstance(values, list):
        raise LabError(
            "This state text is incomplete or damaged. Copy it again from Share on the lab's page."
        )
    return from_document(dict(zip(attrs.fields_dict(State), [lesson, *values], strict=False)))


def from_document(document: dict[str, Any]) -> State:
    match State("").document() | document:
        case {
            "lesson": str(lesson),
            "step": int(step),
            "seed": int() | None as seed,
            "options": dict(options),
            "clicks": list(clicks),
            "at_ms": int(at_ms),
            "version": str(version),
        } if all(type(value) is int for value in options.values()):
            state = State(lesson, step, seed, options, tuple(map(_click, clicks)), at_ms, version)
        case _:
            raise LabError("The text is not a state of the lab. Choose a lesson from the menu.")
    if len(state.clicks) > MAX_CLICKS:
        raise LabError(f"A run holds at most {MAX_CLICKS} clicks. Step back, or start the step again.")
    times = [0, *(click.at_ms for click in state.clicks), MAX_RUN_MS]
    if times != sorted(times) or not 0 <= state.at_ms <= MAX_RUN_MS:
        raise LabError(f"The times of a state must ascend from 0 to at most {MAX_RUN_MS} ms.")
    return state


def _click(document: object) -> Click:
    match document:
        case [int(at_ms), str(action), list(nodes), str(value)] if all(
            isinstance(node, str) for node in nodes
        ):
            return Click(at_ms, action, tuple(nodes), value)
        case _:
            raise LabError("A click of this state is damaged. Choose a lesson from the menu.")
