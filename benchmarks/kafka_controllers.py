"""A quorum of Apache Kafka controllers, as processes."""

import pathlib
import random
from collections.abc import Mapping, Sequence
from typing import Final

from quorate.disks.kafka_disks.kafka_broker_files import (
    write_meta,
)
from quorate.disks.metadata_logs.kraft_log import read_identity
from quorate.local.kafka_distribution import java
from quorate.local.kafka_process import MAIN_CLASS, java_command
from quorate.local.server_process import (
    ServerFiles,
    ServerProcess,
    node_settings,
)
from quorate.metadata.ids import LOG_START, METADATA_TOPIC, Endpoint, NodeId
from quorate.metadata.records import Voter, VotersRecord, features
from quorate.metadata.records.batch import decode_batches
from quorate.metadata.records.control import KRAFT_VERSIONS
from quorate.network.ports import LOOPBACK
from quorate.raft.log.directory import first_snapshot
from quorate.raft.log.layout import snapshot_name
from quorate.server.kafka_brokers.fetch import in_kafka_format

LEVEL: Final = 25
"""The metadata.version of Kafka controllers, and of Quorate controllers beside them."""
DATA: Final = "data"
"""The metadata.log.dir, inside a controller's directory."""
LISTENER: Final = "CONTROLLER"
_CONTROLLER_FLAGS: Final = (
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Xmx1g",
    "-Xms1g",
    "-XX:-UseSerialGC",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
)
"""The heap and the garbage collector are those of Kafka's start scripts."""


def controller_files(directory: pathlib.Path, id: int, port: int) -> ServerFiles:
    """Returns the files of a controller, which are the same for Kafka's and for Quorate's."""
    return ServerFiles(
        id=id, port=port, config=directory.absolute() / f"controller-{id}" / "server.properties"
    )


def kafka_controllers(
    directory: pathlib.Path,
    class_path: str,
    cluster_id: str,
    ports: Mapping[int, int],
    settings: Mapping[str, str],
    flags: Sequence[str] = (),
    level: int = LEVEL,
) -> list[ServerProcess]:
    """A formatted static quorum that does not run yet. `ports`: by node id. `flags` override those of the JVM."""
    jvm = java_command(java(), class_path, (*_CONTROLLER_FLAGS, *flags))
    controllers = []
    for id, port in ports.items():
        files = controller_files(directory, id, port)
        data = files.data
        data.mkdir(parents=True)
        write_meta(data, cluster_id=cluster_id, broker_id=id, rng=random.Random())
        (data / "bootstrap.checkpoint").write_bytes(_bootstrap(level))
        files.write(
            {**node_settings("controller", files), "log.dirs": str(data), **_voters(ports), **settings}
        )
        controllers.append(ServerProcess(files, [*jvm, MAIN_CLASS, str(files.config)]))
    return controllers


def write_first_voters(nodes: Sequence[ServerProcess], level: int = LEVEL) -> None:
    """Makes a formatted quorum dynamic, as `kafka-storage format --initial-controllers` would."""
    voters = tuple(
        Voter(
            voter_id=NodeId(node.files.id),
            voter_directory_id=read_identity(node.files.data).directory_id,
            endpoints=(Endpoint(LISTENER, LOOPBACK, node.files.port),),
            kraft_version_feature=KRAFT_VERSIONS,
        )
        for node in nodes
    )
    for node in nodes:
        log = node.files.data / f"{METADATA_TOPIC}-0"
        log.mkdir()
        (log / snapshot_name(LOG_START)).write_bytes(_bootstrap(level, VotersRecord(voters=voters)))


def _voters(ports: Mapping[int, int]) -> dict[str, str]:
    return {"controller.quorum.voters": ",".join(f"{id}@{LOOPBACK}:{port}" for id, port in ports.items())}


def _bootstrap(level: int, voters: VotersRecord | None = None) -> bytes:
    """What `kafka-storage format --release-version` would write."""
    records = features.format_records(level, features.default_features(level))
    if voters is not None and level < LEVEL:
        records = records[:0]  # Kafka 3.9 would take them for committed, and never write them to its log
    return b"".join(in_kafka_format(batch) for batch in decode_batches(first_snapshot(voters, records)))
