"""Reads PKCS12 stores as Java does, and finds out why OpenSSL rejects a keystore (pure).

`cryptography` does the decoding. Its import takes time, so a process with working PEM stores does without this module.
"""

import contextlib
import math
import warnings
from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import InternalError, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat, pkcs12

from quorate.network.security.certificates import certification_path, parse_certificates
from quorate.network.security.key_choice import KeyChoice, choose_key
from quorate.network.security.pkcs12_trust import key_entries, trusted_certificates
from quorate.network.security.settings import StoreSource
from quorate.network.security.store_formats import Block, UnusableStore, read_pem

_UNREADABLE = (ValueError, TypeError, UnsupportedAlgorithm, InternalError, x509.InvalidVersion)
_KEY_BAG = bytes.fromhex("2a864886f70d010c0a0102")
"""The object identifier that precedes each encrypted key."""


def decode_keystore(content: bytes, source: StoreSource) -> tuple[bytes, KeyChoice | None]:
    """Returns a PKCS12 store's chosen key and its chain as PEM, and the choice if there was one.

    Raises:
        UnusableStore: with the reason.
    """
    store, password = _open(content, source)
    if store.key is None:
        raise UnusableStore(
            "this PKCS12 store has no private key; it may be a truststore",
            f"set {source.keys.location} to the store with the key; keytool -list shows a PrivateKeyEntry there",
        )
    if store.cert is None:
        raise UnusableStore(
            "this PKCS12 store has no certificate for its key", "import it with keytool -importcert"
        )
    others = list(filter(None, parse_certificates(_pem([*store.additional_certs, store.cert]))))
    others.sort(key=lambda issuer: -issuer.not_after_s)  # of two issuers with one key, the renewed one

    def chain(leaf: bytes) -> list[bytes]:
        parsed = list(filter(None, parse_certificates(Block("CERTIFICATE", leaf).pem)))
        issuers = certification_path(parsed, others, math.inf)[1:]
        return [leaf, *(read_pem(issuer.pem.encode(), "", with_key=False)[0].data for issuer in issuers)]

    key, leaf, choice = store.key, store.cert.certificate.public_bytes(Encoding.DER), None
    try:
        if (source.alias or content.count(_KEY_BAG) != 1) and (keys := key_entries(content, password)):
            choice = choose_key(
                {alias: chain(certificate) for alias, (_, certificate) in keys.items()}, source
            )
            encrypted, leaf = keys[choice.alias]
            key = serialization.load_der_private_key(encrypted, password.encode(errors="replace"))
    except (*_UNREADABLE, LookupError, RecursionError):
        if source.alias or content.count(_KEY_BAG) > 1:
            raise UnusableStore(
                f"the key that {source.keys.alias} names cannot be read"
                if source.alias
                else "it has several keys, and not all of them can be read",
                "write the store again with keytool -importkeystore, with one password for it and its keys",
            ) from None
    pem = b"".join(Block("CERTIFICATE", certificate).pem for certificate in chain(leaf))
    return pem + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, serialization.NoEncryption()), choice


def truststore_as_pem(content: bytes, source: StoreSource) -> bytes:
    """Returns, as PEM, the certificates that Java trusts in a PKCS12 store. See `pkcs12_trust`.

    Raises:
        UnusableStore: with the reason.
    """
    _, password = _open(content, source)
    try:
        trusted = trusted_certificates(
            content, None if source.store_password is None else password, with_keys=not source.as_zookeeper
        )
    except (ValueError, TypeError, LookupError, RecursionError) as error:
        raise UnusableStore(
            f"the entries of this PKCS12 store cannot be read: {str(error).splitlines()[0]:.100}",
            "write it again with keytool -importkeystore, or use PEM",
        ) from None
    if not trusted:
        raise UnusableStore(
            "this PKCS12 store has no certificate that is marked as trusted, so Java trusts nothing in it",
            "import the authority's with keytool -importcert, or use its PEM file"
            + (
                f"; encrypted entries need {source.keys.store_password}"
                if source.store_password is None
                else ""
            ),
        )
    return b"".join(Block("CERTIFICATE", der).pem for der in trusted)


def _pem(entries: Sequence[pkcs12.PKCS12Certificate]) -> bytes:
    return b"".join(entry.certificate.public_bytes(Encoding.PEM) for entry in entries)


def _open(content: bytes, source: StoreSource) -> tuple[pkcs12.PKCS12KeyAndCertificates, str]:
    """Opens a PKCS12 store, and returns it with the password that worked. Java's own `cacerts` opens with any."""
    passwords = [candidate for candidate in (source.store_password, source.key_password) if candidate]
    for password in dict.fromkeys([*passwords, ""]):
        with warnings.catch_warnings(), contextlib.suppress(*_UNREADABLE):
            warnings.simplefilter("ignore")  # of BER, and of negative serial numbers
            return pkcs12.load_pkcs12(content, password.encode(errors="replace") or None), password
    key = source.keys.store_password
    if len(content) < _declared_length(content):
        raise UnusableStore(
            f"this PKCS12 store is truncated: it has {len(content)} of {_declared_length(content)} bytes",
            "copy it again in full",
        )
    if not source.store_password:
        raise UnusableStore("this PKCS12 store needs a password", f"set {key}")
    raise UnusableStore(
        f"{key} is not the password of this PKCS12 store, or the file is damaged",
        "correct the password; keytool -list tries it. The store and its key must have the same password",
    )


def _declared_length(der: bytes) -> int:
    digits = max(0, der[1] - 0x80)
    return 2 + digits + int.from_bytes(der[2 : 2 + digits])


def keystore_fault(blocks: Sequence[Block], source: StoreSource) -> UnusableStore | None:
    """Returns the problem with a PEM keystore's key or certificates, or None if none is found."""
    block = next(entry for entry in blocks if entry.is_key)
    password = (source.key_password or "").encode(errors="replace") if block.is_encrypted else None
    try:
        key = serialization.load_pem_private_key(block.pem, password).public_key()
    except _UNREADABLE:
        if not block.is_encrypted:
            return UnusableStore("its private key is damaged", "copy it again from its source")
        return UnusableStore(
            f"{source.keys.key_password} is not the password of its key, or the key's cipher is obsolete",
            "correct the password; openssl pkey -noout tries it",
        )
    if fault := certificate_fault(blocks):
        return fault
    certificates = [entry for entry in blocks if not entry.is_key]
    with contextlib.suppress(*_UNREADABLE):
        keys: list[object] = [
            x509.load_der_x509_certificate(entry.data).public_key() for entry in certificates
        ]
        if key not in keys:
            return UnusableStore(
                "the key does not belong to the certificate",
                "use the key for which the certificate was issued",
            )
        if key != keys[0]:
            return UnusableStore(
                f"the key belongs to certificate {keys.index(key) + 1}, not to the first",
                "put the key's own certificate first, and then its issuers",
            )
    return None


def certificate_fault(blocks: Sequence[Block]) -> UnusableStore | None:
    """Returns an error for the first certificate that cannot be decoded, if there is one."""
    for number, block in enumerate((entry for entry in blocks if not entry.is_key), 1):
        if parse_certificates(block.pem) == [None]:
            return UnusableStore(f"certificate {number} is damaged", "copy it again from its source")
    return None
