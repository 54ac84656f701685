"""`ssl.cipher.suites`: a listener or a client negotiates the listed suites, and no other."""

import ssl

import pytest

from quorate.network.addresses import SecurityProtocol
from quorate.network.security.cipher_suites import SUITES
from quorate.network.security.settings import TlsUse, client_settings, listener_settings
from quorate.network.security.tls import make_context, read_stores
from quorate.network.security.tls_contexts import TlsContexts
from quorate.network.security.values import SecurityValues
from tests.rigs.pki import NOW, handshake, issue

NODE = issue("node")
KEY = "ssl.cipher.suites"
STORES = {
    "ssl.keystore.certificate.chain": NODE.pem,
    "ssl.keystore.key": NODE.key(),
    "ssl.truststore.certificates": NODE.pem,
}
AES_128, AES_256 = "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384"
GCM, CBC = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA"
DHE = "TLS_DHE_RSA_WITH_AES_128_GCM_SHA256"
IN_OPENSSL = {
    AES_128: AES_128,
    AES_256: AES_256,
    GCM: "ECDHE-ECDSA-AES128-GCM-SHA256",
    CBC: "ECDHE-ECDSA-AES256-SHA",
}


def refuse(key, why):
    raise ValueError(f"{key}: {why}")


def settings(texts, *, serves):
    if serves:
        return listener_settings(SecurityValues(STORES | texts, refuse), "B", SecurityProtocol.SSL).tls
    return client_settings({"security.protocol": "SSL", **STORES, **texts}, refuse).tls


def context(texts, *, serves):
    tls = settings(texts, serves=serves)
    return make_context(tls, read_stores(tls), serves=serves)


def negotiated(texts, *, serves):
    """The suites with which peers connect that have one suite each."""
    own, connected = context(texts, serves=serves), set()
    for name, in_openssl in IN_OPENSSL.items():
        peer = context({}, serves=not serves)
        if name == in_openssl:
            peer.minimum_version = ssl.TLSVersion.TLSv1_3
            peer.set_ciphersuites(name)
        else:
            peer.maximum_version = ssl.TLSVersion.TLSv1_2
            peer.set_ciphers(in_openssl)
        try:
            handshake(*((peer, own) if serves else (own, peer)))
        except ssl.SSLError:
            continue
        connected.add(name)
    return connected


@pytest.mark.parametrize("serves", [True, False], ids=["listener", "client"])
@pytest.mark.parametrize(
    ("texts", "expected"),
    [
        ({KEY: ""}, {AES_128, AES_256, GCM}),
        ({KEY: AES_128}, {AES_128}),
        ({KEY: GCM}, {GCM}),
        ({KEY: f" {CBC} , {AES_256},{CBC}"}, {CBC, AES_256}),
        ({KEY: f"{GCM},{AES_256}", "ssl.enabled.protocols": "TLSv1.2"}, {GCM}),
        ({KEY: f"SSL_RSA_WITH_RC4_128_MD5,TLS_EMPTY_RENEGOTIATION_INFO_SCSV,{DHE},{AES_256}"}, {AES_256}),
    ],
)
def test_only_listed_suites_are_negotiated(texts, expected, serves):
    assert negotiated(texts, serves=serves) == expected


@pytest.mark.parametrize(("own", "expected"), [(GCM, {GCM}), ("", {AES_128, AES_256, GCM})])
def test_listener_prefix_overrides_the_list_of_the_node(own, expected):
    texts = {KEY: AES_128, f"listener.name.b.{KEY}": own, f"listener.name.other.{KEY}": CBC}

    assert negotiated(texts, serves=True) == expected


@pytest.mark.parametrize("listed", [(AES_128, AES_256), (AES_256, AES_128), (GCM, CBC), (CBC, GCM)])
def test_listener_prefers_its_first_suite(listed):
    client = context({KEY: ",".join(reversed(listed))}, serves=False)

    side, _ = handshake(client, context({KEY: ",".join(listed)}, serves=True))

    assert side.cipher()[0] == IN_OPENSSL[listed[0]]


def test_each_name_enables_one_suite_and_keeps_the_security_level():
    for version, suites in SUITES.items():
        for name, in_openssl in suites.items():
            made = context({KEY: name}, serves=False)
            enabled = [
                suite
                for suite in made.get_ciphers()
                if (suite["protocol"] == "TLSv1.3") == (version == "TLSv1.3")
            ]

            assert [suite["name"] for suite in enabled] == [in_openssl]
            assert made.minimum_version == made.maximum_version
            assert made.security_level == ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).security_level


@pytest.mark.parametrize(
    "name",
    [
        "ALL",
        "@SECLEVEL=0",
        f"!{GCM}",
        f"{GCM}:ALL",
        f"{GCM} {CBC}",
        IN_OPENSSL[GCM],
        GCM.lower(),
        GCM[:-1],
        "TLS_AES_128_CCM_SHA256",
    ],
)
def test_name_that_java_rejects_is_an_error(name):
    with pytest.raises(ValueError, match=f"{KEY}: .* is not Java's name"):
        settings({KEY: f"{AES_256},{name}"}, serves=False)


@pytest.mark.parametrize(
    "texts",
    [
        {KEY: ","},
        {KEY: "TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_NULL_SHA"},
        {KEY: DHE},
        {KEY: GCM, "ssl.enabled.protocols": "TLSv1.3"},
        {KEY: AES_256, "ssl.enabled.protocols": "TLSv1.2"},
    ],
)
def test_list_that_leaves_a_listener_no_suite_is_an_error(texts):
    with pytest.raises(ValueError, match=f"{KEY}: None of these suites"):
        settings(texts, serves=True)


@pytest.mark.parametrize("serves", [True, False], ids=["listener", "client"])
def test_suites_must_fit_only_the_key_of_a_listener(serves):
    tls = settings(
        {KEY: "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ssl.client.auth": "required"}, serves=serves
    )

    faults = TlsContexts(tls, TlsUse(name="B", serves=serves, connects=True)).faults(NOW)

    assert [KEY in fault.why for fault in faults] == [True] * serves
