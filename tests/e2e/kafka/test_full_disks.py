"""Kafka brokers on small volumes, one of which fills up, under Quorate's controllers and under Kafka's."""

import pathlib
import random
import re
import shlex
import shutil
from collections import Counter

import pytest
import trio

from tests.e2e.conftest import needs
from tests.e2e.disks import SmallDisks
from tests.e2e.java import artifacts
from tests.e2e.java.jvm import Jvm
from tests.e2e.kafka.cluster import NEWEST
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import Ran, quorate_async
from tests.rigs.namespaces import with_own_mounts
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.full]

_VOLUME_MIB = {101: 64, 102: 64, 103: 48}
_PARTITIONS = 40
_ASSIGNMENT = ",".join(["101:102", "103:101"] * (_PARTITIONS // 2))
"""Broker 101 holds every partition, and the others hold half of them each."""


@pytest.fixture
def kafka() -> None:
    """Downloads Kafka while there is a network."""
    needs("java")
    artifacts.class_path(NEWEST)


def disk_usage(cluster: Cluster) -> dict[int, tuple[int, int]]:
    """Returns the used and the total bytes of each broker's volume, according to the kernel."""
    usages = {broker.id: shutil.disk_usage(broker.files.data) for broker in cluster.brokers}
    return {id: (usage.used, usage.total) for id, usage in usages.items()}


def fills(cluster: Cluster) -> dict[int, float]:
    return {id: used / total for id, (used, total) in disk_usage(cluster).items()}


async def start_on_small_volumes(cluster: Cluster) -> None:
    await cluster.start(with_brokers=False)
    for broker in cluster.brokers:
        SmallDisks(_VOLUME_MIB[broker.id]).put(broker.files)
        await broker.start()
    await cluster.ready()


async def fill_first_broker(cluster: Cluster) -> list[str]:
    """Produces until broker 101 is 90% full, and returns the messages."""
    await cluster.admin("kafka-topics", "--create", "--topic", "orders", "--replica-assignment", _ASSIGNMENT)
    rng = random.Random(0)
    written: list[str] = []
    while (fill := fills(cluster)[101]) < 0.9:
        values = [rng.randbytes(5_000).hex() for _ in range(500 if fill < 0.7 else 25)]
        await trio.to_thread.run_sync(produce, cluster.bootstrap, "orders", values)
        written += values
    return written


async def keep_writing(cluster: Cluster, written: list[str], stop: trio.Event) -> None:
    while not stop.is_set():
        values = [f"during the move {len(written) + number}" for number in range(10)]
        await trio.to_thread.run_sync(produce, cluster.bootstrap, "orders", values)
        written += values
        with trio.move_on_after(1):
            await stop.wait()


async def run(cluster: Cluster, *args: str) -> Ran:
    """Runs a command against Quorate's controllers, or against the brokers of Kafka's controllers."""
    is_ours = cluster.layout.controller_kind is Kind.QUORATE
    env = {"QUORATE_BOOTSTRAP": cluster.bootstrap_controllers if is_ours else cluster.bootstrap}
    ran = await quorate_async(*args, env=env, cwd=cluster.directory, within_s=400)
    return ran.noted_in(cluster.directory)


async def check_that_a_drain_is_refused(cluster: Cluster) -> None:
    before = await cluster.admin("kafka-topics", "--describe", "--topic", "orders")
    refused = await run(cluster, "brokers", "drain", "--id", "101", "--yes")
    assert refused.code == 1, refused.transcript
    for text in ("The plan does not fit", "broker 103 would get", "--allow-full-disks"):
        assert text in " ".join(refused.err.split()), refused.transcript
    assert await cluster.admin("kafka-topics", "--describe", "--topic", "orders") == before


async def follow_health(cluster: Cluster) -> None:
    said = " ".join((await run(cluster, "cluster", "health")).checked().output.split())
    assert re.search(r"of broker 101 is 9\d ?% full.*orders", said), said
    (command,) = re.findall(r"run `quorate ([^`]+)`", said)
    (await run(cluster, *shlex.split(command), "--yes")).checked()


@pytest.mark.parametrize("controller_kind", [Kind.QUORATE, Kind.KAFKA], ids=["quorate", "kafka"])
@with_own_mounts
async def test_the_advice_of_health_relieves_a_full_broker(
    kafka: None, tmp_path: pathlib.Path, controller_kind: Kind
) -> None:
    layout = Layout(
        version=NEWEST,
        controller_kind=controller_kind,
        controllers=1,
        brokers=len(_VOLUME_MIB),
        has_acls=False,
        fetch_timeout_ms=30_000,
    )
    with Jvm(NEWEST, ["-Xmx1g"]) as host:
        async with Cluster(tmp_path, layout, host) as cluster:
            await start_on_small_volumes(cluster)
            written = await fill_first_broker(cluster)
            await check_that_a_drain_is_refused(cluster)

            stop = trio.Event()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(keep_writing, cluster, written, stop)
                await follow_health(cluster)
                stop.set()

            used, total = map(sum, zip(*disk_usage(cluster).values(), strict=True))
            assert all(abs(fill - used / total) <= 0.05 for fill in fills(cluster).values()), fills(cluster)
            assert "% full" not in (await run(cluster, "cluster", "health")).checked().output
            read = await trio.to_thread.run_sync(everything, cluster.bootstrap, "orders", _PARTITIONS)
            assert Counter(read) == Counter(written)
