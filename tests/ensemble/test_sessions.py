"""Sessions, containers and TTL nodes on a member whose time a test decides."""

import pytest
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.forward import Forward, Writes
from quorate.ensemble.leases import grace_ms
from quorate.ensemble.settings import MemberSettings
from tests.ensemble.memory_rig import TIMEOUT_MS, MemoryRig
from tests.rigs.zookeeper_requests import (
    EPHEMERAL,
    PING,
    create,
    create_container,
    create_with_ttl,
    delete,
    encoded,
    multi,
    set_data,
)

LIFE_MS = TIMEOUT_MS + grace_ms(TIMEOUT_MS)


@pytest.mark.parametrize(("asked", "granted"), [(-1, 4000), (4001, 4001), (10**9, 40_000)])
def test_session_timeout_is_clamped_to_2_to_20_ticks(asked: int, granted: int) -> None:
    assert MemoryRig().connect(timeout_ms=asked).connection.timeout_ms == granted


def test_session_expires_after_its_timeout_and_the_grace_and_messages_extend_it() -> None:
    rig = MemoryRig()
    silent, other = rig.client, rig.connect()
    rig.wait(TIMEOUT_MS)
    other.ask(PING)
    rig.wait(LIFE_MS - TIMEOUT_MS - 1)
    assert list(rig.state.sessions) == [silent.session, other.session]

    rig.wait(1)
    assert (list(rig.state.sessions), silent.connection.is_closed) == ([other.session], True)
    rig.wait(TIMEOUT_MS - 1)
    assert list(rig.state.sessions) == [other.session]
    rig.wait(1)
    assert (rig.state.sessions, rig.host.next_deadline()) == ({}, None)


def test_session_does_not_expire_while_its_requests_keep_its_connection_full() -> None:
    """The member does not read its pings meanwhile."""
    rig = MemoryRig(client_requests=2)
    silent, client = rig.connect(), rig.client
    client.link.is_congested = True
    client.send(*[kazoo.Exists("/", None)] * 2)
    for _ in range(8):
        rig.wait(TIMEOUT_MS // 4)
        rig.member.on_writable(client.connection)

    assert (client.connection.is_full, silent.connection.is_closed) == (True, True)
    assert list(rig.state.sessions) == [client.session]


def test_writes_of_a_client_that_has_gone_are_carried_out_and_leave_nothing_behind() -> None:
    rig = MemoryRig()
    rig.client.send(create("/a"), kazoo.Exists("/a", True), create("/e", EPHEMERAL))
    rig.member.on_gone(rig.client.connection)
    rig.host.run()

    assert (rig.has("/a"), rig.has("/e"), rig.client.replies()) == (True, True, [])
    assert (rig.member.connections.all(), rig.state.watches.count()) == ([], 0)


def test_container_stays_for_a_child_that_is_not_committed_yet() -> None:
    rig = MemoryRig(MemberSettings(lifetime_check_ms=1000))
    rig.client.ask(create_container("/c"), create("/c/a"), delete("/c/a"))
    rig.client.send(create("/c/b"))
    (uncommitted,) = rig.member.take_turn(rig.member.end.offset, 0)
    rig.host.time_ms = 1000

    assert rig.member.take_turn(uncommitted.end_offset, 1000) == ()
    rig.member.on_committed([uncommitted], uncommitted.end_offset)
    assert rig.client.request(delete("/c/b")) == 0
    rig.wait(1000)
    assert not rig.has("/c")


def test_ttl_counts_from_the_last_change_of_the_data() -> None:
    rig = MemoryRig(MemberSettings(lifetime_check_ms=100))
    rig.client.request(create_with_ttl("/t", 1000))
    rig.wait(900)
    rig.client.request(set_data("/t"))
    rig.wait(1000)
    assert rig.has("/t")

    rig.wait(100)
    assert not rig.has("/t")


@pytest.mark.parametrize("own", [[], [create("/own")]], ids=["idle", "with a write under way"])
def test_write_forwarded_in_the_name_of_a_connection_closes_only_that_connection(own) -> None:
    rig = MemoryRig()
    connection = rig.client.connection
    writes = Writes(connection.session, connection.attachment, (), 1, [encoded(1, multi([]))])

    rig.member.serve_forward(Forward(0, writes=[writes]), lambda result: None)
    rig.client.ask(*own)

    assert connection.is_closed
    assert rig.connect(rig.client).request(create("/later")) == 0
