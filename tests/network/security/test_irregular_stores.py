"""Stores that Java reads and a strict X.509 parser rejects, and the passwords and MACs of PKCS12."""

import contextlib
import hashlib
import hmac
import ssl
import subprocess

import attrs
import pytest
from asn1crypto.algos import Pbmac1Params
from asn1crypto.pkcs12 import Pfx
from cryptography import x509
from cryptography.hazmat.primitives.serialization.pkcs12 import load_pkcs12

from quorate.network.security.certificates import FaultKind, parse_certificates
from quorate.network.security.settings import StoreSource, TlsSettings, TlsUse
from quorate.network.security.tls import Keystore, TlsConfigError, Truststore, make_context, read_stores
from quorate.network.security.tls_contexts import TlsContexts
from quorate.network.security.tls_stream import client_name
from quorate.procedures.mixed_quorum.stores import settings_with_stores
from tests.e2e.conftest import needs
from tests.rigs import odd_certificates as odd
from tests.rigs.jks_stores import jks
from tests.rigs.pkcs12_stores import PASSWORD, certificate_bag, key_bag, store, truststore
from tests.rigs.pki import CLIENT, DAY, NOW, authority, handshake, issue

ROOT = authority("root")
NODE = issue("node", ROOT)
SOURCE = StoreSource(store_password=PASSWORD)
IRREGULAR = {
    "EC of Java 11": {"like_java_11": True},
    "serial number zero": {"serial": 0},
    "negative serial number": {"serial": -5},
    "version 1 of Java 11": {"like_java_11": True, "version": 1},
}
OLD_DSA = odd.Plan(odd.name("old"), odd.AUTHORITY, key="DSA", like_java_11=True)
FORMATS = {
    "PEM": lambda own, *trusted: (
        own.keystore(trusted[0]).encode(),
        "".join(ca.pem for ca in trusted).encode(),
    ),
    "JKS": lambda own, *trusted: (
        jks({"own": own.keystore(trusted[0])}),
        jks({f"ca{at}": ca.pem for at, ca in enumerate(trusted)}),
    ),
    "PKCS12": lambda own, *trusted: (
        store(key_bag(own, "own", b"1"), certificate_bag(own, "own", b"1"), certificate_bag(trusted[0])),
        truststore(*trusted),
    ),
}


def contexts_of(tmp_path, keystore, trusted):
    (tmp_path / "keys").write_bytes(keystore)
    (tmp_path / "trust").write_bytes(trusted)
    tls = TlsSettings(
        identity=attrs.evolve(SOURCE, path=tmp_path / "keys"),
        trusted=attrs.evolve(SOURCE, path=tmp_path / "trust"),
        client_auth="required",
        check_host=False,
    )
    return TlsContexts(tls, TlsUse(name="X", serves=True, connects=True), reread=lambda: tls)


@pytest.mark.parametrize("kind", FORMATS)
@pytest.mark.parametrize("case", IRREGULAR)
def test_irregular_certificates_connect_and_have_their_dates_checked(tmp_path, kind, case):
    root = odd.Plan(odd.name("root"), odd.AUTHORITY, days=(-2, 50), **IRREGULAR[case]).signed()
    node = odd.Plan(odd.name("node"), days=(-2, 10), **IRREGULAR[case]).signed(root)

    contexts = contexts_of(tmp_path, *FORMATS[kind](node, root, OLD_DSA.signed()))

    assert client_name(handshake(contexts.client(), contexts.server())[1]).text == "CN=node"
    expiries = {name: certificate.not_after_s for name, certificate in contexts.expiring(NOW).items()}
    assert expiries == {"keystore": NOW + 10 * DAY, "truststore": NOW + 50 * DAY}
    assert contexts.faults(NOW) == []
    assert [fault.kind for fault in contexts.faults(NOW + 11 * DAY)] == [FaultKind.DATES]


def test_usages_of_an_irregular_certificate_are_checked(tmp_path):
    usages = odd.key_usage("agree") | odd.extension(x509.ExtendedKeyUsage([CLIENT]))
    node = odd.Plan(odd.name("node"), usages, like_java_11=True).signed()

    faults = contexts_of(tmp_path, node.keystore().encode(), node.pem.encode()).faults(NOW)

    assert [fault.kind for fault in faults] == [FaultKind.KEY_USAGE, FaultKind.SERVER_USAGE]


