"""A recorded Kafka voter's directory and a Quorate configuration for it, to swap back and forth."""

import contextlib
import json
import pathlib
import shutil
import uuid

from quorate.admin.text.config_text import properties_text
from quorate.disks.metadata_logs import kraft_log
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.swap_steps import Swap
from quorate.disks.metadata_logs.voter_swap import swap_voter
from quorate.metadata.files import RealFiles
from quorate.metadata.records import (
    NoOpRecord,
    RegisterBrokerRecord,
    RemoveTopicRecord,
    UnregisterBrokerRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch, read_batch, seal_entries
from quorate.metadata.records.kafka_records import encode_entries
from quorate.raft.log.directory import open_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER
from quorate.server.kafka_brokers.fetch import in_kafka_format
from tests.disks.metadata_logs.crash_states import read_tree
from tests.metadata.records.kafka_logs import ARTEFACTS
from tests.rigs.commands import Ran, call_main
from tests.rigs.ports import free_port

STATIC, DYNAMIC = "log-3.9.2", "upgraded-4.4.0"
ID = uuid.UUID(int=7_000)


class Host:
    def __init__(self, home: pathlib.Path, recording: str = STATIC) -> None:
        self.disk, self.config = home / "disk", home / "quorate.properties"
        self.kafka, self.quorate = self.disk / "kafka", self.disk / "quorate"
        self.partition = self.kafka / kraft_log.PARTITION
        self.partition.mkdir(parents=True)
        for file in (ARTEFACTS / recording).rglob("*"):
            if file.is_file() and file.suffix != ".txt":
                is_outside = file.name in ("meta.properties", "bootstrap.checkpoint")
                shutil.copyfile(file, (self.kafka if is_outside else self.partition) / file.name)
        self.meta = kraft_log.read_identity(self.kafka)
        if recording == DYNAMIC:  # it was recorded in combined mode
            own = LogFiles.at(self.kafka).image().cluster.broker(self.meta.node_id)
            topics = [
                RemoveTopicRecord(topic_id=topic.id) for topic in LogFiles.at(self.kafka).image().topics
            ]
            append_in_kafka(self, *topics, UnregisterBrokerRecord(broker_id=own.id, broker_epoch=own.epoch))
        addresses = {id: f"127.0.0.1:{free_port()}" for id in kraft_log.describe(self.partition).voters.ids}
        self.settings = {
            "process.roles": "controller",
            "node.id": str(self.meta.node_id),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"CONTROLLER://{addresses[self.meta.node_id]}",
            "controller.quorum.voters": ",".join(f"{id}@{address}" for id, address in addresses.items()),
        }

    def take_over(self, *options: object, offline: bool = True) -> Ran:
        self.config.write_text(properties_text(self.settings | {"metadata.log.dir": str(self.quorate)}))
        options += ("--offline",) if offline else ()
        return call_main("storage", TAKE_OVER, self.kafka, "--config", self.config, *options)

    def hand_back(self, *options: object) -> Ran:
        return call_main("storage", HAND_BACK, self.quorate, "--into", self.kafka, *options)

    def swap(self, command: str) -> None:
        """Runs a swap without the command line and its checks, which is faster."""
        source, target = (self.kafka, self.quorate) if command == TAKE_OVER else (self.quorate, self.kafka)
        swap_voter(Swap(command, source, target), lambda _: None, dry_run=False)

    def kafka_vote(self) -> dict:
        return json.loads((self.partition / "quorum-state").read_text())

    def set_kafka_vote(self, **fields: object) -> None:
        (self.partition / "quorum-state").write_text(json.dumps(self.kafka_vote() | fields))

    def open_quorate(self):
        return open_directory(self.quorate, node_id=self.meta.node_id, is_controller=True)

    def append_in_quorate(self, *records, kafka_entry: bytes | None = None, by_kafka: bool = False) -> None:
        """Appends a batch of a Quorate or a Kafka leader. `kafka_entry` is an encoded record of the latter."""
        opened = self.open_quorate()
        summary = opened.log.summary()
        batch = RecordBatch.seal(
            records or [NoOpRecord()],
            base_offset=summary.end.offset,
            epoch=summary.end.epoch,
            append_time_ms=1,
        )
        if kafka_entry is not None:
            batch = RecordBatch.wrap(read_batch(seal_entries(batch, 1, encode_entries(0, [kafka_entry]))))
        elif by_kafka:
            batch = RecordBatch.wrap(read_batch(in_kafka_format(batch)))
        opened.log.append([batch], summary.start)
        opened.log.flush()
        opened.close()


def vote_in(host, directory):
    """Returns the vote with which a process that has already read meta.properties would start, or None."""
    if (directory / ".lock").is_dir():
        return None
    if directory == host.kafka:
        return kraft_log.read_election(host.partition)[0]
    with contextlib.suppress(StorageRefused):
        return QuorumStateFile(RealFiles(), directory).read()
    return None


def append_in_kafka(host, *records, is_control=False, cut=None):
    end = kraft_log.describe(host.partition).log.end
    batch = KafkaBatch(
        base_offset=end.offset, epoch=end.epoch, append_time_ms=1, is_control=is_control, records=records
    )
    with next(host.partition.glob("*.log")).open("ab") as file:
        file.write(encode_batch(batch)[:cut])


def assert_refused(host, run, text):
    def files():
        return {name: content for name, content in read_tree(host.disk).items() if not name.endswith("lock")}

    before, ran = files(), run()
    assert ran.code != 0, ran.transcript
    assert text in " ".join(ran.output.split()), ran.transcript
    assert files() == before


def broker(id, *features):
    return RegisterBrokerRecord(
        broker_id=id, incarnation_id=ID, broker_epoch=1, end_points=(), features=features
    )


def contents(directory: pathlib.Path) -> list[bytes]:
    """Returns the data of the newest snapshot and the later log, in Kafka's format."""
    files = LogFiles.at(directory)
    snapshot = [batch for batch in files.snapshot_batches(files.snapshots[-1]) if not batch.is_control]
    return [*map(in_kafka_format, [*snapshot, *files.batches(files.snapshots[-1].offset)])]
