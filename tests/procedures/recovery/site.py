"""A cluster after a disaster: a backup, the generated disks of Kafka's brokers, and the restored controller."""

import itertools
import json
import shutil
import struct

import attrs

from quorate.cli.entry import main
from quorate.controller.engine.events import SnapshotLoaded, Turn
from quorate.controller.handlers.recovery import CLOCK_START_MS
from quorate.controller.recovery_guard import RecoveryGuard
from quorate.disks.kafka_disks.log_dirs import METADATA_LOG
from quorate.disks.metadata_logs.kraft_directory import KraftPlan, make_kraft_directory
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import OffsetAndEpoch, ReplicaKey, uuid_to_text
from quorate.metadata.records import ConfigRecord
from quorate.procedures.backups.backup import write_backup
from quorate.raft.core.messages import FetchRequest
from quorate.server.kafka_brokers.fetch import in_kafka_format
from tests.controller.cluster_state import ClusterState, directory
from tests.controller.stepped_controller import SteppedController, registration
from tests.procedures.offline_migration.hosts import CLUSTER, FIRST, batch, id_of
from tests.raft.log.building import voters

DAY_MS = 86_400_000
NOW_MS = CLOCK_START_MS + 400 * DAY_MS
FAR_FUTURE_MS = 2**50


class Site:
    """`cluster` is the metadata at the backup. It has the brokers 1, 2 and 3."""

    def __init__(self, root, capsys):
        self.root = root
        self.cluster = ClusterState()
        self._capsys = capsys
        self._numbers = itertools.count()
        for broker in (1, 2, 3):
            self.cluster.add_broker(broker)
            self.format_broker(broker)

    def format_broker(self, broker, settings="", disk=0):
        data = self.root / f"broker-{broker}"
        data.mkdir(exist_ok=True)
        identity = (
            f"cluster.id={CLUSTER}\nnode.id={broker}\ndirectory.id={uuid_to_text(directory(broker, disk))}"
        )
        (data / "meta.properties").write_text(f"version=1\n{identity}\n")
        self.broker_config(broker).write_text(
            f"process.roles=broker\nnode.id={broker}\nlog.dirs={data}\n{settings}"
        )

    def broker_config(self, broker):
        return self.root / f"broker-{broker}.properties"

    def configure(self, topic, key, value):
        self.cluster.replay([ConfigRecord(resource_type=2, resource_name=topic, name=key, value=value)])

    def store(self, broker, name, *, end=1, epoch=0, producer=-1, topic_id=None, time_ms=FAR_FUTURE_MS):
        """Writes a replica as a killed broker leaves it."""
        topic = name.rpartition("-")[0]
        known = self.cluster.image.topics.by_name(topic)
        topic_id = topic_id or (id_of(topic) if known is None else uuid_to_text(known.id))
        path = self.root / f"broker-{broker}" / name
        path.mkdir(exist_ok=True)
        (path / FIRST).write_bytes(b"".join(batch(at, epoch=epoch, producer=producer) for at in range(end)))
        (path / FIRST).with_suffix(".timeindex").write_bytes(struct.pack(">qi", time_ms, 0) + bytes(120))
        (path / "partition.metadata").write_text(f"version: 0\ntopic_id: {topic_id}")
        return path

    def run(self, *words, code=0):
        """Returns the command's document, or its error."""
        self._capsys.readouterr()
        found = main([*map(str, words), "--output", "json"])
        printed = self._capsys.readouterr()
        assert found == code, printed
        document = json.loads(printed.out)
        return document["error"] if code else document

    def inventories(self, *brokers):
        words = []
        for broker in brokers or (1, 2, 3):
            path = self.root / f"broker-{broker}.json"
            self.run("storage", "inspect", self.broker_config(broker), "--out", path)
            words += ["--inventory", path]
        return words

    def controller_config(self, node_id=3000):
        """Returns the file of a controller with a new directory, which becomes `self.directory`."""
        self.directory = self.root / f"controller-{next(self._numbers)}"
        config = self.directory.with_suffix(".properties")
        config.write_text(
            f"process.roles=controller\nnode.id={node_id}\nlisteners=CONTROLLER://127.0.0.1:{node_id}\n"
            "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:9\n"
            f"metadata.log.dir={self.directory}\n"
        )
        return config

    def backup(self):
        path = self.root / f"backup-{next(self._numbers)}"
        write_backup(path, CLUSTER, self.cluster.image, voters(3000, 3001, 3002))
        return path

    def restore(self, *options, code=0, node_id=3000):
        return self.run(
            "storage", "restore", self.backup(), self.controller_config(node_id), *options, code=code
        )

    def compare(self, *options, brokers=()):
        """Restores with inventories, and returns the texts of the remarks by kind and subject."""
        document = self.restore(*self.inventories(*brokers), "--yes", *options)
        return {(one["kind"], one["subject"]): one["text"] for one in document["remarks"]}

    def copied_log(self, broker):
        """Returns a copy of a running broker's metadata log, which has the cluster's present state."""
        image = self.cluster.image
        end = OffsetAndEpoch(image.offset + 1, image.provenance.epoch)
        plan = KraftPlan(
            directory=self.root / f"copy-{next(self._numbers)}",
            cluster_id=CLUSTER,
            node_id=broker,
            directory_id=directory(broker),
            bootstrap=b"",
            snapshot=(end, map(in_kafka_format, sealed(end, image, None))),
            log_start=end.offset,
            log=(),
            epochs=((end.epoch, end.offset),),
            epoch=end.epoch,
            static_voters=(3000,),
        )
        make_kraft_directory(plan)
        return plan.directory

    def recover_running(self, *options, brokers=(1, 2, 3), code=0):
        words = [*map(self.copied_log, brokers), "--config", self.controller_config(), *options]
        return self.run("storage", "recover", *words, "--brokers-running", "--yes", code=code)

    def recover(self, *words, config=None, code=0):
        """The voters of this site's backups have invented addresses, so they are not asked."""
        options = ["--config", config or self.controller_config(), "--yes", "--ignore-live-voters"]
        return self.run("storage", "recover", *words, *options, code=code)

    def keep_log(self, broker):
        """Gives the broker's own disk a metadata log with the present state, and returns a copy of it."""
        copy = self.copied_log(broker)
        shutil.copytree(
            copy / METADATA_LOG, self.root / f"broker-{broker}" / METADATA_LOG, dirs_exist_ok=True
        )
        return copy

    def image(self):
        return LogFiles.at(self.directory).image()

    def partition(self, topic, index=0):
        return self.image().topics.by_name(topic).partition(index)

    def start(self, wall_ms=NOW_MS):
        controller = RecoveredController.on(self.image(), wall_ms)
        controller.pass_time(100)
        return controller


