"""Brokers' hosts with generated files in Kafka's formats, and a manifest that fits them."""

import contextlib
import gzip
import hashlib
import os
import pathlib
import struct
import uuid
import zlib

import attrs
import pytest
from crc32c import crc32c

from quorate.disks.kafka_disks.host_blockers import Blocked
from quorate.metadata.ids import uuid_to_text
from quorate.procedures.offline_migration.disk_revert import revert_broker
from quorate.procedures.offline_migration.formats import (
    BrokerPlan,
    Controller,
    DirectoryPlan,
    Manifest,
    Target,
    TopicPlan,
)
from quorate.procedures.offline_migration.inspection import inspect_broker
from quorate.procedures.offline_migration.preparation import passwords_in_backup, prepare_broker
from quorate.procedures.offline_migration.server_properties import Choices

CLUSTER = "MkU3OEVBNTcwNTJENDM2Qk"
HEX = "0123456789abcdef0123456789abcdef"
FIRST = "00000000000000000000.log"


def id_of(name):
    return uuid_to_text(uuid.UUID(bytes=b"\x01" + hashlib.sha256(name.encode()).digest()[:15]))


def varint(number):
    left, out = (number << 1) ^ (number >> 63), b""
    while left >= 0x80:
        out, left = out + bytes([left & 0x7F | 0x80]), left >> 7
    return out + bytes([left])


def batch(offset, pairs=((None, b"value"),), *, epoch=0, producer=-1, attributes=0):
    """Format v2."""
    body = b""
    for at, pair in enumerate(pairs):
        sized = b"".join(varint(-1) if part is None else varint(len(part)) + part for part in pair)
        record = b"\0\0" + varint(at) + sized + b"\0"
        body += varint(len(record)) + record
    checked = struct.pack(">hiqqqhii", attributes, len(pairs) - 1, 0, 0, producer, 0, 0, len(pairs))
    checked += gzip.compress(body) if attributes & 7 == 1 else body
    return struct.pack(">qiibI", offset, len(checked) + 9, epoch, 2, crc32c(checked)) + checked


def message(offset, magic):
    """Format v0 or v1."""
    checked = bytes([magic, 0]) + bytes(8 * magic) + struct.pack(">ii", -1, 5) + b"value"
    return struct.pack(">qiI", offset, len(checked) + 4, zlib.crc32(checked)) + checked


def producers(*ids):
    checked = struct.pack(">i", len(ids)) + b"".join(struct.pack(">q38x", id) for id in ids)
    return struct.pack(">hI", 1, crc32c(checked)) + checked


@contextlib.contextmanager
def silent(title, total):
    yield lambda done: None


def tree(root):
    """Every file and directory with its mode, owner and bytes."""
    return {
        str(path.relative_to(root)): (
            stat.st_mode,
            stat.st_uid,
            stat.st_gid,
            path.is_file() and path.read_bytes(),
        )
        for path in root.rglob("*")
        for stat in [path.lstat()]
    }


@attrs.define
class Host:
    """Broker 1 with two log directories, stopped cleanly."""

    root: pathlib.Path

    @classmethod
    def make(cls, root, settings="", cluster_id=CLUSTER):
        host = cls(root)
        for directory in host.dirs:
            directory.mkdir(parents=True)
            cluster = f"cluster.id={cluster_id}\n" if cluster_id else ""
            (directory / "meta.properties").write_text(f"#\n#Mon Jan 06\n{cluster}version=0\nbroker.id=1\n")
            (directory / ".kafka_cleanshutdown").touch()
        dirs = ",".join(map(str, host.dirs))
        host.config.write_text(f"broker.id=1\nlog.dirs={dirs}\nzookeeper.connect=\n{settings}")
        return host

    @property
    def dirs(self):
        return [self.root / "data-0", self.root / "data-1"]

    @property
    def config(self):
        return self.root / "server.properties"

    @property
    def new_config(self):
        return self.root / "server.kraft.properties"

    def replica(self, name, files=None, *, at=0, topic_id=None):
        path = self.dirs[at] / name
        path.mkdir(exist_ok=True)
        for file, data in ({FIRST: batch(0)} if files is None else files).items():
            (path / file).write_bytes(data)
        if topic_id is not None:
            (path / "partition.metadata").write_text(f"version: 0\ntopic_id: {topic_id}")
        return path

    def crash(self):
        for directory in self.dirs:
            (directory / ".kafka_cleanshutdown").unlink()
            (directory / ".lock").touch()

    def start_in_kraft_mode(self):
        """What a broker does to its directories: it copies the metadata log, and sets aside replicas without an id."""
        for directory in self.dirs:
            for path in list(directory.glob("*-[0-9]")):
                if not (path / "partition.metadata").exists():
                    path.rename(f"{path}.{HEX}-stray")
        self.replica("__cluster_metadata-0", {FIRST: batch(0), "quorum-state": b"{}"})

    def inspect(self):
        return inspect_broker(self.config, host="host-1", now_ms=0, progress=silent)

    def manifest(self, strays=(), **changes):
        inventory, plans, topics = self.inspect().inventory, [], {}
        for one in inventory.directories:
            replicas = {}
            for replica in one.replicas:
                if replica.name not in strays:
                    replicas.setdefault(replica.topic, []).append(replica.partition)
            topics |= {topic: TopicPlan(id=id_of(topic)) for topic in replicas}
            plans.append(
                DirectoryPlan(
                    path=one.path,
                    directory_id=one.directory_id or id_of(os.path.basename(one.path)),
                    fingerprint=one.fingerprint,
                    replicas={topic: tuple(partitions) for topic, partitions in replicas.items()},
                    strays=tuple(replica.name for replica in one.replicas if replica.name in strays),
                )
            )
        broker = BrokerPlan(
            id=inventory.broker_id,
            host="host-1",
            server_properties=str(self.config),
            settings=inventory.settings,
            config=inventory.config,
            directories=tuple(plans),
        )
        return attrs.evolve(manifest_of(brokers=(broker,), topics=topics), **changes)

    def prepare(self, manifest=None, *, dry_run=False, backup=None, **choices):
        manifest = manifest or self.manifest()

        def passwords(id):
            return backup and passwords_in_backup(backup, manifest, id)

        return prepare_broker(
            self.config, manifest, Choices(**choices), passwords=passwords, dry_run=dry_run, progress=silent
        )

    def revert(self, release=None, *, dry_run=False, ask=lambda work: None):
        return revert_broker(self.config, release, ask=ask, dry_run=dry_run, progress=silent)

    def blocked(self, step, *arguments):
        """The one blocker of a step, which must have changed nothing."""
        before = tree(self.root)
        with pytest.raises(Blocked) as caught:
            step(*arguments)
        assert tree(self.root) == before
        (blocker,) = caught.value.blockers
        assert all(part in str(caught.value) for part in (blocker.path, blocker.remedy))
        return blocker


def manifest_of(**changes):
    controllers = (Controller(id=100, host="c1", port=9093), Controller(id=101, host="::1", port=9094))
    plain = Manifest(
        cluster_id=CLUSTER, target=Target.KAFKA_4_4, controllers=controllers, brokers=(), topics={}
    )
    return attrs.evolve(plain, **changes)
