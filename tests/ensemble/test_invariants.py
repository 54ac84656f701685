"""Each invariant of a connection fails on a state that breaks only it, and each part is written only by its owner."""

import ast

import pytest

from quorate.ensemble import invariants
from quorate.metadata.errors import InvariantViolated
from tests import SOURCE
from tests.ensemble.memory_rig import MemoryRig
from tests.rigs.zookeeper_requests import create


def rig_with_two_forwarded_writes():
    rig = MemoryRig()
    rig.wait(10)
    rig.client.send(create("/a"), create("/b"))
    assert len(rig.client.connection.requests.forwarded) == 2
    return rig


def shifted(part, field, by):
    return lambda connection: setattr(part(connection), field, getattr(part(connection), field) + by)


def lease(connection):
    return connection.lease


def close_without_unlisting(connection):
    connection.is_closed = True


def keep_the_handshake(connection):
    connection.handshake = object()


def stop_waiting_for_the_leader(connection):
    connection.lease.awaits_leader_since_ms = None


def swap_the_writes(connection):
    connection.requests.forwarded.reverse()


def stay_full(connection):
    connection.requests.clear()
    connection.is_full = True


BREAKAGES = {
    "a closed connection": close_without_unlisting,
    "both a handshake and a session": keep_the_handshake,
    "before it was confirmed": shifted(lease, "caught_up_ms", 1),
    "before it was heard": shifted(lease, "heard_ms", -11),
    "does not count from": shifted(lease, "ends_ms", 1),
    "for the leader without a limit": stop_waiting_for_the_leader,
    "for committed records without a limit": shifted(lease, "caught_up_ms", -1),
    "not consecutive": swap_the_writes,
    "counts as sent": shifted(lambda connection: connection.delivery, "sent_number", 1),
    "miscounted": shifted(lambda connection: connection.requests, "size_bytes", 1),
    "is not read": stay_full,
}


@pytest.mark.parametrize("message", BREAKAGES)
def test_each_invariant_fails_on_its_breakage(message):
    rig = rig_with_two_forwarded_writes()
    invariants.check_state(rig.member.connections)

    BREAKAGES[message](rig.client.connection)
    with pytest.raises(InvariantViolated, match=message):
        invariants.check_state(rig.member.connections)


def test_a_deadline_that_moves_forward_without_its_timer_is_noticed():
    rig = rig_with_two_forwarded_writes()
    rig.client.connection.lease.awaits_records_since_ms = -10_000

    with pytest.raises(InvariantViolated, match="timer"):
        invariants.check_state(rig.member.connections)


OWNERS = {"lease": "leases.py", "delivery": "forwarder.py", "requests": None, "outbox": None}
"""The parts without a module here are changed only by their own methods."""


def written_parts(source):
    """Returns the parts of which the source assigns a field, as in `connection.lease.ends_ms = 0`."""
    written = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
            written.add(ast.unparse(node.value).rpartition(".")[2])
    return written & OWNERS.keys()


def test_only_its_owner_assigns_to_a_part_of_a_connection():
    assert written_parts("lease.ends_ms = 0\nconnection.outbox.size_bytes += 1") == {"lease", "outbox"}
    writers = {
        (part, path.name)
        for path in (SOURCE / "ensemble").rglob("*.py")
        for part in written_parts(path.read_text(encoding="utf-8"))
    }

    assert writers == {(part, owner) for part, owner in OWNERS.items() if owner is not None}
