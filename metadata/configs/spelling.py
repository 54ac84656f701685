"""Finds the known name, such as a config key, that is closest to a misspelt one, for "Did you mean" hints (pure)."""

import difflib
import re
from collections.abc import Iterable
from typing import Final

_WORD_SEPARATOR: Final = re.compile(r"[^A-Za-z0-9]+")
_MIN_NAME_SIMILARITY: Final = 0.75
_MIN_WORD_SIMILARITY: Final = 0.6


def closest(name: str, known_names: Iterable[str]) -> str | None:
    """Returns the known name of which `name` is a misspelling, or None. Each word must resemble its counterpart.

    `local.retention.ms` is not `log.retention.ms` misspelt, and `keystore` is not `truststore`.
    """
    names = {known_name.lower(): known_name for known_name in known_names}
    for candidate in difflib.get_close_matches(name.lower(), names, n=5, cutoff=_MIN_NAME_SIMILARITY):
        name_parts, candidate_parts = (_WORD_SEPARATOR.split(text) for text in (name.lower(), candidate))
        same_letters = "".join(name_parts) == "".join(candidate_parts)
        if same_letters or (
            len(name_parts) == len(candidate_parts)
            and all(map(_are_similar, name_parts, candidate_parts, strict=False))
        ):
            return names[candidate]
    return None


def _are_similar(first: str, second: str) -> bool:
    return difflib.SequenceMatcher(None, first, second).ratio() >= _MIN_WORD_SIMILARITY
