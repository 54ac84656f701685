"""Whether an Apache Kafka node starts on a metadata directory: by the rules of its source, and by starting it."""

import enum
import json
from collections.abc import Mapping
from pathlib import Path

import trio

from quorate.disks.metadata_logs.kraft_log import PARTITION
from quorate.metadata.path_checks import is_dir, is_file
from tests.e2e.java.artifacts import VERSIONS
from tests.rigs.nodes import WITHIN_S, Kind, Node, Place
from tests.rigs.waiting import until


class Obstacle(enum.Enum):
    """What stops a starting Kafka node, in the order in which it meets them."""

    IDENTITY = "meta.properties"
    """`KafkaRaftServer.initializeLogDirs` needs the file, with a known version, a cluster id and a node id."""
    LOCK = ".lock"
    """`KafkaRaftManager` opens it for writing."""
    VOTE = "quorum-state"
    """`FileQuorumStateStore` accepts a missing file. Otherwise the first line must be a JSON object with a version."""


def obstacles(directory: Path) -> frozenset[Obstacle]:
    is_met = {
        Obstacle.IDENTITY: not _has_identity(directory / "meta.properties"),
        Obstacle.LOCK: is_dir(directory / ".lock"),
        Obstacle.VOTE: not _is_accepted_vote(directory / PARTITION / "quorum-state"),
    }
    return frozenset(filter(is_met.get, Obstacle))


def _has_identity(file: Path) -> bool:
    lines = file.read_text("latin-1").splitlines() if is_file(file) else []
    values = dict(line.split("=", 1) for line in lines if "=" in line)
    id_key = {"0": "broker.id", "1": "node.id"}.get(values.get("version", "0"))
    return id_key in values and "cluster.id" in values


def _is_accepted_vote(file: Path) -> bool:
    if not is_file(file):
        return True
    try:
        state = json.loads(file.read_bytes().partition(b"\n")[0])
    except ValueError:
        return False
    return isinstance(state, dict) and state.get("data_version") in (0, 1)


async def controller_starts(settings: Mapping[str, str], home: Path) -> bool:
    """Starts a real Kafka controller, whose configuration and output go to `home`, and kills it again."""
    port = int(settings["listeners"].rpartition(":")[2])
    node = Node(Kind.KAFKA, Place(id=int(settings["node.id"]), port=port, advertised_port=port), home)
    node.files.write(settings)
    node.use_kafka(VERSIONS[-1])
    await node.start()
    try:
        await until(lambda: not node.running or node.has_logged("Kafka Server started"), within_s=WITHIN_S)
        return node.running
    finally:
        with trio.CancelScope(shield=True):
            await node.crash()
