"""The short way of a read gives the bytes and the watches of the general way, and lists are encoded once."""

import itertools
from unittest.mock import patch

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, OPEN_ACL_UNSAFE, Id

from quorate.ensemble.reads import listings
from quorate.ensemble.reads.fast_path import _FIXED_BYTES, _MAX_ACL_ENTRIES, _MAX_REQUEST_BYTES, ShortReads
from quorate.ensemble.reads.listings import Listings
from quorate.zookeeper import lease_probe
from quorate.zookeeper.jute import Writer
from tests.ensemble.memory_rig import MemoryRig
from tests.rigs.zookeeper_requests import Raw, create

_NOBODY = [ACL(31, Id("ip", "192.0.2.1"))]
_ACL_LENGTHS = (_MAX_ACL_ENTRIES, _MAX_ACL_ENTRIES + 1)
_LONG_PATHS = [
    "/".ljust(_MAX_REQUEST_BYTES - _FIXED_BYTES + excess, name) for excess in (0, 1) for name in "ad"
]
"""Each threshold of the short way has an allowed read and a denied one on both of its sides."""
_PATHS = [
    *(f"/{verdict}-{length}".encode() for verdict in ("allowed", "denied") for length in _ACL_LENGTHS),
    *(path.encode() for path in _LONG_PATHS),
    *(b"/", b"/data", b"/null", b"/empty", b"/parent", b"/parent/a", "/parent/ü€".encode(), b"/ephemeral"),
    *(b"/hidden", b"/readable", b"/long-acl", b"/missing", b"missing", b"/parent/", b"", b"/a\0b", b"/\xff"),
    *(b"/" + b"x" * 2000, lease_probe.PATH.encode() + b"/"),
]


def _read(kind, path, flag=b"\0"):
    return Raw(kind, Writer().buffer(path).done() + flag)


def _filled(**limits):
    rig = MemoryRig(**limits)
    many = [ACL(1, Id("ip", f"192.0.2.{number}")) for number in range(20)]
    replies = rig.client.ask(
        *map(create, ["/data", "/parent", "/parent/a", "/parent/ü€"]),
        kazoo.Create("/null", None, OPEN_ACL_UNSAFE, 0),
        kazoo.Create("/empty", b"", OPEN_ACL_UNSAFE, 0),
        create("/ephemeral", 1),
        create("/hidden", acl=_NOBODY),
        create("/readable", acl=[*_NOBODY, ACL(1, Id("world", "anyone"))]),
        create("/long-acl", acl=[*many, *OPEN_ACL_UNSAFE]),
        *(create(f"/allowed-{length}", acl=[*many[1:length], *OPEN_ACL_UNSAFE]) for length in _ACL_LENGTHS),
        *(create(f"/denied-{length}", acl=many[:length]) for length in _ACL_LENGTHS),
        *(create(path, acl=_NOBODY if path.endswith("d") else OPEN_ACL_UNSAFE) for path in _LONG_PATHS),
    )
    assert {reply.error for reply in replies} == {0}
    return rig


def _all_that_a_client_gets(limits):
    """Every read twice, for the cache; then changes, which show the watches; then every read again."""
    rig = _filled(**limits)
    flags = [b"\0", b"\1", b"\2", b"", b"\1\0"]
    reads = [_read(*request) for request in itertools.product([3, 4, 8, 12], _PATHS, flags)]
    changes = [
        kazoo.SetData("/data", b"new", -1),
        kazoo.Delete("/parent/a", -1),
        create("/missing"),
        kazoo.Delete("/empty", -1),
        create("/empty"),
        create("/empty/child"),
    ]
    got = [rig.client.ask(*requests) for requests in (reads, reads, changes, reads)]
    return got, rig.state.watches.total_bytes, rig.client.connection.is_closed


def _never_cached(*_):
    yield from ()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "limits",
    [
        {},
        {"client_watch_bytes": 5000},
        {"watch_bytes": 5000},
        {"response_bytes": 34},
        {"response_bytes": 102},
    ],
    ids=str,
)
def test_the_short_way_and_the_cache_give_what_the_general_way_gives(limits):
    with (
        patch.object(ShortReads, "respond", return_value=None),
        patch.object(Listings, "encode", _never_cached),
    ):
        plain = _all_that_a_client_gets(limits)

    assert _all_that_a_client_gets(limits) == plain


def test_a_common_read_is_not_decoded():
    rig = _filled()
    rig.client.ask(kazoo.GetChildren("/parent", None))

    with patch("quorate.zookeeper.messages.read_request", side_effect=AssertionError):
        replies = rig.client.ask(*[_read(kind, b"/parent", b"\1") for kind in (3, 4, 8, 12)])

    assert [reply.error for reply in replies] == [0] * 4


def test_each_name_is_encoded_once_even_if_its_parent_changes():
    encoded = []

    def encode(name):
        encoded.append(name)
        return Writer().text(name).done()

    with patch.object(listings, "_encoded", encode):
        rig = MemoryRig()
    names = [f"{number}" for number in range(1000)]
    rig.client.write_all([create("/p"), *[create(f"/p/{name}") for name in names]])
    size_bytes = rig.state.tree.size_bytes

    first, second = rig.client.ask(*[kazoo.GetChildren("/p", None)] * 2)
    assert first.read().texts() == second.read().texts() == encoded == names
    assert rig.state.tree.size_bytes == size_bytes

    *_, third = rig.client.ask(kazoo.Delete("/p/0", -1), create("/p/new"), kazoo.GetChildren("/p", None))
    assert third.read().texts() == [*names[1:], "new"]
    assert encoded == [*names, "new"]


def test_the_lists_have_a_bound(monkeypatch):
    monkeypatch.setattr(listings, "MAX_BYTES", 2000)
    rig = MemoryRig()
    paths = [f"/{number}" for number in range(50)]
    rig.client.write_all(list(map(create, paths)))

    rig.client.ask(*[kazoo.GetChildren(path, None) for path in paths])

    cache = rig.member.connections.serving._reads._listings
    assert 0 < cache.list_bytes <= 2000
    assert len(cache._lists) < 8
