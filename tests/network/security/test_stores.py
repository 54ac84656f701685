"""Keystores and truststores in the forms that Kafka takes, and the cause that an unusable one is rejected with."""

import base64
import contextlib
import os
import ssl

import attrs
import pytest
import structlog.testing
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat

from quorate.cluster.client_settings import load_client_settings
from quorate.metadata import system
from quorate.network.handshakes import explain_handshake
from quorate.network.security.settings import TlsUse
from quorate.network.security.tls import Keystore, TlsConfigError, make_context, read_stores
from quorate.network.security.tls_contexts import TlsContexts
from quorate.server.config.settings import InvalidSettings
from quorate.zookeeper.client.tls_settings import tls_settings
from quorate.zookeeper.interface import ConnectSettings
from tests.rigs.jks_stores import jks
from tests.rigs.pkcs12_stores import CIPHERS, certificate_bag, key_bag, truststore
from tests.rigs.pkcs12_stores import store as pkcs12
from tests.rigs.pki import NOW, authority, handshake, issue, p12, presented_by

ROOT, STRANGER = authority("root"), authority("stranger")
ISSUING = authority("issuing", ROOT)
NODE, OTHER = issue("node", ISSUING), issue("other", ISSUING)
CHAIN = NODE.pem + ISSUING.pem
SECRET = "sesame"


def traditional(password=None):
    encryption = serialization.BestAvailableEncryption(password) if password else serialization.NoEncryption()
    return NODE.private_key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, encryption).decode()


def settings(tmp_path, *lines, **files):
    """Of a client's file. `files`: the contents of `keystore` and `truststore`."""
    for store, content in files.items():
        (tmp_path / store).write_bytes(content if isinstance(content, bytes) else content.encode())
    locations = [f"ssl.{store}.location={tmp_path / store}" for store in files]
    (tmp_path / "client.properties").write_text("\n".join(["security.protocol=SSL", *locations, *lines]))
    return load_client_settings(tmp_path / "client.properties").security.tls


def context(tls, *, serves):
    made = make_context(tls, read_stores(tls), serves=serves)
    made.verify_mode = ssl.CERT_REQUIRED
    return made


def connects(tls):
    """Whether a client and a server with these settings accept each other as CN=node."""
    sides = handshake(context(tls, serves=False), context(tls, serves=True))
    return [side.getpeercert()["subject"] for side in sides] == [((("commonName", "node"),),)] * 2


def trusted(tls):
    return {one["subject"][0][0][1] for one in context(tls, serves=False).get_ca_certs()}


INLINE = {
    "continued after a blank": lambda pem: pem.strip().replace("\n", " \\\n"),
    "continued without a blank": lambda pem: pem.strip().replace("\n", "\\\n    "),
    "escaped line ends": lambda pem: pem.replace("\n", "\\n"),
    "escaped and continued": lambda pem: pem.strip().replace("\n", "\\r\\n\\\n  "),
    "escaped twice": lambda pem: pem.replace("\n", "\\\\n"),
    "tabs": lambda pem: pem.replace("\n", "\t"),
}


@pytest.mark.parametrize("form", INLINE)
@pytest.mark.parametrize("key", [NODE.key(), NODE.key(SECRET)], ids=["plain", "encrypted"])
def test_inline_pem_is_read_with_any_white_space(tmp_path, form, key):
    values = {
        "keystore.key": key,
        "keystore.certificate.chain": CHAIN,
    }
    lines = [f"ssl.{name}={INLINE[form](pem)}" for name, pem in values.items()]
    lines.append("ssl.truststore.certificates=" + "\\n".join(INLINE[form](ca.pem) for ca in (STRANGER, ROOT)))

    assert connects(settings(tmp_path, *lines, f"ssl.key.password={SECRET}"))


SKIPPED = {
    "in one line": (STRANGER.pem + ROOT.pem).replace("\n", " "),
    "joined without a line end": STRANGER.pem.strip() + ROOT.pem + ISSUING.pem,
    "joined by a blank": f"{STRANGER.pem.strip()} {ROOT.pem}",
    "with text after its end": f"{STRANGER.pem.strip()}x\n{ROOT.pem}",
    "with another end, beside a request that Kafka reads": ROOT.pem.replace("CATE-", "CATE REQUEST-")
    + STRANGER.pem.replace("END CERTIFICATE", "END X"),
    "escaped, beside a comment that Kafka reads": "# "
    + ISSUING.pem.replace("\n", " ")
    + f"\n{ROOT.pem}"
    + STRANGER.pem.replace("\n", "\\n"),
}


