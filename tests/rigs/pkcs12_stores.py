"""PKCS12 stores with chosen bags and attributes, which `cryptography` does not write."""

import hashlib
import hmac
import os

from asn1crypto import keys, pem, pkcs12, x509
from cryptography.hazmat.decrepit.ciphers.algorithms import RC2, TripleDES
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from quorate.network.security.pkcs12_ciphers import derived_key

PASSWORD = "sesame"
CIPHERS = ("aes256_cbc", "aes128_cbc", "pkcs12_sha1_tripledes_3key", "pkcs12_sha1_rc2_128", None)
_ITERATIONS = 3


def _attributes(alias, key_id, trusted=False):
    given = {
        "friendly_name": alias,
        "local_key_id": key_id,
        "trusted_key_usage": "2.5.29.37.0" if trusted else None,
    }
    return [{"type": kind, "values": [value]} for kind, value in given.items() if value is not None] or None


def certificate_bag(issued, alias=None, key_id=None, *, trusted=False):
    certificate = x509.Certificate.load(pem.unarmor(issued.pem.encode())[2])
    value = pkcs12.CertBag({"cert_id": "x509", "cert_value": certificate})
    return {"bag_id": "cert_bag", "bag_value": value, "bag_attributes": _attributes(alias, key_id, trusted)}


def key_bag(issued, alias=None, key_id=None, *, password=PASSWORD):
    plain = issued.private_key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    algorithm, encrypted = _encrypted(plain, CIPHERS[0], password)
    value = keys.EncryptedPrivateKeyInfo({"encryption_algorithm": algorithm, "encrypted_data": encrypted})
    return {
        "bag_id": "pkcs8_shrouded_key_bag",
        "bag_value": value,
        "bag_attributes": _attributes(alias, key_id),
    }


def store(*bags, password=PASSWORD, cipher=CIPHERS[0], has_mac=True):
    """As `keytool` writes it: a section of keys, then one of certificates. `cipher` None: they are not encrypted."""
    of_keys = [bag for bag in bags if bag["bag_id"] != "cert_bag"]
    sections = [{"content_type": "data", "content": pkcs12.SafeContents(of_keys).dump()}] if of_keys else []
    plain = pkcs12.SafeContents([bag for bag in bags if bag["bag_id"] == "cert_bag"]).dump()
    if cipher is None:
        sections.append({"content_type": "data", "content": plain})
    else:
        algorithm, encrypted = _encrypted(plain, cipher, password)
        info = {
            "content_type": "data",
            "content_encryption_algorithm": algorithm,
            "encrypted_content": encrypted,
        }
        sections.append(
            {"content_type": "encrypted_data", "content": {"version": "v0", "encrypted_content_info": info}}
        )
    content, salt = pkcs12.AuthenticatedSafe(sections).dump(), os.urandom(8)
    digest = hmac.digest(derived_key(password, salt, _ITERATIONS, 3, 20), content, "sha1")
    mac = {
        "mac": {"digest_algorithm": {"algorithm": "sha1"}, "digest": digest},
        "mac_salt": salt,
        "iterations": _ITERATIONS,
    }
    safe = {"content_type": "data", "content": content}
    return pkcs12.Pfx({"version": "v3", "auth_safe": safe, "mac_data": mac if has_mac else None}).dump()


def truststore(*authorities, **options):
    return store(
        *(certificate_bag(authority, f"ca-{at}", trusted=True) for at, authority in enumerate(authorities)),
        **options,
    )


def _encrypted(plain, name, password):
    salt = os.urandom(8)
    if name.startswith("aes"):
        iv, length = os.urandom(16), int(name[3:6]) // 8
        cipher = algorithms.AES(hashlib.pbkdf2_hmac("sha256", password.encode(), salt, _ITERATIONS, length))
        derivation = {
            "salt": {"specified": salt},
            "iteration_count": _ITERATIONS,
            "key_length": length,
            "prf": {"algorithm": "sha256"},
        }
        name, parameters = (
            "pbes2",
            {
                "key_derivation_func": {"algorithm": "pbkdf2", "parameters": derivation},
                "encryption_scheme": {"algorithm": name, "parameters": iv},
            },
        )
    else:
        kind, length = (RC2, 16) if "rc2" in name else (TripleDES, 24)
        cipher = kind(derived_key(password, salt, _ITERATIONS, 1, length))
        iv, parameters = (
            derived_key(password, salt, _ITERATIONS, 2, 8),
            {"salt": salt, "iterations": _ITERATIONS},
        )
    padder, encryptor = PKCS7(cipher.block_size).padder(), Cipher(cipher, modes.CBC(iv)).encryptor()
    encrypted = encryptor.update(padder.update(plain) + padder.finalize()) + encryptor.finalize()
    return {"algorithm": name, "parameters": parameters}, encrypted
