"""Suggestions for misspelt names (pure)."""

import difflib
import re
from collections.abc import Iterable
from typing import Final

_BETWEEN_WORDS: Final = re.compile(r"[^A-Za-z0-9]+")
_ALIKE: Final = 0.75
_WORDS_ALIKE: Final = 0.6


def closest(name: str, known_names: Iterable[str]) -> str | None:
    """Returns the known name of which `name` is a misspelling, or None. Each word must resemble its counterpart.

    `local.retention.ms` is not `log.retention.ms` misspelt, and `keystore` is not `truststore`.
    """
    names = {known_name.lower(): known_name for known_name in known_names}
    for candidate in difflib.get_close_matches(name.lower(), names, n=5, cutoff=_ALIKE):
        name_parts, candidate_parts = (_BETWEEN_WORDS.split(text) for text in (name.lower(), candidate))
        same_letters = "".join(name_parts) == "".join(candidate_parts)
        if same_letters or (
            len(name_parts) == len(candidate_parts) and all(map(_alike, name_parts, candidate_parts))
        ):
            return names[candidate]
    return None


def _alike(first: str, second: str) -> bool:
    return difflib.SequenceMatcher(None, first, second).ratio() >= _WORDS_ALIKE
