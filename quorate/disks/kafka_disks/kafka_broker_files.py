"""Creates and reads the directory of a local Kafka broker: its configuration, log directories and log file.

    server.properties       ordinary; written once; all but id, ports and directories may be changed
    data-0/meta.properties  cluster id, broker id and directory id: all that a broker needs in a new directory
    log4j2.properties       log levels, for brokers of 4.x (Log4j 2); written again if it is missing
    log4j.properties        the same for those of 3.9 (reload4j)
    broker.log              its log

Kafka brokers need no `kafka-storage format`: they read the directory's identity from meta.properties, and everything
else from the quorum.
"""

import pathlib
import random
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.admin.text.config_text import properties_text
from quorate.disks.kafka_disks.meta_properties import META, read_meta_values
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, replace_file
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.path_checks import exists
from quorate.network.ports import LOOPBACK
from quorate.server.config import files as config_files

_SETTINGS: Final = "server.properties"
_LISTENER: Final = "PLAINTEXT"
_LOG4J_2: Final = """\
# What this broker writes to broker.log, if it runs Kafka 4.x.
appender.console.type=Console
appender.console.name=console
appender.console.layout.type=PatternLayout
appender.console.layout.pattern=[%d] %p %m (%c)%n
rootLogger.level=INFO
rootLogger.appenderRef.console.ref=console
"""
_RELOAD4J: Final = """\
# What this broker writes to broker.log, if it runs Kafka 3.9.
log4j.rootLogger=INFO, console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.layout=org.apache.log4j.PatternLayout
log4j.appender.console.layout.ConversionPattern=[%d] %p %m (%c)%n
"""


@attrs.frozen(kw_only=True)
class KafkaBrokerFiles:
    """The id, address and file paths of a local Kafka broker."""

    id: int
    port: int
    directory: pathlib.Path

    @property
    def name(self) -> str:
        return f"kafka-{self.id}"

    @property
    def address(self) -> str:
        return f"{LOOPBACK}:{self.port}"

    @property
    def config(self) -> pathlib.Path:
        return self.directory / _SETTINGS

    @property
    def log4j_2(self) -> pathlib.Path:
        return self.directory / "log4j2.properties"

    @property
    def reload4j(self) -> pathlib.Path:
        return self.directory / "log4j.properties"

    @property
    def log(self) -> pathlib.Path:
        return self.directory / "broker.log"


@attrs.frozen(kw_only=True)
class KafkaBrokerPlan:
    """The configuration of a new broker."""

    id: int
    port: int
    directory: pathlib.Path
    cluster_id: str
    controllers: str
    """The value of controller.quorum.bootstrap.servers."""
    controller_listener: str = "CONTROLLER"
    """The controllers' listener name in the log; brokers find the controllers by it."""
    voters: frozenset[int] = frozenset()
    """The controllers' ids. Brokers must have other ids."""
    log_dirs: int = 1
    replication: int = 1
    """Replication factor of internal topics; at most the number of brokers."""
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """Additional settings, which override the written ones."""


def lay_out_broker(plan: KafkaBrokerPlan, rng: random.Random) -> KafkaBrokerFiles:
    """Creates the directory of a new broker. An existing one is not changed.

    Raises:
        Refused: the directory is of another broker or cluster, or the id is a controller's.
    """
    files = KafkaBrokerFiles(id=plan.id, port=plan.port, directory=plan.directory)
    if exists(files.config):
        return find_broker(plan.directory, plan.cluster_id)
    if plan.id in plan.voters:
        raise Refused(
            f"Broker id {plan.id} is the node.id of a controller.",
            why="a broker and a controller cannot have the same id",
            remedy=f"use other ids: --first-id {max(plan.voters) + 1}",
        )
    if "," in str(plan.directory):
        raise Refused(
            "The path of a broker's directory must not contain a comma.",
            where=str(plan.directory),
            why="log.dirs is a comma-separated list of directories",
            remedy="use another --dir",
        )
    log_dirs = [plan.directory / f"data-{number}" for number in range(plan.log_dirs)]
    for log_dir in log_dirs:
        RealFiles().make_directory(log_dir)
        write_meta(log_dir, cluster_id=plan.cluster_id, broker_id=plan.id, rng=rng)
    values = _broker_settings(plan, log_dirs) | dict(plan.settings)
    comments = [
        f"{files.name}: an Apache Kafka broker that uses Quorate controllers.",
        "To change settings, edit this file and restart the broker. Keep id, ports and directories.",
    ]
    files.config.write_text(properties_text(values, comments))
    return files


