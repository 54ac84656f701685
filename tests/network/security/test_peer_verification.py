"""Chains and callers that OpenSSL accepts and Java refuses. tests/e2e/java/security asks Java about the same."""

import socket
import ssl

import pytest
import trio
from cryptography import x509

from quorate.metadata.errors import RemoteProtocolError
from quorate.network.security import peer_verification
from quorate.network.security.callers import check_caller
from quorate.network.security.host_names import host_mismatch
from quorate.network.security.peer_chains import chain_rejection_reason
from quorate.network.security.settings import StoreSource, TlsSettings
from quorate.network.security.tls import make_context, read_stores
from tests.rigs.odd_certificates import AUTHORITY, Plan, extension, key_usage, name
from tests.rigs.pki import handshake

GOOD = Plan(name("good")).signed()


def context(keystore, trusted, *, serves):
    tls = TlsSettings(
        identity=StoreSource(text=keystore),
        trusted=StoreSource(text=trusted),
        client_auth="required",
        check_host=False,
    )
    return make_context(tls, read_stores(tls), serves=serves)


def chain(*plans):
    """The keystore of the last, and the first as its anchor."""
    signed = []
    for plan in plans:
        signed.append(plan.signed(signed[-1] if signed else None))
    return signed[-1].keystore(*signed[-2:0:-1]), signed[0].pem


ROOT, LEAF = Plan(name("root"), AUTHORITY), Plan(name("leaf"))
INTERMEDIATES = [Plan(name(f"ca-{at}"), AUTHORITY) for at in range(6)]
CONSTRAINED = Plan(name("ca"), AUTHORITY | extension(x509.NameConstraints([x509.DNSName("test")], None)))
REFUSED = {
    "digitalSignature|suitable": [ROOT, Plan(name("leaf"), key_usage("agree"))],
    "CA:TRUE|invalid CA": [Plan(name("root"), key_usage("certify")), LEAF],
    "critical extension": [ROOT, Plan(name("leaf"), extension(x509.OCSPNoCheck(), critical=True))],
    "P-256": [Plan(name("root"), AUTHORITY, key="secp256k1"), LEAF],
    "empty subject": [ROOT, Plan(name())],
    "explicit policy": [ROOT, Plan(name("ca"), AUTHORITY | extension(x509.PolicyConstraints(0, None))), LEAF],
    "TLS 1.3 does not have": [ROOT, Plan(name("leaf"), hash="sha224")],
    "name constraints": [ROOT, CONSTRAINED, Plan(name("admin"))],
    "5 intermediates": [ROOT, *INTERMEDIATES, LEAF],
}


@pytest.mark.parametrize("why", REFUSED)
@pytest.mark.parametrize("of_server", [False, True], ids=["of a client", "of a server"])
def test_chain_that_java_refuses_fails_the_handshake(why, of_server):
    keystore, anchor = chain(*REFUSED[why])
    sides = (
        context(keystore, GOOD.pem, serves=of_server),
        context(GOOD.keystore(), anchor, serves=not of_server),
    )

    with pytest.raises(ssl.SSLCertVerificationError, match=f"{why}|purpose"):
        handshake(*(sides[::-1] if of_server else sides))


@pytest.mark.parametrize(
    "plans",
    [
        [ROOT, *INTERMEDIATES[:5], LEAF],
        [ROOT, CONSTRAINED, Plan(name("a.test"))],
        [Plan(name("root"), version=1), LEAF],
    ],
)
def test_chain_within_javas_limits_is_accepted(plans):
    keystore, anchor = chain(*plans)

    _, server = handshake(
        context(keystore, GOOD.pem, serves=False), context(GOOD.keystore(), anchor, serves=True)
    )

    assert server.version() == "TLSv1.3"


def test_identifier_beyond_javas_limit_is_not_decoded():
    def refusal(size):
        unknown = {"1.2" + ".1" * (size - 1): (False, b"\5\0")}
        return chain_rejection_reason(
            [GOOD.certificate, Plan(name("x"), unknown).signed().certificate], [GOOD.certificate]
        )

    assert [refusal(4096), refusal(4097)] == [None, "a certificate of its chain is not in DER"]


