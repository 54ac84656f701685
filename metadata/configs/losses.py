"""Lists the topic configs that can discard messages, and compares their values (pure).

The guardrail of a protected topic and the warnings of the commands both use this table.
"""

import math
from collections.abc import Mapping
from typing import Final, NamedTuple

from quorate.metadata.configs.java_values import BLANKS, MAX_LONG, split_list, whole_number
from quorate.metadata.configs.keys import TOPIC_KEYS

POLICY: Final = "cleanup.policy"
TIERED: Final = "remote.storage.enable"
UNCLEAN_ELECTION: Final = "unclean.leader.election.enable"
RETENTIONS: Final = ("retention.ms", "retention.bytes")


class Loss(NamedTuple):
    """How one topic config discards messages. It is a limit, a switch, or the cleanup policy."""

    default_key: str | None
    """The dynamic broker config that supplies the default. The topic config's other synonyms are not dynamic."""
    effect: str
    policy: str | None = None
    """For a limit, which discards more the lower it is: the cleanup policy under which the limit applies."""
    harmful: str | None = None
    """For a switch: the value with which it can discard messages."""


LOSSES: Final[Mapping[str, Loss]] = {
    POLICY: Loss("log.cleanup.policy", "an added policy deletes messages"),
    "retention.ms": Loss("log.retention.ms", "older messages are deleted", policy="delete"),
    "retention.bytes": Loss(
        "log.retention.bytes", "the oldest messages of larger partitions are deleted", policy="delete"
    ),
    "delete.retention.ms": Loss(
        "log.cleaner.delete.retention.ms", "older tombstones are deleted", policy="compact"
    ),
    "min.compaction.lag.ms": Loss(
        "log.cleaner.min.compaction.lag.ms", "a key's earlier messages are deleted sooner", policy="compact"
    ),
    "message.timestamp.type": Loss(
        "log.message.timestamp.type", "new messages with old timestamps expire early", harmful="CreateTime"
    ),
    UNCLEAN_ELECTION: Loss(
        UNCLEAN_ELECTION, "a replica that lacks messages may lead, and these are then lost", harmful="true"
    ),
    TIERED: Loss(None, "the messages in tiered storage are deleted", harmful="false"),
    "remote.log.delete.on.disable": Loss(
        None, "switching tiered storage off deletes its messages", harmful="true"
    ),
}
DEFAULT_KEYS: Final = {loss.default_key: key for key, loss in LOSSES.items() if loss.default_key}
"""The broker configs that can discard messages, with their topic configs."""


def known_value(key: str, text: str | None) -> str | None:
    """Returns a value as a topic config spells it, or None if it is unknown, such as a config provider's placeholder.

    A broker's retention is unlimited at any negative value, but a topic accepts only -1.
    """
    if key in RETENTIONS and (whole_number((text or "").strip(BLANKS), MAX_LONG) or 0) < 0:
        return "-1"
    return TOPIC_KEYS[key].canonical(text) if text is not None and TOPIC_KEYS[key].accepts(text) else None


def keeps_messages(key: str, old: str | None, new: str | None) -> bool:
    """Whether the new value is certain to keep every message that the old one kept. None is an unknown value."""
    before, after, harmful = known_value(key, old), known_value(key, new), LOSSES[key].harmful
    if harmful is not None:
        return before == harmful or after not in (harmful, None)
    if after is None:
        return False
    if key == POLICY:
        return set(split_list(after)) <= set(split_list(before))
    return limit_of(after) >= limit_of(before)


def limit_of(text: str | None) -> float:
    """Returns a limit of time or size. An unknown one may be unlimited."""
    number = whole_number((text or "").strip(BLANKS), MAX_LONG)
    return number if number is not None and 0 <= number < MAX_LONG else math.inf


def may_apply(key: str, policy: str | None, tiered: str | None) -> bool:
    """Whether a config can affect a topic with this cleanup.policy, which may be unknown, and remote.storage.enable.

    Tiered storage applies the retention even without the policy `delete`.
    """
    needed, policies = LOSSES[key].policy, known_value(POLICY, policy)
    if needed is None or policies is None or needed in split_list(policies):
        return True
    return key in RETENTIONS and known_value(TIERED, tiered) == "true"
