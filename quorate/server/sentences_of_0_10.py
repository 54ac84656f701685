"""Recognizes the sentences in which nodes of release 0.10.0 report what later nodes send as values (pure).

This is the only module that may draw a conclusion from the text of a Quorate node. Commands and nodes of 0.10.0 read
the same sentences, so today's nodes must not reword them, which `tests/compatibility/test_sentences.py` checks. Delete
this module and that test when 0.10.0 is no longer the previous release.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

_NODE_PATTERNS: Final = {
    "locks-out": r"^Controller (\d+) (?:gives|gave) up the leadership, because broker",
    "refuses-to-lead": r"^Controller (\d+) has configuration drift, and refuses to be",
    "not-a-voter": r"Not a voter: member ([\d, ]+)",
}
"""By the value of a `ConditionKind`, the pattern whose group has the node ids."""
_REMARK_PREFIXES: Final = {
    "all-fenced": "All brokers are fenced",
    "holds-kafka-brokers": "Apache Kafka's brokers are held back, because the backup",
}
"""By the value of a `ConditionKind`, the start of its remark."""


def conditions_in(text: str) -> Iterator[tuple[str, int]]:
    """Yields the kind and the node id of each condition in the remarks and warnings of a DescribeQuorum response."""
    for kind, pattern in _NODE_PATTERNS.items():
        for ids in re.findall(pattern, text, re.MULTILINE):
            yield from ((kind, int(id)) for id in re.findall(r"[0-9]{1,10}", ids))


def remark_kinds_in(remarks: str) -> Iterator[tuple[str, str]]:
    """Yields each remark that commands recognize, after the kind of its condition."""
    for line in remarks.splitlines():
        yield from ((kind, line) for kind, prefix in _REMARK_PREFIXES.items() if line.startswith(prefix))


def old_brokers_in(rejections: Mapping[int, str]) -> set[int]:
    """Returns the brokers whose registration was rejected because they do not support the metadata.version."""
    return {id for id, why in rejections.items() if "The broker is too old" in why}


def is_from_static_voter(veto_reason: str) -> bool:
    """Tells whether a veto against bootstrapping a quorum comes from a voter of a static quorum."""
    return veto_reason.startswith("is in a static quorum")
