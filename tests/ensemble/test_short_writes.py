"""The short way of a write gives what the way in steps gives, and many short writes still take many steps."""

import contextlib
import itertools
import random
from unittest.mock import patch

import pytest
from cbor2 import dumps
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, OPEN_ACL_UNSAFE, Id

from quorate.ensemble import leader
from quorate.ensemble.member import _SHORT_RECORD_BYTES, Member
from quorate.ensemble.records import Entry, write_entry
from quorate.ensemble.serving import RequestScheduler
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.records import NoOpRecord, OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import decode_opaque, encode_opaque, encode_payload
from quorate.metadata.steps import finish
from quorate.zookeeper.messages import OpCode
from quorate.zookeeper.transactions import Transaction
from tests.ensemble.memory_rig import MemoryRig
from tests.rigs import zookeeper_requests as requests
from tests.rigs.zookeeper_requests import Raw, add_watch, create, delete, multi, set_data

_PATHS = ["/a", "/b", "/a/x", "/a/ü", "/a/x/y", "/b/x"]
_OTHER_ACL = [ACL(31, Id("ip", "192.0.2.1")), ACL(29, Id("world", "anyone"))]


def _op(rng):
    path = rng.choice(_PATHS)
    data = rng.choice([None, b"", b"x", bytes(_SHORT_RECORD_BYTES - rng.randrange(150))])
    acl = rng.choice([OPEN_ACL_UNSAFE, OPEN_ACL_UNSAFE, _OTHER_ACL])
    version = rng.choice([-1, -1, -1, 0, 1])
    return rng.choice(
        [
            rng.choice([kazoo.Create, kazoo.Create2])(path, data, acl, rng.choice([0, 0, 0, 1, 3])),
            rng.choice([requests.create_container(path), requests.create_with_ttl(path, 10**6)]),
            kazoo.SetData(path, data, version),
            kazoo.Delete(path, version),
        ]
    )


def _request(rng):
    path, op = rng.choice(_PATHS), _op(rng)
    return rng.choice(
        [
            *[op] * 6,
            multi([kazoo.CheckVersion("/", -1), op, set_data(path), set_data(path)][: rng.randrange(5)]),
            kazoo.SetACL(path, rng.choice([OPEN_ACL_UNSAFE, _OTHER_ACL]), -1),
            rng.choice([kazoo.GetData, kazoo.Exists, kazoo.GetChildren])(path, rng.random() < 0.7),
            rng.choice([kazoo.Sync(path), Raw(op.type, bytes(op.serialize())[: rng.randrange(20)])]),
        ]
    )


def _history(seed):
    """Returns the responses and events, the log, the tree, the sessions and the counters."""
    rng, rig = random.Random(seed), MemoryRig()
    clients = [rig.client, rig.connect(), rig.connect()]
    if seed % 3:
        rig.client.ask(add_watch("/a", requests.PERSISTENT if seed % 3 == 1 else requests.RECURSIVE))
    replies = []
    for _ in range(25):
        for client in clients:
            client.send(*[_request(rng) for _ in range(rng.randrange(10))])
        rig.wait(1)
        replies += [client.replies() for client in clients]
    replies.append(clients[-1].ask(kazoo.Close()))
    tree = rig.state.tree
    znodes = [(tree.get(path), node.stored_acl, node.lifetime) for path, node in tree.nodes.items()]
    assert not rig.member.leader.overlay.nodes
    return replies, rig.host.take_entries(), znodes, tree.size_bytes, rig.state.sessions, rig.member.traffic


@contextlib.contextmanager
def _only_in_steps():
    with (
        patch.object(Member, "_may_apply_at_once", lambda *_: False),
        patch.object(RequestScheduler, "_forward_single_writes", lambda *_: 0),
        patch.object(leader, "_decoded_at_once", lambda _: None),
    ):
        yield


@pytest.mark.sampled(2)
@pytest.mark.parametrize("seed", range(12))
def test_the_short_way_gives_what_the_way_in_steps_gives(seed):
    with _only_in_steps():
        plain = _history(seed)

    assert _history(seed) == plain


def test_ephemerals_acls_null_data_and_unrelated_watches_keep_a_write_short():
    rig = MemoryRig()
    rig.client.ask(kazoo.Exists("/other", True), add_watch("/other", requests.RECURSIVE))
    writes = [create("/e", requests.EPHEMERAL), create("/a", acl=_OTHER_ACL), set_data("/e", None)]

    with patch.object(Member, "_apply", side_effect=AssertionError):
        replies = rig.client.ask(*writes, multi([delete("/a"), delete("/e")]))

    assert [reply.error for reply in replies] == [0] * 4


