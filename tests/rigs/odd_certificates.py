"""Certificates that a careful library does not write: any version, string type, extension, key and hash."""

import datetime
import functools
import ipaddress
import os
import ssl
import warnings

import attrs
from asn1crypto import algos, core
from asn1crypto.parser import emit
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import dsa, ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.rigs.pki import DAY, NOW, Issued

UTF8, PRINTABLE, TELETEX, IA5, BMP = 0x0C, 0x13, 0x14, 0x16, 0x1E
CN = "2.5.4.3"


@functools.cache
def _dsa_key():
    with warnings.catch_warnings(action="ignore"):  # it is deprecated
        return dsa.generate_private_key(2048)


KEYS = {
    "P-256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "P-384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "P-521": lambda: ec.generate_private_key(ec.SECP521R1()),
    "P-224": lambda: ec.generate_private_key(ec.SECP224R1()),
    "secp256k1": lambda: ec.generate_private_key(ec.SECP256K1()),
    "brainpool": lambda: ec.generate_private_key(ec.BrainpoolP256R1()),
    "Ed25519": ed25519.Ed25519PrivateKey.generate,
    "RSA-1024": functools.cache(lambda: rsa.generate_private_key(65537, 1024)),
    "RSA-2048": functools.cache(lambda: rsa.generate_private_key(65537, 2048)),
    "DSA": _dsa_key,
}
_USAGES = ("sign", "commit", "encipher", "data", "agree", "certify", "crl")


def der(tag, *contents):
    return emit(tag >> 6, tag >> 5 & 1, tag & 0x1F, b"".join(contents))


def oid(dotted):
    return core.ObjectIdentifier(dotted).dump()


def name(*parts):
    """The most specific part first. A part is a common name, or a list of (identifier, tag, bytes)."""
    lists = [[(CN, UTF8, part.encode())] if isinstance(part, str) else part for part in reversed(parts)]
    sets = (der(0x31, *(der(0x30, oid(kind), der(tag, data)) for kind, tag, data in part)) for part in lists)
    return der(0x30, *sets)


def extension(value, critical=False):
    """An entry for `Plan.extensions`, of an extension of `cryptography`."""
    return {value.oid.dotted_string: (critical, value.public_bytes())}


def key_usage(*names):
    return extension(x509.KeyUsage(*(usage in names for usage in _USAGES), False, False), critical=True)


def alternative_names(*names):
    def encoded(text):
        try:
            return der(0x87, ipaddress.ip_address(text).packed)
        except ValueError:
            return der(0x81 if "@" in text else 0x86 if "://" in text else 0x82, text.encode())

    return {"2.5.29.17": (False, der(0x30, *map(encoded, names))) if names else None}


AUTHORITY = extension(x509.BasicConstraints(True, None), critical=True) | key_usage("certify", "crl")


@attrs.frozen
class Signed(Issued):
    """`certificate` is DER, which `cryptography` may not read."""

    subject: bytes = b""

    @property
    def pem(self):
        return ssl.DER_cert_to_PEM_cert(self.certificate)


@attrs.frozen
class Plan:
    subject: bytes
    extensions: dict = attrs.field(factory=dict)
    """Identifier -> (is critical, DER), or None."""
    days: tuple = (-2, 100)
    key: str = "P-256"
    hash: str = "sha256"
    version: int = 3
    serial: int | None = None
    like_java_11: bool = False
    """Whether the signature algorithm of EC and DSA has a NULL as its parameters."""

    def signed(self, issuer=None, key=None):
        """`issuer` None: by itself."""
        key = key or KEYS[self.key]()
        signer = key if issuer is None else issuer.private_key
        algorithm, sign = _signing(signer, self.hash)
        if self.like_java_11:
            algorithm = der(0x30, algorithm[2:], der(0x05))
        times = (datetime.datetime.fromtimestamp(NOW + day * DAY, datetime.UTC) for day in self.days)
        extensions = [
            der(0x30, oid(kind), der(0x01, b"\xff") if value[0] else b"", der(0x04, value[1]))
            for kind, value in self.extensions.items()
            if value is not None and self.version == 3
        ]
        body = der(
            0x30,
            der(0xA0, der(0x02, b"\2")) if self.version == 3 else b"",
            der(0x02, b"\1", os.urandom(8)) if self.serial is None else core.Integer(self.serial).dump(),
            algorithm,
            self.subject if issuer is None else issuer.subject,
            der(0x30, *(der(0x17, f"{moment:%y%m%d%H%M%SZ}".encode()) for moment in times)),
            self.subject,
            key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo),
            der(0xA3, der(0x30, *extensions)) if extensions else b"",
        )
        return Signed(der(0x30, body, algorithm, der(0x03, b"\0", sign(body))), key, self.subject)


def _signing(key, hash_name):
    """The algorithm's identifier in DER, and the function that signs."""
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return der(0x30, oid("1.3.101.112")), key.sign
    if isinstance(key, rsa.RSAPrivateKey):
        kind, arguments = "rsa", (padding.PKCS1v15(), getattr(hashes, hash_name.upper())())
    elif not isinstance(key, ec.EllipticCurvePrivateKey):
        kind, hash_name, arguments = "dsa", "sha256", (hashes.SHA256(),)
    else:
        hash_name = hash_name.replace("md5", "sha1")
        kind, arguments = "ecdsa", (ec.ECDSA(getattr(hashes, hash_name.upper())()),)
    algorithm = algos.SignedDigestAlgorithm({"algorithm": f"{hash_name}_{kind}"})
    return algorithm.dump(), lambda data: key.sign(data, *arguments)
