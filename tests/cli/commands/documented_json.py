"""Compares the JSON that a command prints with its example in the command reference."""

import json
import re

from tests import ROOT
from tests.rigs.json_examples import examples, members, reference_text

_REFERENCE = reference_text(ROOT)
EXAMPLES = examples(_REFERENCE)
EXAMPLES |= {
    command: EXAMPLES[title]
    for title, sentence in re.findall(r"^### (.+)\n\n(.+?) prints? the same\.", _REFERENCE, re.MULTILINE)
    for command in re.findall(r"`(.+?)`", sentence)
}
"""By title: a command, which may be followed by the case that the example shows."""
_FREE = (
    ".configs.",
    ".data.",
    ".quotas[].quotas.",
    ".features.",
    ".requires.",
    ".types.",
    ".error.",
    ".topics_lost.",
    ".topics_back.",
    ".would_be_stray.",
    ".records.",
)
"""The member names below these come from users, records and features. An item's `error` is null in the examples."""


def fixed_members(members):
    return {one for one in members if not any(free in one for free in _FREE)}


def documents_in(text):
    """One JSON document, or one a line."""
    return [json.loads(part) for part in re.split(r"\n(?=\{)", text)]


def _shapes(documents):
    return {tuple(sorted(fixed_members(members(document)))) for document in documents}


def check_documented(title, *documents):
    """Fails for a member that is printed and not documented, and for the reverse."""
    assert _shapes(documents) == _shapes(documents_in(EXAMPLES[title])), (title, documents)
