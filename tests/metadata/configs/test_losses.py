"""Every topic config of Kafka either can discard messages, or has a reason here why it cannot."""

import pytest

from quorate.metadata.configs.codes import Scope
from quorate.metadata.configs.losses import LOSSES
from quorate.metadata.configs.releases import KAFKA_3_9, KAFKA_4

HARMLESS = {
    "It changes how messages are stored or served": """
        compression.type compression.gzip.level compression.lz4.level compression.zstd.level index.interval.bytes
        preallocate message.format.version message.downconversion.enable""",
    "It decides which writes are accepted, and a producer learns of a refusal": """
        max.message.bytes max.decompressed.message.bytes message.timestamp.after.max.ms
        message.timestamp.before.max.ms message.timestamp.difference.max.ms errors.deadletterqueue.group.enable""",
    "It decides how soon the messages go that the retention or policy has already given up": """
        segment.bytes internal.segment.bytes segment.index.bytes segment.ms segment.jitter.ms file.delete.delay.ms
        max.compaction.lag.ms min.cleanable.dirty.ratio""",
    "It decides where messages are: a local segment is deleted early only after it was copied": """
        local.retention.bytes local.retention.ms remote.copy.lag.bytes remote.copy.lag.ms remote.log.copy.disable""",
    "It matters only when brokers fail; min.insync.replicas has a guardrail of its own": """
        flush.messages flush.ms min.insync.replicas""",
    "It slows replication down": "leader.replication.throttled.replicas follower.replication.throttled.replicas",
}


def test_every_topic_config_has_one_decision():
    decided = [*LOSSES, *" ".join(HARMLESS.values()).split()]
    assert sorted(decided) == sorted({*KAFKA_4.topic_keys, *KAFKA_3_9.topic_keys})


@pytest.mark.parametrize("release", [KAFKA_3_9, KAFKA_4], ids=["3.9", "4"])
@pytest.mark.parametrize("key", LOSSES)
def test_the_table_has_every_dynamic_synonym(release, key):
    synonyms = [synonym.name for synonym in release.topic_keys[key].synonyms]
    dynamic = [name for name in synonyms if release.broker_keys[name].scope is not Scope.READ_ONLY]
    assert (dynamic or [None]) == [LOSSES[key].default_key]