@pytest.mark.parametrize("case", SKIPPED)
def test_truststore_with_a_certificate_that_kafka_skips_is_refused(tmp_path, case):
    with pytest.raises(TlsConfigError, match="Java would skip some"):
        trusted(settings(tmp_path, truststore=SKIPPED[case]))


STORE_PASSWORD, KEY_PASSWORD = f"ssl.keystore.password={SECRET}", f"ssl.key.password={SECRET}"
ENTRIES = {"ca": ROOT.pem, "node": NODE.keystore(ISSUING)}
KEYSTORES = {
    "JKS": (jks(ENTRIES), STORE_PASSWORD),
    "JKS as PKCS12": (jks(ENTRIES), f"{STORE_PASSWORD}\nssl.keystore.type=PKCS12"),
    "JKS with a key password": (
        jks(ENTRIES, key_password="é"),
        f"{STORE_PASSWORD}\nssl.key.password=\\u00e9",
    ),
    "JKS with a line end": (jks(ENTRIES) + b"\n", STORE_PASSWORD),
    "PEM": (CHAIN + NODE.key(), "ssl.keystore.type=pem"),
    "PEM under the default type": (NODE.key() + CHAIN, ""),
    "PEM from Windows": ("\ufeff" + (CHAIN + NODE.key()).replace("\n", "\r\n"), ""),
    "PEM in UTF-16": ((CHAIN + NODE.key()).encode("utf-16"), ""),
    "PEM with a comment in Latin-1": (f"# für\n{CHAIN}{NODE.key()}".encode("latin-1"), ""),
    "PEM indented": ((CHAIN + NODE.key()).replace("\n", "\n    "), ""),
    "PEM joined without line ends": (NODE.pem.strip() + ISSUING.pem.strip() + NODE.key(), ""),
    "PEM with bag attributes": (f"Bag Attributes\n  friendlyName: ü\n{CHAIN}subject=x\n{NODE.key()}", ""),
    "PEM with a traditional key": (CHAIN + traditional(), ""),
    "PEM with an encrypted traditional key": (CHAIN + traditional(SECRET.encode()), KEY_PASSWORD),
    "PKCS12": (p12(NODE, ISSUING), f"{STORE_PASSWORD}\n{KEY_PASSWORD}\nssl.keystore.type=PKCS12"),
    "PKCS12 as JKS": (p12(NODE, ISSUING), f"{STORE_PASSWORD}\nssl.keystore.type=JKS"),
    "PKCS12 as PEM": (p12(NODE, ISSUING), f"{KEY_PASSWORD}\nssl.keystore.type=PEM"),
    "PKCS12 of Java 8": (p12(NODE, ISSUING, legacy=True), STORE_PASSWORD),
    "PKCS12 without a password": (p12(NODE, ISSUING, password=None), "ssl.keystore.password="),
    "PKCS12 with a password beyond ASCII": (
        p12(NODE, ISSUING, password="é"),
        r"ssl.keystore.password=\u00e9",
    ),
    "PKCS12 with other entries": (p12(NODE, (b"x", STRANGER), ROOT, ISSUING), STORE_PASSWORD),
}


@pytest.mark.parametrize("case", KEYSTORES)
def test_keystore_is_recognized_by_its_content(tmp_path, case):
    content, lines = KEYSTORES[case]

    assert connects(settings(tmp_path, lines, keystore=content, truststore=ROOT.pem))


def test_pkcs12_keystore_gives_its_chain_in_order_without_other_entries(tmp_path):
    tls = settings(tmp_path, STORE_PASSWORD, keystore=KEYSTORES["PKCS12 with other entries"][0])

    assert read_stores(tls).keystore.pem.decode() == CHAIN + ROOT.pem + NODE.key()


