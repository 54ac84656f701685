"""Determines, for Metadata and DescribeTopicPartitions responses, whether a client can reach a partition's leader
and which replicas are offline (pure).

Each response has its own `PartitionView`, which looks up the state of a broker or log directory once for all
partitions.
"""

import uuid
from itertools import product
from struct import unpack
from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.table import Page
from quorate.metadata.topic_names import is_topic_name
from quorate.server.queries.viewpoint import Viewpoint, visible_endpoint

INTERNAL_TOPICS: Final = frozenset({"__consumer_offsets", "__transaction_state", "__share_group_state"})
"""The internal topics of Kafka's coordinators."""

_LEADER_ERRORS: Final = (ErrorCode.none, ErrorCode.leader_not_available, ErrorCode.listener_not_found)
_STATUSES: Final = tuple(product(_LEADER_ERRORS, (True, False), (True, False)))
"""All that a view can know of a replica: its error as a leader, whether it is online, and whether it is fenced."""


def unknown_topic(name: str) -> ErrorCode:
    """The error for a missing topic: unknown, or an invalid name."""
    if not is_topic_name(name):
        return ErrorCode.invalid_topic_exception
    return ErrorCode.unknown_topic_or_partition


class PartitionView:
    """Computes, and caches, which leaders and replicas in an image are available to a client."""

    __slots__ = ("_fenced", "_image", "_leaders", "_online", "_statuses", "_viewpoint")

    def __init__(self, image: MetadataImage, viewpoint: Viewpoint) -> None:
        self._image = image
        self._viewpoint = viewpoint
        self._leaders: dict[int, ErrorCode] = {}
        self._fenced: dict[int, bool] = {}
        self._online: dict[tuple[int, int], bool] = {}  # a UUID would be hashed by Python code
        self._statuses: dict[tuple[int, bytes], int] = {}

    def leader_error(self, leader: int) -> ErrorCode:
        """`none` if the client can reach the leader; else why not: LISTENER_NOT_FOUND, LEADER_NOT_AVAILABLE."""
        error = self._leaders.get(leader)
        if error is None:
            error = self._leaders[leader] = self._find_leader_error(leader)
        return error

    def _find_leader_error(self, leader: int) -> ErrorCode:
        broker = self._image.cluster.broker(leader)
        if broker is None:
            return ErrorCode.leader_not_available
        return ErrorCode.none if visible_endpoint(broker, self._viewpoint) else ErrorCode.listener_not_found

    def reachable(self, brokers: tuple[int, ...]) -> tuple[int, ...]:
        """The brokers that are registered, unfenced and have the client's listener, in the same order."""
        return tuple(
            broker
            for broker in brokers
            if self.leader_error(broker) is ErrorCode.none and not self._is_fenced(broker)
        )

    def _is_fenced(self, broker_id: int) -> bool:
        if broker_id not in self._fenced:
            broker = self._image.cluster.broker(broker_id)
            self._fenced[broker_id] = broker is not None and broker.fenced
        return self._fenced[broker_id]

    def offline_replicas(self, partition: PartitionRegistration) -> tuple[int, ...]:
        """The replicas on an unknown, fenced or unreachable broker, or in an offline directory."""
        online = self._online
        locations = zip(partition.replicas, partition.directories, strict=True)
        return tuple([
            replica
            for replica, directory in locations
            if not (online.get((replica, directory.int)) or self._is_online(replica, directory))
        ])  # fmt: skip

    def statuses(self, page: Page) -> bytes:
        """Returns a status code for each replica in a page, as an index into `_STATUSES`."""
        brokers = unpack(f">{len(page.directories)}i", page.brokers)
        try:
            return bytes(map(self._statuses.__getitem__, zip(brokers, page.directories, strict=True)))
        except KeyError:
            locations = set(zip(brokers, page.directories, strict=True))
            for broker, directory in locations.difference(self._statuses):
                is_online = self._is_online(broker, uuid_from_bytes(directory))
                status = self.leader_error(broker), is_online, self._is_fenced(broker)
                self._statuses[broker, directory] = _STATUSES.index(status)
            return self.statuses(page)

    def assuming(self, partition: PartitionRegistration, statuses: bytes) -> PartitionView:
        """Returns a view in which the replicas of a sample partition have these statuses, to derive a byte
        template.
        """
        view = PartitionView(MetadataImage.EMPTY, self._viewpoint)
        for replica, directory, status in zip(
            partition.replicas, partition.directories, statuses, strict=True
        ):
            error, is_online, is_fenced = _STATUSES[status]
            view._leaders[replica] = error
            view._online[replica, directory.int] = is_online
            view._fenced[replica] = is_fenced
        return view

    def _is_online(self, replica: int, directory: uuid.UUID) -> bool:
        is_online = self._online.get(location := (replica, directory.int))
        if is_online is None:
            broker = self._image.cluster.broker(replica)
            is_online = self._online[location] = (
                broker is not None
                and not broker.fenced
                and visible_endpoint(broker, self._viewpoint) is not None
                and broker.has_online_directory(directory)
            )
        return is_online
