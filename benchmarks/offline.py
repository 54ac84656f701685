"""`migrate offline` on generated directories and znodes: the time and the peak memory of each step.

Two brokers have half of the partitions each; a partition has one replica with one batch, and a topic has 100. Topics
have no ids, as before Kafka 2.8, so `prepare` writes a file for every replica. Each step is the real command in its own
process; of the brokers' steps, the slower one counts. ZooKeeper is Quorate's server.

`verify` and `revert --backup` follow a start of Kafka 4.4 on a second such cluster, which needs Java and Maven. It has
eight brokers, because Kafka keeps a descriptor and two memory maps for each replica. `verify` is timed when all lead.
"""

import argparse
import contextlib
import json
import os
import pathlib
import random
import struct
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Any, Final

import attrs
from crc32c import crc32c

from benchmarks import machine
from benchmarks.commands import measured
from benchmarks.options import count
from quorate.ensemble import child
from quorate.local import kafka_distribution
from quorate.local.cluster import QUORATE
from quorate.local.kafka_process import MAIN_CLASS
from quorate.local.migrating_kafka import Release
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.znodes import Create

_CLUSTER: Final = "k3hT0mWcQ1uV8yZb5xN2Lg"
_KAFKA: Final = "4.4.0"
_MANIFEST: Final = "--manifest move/manifest.json"
_WITHIN_S: Final = 1200
_PER_TOPIC: Final = 100
_STOPPED: Final = ("inspect", "convert", "storage restore", "storage export-kraft", "prepare")
"""The steps between the stop and the start."""


@attrs.frozen
class _Cluster:
    root: pathlib.Path
    zookeeper: str
    controller: str
    brokers: dict[int, str]
    """Their addresses, by id."""


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--sizes",
        nargs="+",
        type=count,
        default=(10_000, 100_000),
        help="numbers of partitions (10000 100000)",
    )
    parser.add_argument("--without-kafka", action="store_true", help="run only the steps that need no JVM")


async def run(directory: pathlib.Path, sizes: Sequence[int], *, with_kafka: bool) -> dict[str, Any]:
    """Seconds and MB, by number of partitions and step."""
    kafka = Release(_KAFKA, kafka_distribution.from_maven(_KAFKA)) if with_kafka else None
    described = machine.describe(directory)
    steps = {}
    for size in sizes:
        async with _stopped_cluster(directory / str(size), size, brokers=2) as cluster:
            steps[size] = _measured_steps(cluster, _steps_there(cluster) | _steps_back(cluster))
        if kafka is None:
            continue
        async with _stopped_cluster(directory / f"{size}-started", size, brokers=8) as cluster:
            _measured_steps(cluster, _steps_there(cluster))
            steps[size] |= _steps_after_start(cluster, kafka)
    return {"machine": described, "steps": steps}


@contextlib.asynccontextmanager
async def _stopped_cluster(root: pathlib.Path, size: int, brokers: int) -> AsyncIterator[_Cluster]:
    with child.member(_write_zoo_cfg(root), log=root / "zookeeper.log") as member, HeldPorts() as ports:
        controller, *others = (f"{LOOPBACK}:{ports.reserve(random.Random())}" for _ in range(brokers + 1))
        cluster = _Cluster(root, member.address, controller, dict(enumerate(others, 1)))
        async with connected(ConnectSettings(hosts=member.address)) as zookeeper:
            for ops in _znodes(size, brokers):
                await zookeeper.multi(ops)
        for broker in cluster.brokers:
            _lay_out(cluster, broker, size)
        (root / "controller.properties").write_text(
            f"node.id=100\nprocess.roles=controller\nlisteners=CONTROLLER://{controller}\n"
            f"controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={controller}\n"
            f"metadata.log.dir={root / 'restored'}\n"
            "broker.session.timeout.ms=30000\n"  # the brokers share the machine
        )
        os.sync()
        _drop_from_page_cache(root)
        yield cluster


def _write_zoo_cfg(root: pathlib.Path) -> pathlib.Path:
    root.mkdir()
    path = root / "zoo.cfg"
    path.write_text(f"dataDir={root / 'zookeeper'}\nclientPortAddress={LOOPBACK}\nclientPort=0\n")
    return path


def _drop_from_page_cache(root: pathlib.Path) -> None:
    """Otherwise `inspect` finds a small cluster's files in memory, and reads a large one's from the disk."""
    if sys.platform == "linux":
        for path in root.glob("data-*/*/*"):
            with path.open("rb", buffering=0) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def table(steps: dict[int, dict[str, dict[str, float]]]) -> str:
    """As Markdown."""
    sizes = list(steps)
    rows = [["step", *(f"{size:,} partitions" for size in sizes)], ["---"] * (len(sizes) + 1)]
    for name in steps[sizes[0]]:
        cells = ["{seconds:.1f} s, {mb:.0f} MB".format(**steps[size][name]) for size in sizes]
        rows.append([f"`{name}`", *cells])
    totals = (sum(steps[size][name]["seconds"] for name in _STOPPED) for size in sizes)
    rows.append(["from `inspect` to `prepare`", *(f"{total:.1f} s" for total in totals)])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _partitions(size: int, brokers: int) -> Iterator[tuple[str, dict[int, int]]]:
    """Each topic, with the broker of each partition."""
    for first in range(0, size, _PER_TOPIC):
        partitions = min(_PER_TOPIC, size - first)
        yield (
            f"topic{first // _PER_TOPIC}",
            {index: 1 + (first + index) % brokers for index in range(partitions)},
        )