OF_JAVA_8 = base64.b64decode(
    "MIIClgIBAzCCAk8GCSqGSIb3DQEHAaCCAkAEggI8MIICODCCAjQGCSqGSIb3DQEHBqCCAiUwggIhAgEAMIICGgYJKoZIhvcNAQcBMCkG"
    "CiqGSIb3DQEMAQYwGwQUBhdOacYipm5KZbqEVmqAfZxLtmUCAwDDUICCAeAsORRuF/4fRPyHYJMfd79A5adNhmMmJE1mORoTA4HdbEUU"
    "aNGvovBr66O4nGVpWaZWXVXDehgsAtRzMdmRGIMIqo2C0touPX99nhf7dZLf8SydrhjuWw7FuGg+ORdgOVD5x3TC4AS2Z2+JXQqH77R7"
    "KNgqoC770GegnGOjdRMjjJhzLGuqPQ3YRoaZR9RDfuoK3+nqSbBN5DhJCR9N1LOHB0EjSo845ZovSCKtvPgNkRSBwgeRm4h+4Ej09NVE"
    "vAWII878YD7bua6QYg1YLZGPgeZl+31j3/5jy24TqhhJYTSxgI4stSfSF3MTBO0zgNOB1QzFky6AQ+9nmsJ2i8zzsJsX+r8N4WBnI1DR"
    "j7aoGdY/NdYUQFd9q04CPfHEUcCesTPygQKaTgA8KEaQpblkuWII8jiK18BjiGiV7VuXZ+obqOI6+nz497iE86ggjYbAeo77XulUH8QQ"
    "dLvGdoOINCyVdu5rc92TL/K/BXtCGBFc4eDn5/KXtk3ha0S4BlZYGuZep/ON1fB/tRgMmSk/wNbpWD4VLuX/WWWJhgLEoaVd2/ISDY3Z"
    "jyxbAfomrorgXaPkRZuxlpaytKh43hTSubq42rIki514h9wzxzDhkpa0q5EQm8j/W/0BEonb7BswPjAhMAkGBSsOAwIaBQAEFIIsFEhl"
    "nU0gBCJ2L4gwyYNGR4wmBBS1/ff/CEadHXYQ0LSDj+YiK7vKLQIDAYag"
)
"""By `keytool -J-Dkeystore.pkcs12.legacy -importcert`: CN=legacy, encrypted by RC2 with 40 bits."""
OWN = (key_bag(ISSUING, "own", b"1"), certificate_bag(ISSUING, "own", b"1"))
TRUSTSTORES = {
    **{
        f"entries in {one}": (truststore(ROOT, STRANGER, cipher=one), {"root", "stranger"}) for one in CIPHERS
    },
    "entries of Java 8": (OF_JAVA_8, {"legacy"}),
    "no password": (truststore(ROOT, cipher=None, has_mac=False), {"root"}),
    "an unmarked entry": (
        pkcs12(certificate_bag(ROOT, "a"), certificate_bag(STRANGER, "b", trusted=True)),
        {"stranger"},
    ),
    "one alias twice": (
        pkcs12(certificate_bag(ROOT, "a", trusted=True), certificate_bag(STRANGER, "A", trusted=True)),
        {"stranger"},
    ),
    "keystore of Java": (
        pkcs12(*OWN, certificate_bag(ROOT, "CN=root"), certificate_bag(STRANGER, "caroot", trusted=True)),
        {"issuing", "stranger"},
    ),
    "two keys": (
        pkcs12(*OWN, key_bag(STRANGER, "b", b"2"), certificate_bag(STRANGER, "b", b"2")),
        {"issuing", "stranger"},
    ),
    "keystore of OpenSSL": (p12(ISSUING, ROOT), {"issuing"}),
    "keystore of OpenSSL with a named issuer": (p12(ISSUING, (b"root", ROOT)), {"issuing"}),
    "comment": (ROOT.pem + "".join(f"# {line}\n" for line in STRANGER.pem.splitlines()), {"root"}),
    "with a key": (ROOT.pem + NODE.key(SECRET), {"root"}),
}


@pytest.mark.parametrize("case", TRUSTSTORES)
def test_truststore_trusts_its_entries_and_nothing_else(tmp_path, monkeypatch, case):
    content, names = TRUSTSTORES[case]
    (tmp_path / "system.pem").write_text(authority("system").pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))

    assert trusted(settings(tmp_path, f"ssl.truststore.password={SECRET}", truststore=content)) == names


def test_zookeeper_does_not_trust_the_certificate_of_a_key(tmp_path):
    (tmp_path / "trust.p12").write_bytes(TRUSTSTORES["keystore of Java"][0])
    given = ConnectSettings(hosts="", tls=True, ca_file=str(tmp_path / "trust.p12"), ca_password=SECRET)

    assert trusted(tls_settings(given)) == {"stranger"}


@pytest.mark.parametrize(
    "anchor", [ROOT, ISSUING, NODE], ids=["root", "issuing authority", "the peer itself"]
)
def test_any_certificate_of_the_chain_is_a_trust_anchor(tmp_path, anchor):
    assert connects(settings(tmp_path, keystore=NODE.keystore(ISSUING), truststore=anchor.pem))


