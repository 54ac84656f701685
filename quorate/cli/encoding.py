"""Lets a command print characters that the locale's encoding lacks."""

import codecs
import io
import json
from typing import Final

_HANDLER: Final = "quorate-escape"
_UNDECODED_BYTES: Final = range(0xDC80, 0xDD00)
"""Python decodes the invalid bytes of a file name or an argument to these code points."""


def escape_what_cannot_be_encoded(stream: object) -> None:
    """Makes a text stream escape the characters that its encoding lacks. It uses JSON's escapes, so JSON stays
    valid.
    """
    if isinstance(stream, io.TextIOWrapper):
        codecs.register_error(_HANDLER, _escape)
        stream.reconfigure(errors=_HANDLER)


def _escape(error: UnicodeError) -> tuple[str | bytes, int]:
    if not isinstance(error, UnicodeEncodeError):
        raise error
    characters = error.object[error.start : error.end]
    if all(ord(character) in _UNDECODED_BYTES for character in characters):
        return characters.encode(errors="surrogateescape"), error.end
    return json.dumps(characters).strip('"'), error.end
