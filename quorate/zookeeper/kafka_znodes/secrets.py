"""Encrypts and decrypts broker passwords in ZooKeeper with `password.encoder.secret` (`EncryptingPasswordEncoder`).

A value names its cipher, key derivation and their parameters, so it is decrypted without any config but the secret.
Kafka 3.9 fails if the cipher is not the configured one, which halts one controller after the other.
"""

import base64
import binascii
import hashlib
import re
from collections.abc import Callable, Mapping
from typing import Final

import attrs
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7

from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError

Entropy = Callable[[int], bytes]
"""A function that returns the given number of cryptographically random bytes."""

CBC: Final = "AES/CBC/PKCS5Padding"
GCM: Final = "AES/GCM/NoPadding"

_DERIVATION = re.compile(r"PBKDF2WithHmac(SHA1|SHA224|SHA256|SHA384|SHA512)")
_CIPHERTEXT: Final = "encryptedPassword"
_KEY_BITS: Final = (128, 192, 256)
_BLOCK_BITS: Final = 128
_TAG_BYTES: Final = 16
_GCM_VECTOR_BYTES: Final = 12
_SALT_BYTES: Final = 256
_MAX_ITERATIONS: Final = 10_000_000
"""The limit on key derivation iterations, so that a stored value cannot cause a denial of service."""


@attrs.frozen(kw_only=True)
class EncoderSettings:
    """The parameters for encrypting new values, with Kafka's defaults."""

    cipher: str = CBC
    derivation: str = "PBKDF2WithHmacSHA512"
    key_bits: int = 128
    iterations: int = 4096


def looks_encrypted(value: str) -> bool:
    """Whether a value has the form of an encrypted one."""
    return f"{_CIPHERTEXT}:" in value and _parts(value).keys() >= {_CIPHERTEXT, "salt", "iterations"}


def cipher_of(value: str) -> str:
    """The cipher that a value names; "" where it names none."""
    return _parts(value).get("cipherAlgorithm", "")


def decode_secret(value: str, secret: str) -> str:
    """Decrypts a password that Kafka or `encode_secret` has encrypted.

    Raises:
        ZnodeFormatError: not the form of an encrypted value, an unknown cipher, or the wrong secret. No message
            contains the value.
    """
    parts = _parts(value)
    key = _key(parts, secret)
    cipher = parts.get("cipherAlgorithm", "")
    iv, encrypted = _bytes(parts, "initializationVector"), _bytes(parts, _CIPHERTEXT)
    try:
        clear = _DECIPHER[cipher](key, iv, encrypted, parts)
    except KeyError:
        raise ZnodeFormatError(
            "unknown-cipher", f"it is encrypted by {cipher!r}; only {CBC} and {GCM} are supported"
        ) from None
    except ValueError, InvalidTag:
        raise ZnodeFormatError("wrong-secret", "password.encoder.secret does not decrypt it") from None
    return _checked(clear, parts)


def encode_secret(clear: str, secret: str, settings: EncoderSettings, entropy: Entropy) -> str:
    """Encrypts a value for `decode_secret` and Kafka."""
    parts = {
        "keyLength": str(settings.key_bits),
        "salt": _base64(entropy(_SALT_BYTES)),
        "keyFactoryAlgorithm": settings.derivation,
        "cipherAlgorithm": settings.cipher,
    }
    iterations = {"iterations": str(settings.iterations)}
    key = _key(parts | iterations, secret)
    data = clear.encode()
    if settings.cipher == GCM:
        parts["authenticationTagLength"] = str(_TAG_BYTES * 8)
        iv = entropy(_GCM_VECTOR_BYTES)
        gcm = Cipher(algorithms.AES(key), modes.GCM(iv)).encryptor()
        encrypted = gcm.update(data) + gcm.finalize() + gcm.tag
    else:
        iv = entropy(_BLOCK_BITS // 8)
        padding = PKCS7(_BLOCK_BITS).padder()
        cbc = Cipher(algorithms.AES(key), modes.CBC(iv)).encryptor()
        encrypted = cbc.update(padding.update(data) + padding.finalize()) + cbc.finalize()
    written = {"initializationVector": _base64(iv), **parts, **iterations}
    written |= {"passwordLength": str(_utf16_length(clear)), _CIPHERTEXT: _base64(encrypted)}
    return ",".join(f"{name}:{part}" for name, part in written.items())


def _parts(value: str) -> Mapping[str, str]:
    return {
        name.strip(): part.strip() for name, _, part in (pair.rpartition(":") for pair in value.split(","))
    }


def _key(parts: Mapping[str, str], secret: str) -> bytes:
    derivation = _DERIVATION.fullmatch(parts.get("keyFactoryAlgorithm", ""))
    if derivation is None:
        algorithm = parts.get("keyFactoryAlgorithm")
        raise ZnodeFormatError(
            "unknown-cipher", f"its key is derived by {algorithm!r}; only PBKDF2WithHmacSHA… is supported"
        )
    bits, iterations = _number(parts, "keyLength"), _number(parts, "iterations")
    if bits not in _KEY_BITS or not 0 < iterations <= _MAX_ITERATIONS:
        raise ZnodeFormatError(
            "bad-secret", f"its key length ({bits} bits) or iteration count ({iterations}) is not supported"
        )
    salt = _bytes(parts, "salt")
    return hashlib.pbkdf2_hmac(derivation[1].lower(), secret.encode(), salt, iterations, bits // 8)


def _decipher_cbc(key: bytes, iv: bytes, encrypted: bytes, parts: Mapping[str, str]) -> bytes:
    decryptor = Cipher(algorithms.AES(key), modes.CBC(iv)).decryptor()
    padded = decryptor.update(encrypted) + decryptor.finalize()
    unpadding = PKCS7(_BLOCK_BITS).unpadder()
    return unpadding.update(padded) + unpadding.finalize()


def _decipher_gcm(key: bytes, iv: bytes, encrypted: bytes, parts: Mapping[str, str]) -> bytes:
    tag_bytes = _number(parts, "authenticationTagLength") // 8
    body, tag = encrypted[:-tag_bytes], encrypted[-tag_bytes:]
    decryptor = Cipher(algorithms.AES(key), modes.GCM(iv, tag, min_tag_length=tag_bytes)).decryptor()
    return decryptor.update(body) + decryptor.finalize()


_DECIPHER: Final[Mapping[str, Callable[[bytes, bytes, bytes, Mapping[str, str]], bytes]]] = {
    CBC: _decipher_cbc,
    GCM: _decipher_gcm,
}


def _checked(clear: bytes, parts: Mapping[str, str]) -> str:
    """Decodes a decrypted password and checks its length. With CBC, one wrong secret in 256 gives valid padding."""
    try:
        password = clear.decode()
    except UnicodeDecodeError:
        password = None
    if password is None or _utf16_length(password) != _number(parts, "passwordLength"):
        raise ZnodeFormatError("wrong-secret", "password.encoder.secret does not decrypt it")
    return password


def _utf16_length(text: str) -> int:
    """Returns the length in UTF-16 units, like Java's String.length."""
    return len(text.encode("utf-16-le")) // 2


def _number(parts: Mapping[str, str], name: str) -> int:
    value = parts.get(name, "")
    if not value.isdecimal() or len(value) > 9:
        raise ZnodeFormatError("bad-secret", f"its {name} is not a number")
    return int(value)


def _bytes(parts: Mapping[str, str], name: str) -> bytes:
    try:
        return base64.b64decode(parts[name], validate=True)
    except KeyError, binascii.Error, ValueError:
        raise ZnodeFormatError("bad-secret", f"its {name} is missing, or not valid base64") from None


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
