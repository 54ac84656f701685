"""The writer on real trees: what was read and is written again is what was there."""

import json
import re
from typing import Any

import attrs
import pytest

from quorate.metadata.image.image import MetadataImage
from quorate.zookeeper.kafka_znodes.layout import unwritable
from quorate.zookeeper.kafka_znodes.reconcile import reconcile
from quorate.zookeeper.kafka_znodes.writer import writes
from quorate.zookeeper.kafka_znodes.writes import MAX_WRITE_BYTES, MAX_WRITE_OPS
from quorate.zookeeper.znodes import Tree
from tests.rigs.sizes import size
from tests.zookeeper.kafka_znodes.applying import applied_writes, new_cluster
from tests.zookeeper.kafka_znodes.images import OPTIONS, image_of, real_image, without_epochs
from tests.zookeeper.kafka_znodes.trees import REAL, real

TREES = size([name for name in REAL if name != "large"], full=REAL)


@pytest.mark.parametrize("name", TREES)
def test_unchanged_image_needs_no_writes(name: str) -> None:
    tree = real(name)

    assert list(reconcile(tree, real_image(name), OPTIONS)) == []
    assert list(writes(real_image(name), image_of(tree), OPTIONS)) == []


def _cluster_of(name: str) -> Any:
    tree = new_cluster()
    tree["/cluster/id"] = attrs.evolve(tree["/cluster/id"], data=real(name)["/cluster/id"].data)
    return tree


@pytest.mark.parametrize("name", TREES)
def test_real_image_written_to_a_new_cluster_reads_the_same(name: str) -> None:
    image = real_image(name)

    by_delta = applied_writes(_cluster_of(name), writes(MetadataImage.EMPTY, image, OPTIONS))
    by_reconcile = applied_writes(_cluster_of(name), reconcile(_cluster_of(name), image, OPTIONS))

    for tree in (by_delta, by_reconcile):
        assert without_epochs(image_of(tree)) == without_epochs(image)
        assert list(reconcile(tree, image, OPTIONS)) == []


def _shown(path: str, data: bytes | None) -> object:
    """The data, without what does not come back: who wrote a state, in which order a set was, ciphertext."""
    if data is None:
        return None
    if path.endswith("/state"):
        return re.sub(rb'"controller_epoch":[0-9]+', b"", data)
    if path == "/latest_producer_id_block":
        return json.loads(data)["block_end"]
    if re.match("/kafka-acl(-extended/prefixed)?/", path):
        text = json.loads(data)
        return sorted(map(str, text.pop("acls"))), text
    text = re.sub(r'"initializationVector:[^"]*"', '"encrypted"', data.decode())
    return json.loads(text)


_METADATA = re.compile(
    "/brokers/topics/.+|/config/(?!changes).+/.+|/kafka-acl(?:-extended/prefixed)?/[A-Z][a-zA-Z]+/.+"
    "|/delegation_token/tokens/.+|/latest_producer_id_block"
)


@pytest.mark.parametrize("name", TREES)
def test_written_znodes_have_the_json_that_kafka_wrote(name: str) -> None:
    tree = applied_writes(_cluster_of(name), writes(MetadataImage.EMPTY, real_image(name), OPTIONS))

    def metadata(one: Tree) -> dict[str, object]:
        return {p: _shown(p, node.data) for p, node in one.items() if _METADATA.fullmatch(p)}

    ours, theirs = metadata(tree), metadata(real(name))
    assert ours == theirs
    assert len(ours) > 30


@pytest.mark.slow
def test_a_topic_of_very_many_partitions_takes_several_multis() -> None:
    image = real_image("large")

    sizes = [len(write.ops) for write in writes(MetadataImage.EMPTY, image, OPTIONS)]
    back = [len(write.ops) for write in writes(image, MetadataImage.EMPTY, OPTIONS)]

    assert max(sizes + back) <= MAX_WRITE_OPS
    assert MAX_WRITE_BYTES < 2**20


@pytest.mark.parametrize("name", TREES)
def test_deleting_all_metadata_leaves_the_znodes_of_a_new_cluster(name: str) -> None:
    image = real_image(name)
    tree = applied_writes(_cluster_of(name), writes(MetadataImage.EMPTY, image, OPTIONS))

    by_delta = applied_writes(tree, writes(image, MetadataImage.EMPTY, OPTIONS))
    by_reconcile = applied_writes(tree, reconcile(tree, MetadataImage.EMPTY, OPTIONS))

    for emptied in (by_delta, by_reconcile):
        assert image_of(emptied).same_metadata(MetadataImage.EMPTY)
        assert list(reconcile(emptied, MetadataImage.EMPTY, OPTIONS)) == []
        assert [
            p for p in emptied if p.startswith(("/brokers/topics/", "/config/users/", "/config/topics/"))
        ] == []


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", REAL)
def test_image_read_from_zookeeper_has_nothing_unwritable(name: str) -> None:
    assert unwritable(real_image(name), with_secret=True) == ()
