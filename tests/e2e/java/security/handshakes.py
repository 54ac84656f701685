"""Draws handshakes: a role, its settings and stores, and the peers that it meets."""

import ipaddress
import ssl

import attrs
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID as Purpose

from tests.e2e.java.security.names import drawn_subject
from tests.e2e.java.security.sides import CALLERS, Peer
from tests.rigs.odd_certificates import (
    AUTHORITY,
    KEYS,
    Plan,
    alternative_names,
    der,
    extension,
    key_usage,
    name,
    oid,
)
from tests.rigs.pkcs12_stores import CIPHERS, PASSWORD, certificate_bag, key_bag, store, truststore
from tests.rigs.pki import authority, issue

AUTHORITIES = {one: authority(one) for one in ("a", "b", "c", "system")}
LEAVES = {one: issue(f"of-{one}", ca) for one, ca in AUTHORITIES.items()}
OWN = issue("own", AUTHORITIES["a"])
ROOT = Plan(name("root"), AUTHORITY).signed()
PREFIX = "listener.name.controller."
_PROBES = [Peer(one.keystore()) for one in (OWN, *LEAVES.values())]
_VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)


@attrs.frozen
class Case:
    about: object
    role: str
    settings: dict
    peers: list
    tidy: dict | None = None
    """The same stores under the keys and passwords that Java needs, if it does not start with `settings`."""


def trusting(role, directory, content, kind="PEM", password=None):
    """The settings of a role with this truststore."""
    own, trusted = directory / "own.pem", directory / f"trusted.{'pem' if kind == 'PEM' else 'p12'}"
    own.write_text(OWN.keystore())
    trusted.write_bytes(content.encode() if isinstance(content, str) else content)
    prefix = {"zookeeper client": "zookeeper.ssl.", "zookeeper peer": "ssl.quorum."}.get(role, "ssl.")
    word = "Store" if role in ("zookeeper server", "zookeeper peer") else "store"
    found = {f"trust{word}.location": str(trusted), f"trust{word}.type": kind}
    found |= {} if password is None else {f"trust{word}.password": password}
    found |= {} if role.endswith("client") else {f"key{word}.location": str(own), f"key{word}.type": "PEM"}
    found |= {"client.auth": "required"} if role == "listener" else {}
    return {prefix + key: value for key, value in found.items()}


# ---- chains


def _constraints(permitted=None, excluded=None):
    return extension(x509.NameConstraints(permitted and [permitted], excluded and [excluded]), critical=True)


def _purposes(*purposes, critical=False):
    return extension(x509.ExtendedKeyUsage(purposes), critical)


def _policy(identifier):
    return {"2.5.29.32": (True, der(0x30, der(0x30, oid(identifier))))}


