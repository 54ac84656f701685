"""Three controllers and three lightweight brokers with many partitions, each with three replicas.

The leader is killed just after one standby was restarted: that one votes, and still replays its log. Then all
controllers are killed and started. Each time is measured to the next acknowledged write.
"""

import pathlib
import time
from typing import Any, Final

import attrs
import trio

from benchmarks import load, machine
from benchmarks.clusters import fresh_cluster, leader_of, resident_mb
from quorate.admin.clusters.cluster import Cluster, NodeProcess
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import open_client
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest

_PARTITIONS_PER_TOPIC: Final = 1_000
_WITHIN_S: Final = 600
_START_S: Final = 4
"""A restarted controller follows the leader by then."""


async def run(directory: pathlib.Path, *, partitions: int) -> dict[str, Any]:
    found: dict[str, Any] = {"machine": attrs.asdict(await machine.measure(directory))}
    async with fresh_cluster(directory, controllers=3, brokers=3) as cluster:
        began = time.perf_counter()
        await _create(await leader_of(cluster), partitions // _PARTITIONS_PER_TOPIC)
        found["create_s"] = time.perf_counter() - began
        found["controller_mb"] = max(resident_mb(one.pid) for one in cluster.controllers if one.pid)
        port = (await leader_of(cluster)).port
        standby, _, leader = sorted(cluster.controllers, key=lambda one: one.files.port == port)
        await _restart([standby])
        await trio.sleep(_START_S)
        leader.kill()
        found["failover_s"] = await _until_write(cluster)
        await _restart(cluster.controllers)
        found["restart_of_all_s"] = await _until_write(cluster)
        cluster.kill_all()
    return found


async def _create(leader: Address, topics: int) -> None:
    async with open_client([leader]) as client:
        for number in range(topics):
            topic = CreatableTopic(
                name=f"t{number}", num_partitions=_PARTITIONS_PER_TOPIC, replication_factor=3
            )
            response = await client.call_controller(CreateTopicsRequest(topics=(topic,)), 60_000)
            if response.topics[0].error_code is not ErrorCode.none:
                raise load.Refused(str(response))


async def _restart(nodes: list[NodeProcess]) -> None:
    for node in nodes:
        node.kill()
        await node.wait()
    for node in nodes:
        await node.start()


async def _until_write(cluster: Cluster[NodeProcess]) -> float:
    began = time.perf_counter()
    await load.find_writer(
        [Address("127.0.0.1", one.files.port) for one in cluster.controllers], within_s=_WITHIN_S
    )
    return time.perf_counter() - began
