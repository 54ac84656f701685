"""Declares and samples the metrics of a node's metadata image: its offset, timestamp and metadata.version, and the
numbers of topics, partitions, brokers and controllers (pure).

The image keeps the counts of topics and partitions, so a scrape does not visit them. Kafka's names are those of
`broker-metadata-metrics`.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.server.metrics.families import Sample, gauge

_BROKER_STATES: Final = ("active", "fenced", "controlled_shutdown")

IMAGE_OFFSET: Final = gauge(
    "metadata_image_offset",
    "The last offset in the image that this node serves; -1 while it has none.",
    unit="offset",
    kafka="last-applied-record-offset",
)
IMAGE_TIME: Final = gauge(
    "metadata_image_timestamp_seconds",
    "When the leader appended the image's last record, by its wall clock; 0 while there is none.",
    unit="seconds",
    kafka="last-applied-record-timestamp",
)
VERSION: Final = gauge("metadata_version", "The finalized level of metadata.version.")
TOPICS: Final = gauge("metadata_topics", "Topics in the cluster.")
PARTITIONS: Final = gauge("metadata_partitions", "Partitions in the cluster.")
BROKERS: Final = gauge(
    "metadata_brokers",
    "Registered brokers by state: active, fenced, or in controlled shutdown.",
    labels=("state",),
)
CONTROLLERS: Final = gauge("metadata_controllers", "Registered controllers.")


def image_samples(image: MetadataImage) -> Iterator[Sample]:
    yield IMAGE_OFFSET.of(image.offset)
    yield IMAGE_TIME.of(image.provenance.append_time_ms / 1000)
    yield VERSION.of(image.features.metadata_version)
    yield TOPICS.of(image.topics.topic_count)
    yield PARTITIONS.of(image.topics.partition_count)
    counts = Counter(broker_state(broker) for broker in image.cluster.brokers.values())
    for state in _BROKER_STATES:
        yield BROKERS.of(counts[state], state)
    yield CONTROLLERS.of(len(image.cluster.registered_controllers))


def broker_state(broker: BrokerRegistration) -> str:
    if broker.fenced:
        return "fenced"
    return "controlled_shutdown" if broker.is_stopping else "active"