@pytest.mark.parametrize("kind", FORMATS)
def test_wrong_key_of_an_irregular_certificate_is_named(tmp_path, kind):
    node = odd.Plan(odd.name("node"), like_java_11=True).signed()

    with pytest.raises(TlsConfigError, match="the key does not belong to the certificate"):
        contexts_of(tmp_path, *FORMATS[kind](attrs.evolve(node, private_key=NODE.private_key), ROOT))


def test_irregular_authority_is_compared_before_a_take_over(tmp_path):
    (tmp_path / "trust").write_text(OLD_DSA.signed().pem)
    texts = {
        "controller.listener.names": "SSL",
        "ssl.truststore.location": str(tmp_path / "trust"),
    }

    values = settings_with_stores(1, texts, is_kafka=True).listeners["SSL"].values

    assert values["ssl.truststore"].startswith("CN=old (key ")


def test_irregular_names_and_extensions_do_not_hide_a_certificate():
    subject = odd.name(
        [(odd.CN, odd.BMP, "#é, b".encode("utf-16-be"))],
        [("2.5.4.10", odd.TELETEX, b"f\xfcr")],
        [("2.5.4.6", odd.PRINTABLE, b"Un_known")],
    )
    pem = odd.Plan(subject, {"2.5.29.35": (False, b"\x30\x7f"), "2.5.29.17": (False, b"")}).signed().pem

    (parsed,) = parse_certificates(pem.replace("CERTIFICATE", "X509 CERTIFICATE").encode())

    assert (parsed.subject, parsed.not_after_s) == (r"CN=\#é\, b,O=für,C=Un_known", NOW + 100 * DAY)


def own_store(**options):
    return store(key_bag(NODE, "own", b"1"), certificate_bag(NODE, "own", b"1"), **options)


@pytest.mark.parametrize("kind", [Keystore, Truststore])
def test_pkcs12_store_with_a_wrong_mac_is_refused(kind):
    content = own_store(cipher=None)
    assert kind(SOURCE, content).pem.startswith(NODE.pem.encode())
    digest = Pfx.load(content)["mac_data"]["mac"]["digest"].native

    for changed in (content.replace(digest, bytes(20)), content.replace(b"\0o\0w\0n", b"\0o\0w\0l")):
        with pytest.raises(
            TlsConfigError, match="is not the password of this PKCS12 store, or the file is damaged"
        ):
            _ = kind(SOURCE, changed).pem


@pytest.mark.parametrize(
    "options", [{"cipher": None}, {"has_mac": False}], ids=["by the MAC", "by the cipher"]
)
@pytest.mark.parametrize("kind", [Keystore, Truststore])
def test_wrong_password_of_a_pkcs12_store_is_refused(kind, options):
    with pytest.raises(TlsConfigError, match="is not the password of this PKCS12 store"):
        _ = kind(StoreSource(store_password="other"), own_store(**options)).pem


def test_key_of_a_pkcs12_store_may_have_its_own_password():
    content = store(key_bag(NODE, "own", b"1", password="other"), certificate_bag(NODE, "own", b"1"))

    assert Keystore(attrs.evolve(SOURCE, key_password="other"), content).pem.decode() == NODE.keystore()
    with pytest.raises(TlsConfigError, match=r"set ssl\.key\.password to the key's"):
        _ = Keystore(SOURCE, content).pem


def test_key_without_attributes_gets_its_own_certificate():
    content = store(key_bag(NODE), certificate_bag(ROOT), certificate_bag(NODE))

    assert Keystore(SOURCE, content).pem.decode() == NODE.keystore(ROOT)


def test_pbmac1_of_a_pkcs12_store_is_checked():
    pfx, sha256 = Pfx.load(own_store(cipher=None)), {"algorithm": "sha256"}
    kdf = {"salt": {"specified": bytes(16)}, "iteration_count": 3, "key_length": 32, "prf": sha256}
    scheme = {
        "key_derivation_func": {"algorithm": "pbkdf2", "parameters": kdf},
        "message_auth_scheme": sha256,
    }
    key = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), bytes(16), 3)
    pfx["mac_data"]["mac"] = {
        "digest_algorithm": {"algorithm": "1.2.840.113549.1.5.14", "parameters": Pbmac1Params(scheme)},
        "digest": hmac.digest(key, pfx["auth_safe"]["content"].native, "sha256"),
    }
    assert load_pkcs12(pfx.dump(), PASSWORD.encode()).cert.certificate == NODE.certificate

    assert Truststore(SOURCE, pfx.dump()).pem.decode() == NODE.pem
    with pytest.raises(TlsConfigError, match="is not the password"):
        _ = Truststore(StoreSource(store_password="other"), pfx.dump()).pem


