"""Reads PKCS12 stores and older PEM keys as Java does, and finds out why OpenSSL rejects a keystore (pure).

Importing its libraries takes time, so a process with usual PEM stores does without this module.
"""

import contextlib
import math
import warnings
from collections.abc import Iterator, Sequence

from cryptography.exceptions import InternalError, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from quorate.network.security.certificates import certification_path, parse_certificates
from quorate.network.security.key_choice import KeyChoice, choose_key
from quorate.network.security.pkcs12_bags import Pkcs12Store, decrypted_key
from quorate.network.security.pkcs12_ciphers import NO_PASSWORD, WrongPassword
from quorate.network.security.settings import StoreSource
from quorate.network.security.store_formats import Block, UnusableStore, read_pem

_UNREADABLE = (ValueError, TypeError, UnsupportedAlgorithm, InternalError)


def decode_keystore(content: bytes, source: StoreSource) -> tuple[bytes, KeyChoice | None]:
    """Returns a PKCS12 store's chosen key and its chain as PEM, and the choice if there was one.

    Raises:
        UnusableStore: with the reason.
    """
    store = _open(content, source, decrypts=True)
    if not store.keys:
        raise UnusableStore(
            "this PKCS12 store has no private key; it may be a truststore",
            f"set {source.keys.location} to the store with the key; keytool -list shows a PrivateKeyEntry there",
        )
    others = list(filter(None, parse_certificates(_pem(store.certificates))))
    others.sort(key=lambda issuer: -issuer.not_after_s)  # of two issuers with one key, the renewed one

    def chain(leaf: bytes) -> list[bytes]:
        parsed = list(filter(None, parse_certificates(_pem([leaf]))))
        issuers = certification_path(parsed, others, math.inf)[1:]
        return [leaf, *(read_pem(issuer.pem.encode(), "", with_key=False)[0].data for issuer in issuers)]

    entries, choice = store.key_entries(), None
    with _reading_entries():
        if entries and (source.alias or len(store.keys) > 1):
            choice = choose_key({alias: chain(leaf) for alias, (_, leaf) in entries.items()}, source)
            encrypted, leaf = entries[choice.alias]
            key = _decrypted_key(encrypted, source)
        else:
            data, is_encrypted = store.keys[0]
            key = _decrypted_key(data, source) if is_encrypted else Block("PRIVATE KEY", data)
            leaf = _certificate_of(key, [leaf for _, leaf in entries.values()], store.certificates)
    return _pem(chain(leaf)) + key.pem, choice


def _certificate_of(key: Block, linked: Sequence[bytes], certificates: Sequence[bytes]) -> bytes:
    """Finds the certificate of a store's only key. Not every program links the two by their attributes."""
    with contextlib.suppress(*_UNREADABLE):  # OpenSSL may still accept the key
        public_key = _public_key(key, None)
        for certificate in (*linked, *certificates):
            if _certified_key(certificate) == public_key:
                return certificate
    if not linked:
        raise UnusableStore(
            "this PKCS12 store has no certificate for its key", "import it with keytool -importcert"
        )
    return linked[0]


def _decrypted_key(encrypted: bytes, source: StoreSource) -> Block:
    for password in _passwords(source.key_password, source.store_password):
        with contextlib.suppress(WrongPassword):
            return Block("PRIVATE KEY", decrypted_key(encrypted, password))
    tried = source.keys.key_password if source.key_password else source.keys.store_password
    raise UnusableStore(
        f"{tried} is not the password of the key in this PKCS12 store",
        f"set {source.keys.key_password} to the key's password",
    )


def with_decrypted_keys(blocks: Sequence[Block], source: StoreSource) -> Iterator[Block]:
    """Decrypts the older keys of a PEM store, because OpenSSL 3 lacks RC2, RC4 and DES, which Java reads.

    A key that does not open stays as it is, for OpenSSL to load or reject.
    """
    for block in blocks:
        plain = None
        if block.has_older_encryption and source.key_password is not None:
            with contextlib.suppress(UnusableStore), _reading_entries():
                plain = Block("PRIVATE KEY", decrypted_key(block.data, source.key_password))
        yield plain or block


