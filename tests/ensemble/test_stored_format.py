"""The bytes of records and snapshot blocks. What a release has written must stay readable: never change these."""

import contextlib
from typing import Any

import pytest

from quorate.ensemble.records import Entry, read_entry, write_entry
from quorate.ensemble.snapshot import SnapshotEncoder, load_state
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import encode_payload
from quorate.metadata.steps import finish
from quorate.zookeeper import transactions as changes
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.sessions import Session
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Transaction
from quorate.zookeeper.tree import Node
from quorate.zookeeper.znodes import CONTAINER, ErrorCode

_PATH = "00000002 2f61"
_OPEN = "00000001 0000001f 00000005 776f726c64 00000006 616e796f6e65"
_READ = "00000001 00000001 00000005 776f726c64 00000006 616e796f6e65"
_BY_IP = (Acl(3, "ip", "::1"),)
_IP = "00000001 00000003 00000002 6970 00000003 3a3a31"

CHANGES = {
    changes.Created("/a", b"x", OPEN, 7): f"01 {_PATH} 00000001 78 {_OPEN} 0000000000000007",
    changes.Deleted("/a"): f"02 {_PATH}",
    changes.DataSet("/a", None, 2): f"03 {_PATH} ffffffff 00000002",
    changes.AclSet("/a", _BY_IP, 3): f"04 {_PATH} {_IP} 00000003",
    changes.Checked("/a"): f"05 {_PATH}",
    changes.SessionOpened(7, 4000, b"pw"): "06 0000000000000007 00000fa0 00000002 7077",
    changes.SessionClosed(7): "07 0000000000000007",
    changes.Created("/a", b"", OPEN, 0, CONTAINER): f"08 {_PATH} 00000000 {_OPEN} ffffffffffffffff",
    changes.SessionResumed(7, 4000): "09 0000000000000007 00000fa0",
    changes.EnsembleBootstrapped(): "0a",
}
RECORD = (
    "01 0000000000000004 0000000000000005 ffffff9b 00000006"
    " 0000000100000002 0000000000000003 0000000000000007 00000001"
)


def _own_znode(path: bytes, acl: str = _OPEN, aversion: str = "00000000") -> str:
    return f"{len(path):08x} {path.hex()} 00000000 {acl} {'00' * 52} {aversion} {'00' * 12}"


BLOCKS = [
    bytes.fromhex(text)
    for text in (
        "48 01 0000000100000002 01",
        "53 0000000000000007 00000fa0 00000002 7077 0000000000000004 0000000000000005",
        "5a"
        + _own_znode(b"/")
        + _own_znode(b"/zookeeper")
        + _own_znode(b"/zookeeper/config", _READ, "ffffffff")
        + _own_znode(b"/zookeeper/quota")
        + f"{_PATH} 00000001 78 {_IP} 0000000000000007 0000000000000011 0000000000000012 0000000000000013"
        " 0000000000000014 0000000000000015 00000016 00000017 00000018 0000000000000019",
    )
]


def loaded(blocks: list[bytes]) -> ServerState[Any]:
    records = [OpaqueRecord(data=one) for one in blocks]
    return finish(load_state([RecordBatch.seal(records, base_offset=0, epoch=1, append_time_ms=0)]))


def written(state: ServerState[Any]) -> list[bytes]:
    with contextlib.closing(SnapshotEncoder(state)) as encoder:
        return [one.data for one in encoder.records()]


def test_every_kind_of_change_has_its_bytes() -> None:
    assert {type(change) for change in CHANGES} == set(changes.Change.__args__)


@pytest.mark.parametrize("change", CHANGES, ids=lambda change: CHANGES[change][:2])
def test_a_record_has_the_released_bytes(change: changes.Change) -> None:
    entry = Entry(Transaction(0x1_0000_0002, 3, 7, (change,)), 4, 5, ErrorCode.NO_NODE, 6)
    data = bytes.fromhex(RECORD + CHANGES[change])

    assert finish(write_entry(entry)) == data
    assert finish(read_entry(data)) == entry


def test_a_batch_wraps_a_record_in_the_released_bytes() -> None:
    assert encode_payload([OpaqueRecord(data=b"xy")]).hex() == "8183194e2300427879"


def test_a_snapshot_has_the_released_bytes() -> None:
    state: ServerState[Any] = ServerState(last_zxid=0x1_0000_0002)
    state.is_bootstrapped, state.sessions[7] = True, Session(4000, b"pw", 4, 5)
    node = Node(b"x", _BY_IP, 7, 0x11, 0x14)
    node.mzxid, node.pzxid, node.mtime = 0x12, 0x13, 0x15
    node.version, node.aversion, node.creates, node.lifetime = 0x16, 0x17, 0x18, 0x19
    state.tree.add("/a", node)

    assert written(state) == BLOCKS
    assert written(loaded(BLOCKS)) == BLOCKS


@pytest.mark.parametrize("text", [f"02{RECORD[2:]} 0a", f"{RECORD} 0b"], ids=["format", "change"])
def test_a_record_of_a_later_release_is_refused(text: str) -> None:
    with pytest.raises(InvariantViolated, match="a later release wrote it"):
        finish(read_entry(bytes.fromhex(text)))


@pytest.mark.parametrize("blocks", [[b"H\2" + BLOCKS[0][2:]], [*BLOCKS, b"X"]], ids=["format", "block"])
def test_a_snapshot_of_a_later_release_is_refused(blocks: list[bytes]) -> None:
    with pytest.raises(InvariantViolated, match="a later release wrote it"):
        loaded(blocks)