def connect(client, server, session=None):
    """The client's session, and whether the server resumed it; None: the server refused."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    near = client.wrap_bio(to_client, to_server, session=session)
    far, resumed = server.wrap_bio(to_server, to_client, server_side=True), None
    for side in (near, far):
        with pytest.raises(ssl.SSLWantReadError):
            side.do_handshake()
    near.do_handshake()
    try:
        far.do_handshake()
        resumed = far.session_reused
    except ssl.SSLCertVerificationError:
        pass
    with pytest.raises(ssl.SSLWantReadError):
        near.read()  # the tickets
    return near.session, resumed


@pytest.mark.parametrize(
    ("leaf", "remembered", "results"),
    [
        (LEAF, 1, [False, True]),
        (LEAF, 0, [False, None]),
        (Plan(name("leaf"), key_usage("agree")), 1, [None, None]),
    ],
    ids=["accepted", "forgotten", "refused"],
)
def test_session_is_resumed_only_if_its_chain_passed(monkeypatch, leaf, remembered, results):
    monkeypatch.setattr(peer_verification, "MAX_REMEMBERED", remembered)
    keystore, anchor = chain(ROOT, leaf)
    client, server = context(keystore, GOOD.pem, serves=False), context(GOOD.keystore(), anchor, serves=True)
    client.verify_mode = ssl.CERT_NONE

    session, first = connect(client, server)

    assert session.has_ticket
    assert [first, connect(client, server, session)[1]] == results


def certificate(*common_names, **alternatives):
    kinds = {"dns": "DNS", "ip": "IP Address"}
    return {
        "subject": tuple((("commonName", one),) for one in common_names),
        "subjectAltName": tuple((kinds[kind], value) for kind, value in alternatives.items()),
    }


@pytest.mark.parametrize(
    ("fields", "host", "in_java", "in_zookeeper"),
    [
        (certificate("a.test", "b.test"), "a.test", False, False),
        (certificate("a.test", "b.test"), "b.test", True, True),
        (certificate("a.test", ip="10.0.0.1"), "a.test", True, False),
        (certificate("\u212a.test"), "k.test", False, False),
        (certificate(dns="a_b.test"), "a_b.test", False, True),
        (certificate(dns="*.*.test"), "a.b.test", False, False),
        (certificate(dns="xn--*.test"), "xn--bcher-kva.test", False, True),
        (certificate(dns="127.1"), "127.1", False, False),
    ],
)
def test_host_is_matched_by_javas_or_zookeepers_rules(fields, host, in_java, in_zookeeper):
    found = [host_mismatch(fields, host, as_zookeeper=one) is None for one in (False, True)]

    assert found == [in_java, in_zookeeper]


class Resolver(trio.abc.HostnameResolver):
    """The loopback address has the name member.test, which resolves to `address`."""

    def __init__(self, address):
        self._address = address

    async def getnameinfo(self, sockaddr, flags):
        return "member.test", "0"

    async def getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
        return [(socket.AF_INET, type, 0, "", (self._address, 0))]


@pytest.mark.parametrize(
    ("fields", "address_of_name", "is_accepted"),
    [
        (certificate(ip="127.0.0.1"), "10.0.0.1", True),
        (certificate(dns="member.test"), "127.0.0.1", True),
        (certificate(dns="member.test"), "10.0.0.1", False),
        (certificate(dns="other.test", ip="10.0.0.1"), "127.0.0.1", False),
    ],
)
async def test_caller_needs_its_address_or_the_name_of_it(fields, address_of_name, is_accepted):
    trio.socket.set_custom_hostname_resolver(Resolver(address_of_name))
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        async with trio.SocketStream(trio.socket.from_stdlib_socket(server.accept()[0])) as stream:
            if is_accepted:
                await check_caller(stream, fields)
            else:
                with pytest.raises(RemoteProtocolError, match="clientHostnameVerification"):
                    await check_caller(stream, fields)


async def test_name_of_a_caller_does_not_count_without_reverse_dns():
    trio.socket.set_custom_hostname_resolver(Resolver("127.0.0.1"))
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        async with trio.SocketStream(trio.socket.from_stdlib_socket(server.accept()[0])) as stream:
            await check_caller(stream, certificate(ip="127.0.0.1"), reverse_dns=False)
            with pytest.raises(RemoteProtocolError, match="Add that address"):
                await check_caller(stream, certificate(dns="member.test"), reverse_dns=False)
