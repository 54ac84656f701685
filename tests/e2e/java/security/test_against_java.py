"""`network/security` beside Kafka's and ZooKeeper's own classes, on drawn stores, settings and subjects.

The law: what Quorate admits, Java admits too, and as the same principal. Quorate may refuse more. Where Java does not
start because of a store's type, password or layout, Quorate trusts at most what Java trusts once that is corrected.
The drawings leave out the two documented exceptions, KEPT_SUBJECTS and KEPT_RULES.
`-s` prints the number of cases and of each difference.
"""

import collections
import contextlib
import random
import ssl

import pytest

from quorate.network.addresses import SecurityProtocol
from quorate.network.security.cipher_suites import SUITES, is_for_listeners
from quorate.network.security.jaas import parse_login_entry
from quorate.network.security.principals import ClientName, parse_rules
from quorate.network.security.settings import listener_settings
from quorate.network.security.tls import make_context, read_stores
from quorate.network.security.values import SecurityValues
from tests.e2e.conftest import needs
from tests.e2e.java.security import handshakes
from tests.e2e.java.security.names import drawn_login, drawn_rules
from tests.e2e.java.security.sides import Java, Peer, Quorate, Refused
from tests.network.security.java_cases import (
    CA,
    HOSTS,
    KEPT_RULES,
    KEPT_SUBJECTS,
    RULES,
    SUBJECTS,
    server_certificate,
)
from tests.rigs.odd_certificates import KEYS
from tests.rigs.pkcs12_stores import truststore
from tests.rigs.pki import issue
from tests.rigs.sizes import FULL, size

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.fixture(scope="module")
def java(tmp_path_factory):
    for program in ("java", "mvn"):
        needs(program)
    directory = tmp_path_factory.mktemp("java")
    system = handshakes.AUTHORITIES["system"]
    (directory / "system.p12").write_bytes(truststore(system, cipher=None, has_mac=False))
    (directory / "system.pem").write_text(system.pem)
    with (
        pytest.MonkeyPatch.context() as patch,
        contextlib.closing(Java(directory, directory / "system.p12", handshakes.HOSTS)) as started,
    ):
        patch.setenv("SSL_CERT_FILE", str(directory / "system.pem"))
        patch.setenv("SSL_CERT_DIR", str(directory))
        yield started


class Counters:
    def __init__(self):
        self.counts, self.wider, self.narrower = collections.Counter(), [], []

    def add(self, about, ours, javas):
        """None: refused."""
        if ours == javas:
            self.counts["both refuse" if ours is None else "both admit"] += 1
        else:
            self.counts["only Java admits" if ours is None else "WIDER"] += 1
            (self.narrower if ours is None else self.wider).append(f"{about!r}: {ours!r}, Java: {javas!r}")

    def check(self, name, *, admitted):
        """`admitted`: the least share of what Java admits that Quorate admits too."""
        print(f"\n{name}: {dict(self.counts)}", *self.narrower[:40], sep="\n  ")  # noqa: T201
        assert not self.wider, "\n".join(self.wider[:40])
        assert self.counts["both refuse"] > 0
        assert self.counts["both admit"] > admitted * (self.counts["both admit"] + len(self.narrower))


def _or_none(function, *arguments):
    try:
        return function(*arguments)
    except Refused, ValueError:
        return None


def compare(java, cases, directory):
    counters, quorate = Counters(), Quorate(directory)
    for case in cases:
        ours, javas = (
            _or_none(side.admits, case.role, case.settings, case.peers) for side in (quorate, java)
        )
        if ours is not None and javas is None and case.tidy is not None:
            counters.counts["settings with which only Quorate starts"] += 1
            javas = _or_none(java.admits, case.role, case.tidy, case.peers)
        nobody = [None] * len(case.peers)
        for peer, one, other in zip(case.peers, ours or nobody, javas or nobody, strict=True):
            counters.add(
                (
                    case.role,
                    case.about,
                    peer.host,
                    peer.version.name,
                    java.why[:150] if one and not other else "",
                ),
                one,
                other,
            )
    return counters


@pytest.mark.full
def test_no_oddity_of_a_certificate_is_admitted_that_java_refuses(java, tmp_path):
    compare(java, handshakes.single_oddities(tmp_path, everywhere=FULL), tmp_path).check(
        "oddities", admitted=0.7
    )


@pytest.mark.parametrize(
    ("draw", "count", "admitted"),
    [
        (handshakes.chains, size(30, full=700), 0.6),
        (handshakes.hosts, size(25, full=250), 0.5),
        (handshakes.subjects, size(30, full=400), 0.7),
        (handshakes.pkcs12_stores, size(10, full=120), 0.7),
        (handshakes.pem_stores, size(5, full=40), 0.5),
        (handshakes.settings, size(20, full=150), 0.5),
    ],
    ids=["chains", "hosts", "subjects", "pkcs12_stores", "pem_stores", "settings"],
)
def test_handshake_admits_no_peer_that_java_refuses(java, tmp_path, draw, count, admitted):
    cases = (draw(random.Random(seed), tmp_path) for seed in range(count))

    compare(java, cases, tmp_path).check(draw.__name__, admitted=admitted)


