"""Writes JKS stores without a JVM. `tests/e2e/java/test_jks_and_kerberos.py` checks that Java reads them."""

import hashlib
import os
import struct

from asn1crypto import core
from asn1crypto.pem import unarmor
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

_SUN_KEY_PROTECTOR = bytes.fromhex("300e060a2b060104012a021101010500")


def jks(entries: dict[str, str], password: str = "sesame", key_password: str | None = None) -> bytes:
    """`entries` has a PEM text for each alias: a trusted certificate, or a chain with its key."""
    body = struct.pack(">III", 0xFEEDFEED, 2, len(entries))
    for alias, pem in entries.items():
        chain = [der for label, _, der in unarmor(pem.encode(), multiple=True) if label == "CERTIFICATE"]
        has_key = "PRIVATE KEY" in pem
        body += struct.pack(">I", 1 if has_key else 2) + _sized(alias.encode(), 2) + bytes(8)
        if has_key:
            body += _sized(_encrypted(pem, key_password or password), 4) + struct.pack(">I", len(chain))
        for certificate in chain:
            body += _sized(b"X.509", 2) + _sized(certificate, 4)
    return body + _sha1(password, b"Mighty Aphrodite" + body)


def _encrypted(pem: str, password: str) -> bytes:
    private = serialization.load_pem_private_key(pem.encode(), None)
    key = private.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    data = block = os.urandom(20)
    for start in range(0, len(key), 20):
        block = _sha1(password, block)
        data += bytes(a ^ b for a, b in zip(key[start : start + 20], block, strict=False))
    content = _SUN_KEY_PROTECTOR + core.OctetString(data + _sha1(password, key)).dump()
    return bytes(core.Sequence(contents=content).dump())


def _sized(data: bytes, digits: int) -> bytes:
    return len(data).to_bytes(digits) + data


def _sha1(password: str, data: bytes) -> bytes:
    return hashlib.sha1(password.encode("utf-16-be") + data).digest()