@pytest.mark.parametrize(
    "anchor",
    [OTHER, authority("sibling", ROOT), authority("issuing", ROOT)],
    ids=["peer", "sibling", "namesake"],
)
def test_certificate_beside_the_chain_is_not_a_trust_anchor(tmp_path, anchor):
    with pytest.raises(ssl.SSLCertVerificationError) as refusal:
        connects(settings(tmp_path, keystore=NODE.keystore(ISSUING, ROOT), truststore=anchor.pem))

    assert "its authority is not in the truststore" in explain_handshake(refusal.value)


def block(label, body="AAAA"):
    return f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"


KEYTOOL = "keytool -importkeystore -srckeystore {0} -destkeystore {0}.p12 -deststoretype PKCS12"
UNUSABLE = [  # the store, its content, further settings, words of the error
    ("keystore", b"\xce\xce\xce\xce\0\0\0\2", "", KEYTOOL),
    ("truststore", b"\xce\xce\xce\xce\0\0\0\2", "", "a JCEKS store"),
    ("keystore", jks(ENTRIES), "", "JKS store needs a password"),
    ("keystore", jks(ENTRIES, "other"), STORE_PASSWORD, "not the password of this JKS store"),
    ("keystore", jks(ENTRIES, key_password="other"), STORE_PASSWORD, "set ssl.key.password to the key's"),
    ("keystore", jks({"ca": ROOT.pem}), STORE_PASSWORD, "JKS store has no private key"),
    ("keystore", jks({"node": CHAIN + OTHER.key()}), STORE_PASSWORD, "does not belong to the"),
    ("truststore", jks(ENTRIES), "ssl.truststore.password=other", "truststore.password is not the password"),
    ("truststore", jks(ENTRIES)[:-1], "", "damaged: it is truncated"),
    ("truststore", jks({}), "", "has no trusted certificate"),
    ("keystore", b" \n", "", "it is empty"),
    ("keystore", b"junk\xff", "", "neither PEM nor PKCS12"),
    ("truststore", ROOT.certificate.public_bytes(Encoding.DER), "", "openssl x509 -inform DER -in {0}"),
    ("truststore", base64.b64encode(ROOT.pem.encode()), "", "base64 -d"),
    ("truststore", block("PKCS7"), "", "openssl pkcs7 -print_certs -in {0}"),
    (
        "keystore",
        block("CERTIFICATE REQUEST") + NODE.key(),
        "",
        "no certificate, only CERTIFICATE REQUEST, PRIV",
    ),
    ("truststore", ROOT.pem + STRANGER.pem.replace("\n", "\\n"), "", "skip some of its certificates"),
    ("keystore", CHAIN, "", "no private key, only CERTIFICATE"),
    ("keystore", NODE.pem[:200] + "\n" + NODE.key(), "", "has no -----END CERTIFICATE-----"),
    ("truststore", ROOT.pem + block("CERTIFICATE", "A?AA"), "", "block 2 (CERTIFICATE) is damaged"),
    ("truststore", ROOT.pem + block("CERTIFICATE"), "", "certificate 2 is damaged"),
    ("keystore", block("CERTIFICATE") + NODE.key(), "", "certificate 1 is damaged"),
    ("keystore", CHAIN + block("PRIVATE KEY"), "", "its private key is damaged"),
    ("keystore", CHAIN + NODE.key(SECRET), STORE_PASSWORD, "set ssl.key.password"),
    ("keystore", CHAIN + NODE.key("other"), KEY_PASSWORD, "ssl.key.password is not the password"),
    ("keystore", CHAIN + traditional(b"other"), KEY_PASSWORD, "ssl.key.password is not the password"),
    ("keystore", CHAIN + NODE.key(SECRET), KEY_PASSWORD + "x" * 2000, "password cannot be longer"),
    ("keystore", CHAIN + OTHER.key(), "", "the key does not belong to the certificate"),
    ("keystore", ISSUING.pem + NODE.keystore(), "", "belongs to certificate 2, not to the first"),
    ("keystore", p12(NODE), "", "needs a password\n  what to do: set ssl.keystore.password"),
    ("truststore", p12(None, ROOT), "", "set ssl.truststore.password"),
    (
        "truststore",
        p12(None, (b"a", ROOT)),
        f"ssl.truststore.password={SECRET}",
        "no certificate that is marked as trusted",
    ),
    ("truststore", truststore(ROOT, password=""), "", "encrypted entries need ssl.truststore.password"),
    ("keystore", p12(NODE, password="other"), STORE_PASSWORD, "ssl.keystore.password is not the password"),
    ("keystore", p12(NODE)[:300], STORE_PASSWORD, "truncated: it has 300 of"),
    ("keystore", p12(None, ROOT), STORE_PASSWORD, "it may be a truststore"),
]