def truststore_as_pem(content: bytes, source: StoreSource) -> bytes:
    """Returns, as PEM, the certificates that Java trusts in a PKCS12 store. See `pkcs12_bags`.

    Raises:
        UnusableStore: with the reason.
    """
    store = _open(content, source, decrypts=source.store_password is not None)
    trusted = store.trusted_certificates(with_keys=not source.as_zookeeper)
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
    return _pem(trusted)


def _pem(certificates: Sequence[bytes]) -> bytes:
    return b"".join(Block("CERTIFICATE", certificate).pem for certificate in certificates)


def _passwords(*configured: str | None) -> list[str]:
    return [*dict.fromkeys(filter(None, configured)), "", NO_PASSWORD]


@contextlib.contextmanager
def _reading_entries() -> Iterator[None]:
    """Converts the errors that `asn1crypto` raises for damaged data."""
    try:
        yield
    except (*_UNREADABLE, LookupError, AttributeError, RecursionError) as error:
        raise UnusableStore(
            f"the entries of this PKCS12 store cannot be read: {str(error).partition('\n')[0]:.100}",
            "write it again with keytool -importkeystore, or use PEM",
        ) from None


def _open(content: bytes, source: StoreSource, *, decrypts: bool) -> Pkcs12Store:
    """Opens a PKCS12 store. One without a MAC or encryption, such as Java's own `cacerts`, opens with any password."""
    if len(content) < _declared_length(content):
        raise UnusableStore(
            f"this PKCS12 store is truncated: it has {len(content)} of {_declared_length(content)} bytes",
            "copy it again in full",
        )
    for password in _passwords(source.store_password, source.key_password):
        with _reading_entries(), contextlib.suppress(WrongPassword):
            return Pkcs12Store.open(content, password, decrypts=decrypts)
    key = source.keys.store_password
    if not source.store_password:
        raise UnusableStore("this PKCS12 store needs a password", f"set {key}")
    raise UnusableStore(
        f"{key} is not the password of this PKCS12 store, or the file is damaged",
        "correct the password; keytool -list tries it",
    )


def _declared_length(der: bytes) -> int:
    digits = max(0, der[1] - 0x80)
    return 2 + digits + int.from_bytes(der[2 : 2 + digits])


def keystore_fault(blocks: Sequence[Block], source: StoreSource) -> UnusableStore | None:
    """Returns the problem with a keystore's key or certificates, or None if none is found."""
    block = next(entry for entry in blocks if entry.is_key)
    password = (source.key_password or "").encode(errors="replace") if block.is_encrypted else None
    try:
        key = _public_key(block, password)
    except _UNREADABLE:
        if not block.is_encrypted:
            return UnusableStore("its private key is damaged", "copy it again from its source")
        return UnusableStore(
            f"{source.keys.key_password} is not the password of its key, or the key's cipher is obsolete",
            "correct the password; openssl pkey -noout tries it",
        )
    if fault := certificate_fault(blocks):
        return fault
    keys = [_certified_key(entry.data) for entry in blocks if not entry.is_key]
    if key not in keys and keys[0] is not None:
        return UnusableStore(
            "the key does not belong to the certificate", "use the key for which the certificate was issued"
        )
    if key in keys and key != keys[0]:
        return UnusableStore(
            f"the key belongs to certificate {keys.index(key) + 1}, not to the first",
            "put the key's own certificate first, and then its issuers",
        )
    return None


def _public_key(key: Block, password: bytes | None) -> object:
    with warnings.catch_warnings(action="ignore"):  # DSA is deprecated
        return serialization.load_pem_private_key(key.pem, password).public_key()


def _certified_key(certificate: bytes) -> object | None:
    """Returns the public key of a certificate, or None if it cannot be read."""
    (parsed,) = parse_certificates(_pem([certificate]))
    with warnings.catch_warnings(action="ignore"), contextlib.suppress(*_UNREADABLE):
        return parsed and serialization.load_der_public_key(parsed.public_key)
    return None


def certificate_fault(blocks: Sequence[Block]) -> UnusableStore | None:
    """Returns an error for the first certificate that cannot be decoded, if there is one."""
    for number, block in enumerate((entry for entry in blocks if not entry.is_key), 1):
        if parse_certificates(block.pem) == [None]:
            return UnusableStore(f"certificate {number} is damaged", "copy it again from its source")
    return None
