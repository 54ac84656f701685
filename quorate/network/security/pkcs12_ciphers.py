"""Checks the MAC of a PKCS12 store, and decrypts its sections and keys, with the algorithms that `keytool` and OpenSSL
write (pure; RFC 7292, RFC 8018, RFC 9579).

`cryptography` opens only whole stores. It drops the attribute that marks a certificate as trusted, and rejects a store
for one certificate that it finds irregular. It also lacks RC2 with 40 bits, which Java 8 and OpenSSL 1 use.
"""

import hashlib
import hmac
import struct
from typing import Any, Final

from asn1crypto.algos import EncryptionAlgorithm, Pbmac1Params
from cryptography.hazmat.decrepit.ciphers.algorithms import ARC4, TripleDES
from cryptography.hazmat.primitives.ciphers import BlockCipherAlgorithm, Cipher, algorithms, modes
from cryptography.hazmat.primitives.padding import PKCS7

MAX_ITERATIONS: Final = 5_000_000
"""The most key derivation iterations that Java accepts."""
NO_PASSWORD: Final = "\0"
"""As in Java, this stands for the empty password without its terminator, which some programs write."""
_KEY, _IV, _MAC_KEY = 1, 2, 3
_PBMAC1: Final = "1.2.840.113549.1.5.14"
_MAC_KEY_BYTES: Final = range(20, 129)
_MAX_KEY_BYTES: Final = 32
_SCHEMES: Final = {
    "pbkdf2": ("aes", "tripledes", "des"),
    "pbkdf1": ("des",),
    "pkcs12_kdf": ("tripledes", "rc2", "rc4"),
}
"""The supported ciphers for each key derivation."""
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


class WrongPassword(ValueError):
    """The password does not open the data, or the data is damaged."""


def check_mac(mac: Any, content: bytes, password: str) -> None:
    """Raises WrongPassword unless the `MacData` is that of the content, and ValueError if it is not supported."""
    algorithm = mac["mac"]["digest_algorithm"]
    if algorithm["algorithm"].dotted == _PBMAC1:
        scheme = Pbmac1Params.load(algorithm["parameters"].dump()).native
        kdf, name = scheme["key_derivation_func"]["parameters"], scheme["message_auth_scheme"]["algorithm"]
        if kdf["key_length"] not in _MAC_KEY_BYTES:
            raise ValueError("the key of its MAC has an invalid length")
        key = _pbkdf2(
            password, kdf["salt"], kdf["iteration_count"], kdf["key_length"], kdf["prf"]["algorithm"]
        )
    else:
        name = algorithm["algorithm"].native
        length = hashlib.new(name).digest_size
        key = derived_key(password, mac["mac_salt"].native, mac["iterations"].native, _MAC_KEY, length, name)
    if not hmac.compare_digest(hmac.digest(key, content, name), mac["mac"]["digest"].native):
        raise WrongPassword


def decrypt(algorithm: EncryptionAlgorithm, encrypted: bytes, password: str) -> bytes:
    """Decrypts a section or a key. Raises WrongPassword, or ValueError if the cipher is not supported."""
    cipher = algorithm.encryption_cipher
    if cipher not in _SCHEMES.get(algorithm.kdf, ()) or not 0 < algorithm.key_length <= _MAX_KEY_BYTES:
        raise ValueError(f"its cipher {cipher} is not supported with {algorithm.kdf}")
    key, iv = _key_and_iv(algorithm, password)
    if cipher == "rc4":
        return Cipher(ARC4(key), None).decryptor().update(encrypted)
    if cipher == "rc2":
        return _unpadded(_rc2_cbc(key, iv, encrypted), 8)
    if cipher == "aes":
        return _unpadded(_cbc(algorithms.AES(key), iv, encrypted), 16)
    return _unpadded(_cbc(TripleDES((3 * key)[:24]), iv, encrypted), 8)


def _key_and_iv(algorithm: EncryptionAlgorithm, password: str) -> tuple[bytes, bytes]:
    salt, iterations, length = algorithm.kdf_salt, algorithm.kdf_iterations, algorithm.key_length
    if algorithm.kdf == "pbkdf2":
        return _pbkdf2(password, salt, iterations, length, algorithm.kdf_hmac), algorithm.encryption_iv or b""
    if algorithm.kdf == "pbkdf1":
        digest = _hashed(password.encode(errors="replace") + salt, iterations, algorithm.kdf_hmac)
        return digest[:8], digest[8:16]
    return derived_key(password, salt, iterations, _KEY, length), derived_key(
        password, salt, iterations, _IV, 8
    )


def derived_key(
    password: str, salt: bytes, iterations: int, purpose: int, length: int, hash_name: str = "sha1"
) -> bytes:
    """Derives a key or an IV from a password (RFC 7292, appendix B.2)."""
    size = hashlib.new(hash_name).block_size
    secret = b"" if password == NO_PASSWORD else f"{password}\0".encode("utf-16-be", "replace")
    source = _whole_blocks(salt, size) + _whole_blocks(secret, size)
    key = b""
    while len(key) < length:
        digest = _hashed(bytes([purpose]) * size + source, iterations, hash_name)
        key += digest
        step = int.from_bytes(_whole_blocks(digest, size)) + 1
        sums = (int.from_bytes(source[at : at + size]) + step for at in range(0, len(source), size))
        source = b"".join(total.to_bytes(size + 1)[1:] for total in sums)
    return key[:length]


def _pbkdf2(password: str, salt: bytes, iterations: int, length: int, hash_name: str) -> bytes:
    return hashlib.pbkdf2_hmac(
        hash_name, password.encode(errors="replace"), salt, _bounded(iterations), length
    )


def _hashed(data: bytes, iterations: int, hash_name: str) -> bytes:
    empty = hashlib.new(hash_name)
    for _ in range(_bounded(iterations)):
        state = empty.copy()
        state.update(data)
        data = state.digest()
    return data


def _bounded(iterations: int) -> int:
    if not 0 < iterations <= MAX_ITERATIONS:
        raise ValueError(f"its key needs {iterations} iterations, and the limit is {MAX_ITERATIONS}")
    return iterations


def _whole_blocks(data: bytes, size: int) -> bytes:
    return (data * size)[: len(data) + -len(data) % size]


def _cbc(cipher: BlockCipherAlgorithm, iv: bytes, encrypted: bytes) -> bytes:
    decryptor = Cipher(cipher, modes.CBC(iv)).decryptor()
    return decryptor.update(encrypted) + decryptor.finalize()


def _unpadded(data: bytes, block_bytes: int) -> bytes:
    unpadder = PKCS7(8 * block_bytes).unpadder()
    try:
        return unpadder.update(data) + unpadder.finalize()
    except ValueError:
        raise WrongPassword from None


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