def test_rules_give_no_principal_but_kafkas(java):
    counters = Counters()
    for seed in range(size(80, full=5_000)):
        text, names = drawn_rules(random.Random(seed))
        rules = _or_none(parse_rules, text)
        for name in names:
            user = _or_none(java.ask, "rules", text, name)
            ours = rules and rules.principal(ClientName(name, name))
            counters.add((text, name), ours and str(ours), user and f"User:{user[0]}")

    counters.check("rules", admitted=0.7)


def test_login_entry_has_no_options_but_kafkas(java):
    counters = Counters()
    for seed in range(size(500, full=20_000)):
        text, quoted = drawn_login(random.Random(seed))
        entry, words = _or_none(parse_login_entry, text), _or_none(java.ask, "jaas", text)
        if entry and not words:
            counters.counts["settings with which only Quorate starts"] += 1
            words = _or_none(java.ask, "jaas", quoted)
        javas = words and (words[0], dict(zip(words[1::2], words[2::2], strict=True)))
        counters.add(text, entry and (entry.module, entry.options), javas)

    counters.check("logins", admitted=0.7)


def test_java_gives_the_principals_and_host_names_of_the_tables(java, tmp_path):
    """The unit tests compare Quorate with the same tables."""
    peers = [Peer(server_certificate(*names).keystore(), host) for *names, host, _ in HOSTS]

    connected = java.admits("client", handshakes.trusting("client", tmp_path, CA.pem), peers)

    assert [one for one, got in zip(HOSTS, connected, strict=True) if bool(got) != one[-1]] == []
    for name, javas in [*(one[:2] for one in SUBJECTS), *((one[0], one[-1]) for one in KEPT_SUBJECTS)]:
        assert java.ask("subject", issue(name, CA).pem) == [javas]
    for rules, name, *_, javas in [*RULES, *KEPT_RULES]:
        assert _or_none(java.ask, "rules", rules, name) == (None if javas is None else [javas]), (rules, name)


def _connects(java, client_suites, listener_suites, node):
    """Whether Kafka's client completes a handshake with Quorate's listener."""
    texts = {"ssl.keystore.certificate.chain": node.pem, "ssl.keystore.key": node.key()}
    values = SecurityValues(
        texts | {"ssl.cipher.suites": listener_suites}, lambda _key, why: pytest.fail(why)
    )
    tls = listener_settings(values, "B", SecurityProtocol.SSL).tls
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = make_context(tls, read_stores(tls), serves=True).wrap_bio(incoming, outgoing, server_side=True)
    trust = ("ssl.truststore.type", "PEM", "ssl.truststore.certificates", CA.pem)
    java.ask("client", *trust, "ssl.cipher.suites", client_suites)
    java.ask("open", "127.0.0.1")
    with contextlib.suppress(ssl.SSLError):
        for _ in range(3):
            sent, state = java.ask("feed", outgoing.read().hex())
            if state == "done":
                return True
            incoming.write(bytes.fromhex(sent))
            with contextlib.suppress(ssl.SSLWantReadError):
                server.do_handshake()
    return False


def test_kafka_client_negotiates_each_listed_suite_and_no_other(java):
    with_ec, with_rsa = issue("node", CA), issue("node", CA, key=KEYS["RSA-2048"]())
    names = [name for suites in SUITES.values() for name in suites if is_for_listeners(name)]
    for name in names:
        node = with_rsa if "_RSA_" in name else with_ec

        assert _connects(java, name, name, node), name
        assert not _connects(java, ",".join(other for other in names if other != name), name, node), name


@pytest.mark.parametrize(
    ("listed", "starts"),
    [
        ("", True),
        ("TLS_AES_256_GCM_SHA384, SSL_RSA_WITH_3DES_EDE_CBC_SHA, TLS_RSA_WITH_AES_128_CBC_SHA", True),
        ("TLS_AES_256_GCM_SHA384,TLS_EMPTY_RENEGOTIATION_INFO_SCSV", True),
        ("TLS_AES_256_GCM_SHA384,ECDHE-RSA-AES128-GCM-SHA256", False),
        ("TLS_AES_256_GCM_SHA384,TLS_AES_128_CCM_SHA256", False),
        ("TLS_RSA_WITH_NULL_SHA256", False),
        (",", False),
    ],
)
def test_list_of_suites_works_only_where_it_works_in_kafka(java, tmp_path, listed, starts):
    settings = handshakes.trusting("client", tmp_path, CA.pem) | {"ssl.cipher.suites": listed}

    for side in (java, Quorate(tmp_path)):
        admitted = _or_none(side.admits, "client", settings, [Peer(issue("node", CA).keystore())])
        assert (admitted == ["connected"]) == starts, side
