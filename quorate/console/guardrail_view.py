"""Builds the web console's table of guardrails, with the checks of `quorate guardrails list` (pure).

The log lacks the settings in the nodes' files. A guardrail whose state depends on them is `unchecked`.
"""

from collections.abc import Iterator
from typing import Final

from quorate.admin.text.guardrails import (
    NO_SPARE_REPLICA,
    NOT_ENFORCED,
    floor_and_mark_obstacles,
    guardrail_rows,
)
from quorate.history.state import MIN_ISR, State, min_isr
from quorate.history.subjects import Fields
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.guardrails import PREFIX, GuardrailKind
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.topics import TopicImage

LEADER_STATES: Final = ("ignores", "unknown")
"""The states of an active controller that is not known to enforce guardrails."""


def guardrails(image: MetadataImage, leader: str) -> Iterator[Fields]:
    """Yields a row for each guardrail. `leader` is empty, or one of `LEADER_STATES`."""
    configs, brokers = image.configs.of(BROKER, ""), image.cluster.brokers
    obstacles = floor_and_mark_obstacles(image.configs.guardrails, brokers)
    doubtful = set(configs) if leader == "unknown" else set[str]()
    _check_shutdown_delay(image, obstacles, doubtful)
    if leader == "ignores":
        obstacles = dict.fromkeys(configs, NOT_ENFORCED)
    for row in guardrail_rows(configs, image.topics.names(), brokers, obstacles):
        state, effect = row.state, row.effect
        if state == "active" and PREFIX + row.name in doubtful:
            state, effect = "unchecked", f"{effect}; run `quorate guardrails list` to see whether it can act"
        yield {"guardrail": row.name, "value": row.value or "", "state": state, "effect": effect}


def _check_shutdown_delay(image: MetadataImage, obstacles: dict[str, str], doubtful: set[str]) -> None:
    if not image.configs.guardrails.shutdown_delay_ms:
        return
    key = GuardrailKind.SHUTDOWN_DELAY_MS.key()
    # A default that is not in the log counts as 1, which is the best case.
    spare = [topic.name for topic in image.topics if min_isr(image, topic.name) < _most_replicas(topic)]
    if image.topics.topic_count and not spare:
        obstacles[key] = NO_SPARE_REPLICA
    elif not State(image).has_shared_min_isr and not any(
        MIN_ISR in image.configs.of(TOPIC, name) for name in spare
    ):
        doubtful.add(key)


def _most_replicas(topic: TopicImage) -> int:
    return max((pattern.size for pattern in set(topic.patterns())), default=0)