@attrs.define
class RecoveredController(SteppedController):
    wall_ms: int = NOW_MS

    @classmethod
    def on(cls, image, wall_ms=NOW_MS, slices_of=2_000):
        """Returns a controller that has loaded this image, leads, and has taken one turn."""
        made = cls(wall_ms=wall_ms)
        made.use_slices_of(slices_of)
        made.step(SnapshotLoaded(OffsetAndEpoch(image.offset + 1, image.provenance.epoch), image))
        return made.lead(image.provenance.epoch + 1)

    @property
    def log_end(self):
        return self.log[-1].end_offset if self.log else self.controller.committed_end

    @property
    def image(self):
        return self.controller.committed_image

    def turn(self):
        effects = self.step(Turn(self.log_end, wall_ms=self.wall_ms))
        assert not effects.faults
        return effects

    def partition(self, topic, index=0):
        return self.image.topics.by_name(topic).partition(index)

    def finish(self, request):
        """Returns the response to a request that may take several turns."""
        token = self.submit(request)
        self.pass_time(100)
        return self.responses[token]

    def hear(self, *brokers, seconds=1):
        """These brokers have the whole log, and send a heartbeat every second."""
        for _ in range(seconds):
            for broker in brokers:
                self.submit(self.heartbeat(broker))
            self.pass_time(1_000)

    def leader_and_isr(self, topic, index=0):
        partition = self.partition(topic, index)
        return partition.leader, partition.isr

    def start_broker(self, broker):
        """A new process that was killed before registers, and is unfenced. Returns its epoch."""
        epoch = self.finish(registration(broker, life=self.wall_ms)).broker_epoch
        self.pass_time(100)
        assert not self.finish(self.heartbeat(broker)).is_fenced
        self.pass_time(100)
        return epoch


def fetch(offset=0, epoch=0, broker=1, disk=None):
    return FetchRequest(
        replica=ReplicaKey(broker, disk),
        epoch=epoch,
        offset=offset,
        last_fetched_epoch=epoch,
        max_wait_ms=0,
        max_bytes=1,
    )


def guard_of(image):
    return RecoveryGuard(image.recoveries[-1].recovery_id)
