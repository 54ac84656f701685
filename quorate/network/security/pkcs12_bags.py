"""Opens a PKCS12 store, and finds the certificates that Java would trust, and the keys that it sees (pure; RFC 7292).

A store is a list of *bags*, each with a key or a certificate. Java makes an entry of each encrypted key, and of each
certificate that has Java's attribute for trusted key usage. It trusts those certificates, and the certificate of each
key. Other certificates only complete the chains. No certificate is parsed here.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs
from asn1crypto import pkcs12
from asn1crypto.core import Sequence as Asn1Sequence
from asn1crypto.keys import EncryptedPrivateKeyInfo

from quorate.network.security.pkcs12_ciphers import WrongPassword, check_mac, decrypt

_KEY: Final = "pkcs8_shrouded_key_bag"
_FIRST_KEY_ID: Final = b"01"
"""Java gives it to the first key, and to a certificate that opens a section after that key, if they have no id."""


@attrs.frozen(kw_only=True)
class _Bag:
    """A certificate or a key, with its attributes."""

    alias: str | None
    key_id: bytes | None
    certificate: bytes | None = None
    encrypted_key: bytes | None = attrs.field(default=None, repr=False)


@attrs.frozen(kw_only=True)
class Pkcs12Store:
    """The content of a PKCS12 store. Certificates and keys are in DER."""

    entries: dict[str, _Bag]
    """Java's entries, by alias."""
    certificates: list[bytes]
    keys: list[tuple[bytes, bool]] = attrs.field(repr=False)
    """All keys, also those that Java does not see, and whether each is encrypted."""

    @classmethod
    def open(cls, content: bytes, password: str, *, decrypts: bool) -> Pkcs12Store:
        """Checks the store's MAC, if it has one, and reads its sections. `decrypts`: also the encrypted ones.

        Raises:
            WrongPassword: the MAC differs, or a section cannot be decrypted.
            ValueError, TypeError, LookupError, AttributeError: the store is damaged, or its algorithm is not supported.
        """
        pfx = pkcs12.Pfx.load(content)
        if pfx["auth_safe"]["content_type"].native != "data":
            raise ValueError("it is protected by a public key")
        if pfx["mac_data"]:
            check_mac(pfx["mac_data"], pfx["auth_safe"]["content"].native, password)
        bags = list(_bags(pfx, password if decrypts else None))
        values = [(bag["bag_id"].native, bag["bag_value"]) for _, bag in bags]
        return cls(
            entries=_entries(bags),
            certificates=[bytes(value["cert_value"]) for kind, value in values if kind == "cert_bag"],
            keys=[
                (value.untag().dump(), kind == _KEY) for kind, value in values if kind in (_KEY, "key_bag")
            ],
        )

    def trusted_certificates(self, *, with_keys: bool) -> list[bytes]:
        """Returns the certificates that Java trusts. `with_keys`: whether the certificates of keys count."""
        return [
            entry.certificate
            for entry in self.entries.values()
            if entry.certificate and (with_keys or not entry.encrypted_key)
        ]

    def key_entries(self) -> dict[str, tuple[bytes, bytes]]:
        """Returns each encrypted key and its certificate, by alias."""
        return {
            alias: (entry.encrypted_key, entry.certificate)
            for alias, entry in self.entries.items()
            if entry.encrypted_key and entry.certificate
        }


def decrypted_key(encrypted: bytes, password: str) -> bytes:
    """Returns a key in PKCS8. It fails as `Pkcs12Store.open` does."""
    info = EncryptedPrivateKeyInfo.load(encrypted)
    return _decrypted(info["encryption_algorithm"], info["encrypted_data"].native, password)


def _decrypted(algorithm: Any, encrypted: bytes, password: str) -> bytes:
    """Decrypts an ASN.1 sequence. The padding alone would let one in 256 wrong passwords pass."""
    plain = decrypt(algorithm, encrypted, password)
    try:
        Asn1Sequence.load(plain, strict=True)
    except ValueError:
        raise WrongPassword from None
    return plain


def _entries(bags: Sequence[tuple[int, Any]]) -> dict[str, _Bag]:
    entries: dict[str, _Bag] = {}
    others: list[_Bag] = []
    keys = unnamed = 0
    for position, bag in bags:
        kind = bag["bag_id"].native
        attributes = {
            attribute["type"].native: attribute["values"] for attribute in bag["bag_attributes"] or ()
        }
        alias, key_id = (
            attributes[name][0].native if name in attributes else None
            for name in ("friendly_name", "local_key_id")
        )
        keys += kind == _KEY
        if key_id is None and keys == 1 and (kind == _KEY or position == 0):
            key_id = _FIRST_KEY_ID
        certificate = bytes(bag["bag_value"]["cert_value"]) if kind == "cert_bag" else None
        if certificate is not None and "trusted_key_usage" not in attributes:
            others.append(_Bag(alias=alias and alias.lower(), key_id=key_id, certificate=certificate))
        elif certificate is not None or kind == "secret_bag" or (kind == _KEY and key_id is not None):
            unnamed += alias is None
            alias = str(unnamed) if alias is None else alias.lower()  # a later entry replaces its namesake
            entries[alias] = _Bag(
                alias=alias,
                key_id=key_id,
                certificate=certificate,
                encrypted_key=bag["bag_value"].untag().dump() if kind == _KEY else None,
            )
    return {
        alias: attrs.evolve(entry, certificate=_certificate_of(entry, others))
        if entry.encrypted_key
        else entry
        for alias, entry in entries.items()
    }


def _certificate_of(key: _Bag, certificates: Sequence[_Bag]) -> bytes | None:
    by_id = [bag for bag in certificates if bag.key_id == key.key_id]
    by_alias = [bag for bag in certificates if bag.alias == key.alias]
    by_both = [bag for bag in by_id if bag.alias == key.alias]
    return next((bag.certificate for bag in (*by_both, *by_id[-1:], *by_alias[-1:])), None)


def _bags(pfx: pkcs12.Pfx, password: str | None) -> Iterator[tuple[int, Any]]:
    """Each bag, with its position in its section."""
    for section in pfx.authenticated_safe:
        if section["content_type"].native == "data":
            plain = section["content"].native
        elif section["content_type"].native != "encrypted_data":
            raise ValueError("it is protected by a public key")
        elif password is None:
            continue
        else:
            info = section["content"]["encrypted_content_info"]
            plain = _decrypted(
                info["content_encryption_algorithm"], info["encrypted_content"].native, password
            )
        yield from enumerate(pkcs12.SafeContents.load(plain))