@pytest.mark.parametrize(("store", "content", "lines", "words"), UNUSABLE, ids=[one[3] for one in UNUSABLE])
@pytest.mark.parametrize("through", ["memory file", "pipe"])
def test_unusable_store_is_rejected_with_its_cause(
    tmp_path, monkeypatch, through, store, content, lines, words
):
    if through == "pipe":  # as on macOS, where OpenSSL's own error is lost
        monkeypatch.setattr(system, "_OWN_DESCRIPTORS", os.devnull)

    with pytest.raises(TlsConfigError) as refusal:
        context(settings(tmp_path, lines, **{store: content}), serves=False)

    assert str(refusal.value).startswith(f"Cannot read the {store} in {tmp_path / store}\n")
    assert words.format(tmp_path / store) in str(refusal.value)
    assert SECRET not in str(refusal.value)


def test_unusable_inline_store_is_named_by_its_key(tmp_path):
    tls = settings(tmp_path, "ssl.truststore.certificates=-----BEGIN CERTIFICATE-----")

    with pytest.raises(TlsConfigError, match=r"truststore in ssl\.truststore\.certificates\n.*truncated"):
        context(tls, serves=False)


@pytest.mark.parametrize(
    "store", [p12, lambda own, issuer: jks({"own": own.keystore(issuer)})], ids=["p12", "jks"]
)
def test_keystore_is_renewed_once_and_junk_leaves_it_in_use(tmp_path, store):
    tls = settings(tmp_path, STORE_PASSWORD, keystore=store(NODE, ISSUING))
    contexts = TlsContexts(tls, TlsUse(name="X", serves=True), reread=lambda: tls)

    (tmp_path / "keystore").write_bytes(store(OTHER, ISSUING))
    assert [contexts.renew(NOW), contexts.renew(NOW)] == [True, False]
    (tmp_path / "keystore").write_text("junk")
    with structlog.testing.capture_logs() as logs:
        assert not contexts.renew(NOW)

    assert presented_by(contexts.server()) == OTHER.pem
    assert ["neither PEM nor PKCS12" in line["why"] for line in logs] == [True]


@pytest.mark.parametrize(
    ("listed", "version"),
    [
        ("TLSv1.2,TLSv1.1,TLSv1", "TLSv1.2"),
        ("SSLv2Hello, SSLv3, TLSv1.3, TLSv1.2", "TLSv1.3"),
        ("TLSv1.2,TLSv1.2,", "TLSv1.2"),
        ("", "TLSv1.3"),
    ],
)
def test_old_protocols_in_a_list_are_ignored(tmp_path, listed, version):
    tls = settings(tmp_path, f"ssl.enabled.protocols={listed}", keystore=NODE.keystore(), truststore=NODE.pem)
    client, server = context(tls, serves=False), context(tls, serves=True)

    assert handshake(client, server)[0].version() == version
    assert server.minimum_version == ssl.TLSVersion.TLSv1_2


@pytest.mark.parametrize(
    ("listed", "why"), [("TLSv1.1,TLSv1", "Older versions"), ("TLSv1.2,TLS1.3", "'TLS1.3' is not a version")]
)
def test_list_without_a_supported_protocol_or_with_an_unknown_one_is_rejected(tmp_path, listed, why):
    with pytest.raises(InvalidSettings, match=why):
        settings(tmp_path, f"ssl.enabled.protocols={listed}")


def test_jks_truststore_needs_no_password_and_trusts_no_issuer_of_a_key(tmp_path):
    tls = settings(tmp_path, truststore=jks({"a": STRANGER.pem, "b": ISSUING.keystore(ROOT)}))

    assert trusted(tls) == {"stranger", "issuing"}
    assert trusted(attrs.evolve(tls, trusted=attrs.evolve(tls.trusted, as_zookeeper=True))) == {"stranger"}


def test_damaged_jks_store_gives_an_error_or_the_right_key(tmp_path):
    content = jks({"node": NODE.keystore()})
    source = settings(tmp_path, KEY_PASSWORD, keystore=content).identity
    for position in range(len(content)):
        for rest in (b"", b"\xff" + content[position + 1 :], b"\0" + content[position + 1 :]):
            with contextlib.suppress(TlsConfigError):
                assert Keystore(source, content[:position] + rest).pem.endswith(NODE.key().encode())
