"""Salts and hashes SCRAM passwords without normalizing them, as Kafka does, and offers SASLprep separately (pure)."""

import hashlib
from collections.abc import Mapping
from typing import Final

from scramp import ScramException  # type: ignore[import-untyped]
from scramp.utils import saslprep  # type: ignore[import-untyped]

from quorate.metadata.records.mechanism_names import SCRAM_SHA_256, SCRAM_SHA_512

HASHES: Final[Mapping[int, str]] = {SCRAM_SHA_256: "sha256", SCRAM_SHA_512: "sha512"}


def normalized(text: str) -> str:
    """Applies SASLprep (RFC 4013), which turns `pw²` into `pw2`. The result is empty if SASLprep rejects the text."""
    try:
        return str(saslprep(text))
    except ScramException:
        return ""


def is_scram_password(password: str) -> bool:
    """Tells whether SASLprep accepts the password, and leaves something of it."""
    return bool(normalized(password))


def is_scram_user(name: str) -> bool:
    """Tells whether a server sees this name as it is written."""
    return bool(name) and normalized(name) == name


def salted_password(mechanism: int, password: str, salt: bytes, iterations: int) -> bytes:
    """The credential that an administrator sends instead of the password (KIP-554)."""
    return hashlib.pbkdf2_hmac(HASHES[mechanism], password.encode(), salt, iterations)
