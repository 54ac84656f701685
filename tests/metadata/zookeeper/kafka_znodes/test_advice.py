"""What is said of a damaged znode: whoever follows it loses nothing."""

import re

import pytest

from quorate.metadata.zookeeper.kafka_znodes.issues import Category, Severity, remedy_for
from quorate.metadata.zookeeper.kafka_znodes.nodes import decode_producer_ids
from quorate.metadata.zookeeper.kafka_znodes.security import AclNode, decode_acls
from tests.metadata.zookeeper.kafka_znodes.edges import read_with


@pytest.mark.parametrize(
    ("path", "stake"),
    [
        ("/latest_producer_id_block", "given out twice"),
        ("/brokers/topics/orders", "its messages with it"),
        ("/brokers/topics/orders/partitions/0/state", "acknowledged messages could be lost"),
    ],
)
@pytest.mark.parametrize("data", [b"{", b"[]"])
def test_what_kafka_would_take_for_never_there_is_not_to_be_removed(
    path: str, stake: str, data: bytes
) -> None:
    [trouble] = read_with({path: data}).of(Severity.BLOCKER)

    assert trouble.remedy.startswith("Do not remove it")
    assert stake in trouble.remedy


def test_the_controller_epoch_is_not_reset_where_there_are_topics() -> None:
    for reading in (read_with({"/controller_epoch": b"x"}), read_with({}, "/controller_epoch")):
        [trouble] = (one for one in reading.issues if one.path == "/controller_epoch")
        assert "above every controller_epoch" in trouble.remedy


def test_every_kind_of_metadata_has_an_advice_of_its_own() -> None:
    assert len({remedy_for(category, "not-json") for category in Category}) == len(Category)


def test_what_is_to_be_written_can_be_read() -> None:
    [block] = re.findall(r"\{.*\}", remedy_for(Category.PRODUCER_IDS, "not-json"))
    [acls] = re.findall(r"\{.*\}", remedy_for(Category.ACLS, "not-json"))

    given = decode_producer_ids(block.encode())
    assert given is not None
    assert given.last - given.first == 999
    assert given.first >= 10**12
    assert decode_acls(AclNode(2, 3, "t"), acls.encode()) == []
