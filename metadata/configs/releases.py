"""Defines the topic and broker config keys of Kafka 3.9 and of Kafka 4, and words the hint for a config that only
the other release accepts.

A cluster's configs are validated by the rules of the release that its brokers run.
"""

from typing import Final

import attrs

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import (
    BROKER_KEYS,
    BROKER_KEYS_3_9,
    TOPIC_KEYS,
    TOPIC_KEYS_3_9,
    ConfigKey,
    KeyTable,
    base_name,
    key_for,
)

HIGHEST_LEVEL_OF_3_9: Final = 21
"""The highest metadata.version that a broker of Kafka 3.9 supports."""


@attrs.frozen(eq=False)
class KafkaRelease:
    """The topic config keys of a Kafka release, and the broker keys from which topics inherit."""

    topic_keys: KeyTable
    broker_keys: KeyTable

    def key_for(self, resource_type: int, name: str) -> ConfigKey | None:
        """Returns this release's definition of a key, also of one with a listener's prefix."""
        if resource_type == ResourceType.TOPIC:
            return self.topic_keys.by_name.get(name)
        if resource_type == ResourceType.BROKER:
            return self.broker_keys.by_name.get(base_name(name))
        return key_for(resource_type, name)


KAFKA_3_9: Final = KafkaRelease(TOPIC_KEYS_3_9, BROKER_KEYS_3_9)
KAFKA_4: Final = KafkaRelease(TOPIC_KEYS, BROKER_KEYS)

_WHEN_3_9_APPLIES: Final = (
    "The rules of 3.9 apply only while Kafka brokers are registered, "
    f"and none of them supports a metadata.version above {HIGHEST_LEVEL_OF_3_9}."
)


def note_on_other_release(release: KafkaRelease, resource_type: int, name: str, text: str | None) -> str:
    """Returns a suffix for the error about a config that `release` rejects, or "" if the other release does too."""
    old, new = KAFKA_3_9.key_for(resource_type, name), KAFKA_4.key_for(resource_type, name)
    if release is KAFKA_3_9:
        if old is None and new is not None:
            return ". Kafka 4 has added it, and this cluster's brokers run Kafka 3.9. Upgrade them first."
        return ""
    if old is None:
        return ""
    if new is None:
        return f". Kafka 4 has removed it, so leave it out. {_WHEN_3_9_APPLIES}"
    return f". Kafka 4 has limited it. {_WHEN_3_9_APPLIES}" if old.accepts(text) else ""
