"""The commands that read a log of Kafka and those that format its directories understand the same meta.properties."""

import random

import pytest

from quorate.disks.kafka_disks.kafka_storage import format_kafka_broker
from quorate.disks.metadata_logs.kraft_log import PARTITION, is_quorate_directory, read_identity
from quorate.metadata.ids import uuid_to_text
from quorate.raft.log.errors import StorageRefused

DISK = "MkU3OEVBNTcwNTJENDM2Qg"
PLAIN = f"#written by Kafka\nversion=1\ncluster.id=orders\nnode.id=7\ndirectory.id={DISK}\n"
FILES = {
    "plain": (PLAIN.encode(), "orders"),
    "colons": (PLAIN.replace("=", ": ").encode(), "orders"),
    "spaces": (PLAIN.replace("=", " ").encode(), "orders"),
    "continued": (PLAIN.replace("orders", "ord\\\n  ers").encode(), "orders"),
    "notepad": (PLAIN.replace("\n", " \r\n").encode("utf-8-sig"), "orders"),
    "utf-16": (PLAIN.encode("utf-16"), "orders"),
    "latin-1 comment": (f"# geändert\n{PLAIN}".encode("latin-1"), "orders"),
    "escape": (PLAIN.replace("orders", "orders\\=").encode(), "orders="),
    "quotation marks": (PLAIN.replace("orders", '"orders"').encode(), '"orders"'),
    "id of ZooKeeper mode left over": (f"{PLAIN}broker.id=3\n".encode(), "orders"),
}


def log_with(directory, meta):
    (directory / "meta.properties").write_bytes(meta)
    (directory / PARTITION).mkdir()
    return directory / PARTITION


@pytest.mark.parametrize(("meta", "cluster_id"), FILES.values(), ids=FILES)
def test_reading_and_formatting_find_the_same_identity(tmp_path, meta, cluster_id):
    config = tmp_path / "server.properties"
    config.write_text(f"process.roles=broker\nnode.id=7\nlog.dirs={tmp_path}\n")

    identity = read_identity(log_with(tmp_path, meta))
    broker = format_kafka_broker(config, cluster_id, ignore_formatted=True, rng=random.Random(0))

    assert (identity.cluster_id, identity.node_id) == (cluster_id, 7)
    assert uuid_to_text(identity.directory_id) == broker.directories[0].id == DISK


DAMAGE = {
    "zeros": bytes(4096),
    "not UTF-8": b"owner=J\xfcrgen\n\xff\xfe\xa0\n",
    "space after a backslash": b"note=a\\ \n",
    "escape": b"path=C:\\users\n",
}


@pytest.mark.parametrize("damage", DAMAGE.values(), ids=DAMAGE)
def test_damage_in_other_lines_does_not_hide_whose_log_it_is(tmp_path, damage):
    identity = read_identity(log_with(tmp_path, PLAIN.encode() + damage))

    assert (identity.cluster_id, identity.node_id, uuid_to_text(identity.directory_id)) == ("orders", 7, DISK)


@pytest.mark.parametrize("other", [b"", b"node.id=7\n"])
def test_version_0_names_its_node_by_broker_id(tmp_path, other):
    assert read_identity(log_with(tmp_path, b"version=0\ncluster.id=c\nbroker.id=3\n" + other)).node_id == 3


@pytest.mark.parametrize(
    ("meta", "why"),
    [
        (bytes(100), "not text"),
        (b"cluster.id=\\u12\nnode.id=7", "four hexadecimal digits"),
        (b"cluster.id=c", "no 'node.id'"),
        (b"cluster.id=c\nnode.id=seven", "invalid id"),
    ],
    ids=["zeros", "escape", "no id", "no number"],
)
def test_a_damaged_file_is_refused_with_its_cause(tmp_path, meta, why):
    with pytest.raises(StorageRefused, match=why):
        read_identity(log_with(tmp_path, meta))


def test_a_damaged_file_of_quorate_is_not_taken_for_kafkas(tmp_path):
    log_with(tmp_path, b"cluster.id=\xff\nquorate.format=1\n\0\0")

    assert is_quorate_directory(tmp_path)
