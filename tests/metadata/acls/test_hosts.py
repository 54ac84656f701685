"""The clients that an ACL's host matches (KIP-1276), with the values of Kafka's tests."""

import pytest

from quorate.metadata.acls.hosts import HostIndex, can_match_a_client, unmatched_host_warnings
from quorate.metadata.acls.permissions import Permission
from tests.metadata.acls.building import acl, decide, index_of

ALLOW, DENY = Permission.ALLOW, Permission.DENY


@pytest.mark.parametrize(
    ("network", "inside", "outside"),
    [
        (
            "192.168.1.0/24",
            ("192.168.1.0", "192.168.1.1", "192.168.1.128", "192.168.1.255", "::ffff:192.168.1.5"),
            ("192.168.0.255", "192.168.2.0", "::1", "2001:db8::1", "local"),
        ),
        (
            "2001:db8::/120",
            ("2001:db8::", "2001:db8::1", "2001:db8::80", "2001:db8::ff"),
            ("2001:db8::100", "2001:db7::1", "10.0.0.1"),
        ),
        ("::192.168.1.0/24", ("::1", "0:0:0:0:0:0:c0a8:105"), ("2001:db8::1", "192.168.1.5")),
        ("10.1.2.3/8", ("10.0.0.0", "10.255.255.255"), ("11.0.0.0",)),
        ("010.0.0.0/08", ("10.0.0.1",), ("8.0.0.1",)),
        ("192.168.1.1/32", ("192.168.1.1",), ("192.168.1.0",)),
        ("0.0.0.0/0", ("0.0.0.0", "255.255.255.255"), ("::1",)),
        ("::/0", ("::1", "fe80::1%eth0"), ("10.0.0.1",)),
        ("fe80::/10", ("fe80::1%eth0",), ("fd00::1",)),
    ],
)
def test_a_network_matches_exactly_the_clients_in_it(
    network: str, inside: tuple[str, ...], outside: tuple[str, ...]
) -> None:
    allowing, denying = index_of(acl("orders", host=network)), acl("orders", permission=DENY, host=network)

    assert [decide(allowing, host=host).allowed for host in inside] == [True] * len(inside)
    assert [decide(allowing, host=host).allowed for host in outside] == [False] * len(outside)
    index = index_of(acl("orders"), denying)
    assert [decide(index, host=host).forbidden_by for host in inside] == [denying] * len(inside)
    assert [decide(index, host=host).allowed for host in outside] == [True] * len(outside)


@pytest.mark.parametrize(
    ("allowed", "denied", "clients"),
    [
        ("10.0.0.0/8", "10.0.1.0/24", {"10.0.1.5": False, "10.0.2.1": True}),
        ("10.0.1.0/24", "10.0.0.0/8", {"10.0.1.5": False, "10.0.2.1": False}),
        ("*", "10.0.1.0/24", {"10.0.1.100": False, "10.0.2.100": True}),
        ("10.0.1.5", "10.0.1.0/24", {"10.0.1.5": False}),
    ],
)
def test_deny_wins_over_allow_in_overlapping_networks(
    allowed: str, denied: str, clients: dict[str, bool]
) -> None:
    index = index_of(acl("foo", host=allowed), acl("foo", permission=DENY, host=denied))

    assert {host: decide(index, name="foo", host=host).allowed for host in clients} == clients


def test_a_network_matches_until_its_last_acl_is_removed() -> None:
    """Also if it was written in two ways."""
    one, same, other = (
        acl("orders", host="10.0.0.0/8"),
        acl("payments", host="10.0.0.0/8"),
        acl("orders", host="10.1.2.3/8"),
    )
    index = index_of(one, same, other)

    index = index.changed((one,), ())
    assert decide(index).allowed
    index = index.changed((other,), ())
    assert not decide(index).allowed
    assert decide(index, name="payments").allowed
    index = index.changed((same,), ())
    assert not decide(index, name="payments").allowed
    assert not index.hosts._hosts


def test_acls_with_plain_hosts_do_not_change_the_host_index() -> None:
    assert index_of(acl("orders"), acl("orders", host="10.0.0.1")).hosts is HostIndex.EMPTY


@pytest.mark.parametrize(
    "host", ["192.168.0.0/24", "172.16.0.0/16", "2001:db8:abcd::/48", "::1/128", "::1", "127.0.0.1", "*"]
)
def test_addresses_networks_and_the_wildcard_can_match_a_client(host: str) -> None:
    assert can_match_a_client(host)


@pytest.mark.parametrize(
    "host",
    [
        "",
        "example.com",
        "10.0.*",
        "192.168.0.0/33",
        "192.168.0.0/-1",
        "192.168.0.256/24",
        "192.168.0.0/abc",
        "192.168.0.0/",
        "/8",
        ".../8",
        "10.0.0.0/8/8",
        "10.0.0.0/" + "9" * 5000,
        "2001:db8::/129",
        "::ffff:192.168.1.0/24",
        "fe80::%eth0/64",
        "example.com/test",
    ],
)
def test_host_names_and_invalid_networks_match_no_client(host: str) -> None:
    index = index_of(acl("orders", host=host))

    assert not can_match_a_client(host)
    assert not any(decide(index, host=client).allowed for client in ("10.0.0.1", "192.168.0.1", "::1"))
    assert not index.changed((acl("orders", host=host),), ()).hosts._hosts


def test_warnings_name_the_hosts_that_match_no_client() -> None:
    acls = [
        acl("a", host="*"),
        acl("a", host="10.0.0.0/8"),
        acl("a", host="web"),
        acl("a", permission=DENY, host="10.0.0.0/99"),
        *(acl("a", permission=DENY, host=f"h{number}") for number in range(3)),
        acl("b", permission=DENY, host="h1"),
    ]
    way_out = "no client has such an address. Remove them, and add them for an address, a network or *"

    assert list(unmatched_host_warnings(acls, at_most=2)) == [
        f"ACLs deny nothing for the host '10.0.0.0/99', 'h0' and 2 more: {way_out}",
        f"ACLs allow nothing for the host 'web': {way_out}",
    ]
    assert list(unmatched_host_warnings(acls[:2])) == []