def test_pkcs12_store_in_ber_loads():
    """Bouncy Castle writes indefinite lengths, and strings in chunks."""

    def indefinite(tag, *contents):
        return bytes([tag, 0x80]) + b"".join(contents) + bytes(2)

    pfx = Pfx.load(own_store())
    safe = pfx["auth_safe"]["content"].native
    chunks = indefinite(0x24, odd.der(0x04, safe[:100]), odd.der(0x04, safe[100:]))
    info = indefinite(0x30, odd.oid("1.2.840.113549.1.7.1"), indefinite(0xA0, chunks))

    content = indefinite(0x30, pfx["version"].dump(), info, pfx["mac_data"].dump())

    assert Keystore(SOURCE, content).pem.decode() == NODE.keystore()


def test_pkcs12_store_with_too_many_iterations_is_refused():
    pfx = Pfx.load(own_store())
    pfx["mac_data"]["iterations"] = 5_000_001

    with pytest.raises(TlsConfigError, match="needs 5000001 iterations"):
        _ = Keystore(SOURCE, pfx.dump()).pem


@pytest.mark.slow
def test_damaged_pkcs12_store_or_certificate_raises_no_other_error():
    content = own_store(cipher=None, has_mac=False)
    for at in range(len(content)):
        with contextlib.suppress(TlsConfigError):
            _ = Keystore(SOURCE, content[:at] + bytes([content[at] ^ 0x21]) + content[at + 1 :]).pem
    der = ssl.PEM_cert_to_DER_cert(NODE.pem)
    for at in range(len(der)):
        assert (
            len(parse_certificates(ssl.DER_cert_to_PEM_cert(der[:at] + b"\0" + der[at + 1 :]).encode())) == 1
        )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "password"),
    [
        ("", "é"),
        ("", ""),
        ("-macalg sha512", PASSWORD),
        ("-macalg sha224 -nomaciter", PASSWORD),
        ("-keypbe NONE -certpbe NONE", PASSWORD),
        ("-keypbe des-ede3-cbc -certpbe aes-192-cbc", PASSWORD),
        ("-legacy", PASSWORD),
        ("-legacy", ""),
        ("-legacy -keypbe PBE-SHA1-RC4-128 -certpbe PBE-SHA1-RC4-40", PASSWORD),
        ("-legacy -keypbe PBE-MD5-DES -certpbe PBE-SHA1-2DES", PASSWORD),
    ],
)
def test_pkcs12_stores_of_openssl_load(tmp_path, options, password):
    needs("openssl")
    (tmp_path / "own.pem").write_text(NODE.keystore(ROOT))
    command = ["openssl", "pkcs12", "-export", "-in", tmp_path / "own.pem", "-passout", f"pass:{password}"]
    content = subprocess.run([*command, *options.split()], capture_output=True, check=True).stdout

    assert Keystore(StoreSource(store_password=password), content).pem.decode() == NODE.keystore(ROOT)


@pytest.mark.parametrize("cipher", ["PBE-SHA1-RC4-128", "PBE-SHA1-RC2-40", "PBE-MD5-DES", "PBE-SHA1-3DES"])
def test_pem_key_with_an_older_cipher_loads_only_with_its_password(cipher):
    needs("openssl")
    command = f"openssl pkcs8 -topk8 -v1 {cipher} -passout pass:{PASSWORD} -provider legacy -provider default"
    key = subprocess.run(command.split(), input=NODE.keystore(), capture_output=True, text=True, check=True)

    def server(password):
        tls = TlsSettings(identity=StoreSource(text=NODE.pem + key.stdout, key_password=password))
        return make_context(tls, read_stores(tls), serves=True)

    client = ssl.create_default_context(cadata=ROOT.pem)
    client.check_hostname, client.verify_flags = False, ssl.VERIFY_DEFAULT
    presented = handshake(client, server(PASSWORD))[0].getpeercert(binary_form=True)
    assert presented == ssl.PEM_cert_to_DER_cert(NODE.pem)
    with pytest.raises(TlsConfigError, match="is not the password of its key"):
        server("other")
    with pytest.raises(TlsConfigError, match="there is no password for it"):
        server(None)
