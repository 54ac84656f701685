"""Reads the trusted CAs and the certificate issuer from a controller's truststores and keystores, including JKS
files, so that the TLS settings of Kafka and Quorate controllers can be compared.
"""

import hashlib
import io
import ssl
from typing import Final

import attrs
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from quorate.controller.mixed.compared_settings import AUTHORITIES, ISSUER, ComparedSettings, Texts, in_effect
from quorate.metadata.network.security.certificates import Certificate, parse_certificates
from quorate.metadata.network.security.settings import (
    SecurityValues,
    TlsSettings,
    listener_prefix,
    with_stores,
)
from quorate.metadata.network.security.tls import Store, TlsConfigError, Truststore, read_stores

_JAVA_STORES: Final = (b"\xfe\xed\xfe\xed\0\0\0\2", b"\xce\xce\xce\xce\0\0\0\2")
"""The magic bytes of JKS and JCEKS, version 2."""
_KEY_ENTRY: Final = 1
_CERTIFICATE_ENTRY: Final = 2
_TIMESTAMP_BYTES: Final = 8
_KEY_DIGITS: Final = 16


def settings_with_stores(node_id: int, texts: Texts, *, is_kafka: bool) -> ComparedSettings:
    """Returns a controller's settings, including its trusted CAs and certificate issuer. These stay unknown if a
    store cannot be read on this host.
    """
    settings = ComparedSettings.of(node_id, texts, is_kafka=is_kafka)
    # A hidden value must still override the same key without a prefix.
    visible = {key: text or "" for key, text in in_effect(texts, is_kafka=is_kafka).items()}
    listeners = {}
    for name, listener in settings.listeners.items():
        security_values = SecurityValues(visible, lambda _key, _why: None, listener_prefix(name))
        tls = with_stores(TlsSettings(), security_values)
        values = dict(listener.values)
        if AUTHORITIES in values:
            trusted = _certificates(TlsSettings(trusted=tls.trusted))
            values[AUTHORITIES] = "\n".join(sorted(set(map(_authority, trusted)))) or None
        if ISSUER in values:
            chain = _certificates(TlsSettings(identity=tls.identity))
            values[ISSUER] = f"issued by {chain[-1].issuer}" if chain else None
        listeners[name] = attrs.evolve(listener, values=values)
    return attrs.evolve(settings, listeners=listeners)


def _authority(certificate: Certificate) -> str:
    """Identifies a certificate authority by its name and key, which stay the same when its certificate is renewed."""
    key = x509.load_pem_x509_certificate(certificate.pem.encode()).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()
    return f"{' '.join(certificate.subject.split())} (key {digest[:_KEY_DIGITS]})"


def _certificates(one_store: TlsSettings) -> list[Certificate]:
    """Returns the certificates of a keystore or truststore, or an empty list unless all can be read."""
    try:
        stores = read_stores(one_store)
        store = stores.truststore or stores.keystore
        if store is None:
            return []
        parsed = parse_certificates(_java_pem(store) if store.content.startswith(_JAVA_STORES) else store.pem)
    except (TlsConfigError, ValueError):
        return []
    readable = [certificate for certificate in parsed if certificate is not None]
    return readable if len(readable) == len(parsed) else []


def _java_pem(store: Store) -> bytes:
    """Returns the certificates that Java uses of a JKS or JCEKS store. They are not encrypted.

    Raises:
        ValueError: the store is truncated, or has a secret key.
    """
    stream = io.BytesIO(store.content[len(_JAVA_STORES[0]) :])

    def number(size: int) -> int:
        digits = stream.read(size)
        if len(digits) < size:
            raise ValueError("the store is truncated")
        return int.from_bytes(digits)

    def certificate() -> str:
        stream.read(number(2))  # its type
        return ssl.DER_cert_to_PEM_cert(stream.read(number(4)))

    trusted: list[str] = []
    first_chain: list[str] = []
    for _ in range(number(4)):
        entry = number(4)
        stream.read(number(2) + _TIMESTAMP_BYTES)  # its alias and its date
        if entry == _CERTIFICATE_ENTRY:
            trusted.append(certificate())
        elif entry == _KEY_ENTRY:
            stream.read(number(4))
            chain = [certificate() for _ in range(number(4))]
            trusted += chain[:1]
            first_chain = first_chain or chain
        else:
            raise ValueError("the store has a secret key")
    return "".join(trusted if isinstance(store, Truststore) else first_chain).encode()