_EXTENSIONS = {
    "no constraints": {"2.5.29.19": None},
    "not a CA": extension(x509.BasicConstraints(False, None)),
    "a CA": extension(x509.BasicConstraints(True, None)),
    "path length 0": extension(x509.BasicConstraints(True, 0), critical=True),
    "no key usage": {"2.5.29.15": None},
    **{
        f"key usage {one}": key_usage(*one.split())
        for one in ("sign", "agree", "encipher", "certify", "sign certify")
    },
    "for servers": _purposes(Purpose.SERVER_AUTH),
    "for clients": _purposes(Purpose.CLIENT_AUTH),
    "for both, critical": _purposes(Purpose.SERVER_AUTH, Purpose.CLIENT_AUTH, critical=True),
    "for any purpose": _purposes(Purpose.ANY_EXTENDED_KEY_USAGE),
    "for code": _purposes(Purpose.CODE_SIGNING),
    "Netscape server": {"2.16.840.1.113730.1.1": (False, der(0x03, b"\x06\x40"))},
    "Netscape all, critical": {"2.16.840.1.113730.1.1": (True, der(0x03, b"\x02\xc4"))},
    "unknown": {"1.2.3.4": (False, der(0x05))},
    "unknown, critical": {"1.2.3.4": (True, der(0x05))},
    "critical no OCSP check": extension(x509.OCSPNoCheck(), critical=True),
    "critical CRL points": {
        "2.5.29.31": (True, der(0x30, der(0x30, der(0xA0, der(0xA0, der(0x86, b"file:///crl"))))))
    },
    "permits the domain": _constraints(x509.DNSName("test")),
    "permits subdomains": _constraints(x509.DNSName(".test")),
    "permits another domain": _constraints(x509.DNSName("example")),
    "excludes the host": _constraints(excluded=x509.DNSName("kafka.test")),
    "excludes the common name": _constraints(excluded=x509.DNSName("leaf")),
    "permits another network": _constraints(x509.IPAddress(ipaddress.ip_network("10.0.0.0/8"))),
    "permits another subject": _constraints(x509.DirectoryName(x509.Name.from_rfc4514_string("O=other"))),
    "requires a policy": extension(x509.PolicyConstraints(0, None), critical=True),
    "has a policy": _policy("1.2.3"),
    "has any policy": _policy("2.5.29.32.0"),
    "no alternative names": alternative_names(),
    "only an address": alternative_names("127.0.0.3"),
}
ODDITIES = {
    **{about: {"extensions": some} for about, some in _EXTENSIONS.items()},
    **{f"key {one}": {"key": one} for one in KEYS},
    **{f"hash {one}": {"hash": one} for one in ("md5", "sha1", "sha224", "sha512")},
    "expired": {"days": (-9, -2)},
    "not yet valid": {"days": (2, 9)},
    "version 1": {"version": 1},
    "an empty subject": {"subject": name()},
    "an address as its name": {"subject": name("192.168.0.1")},
    "a host as its name": {"subject": name("leaf.example")},
}


def _odd(plan, about):
    changes = dict(ODDITIES[about])
    return attrs.evolve(plan, extensions=plan.extensions | changes.pop("extensions", {}), **changes)


def chain_case(directory, role, length, oddities, anchor, presented, version):
    """`oddities`: (position, name); the root is at 0. `presented`: positions after the leaf."""
    plans = [Plan(name(f"ca-{at}"), AUTHORITY) for at in range(length - 1)]
    plans.append(Plan(name("leaf"), alternative_names("kafka.test", "127.0.0.3")))
    for at, about in oddities:
        plans[at] = _odd(plans[at], about)
    chain = []
    for plan in plans:
        chain.append(plan.signed(chain[-1] if chain else None))
    host = "kafka.test" if role.endswith("client") else "127.0.0.3"
    peer = Peer(chain[-1].keystore(*(chain[at] for at in presented)), host, version)
    about = f"length {length}, {oddities}, anchor {anchor}, presented {presented}"
    return Case(about, role, trusting(role, directory, chain[anchor].pem), [peer])


def single_oddities(directory, *, everywhere):
    """Each oddity in a chain of three: at each place and in both roles, or once."""
    places = [(at, role) for role in ("listener", "client") for at in range(3)]
    for number, about in enumerate(ODDITIES):
        for at, role in places if everywhere else [places[number % len(places)]]:
            yield chain_case(directory, role, 3, [(at, about)], 0, [1], _VERSIONS[at % 2])


def chains(rng, directory):
    length = rng.choice([1, 2, 2, 3, 3, 3, 4, 4, rng.randint(5, 13)])
    oddities = [
        (rng.randrange(length), rng.choice(list(ODDITIES))) for _ in range(rng.choice([0, 1, 1, 2, 2, 3]))
    ]
    presented = list(range(length - 2, rng.choice([-1, 0, 0]), -1))
    if rng.random() < 0.25:
        presented = rng.sample(presented, rng.choice([len(presented), rng.randint(0, len(presented))]))
    role = rng.choice(["client", "listener"] * 3 + ["zookeeper client", "zookeeper server"])
    anchor = rng.choice([0, 0, rng.randrange(length)])
    return chain_case(directory, role, length, oddities, anchor, presented, rng.choice(_VERSIONS))


# ---- names

