"""Remedies for damaged znodes: following them loses no data."""

import re

import pytest

from quorate.metadata.findings import Category, Severity
from quorate.zookeeper.kafka_znodes.issues import remedy_for
from quorate.zookeeper.kafka_znodes.nodes import decode_producer_ids
from quorate.zookeeper.kafka_znodes.security import AclNode, decode_acls
from tests.zookeeper.kafka_znodes.edges import read_with


@pytest.mark.parametrize(
    ("path", "stake"),
    [
        ("/latest_producer_id_block", "allocated twice"),
        ("/brokers/topics/orders", "its messages with it"),
        ("/brokers/topics/orders/partitions/0/state", "acknowledged messages could be lost"),
    ],
)
@pytest.mark.parametrize("data", [b"{", b"[]"])
def test_remedy_warns_against_removing_a_critical_znode(path: str, stake: str, data: bytes) -> None:
    [issue] = read_with({path: data}).of(Severity.BLOCKER)

    assert issue.remedy.startswith("Do not remove it")
    assert stake in issue.remedy


def test_remedy_does_not_reset_the_controller_epoch_if_topics_exist() -> None:
    for reading in (read_with({"/controller_epoch": b"x"}), read_with({}, "/controller_epoch")):
        [issue] = (one for one in reading.issues if one.path == "/controller_epoch")
        assert "above every controller_epoch" in issue.remedy


def test_every_category_has_its_own_remedy() -> None:
    assert len({remedy_for(category, "not-json") for category in Category}) == len(Category)


def test_json_in_remedies_can_be_decoded() -> None:
    [block] = re.findall(r"\{.*\}", remedy_for(Category.PRODUCER_IDS, "not-json"))
    [acls] = re.findall(r"\{.*\}", remedy_for(Category.ACLS, "not-json"))

    given = decode_producer_ids(block.encode())
    assert given is not None
    assert given.last - given.first == 999
    assert given.first >= 10**12
    assert decode_acls(AclNode(2, 3, "t"), acls.encode()) == []
