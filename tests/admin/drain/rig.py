"""A cluster for a drain: the controller's real handlers, behind brokers that lag and take their time to copy."""

import pathlib
from collections import deque
from collections.abc import Callable, Collection
from typing import Any, cast

import attrs

from quorate.admin.drain.plan import Move
from quorate.admin.drain.run import Brokers, Drain
from quorate.admin.drain.state import open_state
from quorate.controller.handlers.table import HANDLERS
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.addresses import Address
from quorate.metadata.protocol import cluster, configs, topics
from quorate.metadata.records import ConfigRecord, PartitionChangeRecord
from tests.controller.cluster_state import ClusterState, directory

_LAG = 2
"""Reads show the image of so many requests ago."""


class Killed(BaseException):
    """The command's process ends here."""


@attrs.define
class LaggingCluster:
    """It stands for the session of a drain, for that session's client, and for its reporter."""

    state: ClusterState
    state_file: pathlib.Path
    timeout_ms: int = 5_000
    polls_per_copy: int = 3
    before_request: Callable[[Any], None] = lambda _: None
    after_request: Callable[[Any], None] = lambda _: None
    requests: int = 0
    warnings: list[str] = attrs.Factory(list)
    _images: deque[MetadataImage] = attrs.Factory(lambda: deque(maxlen=_LAG + 1))
    _polls: int = 0

    # ---- for tests -----------------------------------------------------------------------------------

    async def drain(self, broker: int, *, throttle: int | None = None, cancel: bool = False) -> list[Move]:
        """Does what the command does, in batches of two. The brokers have caught up since the last command."""
        self._images.clear()
        drain = Drain(
            session=cast(Any, self),
            batch_size=2,
            is_rack_aware=True,
            allows_other_reassignments=False,
            list_brokers=self._brokers,
            check_receivers=self._accept_receivers,
            report=lambda _: None,
        )
        with open_state(self.state_file, "cluster", [broker]) as file:
            file.state.throttle = throttle or file.state.throttle
            if cancel:
                return await drain.cancel(file)
            return await drain.run(file, None)

    def set_config(self, kind: ResourceType, name: str, key: str, value: str | None) -> None:
        self.state.replay([ConfigRecord(resource_type=int(kind), resource_name=name, name=key, value=value)])

    def configs(self) -> dict[tuple[int, str], dict[str, str]]:
        return {resource: dict(values) for resource, values in self.state.image.configs.resources()}

    def moving(self) -> list[tuple[str, int]]:
        return [
            (topic.name, index)
            for topic in self.state.image.topics
            for index, partition in topic.partitions()
            if partition.is_reassigning
        ]

    # ---- for the drain -------------------------------------------------------------------------------

    @property
    def client(self) -> "LaggingCluster":
        return self

    @property
    def reporter(self) -> "LaggingCluster":
        return self

    def warn(self, warnings: Collection[str]) -> None:
        self.warnings += warnings

    async def call_at(self, address: Address, request: Any, _timeout_ms: int) -> Any:
        assert [resource.resource_name for resource in request.resources] == [str(address.port)]
        assert not self.state.broker(address.port).fenced
        return await self.write(request)

    async def write(self, request: Any) -> Any:
        self.requests += 1
        self.before_request(request)
        self._images.append(self.state.image)
        match request:
            case cluster.MetadataRequest():
                response = _metadata(self._images[0], request)
            case configs.DescribeConfigsRequest():
                results = tuple(_described(self._images[0], resource) for resource in request.resources)
                response = configs.DescribeConfigsResponse(results=results)
            case topics.ListPartitionReassignmentsRequest():
                response = self._reassignments()
            case _:
                response = self.state.run(HANDLERS[type(request)], request)
        self.after_request(request)
        return response

    async def _accept_receivers(self, _receivers: Collection[int]) -> None:
        pass

    async def _brokers(self) -> Brokers:
        return {
            broker.id: cluster.DescribeClusterBroker(
                broker_id=broker.id, host="broker", port=broker.id, rack=broker.rack, is_fenced=broker.fenced
            )
            for broker in self.state.image.cluster.brokers.values()
        }

    def _reassignments(self) -> Any:
        self._polls += 1
        if self._polls % self.polls_per_copy == 0 and self.moving():
            self._complete(*self.moving()[0])
        listed = []
        for name, index in self.moving():
            partition = self.state.partition(name, index)
            ongoing = topics.OngoingPartitionReassignment(
                partition_index=index,
                replicas=partition.replicas,
                adding_replicas=partition.adding_replicas,
                removing_replicas=partition.removing_replicas,
            )
            listed.append(topics.OngoingTopicReassignment(name=name, partitions=(ongoing,)))
        return topics.ListPartitionReassignmentsResponse(topics=tuple(listed))

    def _complete(self, name: str, index: int) -> None:
        partition = self.state.partition(name, index)
        target = tuple(broker for broker in partition.replicas if broker not in partition.removing_replicas)
        completed = PartitionChangeRecord(
            version=1,
            topic_id=self.state.topic(name).id,
            partition_id=index,
            replicas=target,
            isr=target,
            leader=target[0],
            adding_replicas=(),
            removing_replicas=(),
            directories=tuple(map(directory, target)),
        )
        self.state.replay([completed])


def _metadata(image: MetadataImage, request: cluster.MetadataRequest) -> Any:
    described = []
    for topic in image.topics:
        if request.topics is None or topic.name in [wanted.name for wanted in request.topics]:
            partitions = tuple(
                cluster.MetadataResponsePartition(
                    partition_index=index, leader_id=partition.leader, replica_nodes=partition.replicas
                )
                for index, partition in topic.partitions()
            )
            described.append(cluster.MetadataResponseTopic(name=topic.name, partitions=partitions))
    return cluster.MetadataResponse(topics=tuple(described))


def _described(image: MetadataImage, resource: configs.DescribeConfigsResource) -> Any:
    kind = resource.resource_type
    name = resource.resource_name
    error = ErrorCode.none
    if kind == ResourceType.BROKER:
        levels = {ConfigSource.DYNAMIC_DEFAULT_BROKER: "", ConfigSource.DYNAMIC_BROKER: name}
    else:
        levels = {ConfigSource.TOPIC: name}
        if image.topics.by_name(name) is None:
            error = ErrorCode.unknown_topic_or_partition
    found = {
        key: configs.DescribeConfigsResourceResult(
            name=key, value=value, read_only=False, config_source=source, is_sensitive=False
        )
        for source, level in levels.items()
        for key, value in image.configs.of(kind, level).items()
        if key in (resource.configuration_keys or ())
    }
    return configs.DescribeConfigsResult(
        error_code=error, resource_type=kind, resource_name=name, configs=tuple(found.values())
    )