HOSTS = (
    "kafka.test", "a.kafka.test", "KAFKA.test", "kafka.test.", "kafka-0.a.test", "kafka", "localhost",
    "a_b.test", "-a.test", "xn--bcher-kva.test", "bücher.test", "a.co.uk", "aa.test", "127.0.0.1", "127.1",
    "::1", "::ffff:127.0.0.1",
)  # fmt: skip
_NAMES = (
    "*", "*.*", "*.test", "*.*.test", "kafka.*", "*.kafka.test", "a.*.test", "k*.test", "*a.test", "k*f*a.test",
    "kafka-*.a.test", "a*a.test", "a*aa.test", "xn--*.test", "b*.test", "*.co.uk", "*.0.0.1", ".test",
    "\u212aafka.test", "kafka\u3002test", "kafka.test\0", "kafka.test ", "a@kafka.test", "https://kafka.test",
    "127.0.0.2", "127.0.0.9", *HOSTS,
)  # fmt: skip


def hosts(rng, directory):
    common = rng.choices(_NAMES, k=rng.choice([1, 1, 1, 2]))
    alternatives = rng.choices(_NAMES, k=rng.choice([0, 0, 1, 1, 2]))
    subject = name(*common)
    if len(common) == 2 and rng.random() < 0.3:
        subject = name([("2.5.4.3", 0x0C, one.encode()) for one in common])
    keystore = Plan(subject, alternative_names(*alternatives)).signed(ROOT).keystore()
    role = rng.choice(["client", "client", "zookeeper client", "zookeeper peer"])
    near = [one for one in HOSTS if any(one.lower()[-4:] == other[-4:] for other in common + alternatives)]
    some = CALLERS if role == "zookeeper peer" else {*rng.sample(near, min(4, len(near))), rng.choice(HOSTS)}
    if role == "zookeeper client":  # ZooKeeper knows only this spelling of a host
        some = {host.removesuffix(".").encode("idna").decode().lower() for host in some}
    peers = [Peer(keystore, host) for host in sorted(some)]
    return Case(f"CN {common}, {alternatives}", role, trusting(role, directory, ROOT.pem), peers)


def subjects(rng, directory):
    subject = drawn_subject(rng)
    role = rng.choice(["listener", "listener", "zookeeper server"])
    settings = trusting(role, directory, ROOT.pem)
    if role == "listener" and rng.random() < 0.5:
        rules = [
            "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L",
            r"RULE:^CN=(\w+).*$/$1/",
            "RULE:^CN=(.*?),.*$/$1/U",
        ]
        settings["ssl.principal.mapping.rules"] = rng.choice(rules) + rng.choice(["", ",DEFAULT"])
    return Case(subject, role, settings, [Peer(Plan(subject).signed(ROOT).keystore())])


# ---- stores and settings


def pkcs12_stores(rng, directory):
    password, bags, about = rng.choice([PASSWORD] * 5 + [""]), [], []
    pool = {"own": OWN, "of-b": LEAVES["b"], **{one: AUTHORITIES[one] for one in "abc"}}
    for who in rng.sample(sorted(pool), rng.randint(1, 4)):
        alias, key_id = rng.choice([None, who, who, "x", "X", "1"]), rng.choice([None, who.encode(), b"01"])
        has_key, trusted = rng.random() < 0.35, rng.random() < 0.4
        bags += [key_bag(pool[who], alias, key_id, password=password)] if has_key else []
        alias, key_id = rng.choice([alias, alias, None]), rng.choice([key_id, key_id, None])
        bags.append(certificate_bag(pool[who], alias, key_id, trusted=trusted))
        about.append((who, has_key, alias, key_id, trusted))
    cipher, has_mac = rng.choice(CIPHERS), rng.random() < 0.8
    content = store(*bags, password=password, cipher=cipher, has_mac=has_mac)
    role, given = (
        rng.choice(["client", "listener", "zookeeper client"]),
        rng.choice([password] * 6 + [None, "wrong"]),
    )
    settings, tidy = (trusting(role, directory, content, "PKCS12", one) for one in (given, password))
    return Case((about, cipher, has_mac, password, given), role, settings, _PROBES, tidy)