def _znodes(size: int, broker_count: int) -> Iterator[list[Create]]:
    def encoded(**members: object) -> bytes:
        return json.dumps({"version": 1} | members).encode()

    yield [
        *map(
            Create, ("/cluster", "/brokers", "/brokers/ids", "/brokers/topics", "/config", "/config/topics")
        ),
        Create("/cluster/id", encoded(id=_CLUSTER)),
        Create("/controller_epoch", b"1"),
    ]
    for topic, brokers in _partitions(size, broker_count):
        path = f"/brokers/topics/{topic}"
        ops = [
            Create(f"/config/topics/{topic}", encoded(config={"retention.ms": "86400000"})),
            Create(path, encoded(partitions={index: [broker] for index, broker in brokers.items()})),
            Create(f"{path}/partitions"),
        ]
        for index, broker in brokers.items():
            state = encoded(leader=broker, leader_epoch=0, isr=[broker], controller_epoch=1)
            ops += [Create(f"{path}/partitions/{index}"), Create(f"{path}/partitions/{index}/state", state)]
        yield ops


def _lay_out(cluster: _Cluster, broker: int, size: int) -> None:
    data = cluster.root / f"data-{broker}"
    data.mkdir()
    (cluster.root / f"{broker}.properties").write_text(
        f"broker.id={broker}\nlog.dirs={data}\nzookeeper.connect={cluster.zookeeper}\n"
        f"listeners=PLAINTEXT://{cluster.brokers[broker]}\nlog.cleaner.dedupe.buffer.size={2**22}\n"
    )
    (data / "meta.properties").write_text(f"version=0\nbroker.id={broker}\ncluster.id={_CLUSTER}\n")
    (data / ".kafka_cleanshutdown").touch()
    now_ms = int(time.time() * 1000)  # retention would delete older messages
    checked = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + b"\x16\0\0\0\x01\x0avalue\0"
    batch = struct.pack(">qiibI", 0, len(checked) + 9, 0, 2, crc32c(checked)) + checked
    for topic, brokers in _partitions(size, len(cluster.brokers)):
        for replica in (data / f"{topic}-{index}" for index, owner in brokers.items() if owner == broker):
            replica.mkdir()
            (replica / f"{0:020}.log").write_bytes(batch)
            (replica / "leader-epoch-checkpoint").write_bytes(b"0\n1\n0 0\n")


def _steps_there(cluster: _Cluster) -> dict[str, list[str]]:
    zookeeper, voter = f"--zookeeper {cluster.zookeeper}", f"100@{cluster.controller}"
    inventories = " ".join(f"{id}.json" for id in cluster.brokers)
    return {
        "plan": [f"migrate plan {zookeeper} --to 4.4"],
        "inspect": [f"migrate offline inspect {id}.properties --out {id}.json" for id in cluster.brokers],
        "convert": [
            f"migrate offline convert {zookeeper} --to 4.4 --controllers {voter} --out move {inventories}"
        ],
        "storage restore": ["storage restore move/metadata.backup controller.properties"],
        "storage export-kraft": [
            f"storage export-kraft restored --into exported --node-id 100 --dynamic {voter}:{_CLUSTER}"
        ],
        "prepare": [f"migrate offline prepare {id}.properties {_MANIFEST}" for id in cluster.brokers],
    }


def _steps_back(cluster: _Cluster) -> dict[str, list[str]]:
    return {
        "revert --zookeeper": [f"migrate offline revert --zookeeper {cluster.zookeeper} {_MANIFEST}"],
        "revert": [f"migrate offline revert {id}.properties" for id in cluster.brokers],
    }


def _steps_after_start(cluster: _Cluster, kafka: Release) -> dict[str, dict[str, float]]:
    verify = f"migrate offline verify {_MANIFEST} --bootstrap {cluster.brokers[1]}"
    with _running(cluster, "controller", [*QUORATE, "controller", "start", "controller.properties"]):
        with contextlib.ExitStack() as brokers:
            for id in cluster.brokers:
                command = kafka.command(MAIN_CLASS, f"{id}.kraft.properties")
                brokers.enter_context(_running(cluster, f"broker-{id}", command))
            _wait_for_brokers(cluster, fenced=False)
            measured(cluster.root, f"{verify} --wait {_WITHIN_S} --timeout {_WITHIN_S}")
            verified = measured(cluster.root, verify)
        _wait_for_brokers(cluster, fenced=True)
        measured(cluster.root, f"snapshot save last.backup --bootstrap {cluster.controller}")
    revert = f"migrate offline revert --zookeeper {cluster.zookeeper} {_MANIFEST} --backup last.backup"
    return {"verify": verified, "revert --backup": measured(cluster.root, f"{revert} --release 3.9.2")}


@contextlib.contextmanager
def _running(cluster: _Cluster, name: str, command: Sequence[str]) -> Iterator[None]:
    with (
        (cluster.root / f"{name}.log").open("wb") as log,
        subprocess.Popen(command, cwd=cluster.root, stdout=log, stderr=log) as process,
    ):
        try:
            yield
        finally:
            process.kill()


def _wait_for_brokers(cluster: _Cluster, *, fenced: bool) -> None:
    command = [*QUORATE, "brokers", "list", "--bootstrap", cluster.controller, "--output", "json"]
    deadline = time.monotonic() + _WITHIN_S
    while time.monotonic() < deadline:
        listed = json.loads(subprocess.run(command, capture_output=True, check=False).stdout or "{}")
        if [broker["fenced"] for broker in listed.get("brokers", ())] == [fenced] * len(cluster.brokers):
            return
        time.sleep(3)
    raise TimeoutError(f"the brokers are not all {'fenced' if fenced else 'unfenced'} after {_WITHIN_S} s")


def _measured_steps(cluster: _Cluster, lines: dict[str, list[str]]) -> dict[str, dict[str, float]]:
    return {
        name: max(
            (measured(cluster.root, line) for line in step_lines), key=lambda figures: figures["seconds"]
        )
        for name, step_lines in lines.items()
    }
