"""Describes a cluster's guardrails for `quorate guardrails` and the console (pure)."""

import bisect
from collections.abc import Container, Mapping, Sequence
from typing import Final, NamedTuple

from quorate.metadata.image.guardrails import (
    BROKER_KINDS,
    LIMITS,
    ON,
    PREFIX,
    PREFIX_KINDS,
    Kind,
    split_key,
    why_invalid,
)

_EFFECTS: Final = {
    Kind.PROTECT_TOPIC: "protects topic {}",
    Kind.PROTECT_PREFIX: "protects the topics that start with {}",
    Kind.MAX_PARTITIONS: "caps the partitions of the cluster",
    Kind.MAX_TOPIC_PARTITIONS: "caps the partitions of each topic",
    Kind.MIN_REPLICATION_FACTOR: "sets a floor for the replication factor",
    Kind.MIN_INSYNC_REPLICAS: "sets a floor for min.insync.replicas",
    Kind.NO_REPLICAS: "keeps new replicas off broker {}",
    Kind.LEADS_LAST: "lets broker {} lead only as a last resort",
    Kind.REPLACE_LEADER_TOPIC: "replaces unreachable leaders of topic {}",
    Kind.REPLACE_LEADER_PREFIX: "replaces unreachable leaders of the topics that start with {}",
    Kind.SHUTDOWN_DELAY_MS: "delays a shutdown that would stop writes",
}


class Row(NamedTuple):
    """One guardrail. Its state is `active`, `unused` if its topic or broker does not exist, or `ignored`."""

    name: str
    value: str | None
    state: str
    effect: str


def guardrail_rows(
    configs: Mapping[str, str | None], topics: Sequence[str] | None, brokers: Container[int] | None
) -> list[Row]:
    """Describes the guardrails among cluster-wide configs. `topics` is sorted, and None stands for unknown."""
    rows = []
    for key in sorted(key for key in configs if key.startswith(PREFIX)):
        name, value, parts = key.removeprefix(PREFIX), configs[key], split_key(key)
        assumed = "1" if parts is not None and parts[0] in LIMITS else ON
        reason = why_invalid(key, assumed if value is None else value)
        if parts is None or reason is not None:
            rows.append(Row(name, value, "ignored", f"none: {reason}"))
            continue
        kind, subject = parts
        if kind in BROKER_KINDS:
            is_used = brokers is None or int(subject) in brokers
        else:
            is_used = kind in LIMITS or topics is None or _matches_any(kind, subject, topics)
        rows.append(Row(name, value, "active" if is_used else "unused", _EFFECTS[kind].format(subject)))
    return rows


def _matches_any(kind: Kind, subject: str, topics: Sequence[str]) -> bool:
    index = bisect.bisect_left(topics, subject)
    following = topics[index] if index < len(topics) else ""
    return following.startswith(subject) if kind in PREFIX_KINDS else following == subject