_PEM_FORMS = {
    "plain": lambda pem: pem,
    "in one line": lambda pem: pem.replace("\n", " ") + "\n",
    "before a blank": lambda pem: pem.strip() + " ",
    "in one line with the next": lambda pem: pem.replace("\n", " "),
    "without its last line end": str.strip,
    "from Windows": lambda pem: pem.replace("\n", "\r\n"),
    "after text": lambda pem: f"subject=x\n{pem}",
    "commented out": lambda pem: "".join(f"# {line}\n" for line in pem.splitlines()),
    "without its first line": lambda pem: pem.partition("\n")[2],
    "as X509": lambda pem: pem.replace(" CERT", " X509 CERT"),
    "as trusted": lambda pem: pem.replace(" CERT", " TRUSTED CERT"),
    "as a request": lambda pem: pem.replace("CATE-", "CATE REQUEST-"),
    "with another end": lambda pem: pem.replace("END CERTIFICATE", "END X"),
    "with escaped line ends": lambda pem: pem.replace("\n", "\\n") + "\n",
    "indented": lambda pem: pem.replace("\n", "\n  "),
    "with a key": lambda pem: pem + OWN.key(),
}


def pem_stores(rng, directory):
    forms = {
        who: rng.choice(["plain", rng.choice(list(_PEM_FORMS))])
        for who in rng.sample("abc", rng.randint(1, 3))
    }
    role = rng.choice(["client", "listener", "zookeeper client"])
    text = "".join(_PEM_FORMS[form](AUTHORITIES[who].pem) for who, form in forms.items())
    (directory / "tidy").mkdir(exist_ok=True)
    meant = "".join(AUTHORITIES[who].pem for who, form in forms.items() if form != "commented out")
    return Case(
        forms, role, trusting(role, directory, text), _PROBES, trusting(role, directory / "tidy", meant)
    )


def settings(rng, directory):
    role = rng.choice(["client", "listener", "listener"])
    files = {
        "a.pem": AUTHORITIES["a"].pem.encode(),
        "b.p12": truststore(AUTHORITIES["b"]),
        "own.pem": OWN.keystore().encode(),
    }
    for file, content in files.items():
        (directory / file).write_bytes(content)
    stores = [
        {},
        {"type": "PEM", "location": str(directory / "a.pem")},
        {"type": "PKCS12", "location": str(directory / "b.p12"), "password": PASSWORD},
        {"type": "PEM", "certificates": AUTHORITIES["c"].pem},
    ]
    others = {
        "client.auth": ["required", "required", "requested", "none", "REQUIRED"],
        "enabled.protocols": ["TLSv1.2", "TLSv1.3", "TLSv1.2,TLSv1.3", "TLSv1.2,TLSv1.1", ""],
        "protocol": ["TLSv1.2", "TLSv1.3", "TLS"],
        "endpoint.identification.algorithm": ["", "https", "HTTPS", "none"],
        "principal.mapping.rules": ["DEFAULT", "RULE:^CN=of-(.*)$/$1/", ""],
    }
    found = {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(directory / "own.pem"),
        "ssl.client.auth": "required",
    }
    for prefix in ("", PREFIX)[: 1 if role == "client" else rng.randint(1, 2)]:
        given = rng.choice(stores) | (rng.choice(stores) if rng.random() < 0.15 else {})
        kept = {
            key: value if rng.random() < 0.95 else "" for key, value in given.items() if rng.random() < 0.9
        }
        found |= {f"{prefix}ssl.truststore.{key}": value for key, value in kept.items()}
        found |= {
            f"{prefix}ssl.{key}": rng.choice(values) for key, values in others.items() if rng.random() < 0.2
        }
    version = rng.choice(_VERSIONS)
    peers = [attrs.evolve(one, version=version) for one in _PROBES[1:]]
    peers.append(Peer(None) if role == "listener" else attrs.evolve(rng.choice(peers), host="kafka.test"))
    about = {key: value[-12:] for key, value in found.items() if "keystore" not in key}
    return Case(about, role, found, peers, _tidy(found))


def _tidy(given):
    """With the listener's values, without empty stores, and with the type that the content has."""
    found = given | {
        key.removeprefix(PREFIX): value for key, value in given.items() if key.startswith(PREFIX)
    }
    found = {
        key: value
        for key, value in found.items()
        if not key.startswith(PREFIX) and (value or "truststore" not in key)
    }
    location = found.get("ssl.truststore.location", "")
    if location.endswith(".pem") or "ssl.truststore.certificates" in found:
        found.pop("ssl.truststore.password", None)
    return found | {"ssl.truststore.type": "PKCS12" if location.endswith(".p12") else "PEM"}
