"""A write goes to the leader before the reads that precede it are answered, and the session's order holds."""

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, Id

from quorate.ensemble.forward import decoded_write_cost, write_cost
from quorate.ensemble.reads.passing import MAX_READS
from quorate.metadata.steps import finish
from quorate.zookeeper.messages import WATCH_XID, read_request
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.limited_server import LARGE, serving, with_large_znode
from tests.ensemble.memory_rig import MemoryRig
from tests.ensemble.running_members import StallingDisk
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import Raw, create, encoded, multi

GET = kazoo.GetData("/a", None)


def put(value):
    return kazoo.SetData("/a", b"%d" % value, -1)


def with_znode(data=b"0", **limits):
    rig = MemoryRig(**limits)
    rig.client.ask(create("/a"), kazoo.SetData("/a", data, -1))
    return rig


def commits_for(requests):
    """Returns the number of batches that the requests need, and their replies."""
    rig = with_znode()
    commits = []
    on_committed = rig.member.on_committed
    rig.member.on_committed = lambda batches, *more: (commits.extend(batches), on_committed(batches, *more))
    replies = rig.client.ask(*requests)
    return len(commits), replies


def test_alternating_requests_need_no_more_commits_than_sorted_ones_and_each_read_sees_the_write_before_it():
    sorted_commits, _ = commits_for([*map(put, range(200)), *[GET] * 200])

    commits, replies = commits_for([request for value in range(200) for request in (put(value), GET)])

    assert 0 < commits <= sorted_commits
    assert [reply.xid for reply in replies] == list(range(1, 401))
    assert [int(reply.read().buffer()) for reply in replies[1::2]] == list(range(200))


def test_a_passed_read_sets_its_watch_before_the_next_write_fires_it():
    _, replies = commits_for([put(1), kazoo.GetData("/a", True), put(2)])

    assert [reply.xid for reply in replies] == [1, 2, WATCH_XID, 3]


def test_a_passed_listing_sees_the_earlier_child_and_not_the_later_one():
    _, replies = commits_for([create("/a/1"), kazoo.GetChildren("/a", None), create("/a/2")])

    assert replies[1].read().texts() == ["1"]


def test_a_write_passes_reads_that_have_arrived_before_it():
    rig = with_znode()
    rig.client.send(put(1), GET)
    rig.client.send(put(2))

    assert len(rig.client.connection.requests.forwarded) == 2


@pytest.mark.parametrize(
    "between",
    [
        [GET] * (MAX_READS + 1),
        [kazoo.GetACL("/a")],
        [GET, kazoo.Auth(0, "digest", "a:b")],
        [GET, Raw(5, b"short")],
    ],
    ids=["too many", "no short read", "a login", "an invalid write"],
)
def test_a_write_waits_behind_other_requests(between):
    rig = with_znode()
    rig.client.send(put(1), *between, put(2))
    assert len(rig.client.connection.requests.forwarded) == 1

    rig.host.run()

    assert [reply.xid for reply in rig.client.replies()] == list(range(1, len(between) + 3))


@pytest.mark.parametrize("is_large_already", [True, False])
def test_a_client_is_owed_no_more_than_a_quarter_of_its_queue(is_large_already):
    large = bytes(100_000)
    rig = with_znode(large if is_large_already else b"", client_queue_bytes=1_000_000)
    first = create("/b") if is_large_already else kazoo.SetData("/a", large, -1)

    rig.client.send(first, *[GET, kazoo.Sync("/")] * 10)

    assert rig.client.connection.requests.overtaken_read_count == 2
    rig.host.run()
    assert len(rig.client.replies()) == 21


@pytest.mark.parametrize(("count", "length"), [(20, 20_000), (1000, 900)], ids=["few names", "many names"])
def test_a_long_listing_is_not_passed(count, length):
    rig = with_znode()
    rig.client.write_all([create(f"/a/{number:0{length}}") for number in range(count)], at_once=100)

    rig.client.send(put(1), kazoo.GetChildren("/a", None), put(2))

    assert rig.client.connection.requests.overtaken_read_count == 0


def test_a_listing_that_the_forwarded_creates_make_long_is_not_passed():
    rig = with_znode()
    creates = [create(f"/a/{number:04000}") for number in range(100)]

    rig.client.send(*creates, kazoo.GetChildren("/a", None), put(1))

    queue = rig.client.connection.requests
    assert (len(queue.forwarded), queue.overtaken_read_count) == (100, 0)


def test_a_connection_whose_passed_reads_have_grown_beyond_all_limits_is_closed():
    rig = with_znode(client_queue_bytes=100_000, response_bytes=100_000)
    other = rig.connect()
    other.send(kazoo.SetData("/a", bytes(100_000), -1))
    rig.client.send(create("/b"), *[GET] * 10, create("/c"))
    assert rig.client.connection.requests.overtaken_read_count == 10

    rig.host.run()

    assert rig.client.connection.is_closed
    assert other.request(GET) == ErrorCode.OK


def test_the_writes_of_a_client_that_is_gone_are_applied_and_its_passed_reads_set_no_watch():
    rig = with_znode()
    rig.client.send(create("/b"), kazoo.Exists("/never", True), create("/c"))

    rig.member.on_gone(rig.client.connection)
    rig.host.run()

    assert rig.has("/c")
    assert rig.client.connection.is_closed
    assert rig.state.watches.total_bytes == 0


def test_a_decoded_multi_is_weighed_by_its_operations():
    frame = encoded(1, multi([kazoo.SetData("/a", bytes(100), -1)] * 10))

    assert (decoded_write_cost(finish(read_request(frame)), frame), write_cost(frame)) == (11, 52)


def test_the_entries_of_acls_count_as_work():
    acl = [ACL(31, Id("ip", f"192.0.2.{number}")) for number in range(100)]
    frame = encoded(1, multi([create("/b", acl=acl)] * 2))

    assert decoded_write_cost(finish(read_request(frame)), frame) > 100


def test_a_turn_of_the_leader_takes_multis_by_their_operations():
    commits, _ = commits_for([multi([kazoo.SetData("/a", bytes(100), -1)] * 10)] * 15)

    assert commits == 1


async def test_all_clients_together_are_owed_no_more_than_a_quarter_of_the_buffers(tmp_path):
    disk = StallingDisk()
    pairs = [kazoo.SetData("/", b"", -1), kazoo.GetData("/large", None)] * 8
    async with serving(tmp_path, disk, buffer_bytes=40 * LARGE) as rig:
        clients = [await with_large_znode(rig), *[await rig.connected() for _ in range(7)]]
        queues = [connection.requests for connection in rig.member.connections.all()]
        disk.running.clear()
        for client in clients:
            await client.pipeline([encoded(xid, request) for xid, request in enumerate(pairs)])
        await until(lambda: all(queue.forwarded for queue in queues) and not rig.member.connections.has_work)

        assert (
            9 * LARGE
            < sum(queue.reserved_response_bytes for queue in queues)
            <= rig.ports.buffers.total_bytes
            < 10 * LARGE
        )

        disk.running.set()
        for client in clients:
            assert [(await client.response())[0] for _ in pairs] == list(range(len(pairs)))
        await until(lambda: rig.ports.buffers.total_bytes == 0)