def test_a_check_looks_up_no_watches():
    rig = MemoryRig()
    rig.client.ask(*[create("/a" * depth) for depth in range(1, 101)])
    checks = [multi([kazoo.CheckVersion("/a" * 100, -1)] * 8)] * 32
    unwatched = rig.most_calls_in_a_step(lambda: rig.client.send(*checks))

    rig.client.ask(add_watch("/other", requests.RECURSIVE))

    assert rig.most_calls_in_a_step(lambda: rig.client.send(*checks)) < 1.5 * unwatched


def test_a_short_write_waits_for_the_end_of_a_long_read():
    rig = MemoryRig(turn_requests=32)
    reader = rig.connect()
    rig.client.send(set_data("/", b"changed"))
    (batch,) = rig.member.take_turn(rig.member.end.offset, 0)
    reads = multi([kazoo.GetData("/", False)] * 2000)
    reader.send(Raw(OpCode.MULTI_READ, reads.serialize()))
    rig.member.connections.serving.work()
    assert rig.member.connections.serving.is_in_turn

    rig.member.on_committed([batch], batch.end_offset)
    rig.host.run()

    (response,) = reader.link.take_messages()
    assert len(response) > 2000
    assert (response.count(b"changed"), rig.state.tree.get("/").data) == (0, b"changed")


def test_many_short_writes_are_forwarded_validated_and_applied_in_bounded_steps():
    rig = MemoryRig(turn_requests=128)
    clients = [rig.client, rig.connect()]
    for client in clients:
        client.send(*[set_data("/")] * 450)
    root = rig.state.tree.nodes["/"]

    def progress():
        forwarded = sum(client.connection.requests.last_number for client in clients)
        return forwarded, rig.member.leader._issued_zxid, root.version

    seen = [progress(), *(progress() for _ in rig.host.steps())]

    most_in_a_step = [max(b - a for a, b in itertools.pairwise(counts)) for counts in zip(*seen, strict=True)]
    assert (most_in_a_step, root.version) == ([128, 128, 32], 900)


def test_the_leader_ends_a_run_of_writes_with_its_turn():
    rig = MemoryRig(turn_requests=32)
    for client in [rig.connect() for _ in range(10)]:
        client.send(*[set_data("/")] * 10)
    for _ in range(10):
        rig.member.connections.serving.work()

    (batch,) = rig.member.take_turn(rig.member.end.offset, 0)

    assert (batch.record_count, rig.member.leader.intake.work) == (32, 68)


@pytest.mark.parametrize("count", [1, 23, 24, 256])
def test_opaque_data_has_the_bytes_of_its_records(count):
    rng = random.Random(count)
    contents = [rng.randbytes(rng.choice([0, 23, 24, 255, 256, 65_535, 65_536])) for _ in range(count)]
    payload = encode_payload([OpaqueRecord(data=data) for data in contents])

    assert (encode_opaque(contents), decode_opaque(payload)) == (payload, contents)


_RECORD = finish(write_entry(Entry(Transaction(99, 0, 0, ()))))
_VALID = encode_opaque([_RECORD])
_DAMAGED = {
    "trailing byte": _VALID + b"\0",
    "long length": b"\x98\x01" + _VALID[1:],
    "indefinite length": b"\x9f" + _VALID[1:] + b"\xff",
    "later version": dumps([[OpaqueRecord.api_key, 1, _RECORD]]),
    "false as version": dumps([[OpaqueRecord.api_key, False, _RECORD]]),
    "text as data": dumps([[OpaqueRecord.api_key, 0, "text"]]),
    "empty row": dumps([[]]),
    "other record": encode_payload([NoOpRecord()]),
    "other count": encode_opaque([_RECORD] * 2),
    "cut record": encode_opaque([_RECORD[:-1]]),
}


@pytest.mark.parametrize("damage", _DAMAGED)
def test_a_member_applies_no_batch_that_a_leader_would_not_have_sealed(damage):
    def apply(payload):
        batch = RecordBatch.seal_payload(payload, record_count=1, base_offset=9, epoch=0, append_time_ms=0)
        finish(MemoryRig().member.prepare(batch))

    apply(_VALID)
    with pytest.raises(InvariantViolated, match="cannot be applied"):
        apply(_DAMAGED[damage])
