"""Passes each new metadata image to a broker's metadata publishers, and logs what changed in the image.

The order is fixed. The lifecycle gets an image only when it is in effect, because its heartbeat reports the offset. The
failure of a publisher is logged and counted, and the other publishers still get the image; a FatalError ends
the process.
"""

import itertools
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import structlog

from quorate.broker.loader import Cause, Publication
from quorate.metadata.acls.hosts import unmatched_host_warnings
from quorate.metadata.errors import FatalError
from quorate.metadata.ids import NodeId
from quorate.metadata.image.cluster import BrokerRegistration

type Publisher = Callable[[Publication], None]

_MAX_TOPICS_SHOWN: Final = 5

_log = structlog.get_logger("broker")


class Publishers:
    """All publishers of one broker."""

    def __init__(self, in_order: Mapping[str, Publisher]) -> None:
        """`in_order`: publishers by name, in the order of their calls."""
        self._in_order = dict(in_order)
        self.failures = 0

    def publish(self, publication: Publication) -> None:
        """Calls every publisher."""
        for name, publisher in self._in_order.items():
            try:
                publisher(publication)
            except FatalError:
                raise
            except Exception:  # noqa: BLE001  the other publishers must still get the image
                self.failures += 1
                _log.exception("a publisher failed", publisher=name, offset=publication.image.offset)


def log_changes(publication: Publication) -> None:
    """The publisher that logs what changed."""
    for text in change_messages(publication):
        _log.info(text, offset=publication.image.offset)
    if publication.cause is Cause.FIRST:
        for text in unmatched_host_warnings(publication.image.acls.ids):
            _log.warning(text)


def change_messages(publication: Publication) -> Iterator[str]:
    """The log messages for a publication. Changes of single partitions are left out."""
    image = publication.image
    if publication.cause is not Cause.LOG:
        yield (
            f"{publication.cause.value} (brokers: {len(image.cluster.brokers)}, topics: {image.topics.topic_count}, "
            f"partitions: {image.topics.partition_count})"
        )
        return
    deltas = publication.deltas
    if created := sum(len(delta.created_topics) for delta in deltas):
        yield f"created {_topics(created, (name for delta in deltas for name in delta.created_topics.values()))}"
    if deleted := [topic.name for delta in deltas for topic in delta.deleted_topics.values()]:
        yield f"deleted {_topics(len(deleted), iter(deleted))}"
    for broker_id, after in sorted(publication.changed_brokers.items()):
        before = publication.before.cluster.brokers.get(broker_id)
        yield f"broker {broker_id} {_describe_change(broker_id, before, after)}"
    features = {name: level for delta in deltas for name, level in delta.changed_features.items()}
    for feature, level in sorted(features.items()):
        yield f"{feature} is now {level or 0}"


def _topics(count: int, names: Iterator[str]) -> str:
    shown = ", ".join(sorted(itertools.islice(names, _MAX_TOPICS_SHOWN)))
    more = f" and {count - _MAX_TOPICS_SHOWN} more" if count > _MAX_TOPICS_SHOWN else ""
    return f"{count} topic{'s' if count > 1 else ''}: {shown}{more}"


def _describe_change(
    broker_id: NodeId, before: BrokerRegistration | None, after: BrokerRegistration | None
) -> str:
    if after is None:
        return "is not registered any more"
    if before is None or before.epoch != after.epoch:
        return f"registered with epoch {after.epoch}"
    if before.fenced != after.fenced:
        return "is fenced" if after.fenced else "is unfenced"
    if after.is_stopping and not before.is_stopping:
        return "is about to stop"
    return "changed its registration"