def ensure_logging(files: KafkaBrokerFiles) -> None:
    """Configures logging to the console, for all releases. Existing files are not changed."""
    for path, text in ((files.log4j_2, _LOG4J_2), (files.reload4j, _RELOAD4J)):
        if not exists(path):
            path.write_text(text)


def find_broker(directory: pathlib.Path, cluster_id: str) -> KafkaBrokerFiles:
    """Reads the directory of an existing broker.

    Raises:
        Refused: it belongs to another cluster, or cannot be read.
    """
    path = directory / _SETTINGS
    texts = config_files.read_properties(path) if exists(path) else {}
    values = {key: text.cleaned.strip() for key, text in texts.items()}
    try:
        id, port = int(values["node.id"]), int(values["listeners"].rpartition(":")[2])
        first = pathlib.Path(values["log.dirs"].partition(",")[0])
    except (KeyError, ValueError) as error:
        raise Refused(
            "A broker's directory cannot be read.",
            where=str(path),
            why=f"the file does not have the format that `quorate kafka up` writes: {error}",
            remedy="restore the file, or use another --dir",
        ) from error
    stored_cluster_id = read_meta_values(first).get("cluster.id")
    if stored_cluster_id != cluster_id:
        raise Refused(
            f"This broker belongs to cluster {stored_cluster_id}, not to {cluster_id}.",
            where=str(first / META),
            why="its data belong to another cluster's topics",
            remedy="use a separate --dir for each cluster",
        )
    return KafkaBrokerFiles(id=id, port=port, directory=directory)


def write_meta(directory: pathlib.Path, *, cluster_id: str, broker_id: int, rng: random.Random) -> str:
    """Writes the meta.properties of a broker's log directory. Returns the new directory id."""
    directory_id = uuid_to_text(random_uuid(rng))
    lines = (
        "version=1",
        f"cluster.id={config_files.escaped(cluster_id)}",
        f"node.id={broker_id}",
        f"directory.id={directory_id}",
    )
    replace_file(RealFiles(), directory / META, ("\n".join(lines) + "\n").encode())
    return directory_id


def _broker_settings(plan: KafkaBrokerPlan, log_dirs: list[pathlib.Path]) -> dict[str, str]:
    controller = plan.controller_listener
    return {
        "node.id": str(plan.id),
        "process.roles": "broker",
        "listeners": f"{_LISTENER}://{LOOPBACK}:{plan.port}",
        "controller.listener.names": controller,
        "listener.security.protocol.map": f"{controller}:PLAINTEXT,{_LISTENER}:PLAINTEXT",
        "controller.quorum.bootstrap.servers": plan.controllers,
        "log.dirs": ",".join(map(str, log_dirs)),
        **small_broker_settings(plan.replication),
    }


def small_broker_settings(replicas: int) -> dict[str, str]:
    """Returns settings for a few brokers on one machine: small internal topics, and no rebalance delay."""
    replication = str(replicas)
    in_sync = str(min(2, replicas))
    return {
        "offsets.topic.num.partitions": "3",
        "offsets.topic.replication.factor": replication,
        "transaction.state.log.num.partitions": "3",
        "transaction.state.log.replication.factor": replication,
        "transaction.state.log.min.isr": in_sync,
        "share.coordinator.state.topic.num.partitions": "3",
        "share.coordinator.state.topic.replication.factor": replication,
        "share.coordinator.state.topic.min.isr": in_sync,
        "group.initial.rebalance.delay.ms": "0",
        "log.cleaner.dedupe.buffer.size": str(8 * 1024 * 1024),
        "num.network.threads": "2",
        "num.io.threads": "4",
    }
