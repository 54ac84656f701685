"""Suggestions for misspelt names (pure)."""

import difflib
import re
from collections.abc import Iterable
from typing import Final

_BETWEEN_WORDS: Final = re.compile(r"[^A-Za-z0-9]+")
_ALIKE: Final = 0.75
_WORDS_ALIKE: Final = 0.6


def closest(name: str, known: Iterable[str]) -> str | None:
    """The known name that this one misspells. Every word must be close to its counterpart.

    `local.retention.ms` is not `log.retention.ms` misspelt, and `keystore` is not `truststore`.
    """
    names = {one.lower(): one for one in known}
    for candidate in difflib.get_close_matches(name.lower(), names, n=5, cutoff=_ALIKE):
        ours, theirs = (_BETWEEN_WORDS.split(text) for text in (name.lower(), candidate))
        same_letters = "".join(ours) == "".join(theirs)
        if same_letters or (len(ours) == len(theirs) and all(map(_alike, ours, theirs))):
            return names[candidate]
    return None


def _alike(one: str, other: str) -> bool:
    return difflib.SequenceMatcher(None, one, other).ratio() >= _WORDS_ALIKE
