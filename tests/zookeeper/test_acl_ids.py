"""Addresses in ACLs. The differential test has Apache's verdict on ids, but only clients at 127.0.0.1."""

import pytest

from quorate.zookeeper.acls import SCHEMES, Acl, Identity, expanded, permits, shown_name


@pytest.mark.parametrize(
    ("host", "network", "matches"),
    [
        ("::1", "0:0:0:0:0:0:0:1", True),
        ("2001:db8::a", "2001:0DB8:0::A", True),
        ("2001:db8::a", "2001:db8::b", False),
        ("2001:db8::a", "2001:db8::/32", True),
        ("2001:db9::a", "2001:db8::/32", False),
        ("fe80::1%eth0", "fe80::/10", True),
        ("::1", "0.0.0.0/0", False),
        ("10.0.0.8", "010.0.0.08", True),
        ("10.0.0.8", "10.0.0.9/31", True),
        ("10.0.0.8", "10.0.0.9", False),
        ("10.0.0.8", "10.0.0.0/x", False),
    ],
)
def test_addresses_are_compared_as_bytes(host: str, network: str, matches: bool) -> None:
    assert permits((Acl(1, "ip", network),), 1, [Identity("ip", host)]) is matches


def test_stored_address_that_a_new_acl_cannot_have_still_grants() -> None:
    acl = (Acl(1, "ip", "64:ff9b::10.0.0.0/120"),)

    assert expanded(acl, (), SCHEMES) is None
    assert permits(acl, 1, [Identity("ip", "64:ff9b::a00:8")])


@pytest.mark.parametrize(
    ("host", "shown"),
    [("10.0.0.8", "10.0.0.8"), ("::1", "0:0:0:0:0:0:0:1"), ("fe80::a0%lo", "fe80:0:0:0:0:0:0:a0%lo")],
)
def test_address_is_shown_in_javas_spelling(host: str, shown: str) -> None:
    assert shown_name(Identity("ip", host)) == shown
