"""Simulated brokers that answer the requests of `cluster health` and `topics sizes`, for a controller's replicas."""

import contextlib
import functools
import random
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

import attrs
import trio

from benchmarks.controllers.clusters import MIN_ISR
from quorate.admin.client.cluster_values import Selection, Topic
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import open_session
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.protocol import cluster, configs, credentials, log_dirs
from quorate.metadata.protocol.table import RequestFrame, decode_request, encode_response, offered
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.addresses import parse_servers

_VOLUME_BYTES: Final = 2**42
_MAX_REPLICA_BYTES: Final = 2**27
_APIS: Final = (
    cluster.ApiVersionsRequest,
    cluster.MetadataRequest,
    configs.DescribeConfigsRequest,
    credentials.DescribeUserScramCredentialsRequest,
    log_dirs.DescribeLogDirsRequest,
)
_PRODUCE: Final = cluster.ApiVersion(api_key=0, min_version=3, max_version=13)
"""A client takes a broker without it for a lightweight one."""


@attrs.define
class ListeningBrokers:
    """Each has one log directory, which is half full unless `fills` says otherwise."""

    cluster_id: str | None
    controllers: str
    fills: dict[int, float] = attrs.Factory(dict)
    topics: defaultdict[int, list[log_dirs.DescribeLogDirsTopic]] = attrs.Factory(lambda: defaultdict(list))
    _rng: random.Random = attrs.Factory(lambda: random.Random(0))

    async def add_replicas(self, page: Sequence[Topic]) -> None:
        for topic in page:
            held = defaultdict(list)
            for part in topic.partitions:
                replica = log_dirs.DescribeLogDirsPartition(
                    partition_index=part.key[1],
                    partition_size=self._rng.randrange(_MAX_REPLICA_BYTES),
                    offset_lag=0,
                )
                for id in part.replicas:
                    held[id].append(replica)
            for id, replicas in held.items():
                self.topics[id].append(
                    log_dirs.DescribeLogDirsTopic(name=topic.name, partitions=(*replicas,))
                )

    async def serve(self, id: int, stream: trio.SocketStream) -> None:
        buffer = b""
        with contextlib.suppress(trio.BrokenResourceError):
            async for data in stream:
                buffer += data
                while len(buffer) >= (end := 4 + int.from_bytes(buffer[:4])):
                    frame, buffer = decode_request(buffer[4:end]), buffer[end:]
                    response = self._response(id, frame)
                    await stream.send_all(
                        encode_response(frame.api_key, frame.api_version, frame.correlation_id, response)
                    )

    def _configs(self, resource: configs.DescribeConfigsResource) -> configs.DescribeConfigsResult:
        settings = (
            ("min.insync.replicas", str(MIN_ISR), ConfigSource.DYNAMIC_DEFAULT_BROKER),
            ("controller.quorum.bootstrap.servers", self.controllers, ConfigSource.STATIC_BROKER),
        )
        described = (
            configs.DescribeConfigsResourceResult(
                name=name, value=value, config_source=source, read_only=False, is_sensitive=False
            )
            for name, value, source in settings
            if name in (resource.configuration_keys or [name])
        )
        return configs.DescribeConfigsResult(
            resource_type=resource.resource_type, resource_name=resource.resource_name, configs=(*described,)
        )

    def _response(self, id: int, frame: RequestFrame) -> Any:
        match request := frame.body:
            case cluster.ApiVersionsRequest():
                return cluster.ApiVersionsResponse(
                    api_keys=(_PRODUCE, *offered(api.api_key for api in _APIS))
                )
            case cluster.MetadataRequest():
                return cluster.MetadataResponse(cluster_id=self.cluster_id)
            case configs.DescribeConfigsRequest():
                return configs.DescribeConfigsResponse(results=(*map(self._configs, request.resources),))
            case credentials.DescribeUserScramCredentialsRequest():
                return credentials.DescribeUserScramCredentialsResponse()
            case _:
                directory = log_dirs.DescribeLogDirsResult(
                    log_dir="/data",
                    topics=(*self.topics[id],) if request.topics is None else (),
                    total_bytes=_VOLUME_BYTES,
                    usable_bytes=int(_VOLUME_BYTES * (1 - self.fills.get(id, 0.5))),
                )
                return log_dirs.DescribeLogDirsResponse(results=(directory,))


@contextlib.asynccontextmanager
async def listening_brokers(servers: str) -> AsyncIterator[ListeningBrokers]:
    """Listens at the address of each broker that is registered with this controller."""
    async with open_session(parse_servers([servers]), reporter=CollectedWarnings()) as session:
        reader, brokers = ClusterReader(session), ListeningBrokers(await session.cluster_id(), servers)
        registered = (await reader.brokers()).by_id
        await reader.scan(brokers.add_replicas, Selection.ALL)
    async with trio.open_nursery() as nursery:
        for id, broker in registered.items():
            serve = functools.partial(brokers.serve, id)
            await nursery.start(functools.partial(trio.serve_tcp, serve, broker.port, host=broker.host))
        yield brokers
        nursery.cancel_scope.cancel()
