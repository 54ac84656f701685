"""Has release 7ec3180 write a directory with a wrong index of replicas and a fenced leader. Run it like `record.py`:

.venv/bin/python -P …/tests/compatibility/record_wrong_index.py …/tests/artefacts/quorate/wrong-index-0.2.0.tar.xz
"""

import contextlib
import pathlib
import socket
import subprocess
import sys
import tarfile
import tempfile
import uuid
from collections.abc import Iterator

import trio

from quorate.admin.directories.offline_log import LogFiles
from quorate.metadata.network.addresses import parse_servers
from quorate.metadata.network.cluster_client import open_client
from quorate.metadata.protocol import brokers, topics

CLUSTER_ID = "rL1h-Ohc1bcN9mL6TscHFQ"
_QUORATE = (sys.executable, "-P", "-m", "quorate")
_WITHIN_MS = 60_000


@contextlib.contextmanager
def controller(folder: pathlib.Path) -> Iterator[str]:
    """Runs controller 900 on `folder/data`, and yields its address. No session expires meanwhile."""
    with socket.create_server(("127.0.0.1", 0)) as unused:
        address = f"127.0.0.1:{unused.getsockname()[1]}"
    file = folder / "controller.properties"
    file.write_text(
        f"process.roles=controller\nnode.id=900\nmetadata.log.dir={folder / 'data'}\n"
        f"listeners=CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n"
        f"controller.quorum.bootstrap.servers={address}\n"
        "broker.session.timeout.ms=600000\nmetadata.log.max.snapshot.interval.ms=1000\n"
    )
    if not (folder / "data").exists():
        subprocess.run(
            [*_QUORATE, "storage", "format", file, "--cluster-id", CLUSTER_ID, "--standalone", "-r", "3.9"],
            check=True,
        )
    with subprocess.Popen([*_QUORATE, "controller", "start", file]) as process:
        try:
            yield address
        finally:
            process.terminate()


class _Brokers:
    """The requests of Apache Kafka's brokers."""

    def __init__(self, client) -> None:
        self._client, self._epochs = client, {}

    async def call(self, request):
        return await self._client.call_controller(request, _WITHIN_MS)

    async def start(self, id: int) -> None:
        request = brokers.BrokerRegistrationRequest(
            broker_id=id,
            cluster_id=CLUSTER_ID,
            incarnation_id=uuid.uuid4(),
            listeners=(brokers.Listener(name="PLAINTEXT", host="127.0.0.1", port=id, security_protocol=0),),
            features=(
                brokers.Feature(name="metadata.version", min_supported_version=1, max_supported_version=25),
                brokers.Feature(name="kraft.version", min_supported_version=0, max_supported_version=1),
            ),
            log_dirs=(uuid.uuid4(),),
        )
        self._epochs[id] = (await self.call(request)).broker_epoch
        await self.heartbeat(id, want_fence=False)

    async def heartbeat(self, id: int, *, want_fence: bool) -> None:
        request = brokers.BrokerHeartbeatRequest(
            broker_id=id, broker_epoch=self._epochs[id], current_metadata_offset=2**40, want_fence=want_fence
        )
        assert (await self.call(request)).is_fenced == want_fence

    async def create(self, name: str, replicas: tuple[int, ...], count: int) -> uuid.UUID:
        placed = [
            topics.CreatableReplicaAssignment(partition_index=at, broker_ids=replicas) for at in range(count)
        ]
        topic = topics.CreatableTopic(name=name, assignments=tuple(placed))
        return (await self.call(topics.CreateTopicsRequest(topics=(topic,)))).topics[0].topic_id

    async def alter(self, topic_id: uuid.UUID, *changes: tuple[int, int, tuple[int, ...]]) -> None:
        """As broker 1. Each change has a partition, its epoch, and its new ISR."""
        partitions = [
            brokers.AlterPartitionRequestPartitionData(
                partition_index=index,
                leader_epoch=0,
                partition_epoch=epoch,
                new_isr_with_epochs=tuple(brokers.BrokerState(broker_id=id) for id in isr),
            )
            for index, epoch, isr in changes
        ]
        topic = brokers.AlterPartitionRequestTopicData(topic_id=topic_id, partitions=tuple(partitions))
        await self.call(
            brokers.AlterPartitionRequest(broker_id=1, broker_epoch=self._epochs[1], topics=(topic,))
        )


async def _harm(address: str, data: pathlib.Path) -> None:
    """One request removes broker 2 from one ISR and changes another that keeps it. Then brokers 1 and 2 are fenced."""
    async with open_client(parse_servers([address])) as client:
        cluster = _Brokers(client)
        for id in (1, 2, 3):
            await cluster.start(id)
        await cluster.create("bulk", (3, 2), 2_001)  # the first 2,000 partitions of a broker are found anyway
        orders = await cluster.create("orders", (1, 2, 3), 2)
        await cluster.alter(orders, (1, 0, (1, 2)))
        await cluster.alter(orders, (0, 0, (1, 3)), (1, 1, (1, 2, 3)))
        for id in (1, 2):
            await cluster.heartbeat(id, want_fence=True)
    await trio.sleep(5)
    files = LogFiles.at(data)
    assert files.image(files.snapshots[-1].offset - 1).cluster.broker(2).fenced


def main(archive: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        with controller(folder) as address:
            trio.run(_harm, address, folder / "data")
        with tarfile.open(archive, "w:xz") as opened:
            opened.add(folder / "data", "data")


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]).absolute())
