"""The image knows without a scan whether partitions lack a leader or an in-sync replica."""

from hypothesis import given, settings

from quorate.metadata.image import MetadataDelta, MetadataImage
from quorate.metadata.records import AnyDataRecord
from tests.properties.strategies import histories


@settings(max_examples=40)
@given(histories())
def test_the_index_agrees_with_a_scan_after_every_record(history: list[AnyDataRecord]) -> None:
    image = MetadataImage.EMPTY
    for record in history:
        delta = MetadataDelta(image)
        delta.replay(record)
        image = delta.apply(image.provenance)
        topics = image.topics
        partitions = [partition for topic in topics for _, partition in topic.partitions()]
        degraded = [one for one in partitions if one.leader < 0 or len(one.isr) < len(one.replicas)]
        assert topics.is_degraded == bool(degraded)
        assert all(topics.may_be_degraded_at(broker) for one in degraded for broker in one.replicas)
        assert degraded or not any(map(topics.may_be_degraded_at, topics.brokers_with_replicas()))
