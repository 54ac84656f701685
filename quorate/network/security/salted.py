"""Salts and hashes SCRAM passwords, and checks whether SASLprep rejects or changes a password or user name (pure)."""

import hashlib
from collections.abc import Mapping
from typing import Final

from scramp import ScramException  # type: ignore[import-untyped]
from scramp.utils import saslprep  # type: ignore[import-untyped]

from quorate.metadata.records.mechanism_names import SCRAM_SHA_256, SCRAM_SHA_512

HASHES: Final[Mapping[int, str]] = {SCRAM_SHA_256: "sha256", SCRAM_SHA_512: "sha512"}


def saslprep_warning(password: str) -> str | None:
    """Returns a warning if SASLprep changes a SCRAM password, such as `pw²`. The warning omits the password."""
    try:
        if saslprep(password) == password:
            return None
    except ScramException:
        return None  # rejected where it is used
    return (
        "SASLprep (RFC 4013) changes this SCRAM password, and Quorate uses the changed one. Kafka's tools and Java "
        "clients use a password as typed, so theirs does not match. Choose one that SASLprep keeps, such as ASCII"
    )


def is_scram_password(password: str) -> bool:
    """Tells whether SASLprep accepts the password, and leaves something of it."""
    try:
        return bool(saslprep(password))
    except ScramException:
        return False


def is_scram_user(name: str) -> bool:
    """Tells whether a server sees this name as it is written."""
    return is_scram_password(name) and saslprep(name) == name


def salted_password(mechanism: int, password: str, salt: bytes, iterations: int) -> bytes:
    """The credential that an administrator sends instead of the password (KIP-554).

    Raises:
        ValueError: the password has characters that SCRAM forbids (RFC 4013).
    """
    try:
        prepared = str(saslprep(password)).encode()
    except ScramException as error:
        raise ValueError(str(error)) from None
    return hashlib.pbkdf2_hmac(HASHES[mechanism], prepared, salt, iterations)
