"""Decrypts a section of a PKCS12 store with the ciphers that `keytool` and OpenSSL write (pure; RFC 7292, RFC 8018).

`cryptography` decrypts whole stores, but drops the attribute that marks a certificate as trusted. It also lacks RC2
with 40 bits, which Java 8 and OpenSSL 1 use for certificates.
"""

import hashlib
import struct
from typing import Final

from asn1crypto.algos import EncryptionAlgorithm
from cryptography.hazmat.decrepit.ciphers.algorithms import TripleDES
from cryptography.hazmat.primitives.ciphers import BlockCipherAlgorithm, Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7

MAX_ITERATIONS: Final = 5_000_000
"""The most key derivation iterations that Java accepts."""
_KEY, _IV = 1, 2
_SHA1_BLOCK: Final = 64
_RC2_PERMUTATION: Final = bytes.fromhex(
    "d978f9c419ddb5ed28e9fd794aa0d89dc67e37832b76538e624c6488448bfba2179a59f587b34f1361456d8d09817d32"
    "bd8f40eb86b77b0bf09521225c6b4e8254d66593ce60b21c7356c014a78cf1dc1275ca1f3bbee4d1423dd430a33cb626"
    "6fbf0eda4669075727f21d9bbc944303f811c7f690ef3ee706c3d52fc8661ed708e8eade8052eef784aa72ac354d6a2a"
    "961ad2715a1549744b9fd05e0418a4ecc2e0416e0f51cbcc2491af50a1f47039997c3a8523b8b47afc02365b25559731"
    "2d5dfa98e38a92ae05df2910676cbac9d300e6cfe19ea82c6316013f58e289a90d38341bab33ffb0bb480c5fb9b1cd2e"
    "c5f3db47e5a59c770aa62068fe7fc1ad"
)
"""PITABLE of RFC 2268."""
_RC2_BLOCK: Final = struct.Struct("<4H")
_RC2_ROTATIONS: Final = (1, 2, 3, 5)


def decrypt(algorithm: EncryptionAlgorithm, encrypted: bytes, password: str) -> bytes:
    """Decrypts one section. Raises ValueError if the cipher is not supported or the password is wrong."""
    salt, iterations, length = algorithm.kdf_salt, algorithm.kdf_iterations, algorithm.key_length
    if not 0 < iterations <= MAX_ITERATIONS:
        raise ValueError(f"its key needs {iterations} iterations, and the limit is {MAX_ITERATIONS}")
    scheme = algorithm.kdf, algorithm.encryption_cipher
    if scheme == ("pbkdf2", "aes"):
        key = hashlib.pbkdf2_hmac(
            algorithm.kdf_hmac, password.encode(errors="replace"), salt, iterations, length
        )
        return _unpadded(_cbc(algorithms.AES(key), algorithm.encryption_iv or b"", encrypted), 16)
    if scheme not in (("pkcs12_kdf", "tripledes"), ("pkcs12_kdf", "rc2")):
        raise ValueError(f"its cipher {algorithm['algorithm'].native} is not supported")
    key = derived_key(password, salt, iterations, _KEY, length)
    iv = derived_key(password, salt, iterations, _IV, 8)
    if algorithm.encryption_cipher == "rc2":
        return _unpadded(_rc2_cbc(key, iv, encrypted), 8)
    return _unpadded(_cbc(TripleDES((key + key)[:24]), iv, encrypted), 8)


def derived_key(password: str, salt: bytes, iterations: int, purpose: int, length: int) -> bytes:
    """Derives a key or an IV from a password with SHA-1 (RFC 7292, appendix B.2)."""
    source = _whole_blocks(salt) + _whole_blocks(f"{password}\0".encode("utf-16-be", "replace"))
    key = b""
    while len(key) < length:
        digest = bytes([purpose]) * _SHA1_BLOCK + source
        for _ in range(iterations):
            digest = hashlib.sha1(digest).digest()
        key += digest
        step = int.from_bytes(_whole_blocks(digest)) + 1
        sums = (
            int.from_bytes(source[at : at + _SHA1_BLOCK]) + step for at in range(0, len(source), _SHA1_BLOCK)
        )
        source = b"".join(total.to_bytes(_SHA1_BLOCK + 1)[1:] for total in sums)
    return key[:length]


def _whole_blocks(data: bytes) -> bytes:
    return (data * _SHA1_BLOCK)[: len(data) + -len(data) % _SHA1_BLOCK]


def _cbc(cipher: BlockCipherAlgorithm, iv: bytes, encrypted: bytes) -> bytes:
    decryptor = Cipher(cipher, modes.CBC(iv)).decryptor()
    return decryptor.update(encrypted) + decryptor.finalize()


def _unpadded(data: bytes, block_bytes: int) -> bytes:
    unpadder = PKCS7(8 * block_bytes).unpadder()
    return unpadder.update(data) + unpadder.finalize()


def _rc2_cbc(key: bytes, iv: bytes, encrypted: bytes) -> bytes:
    """Decrypts RC2 in CBC mode (RFC 2268, section 4). All bits of the key are effective."""
    if len(encrypted) % _RC2_BLOCK.size:
        raise ValueError("its last block is truncated")
    keys, plain = _rc2_keys(key), bytearray()
    for block in _RC2_BLOCK.iter_unpack(encrypted):
        state = list(block)
        for turn in range(15, -1, -1):
            for at in (3, 2, 1, 0):
                bits = _RC2_ROTATIONS[at]
                mixed = (state[at - 1] & state[at - 2]) + (~state[at - 1] & state[at - 3])
                state[at] = (
                    (state[at] >> bits | state[at] << 16 - bits) - keys[4 * turn + at] - mixed
                ) & 0xFFFF
            for at in (3, 2, 1, 0) if turn in (11, 5) else ():
                state[at] = (state[at] - keys[state[at - 1] & 63]) & 0xFFFF
        plain += _RC2_BLOCK.pack(*state)
    return bytes(byte ^ before for byte, before in zip(plain, iv + encrypted, strict=False))


def _rc2_keys(key: bytes) -> tuple[int, ...]:
    """Expands an RC2 key (RFC 2268, section 2)."""
    size, expanded = len(key), bytearray(key)
    while len(expanded) < 128:
        expanded.append(_RC2_PERMUTATION[(expanded[-1] + expanded[-size]) & 0xFF])
    expanded[-size] = _RC2_PERMUTATION[expanded[-size]]
    for at in range(127 - size, -1, -1):
        expanded[at] = _RC2_PERMUTATION[expanded[at + 1] ^ expanded[at + size]]
    return struct.unpack("<64H", expanded)
