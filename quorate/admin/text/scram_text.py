"""Parses SCRAM credentials in options, such as `SCRAM-SHA-256=[iterations=8192,password=secret]` (pure). Also warns
about suspicious passwords, and salts and hashes them.

Kafka has two such formats. For kafka-configs (`user_credentials`) all that follows `password=` is the password. For
kafka-storage (`scram_text`) values come in any order, and enclosing quotation marks are removed.
"""

import base64
import binascii
import re
import secrets
import unicodedata
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.admin.text import value_warnings
from quorate.admin.text.parsing import is_digits
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.placeholders import has_placeholder
from quorate.metadata.records.mechanism_names import SCRAM
from quorate.network.security.salted import salted_password

MIN_ITERATIONS: Final = 4096
MAX_ITERATIONS: Final = 16384
SALT_BYTES: Final = 24
SIZES: Final = {SCRAM["SCRAM-SHA-256"]: 32, SCRAM["SCRAM-SHA-512"]: 64}
"""Length of a salted password in bytes: that of the mechanism's hash."""

_KEYS: Final = ("name", "iterations", "salt", "password", "saltedpassword")
_KEY: Final = rf"\s*({'|'.join(_KEYS)})="
_PAIR: Final = re.compile(rf'(?:^|,){_KEY}(?:"(.*?)"(?=,{_KEY}|$))?', re.IGNORECASE)
"""A comma ends a value only where the next key follows, and not inside quotation marks around the whole value."""
_NEXT_MECHANISM: Final = re.compile(r"(?<=\])\s*,\s*(?=[\w-]+\s*=\s*\[)")


@attrs.frozen(kw_only=True)
class ScramText:
    """A parsed credential. Exactly one of the two passwords is set. If `salt` is None, one is generated later."""

    mechanism: int
    name: str | None = None
    iterations: int = MIN_ITERATIONS
    salt: bytes | None = None
    password: str | None = attrs.field(default=None, repr=False)
    salted_password: bytes | None = attrs.field(default=None, repr=False)


def mechanism_number(option: str, name: str) -> int:
    """Kafka's number of a mechanism.

    Raises:
        WrongUsage: there is no such mechanism.
    """
    number = SCRAM.get(name.strip().upper())
    if number is None:
        raise WrongUsage(
            f"Invalid {option}.",
            why=f"{name!r} is not a SCRAM mechanism",
            remedy=f"use one of {', '.join(SCRAM)}; for quotas use `quorate quotas`",
        )
    return number


def user_credentials(option: str, text: str) -> list[ScramText]:
    """Parses `MECHANISM=[password=…],MECHANISM=[…]` as kafka-configs does. A password may contain brackets.

    Raises:
        WrongUsage: see `scram_text`.
    """
    first, *others = _NEXT_MECHANISM.split(text)
    if any(part.partition("=")[0].strip().upper() not in SCRAM for part in others):
        raise WrongUsage(
            f"Invalid {option}.",
            why="the text after a closing bracket and a comma is not a mechanism",
            remedy=f"use one of {', '.join(SCRAM)} there; put a password with such text into --add-config-file",
        )
    return [user_credential(option, part) for part in (first, *others)]


def user_credential(option: str, text: str, *, in_file: bool = False) -> ScramText:
    """Parses the credential of a single mechanism. In a file the brackets are optional, as for kafka-configs.

    Raises:
        WrongUsage: see `scram_text`.
    """
    name, mechanism, inner = _split_mechanism(option, text, bare=in_file)
    matches = _pairs(option, name, inner)
    first = next((at for at, match in enumerate(matches) if match[1].lower() == "password"), len(matches))
    if first == 0 and any(match[1].lower() in ("iterations", "salt") for match in matches[1:]):
        raise WrongUsage(
            f"Invalid {option}.",
            why=f"{name}: everything after password= is the password, and it contains iterations= or salt=",
            remedy=f"write it before the password: {name}=[iterations=8192,password=secret]; if it belongs to the "
            f"password, write {name}=[iterations={MIN_ITERATIONS},password=…]",
        )
    values = _values(option, name, inner, matches[:first])
    if first < len(matches):
        values["password"] = inner[matches[first].end(1) + 1 :]
    return _credential(option, name, mechanism, values)


def scram_text(option: str, text: str) -> ScramText:
    """Parses `MECHANISM=[key=value,…]` as kafka-storage does. A password may contain commas.

    Raises:
        WrongUsage: it is malformed. The error does not contain the password.
    """
    name, mechanism, inner = _split_mechanism(option, text)
    return _credential(option, name, mechanism, _values(option, name, inner, _pairs(option, name, inner)))


def _split_mechanism(option: str, text: str, *, bare: bool = False) -> tuple[str, int, str]:
    """The mechanism as written, its number, and the text in the brackets."""
    name, equals, rest = text.partition("=")
    mechanism = mechanism_number(option, name)
    if bare and not rest.lstrip().startswith("["):
        return name.strip(), mechanism, rest.lstrip()
    rest = rest.strip()
    if not equals or not (rest.startswith("[") and rest.endswith("]")):
        raise _unreadable(option, name, "its values must be in brackets")
    return name.strip(), mechanism, rest[1:-1]


def _credential(option: str, name: str, mechanism: int, values: dict[str, str]) -> ScramText:
    if ("password" in values) == ("saltedpassword" in values):
        raise _unreadable(option, name, "it needs either password or saltedpassword")
    if "saltedpassword" in values and "salt" not in values:
        raise _unreadable(option, name, "saltedpassword requires its salt")
    if not values.get("password", "-"):
        raise _unreadable(option, name, "the password is empty")
    salted = _bytes(option, name, "saltedpassword", values.get("saltedpassword"))
    if salted is not None and len(salted) != SIZES[mechanism]:
        raise _unreadable(
            option, name, f"saltedpassword must have {SIZES[mechanism]} bytes, not {len(salted)}"
        )
    return ScramText(
        mechanism=mechanism,
        name=values.get("name"),
        iterations=_iterations(option, name, values.get("iterations")),
        salt=_bytes(option, name, "salt", values.get("salt")),
        password=values.get("password"),
        salted_password=salted,
    )


def password_warnings(text: ScramText) -> Iterator[str]:
    """Warnings about a password that is not stored as the user probably intended."""
    yield from value_warnings.for_value("password", text.password or "")


def salt_and_hash(text: ScramText) -> tuple[bytes, bytes]:
    """Returns the salt and the salted password. A salt is generated unless one was given.

    Raises:
        WrongUsage: the password is a leftover of a script or a file, and not what its user will type.
    """
    salt = secrets.token_bytes(SALT_BYTES) if text.salt is None else text.salt
    if text.salted_password is not None:
        return salt, text.salted_password
    password = text.password or ""
    if any(unicodedata.category(character) in ("Cc", "Cs") for character in password):
        why = "it has a control character, such as a line break, or is not valid UTF-8"
        raise WrongUsage("The password cannot be used.", why=why)
    if has_placeholder("password", password):
        why = "it has a ${…} that nothing has replaced, so whoever sees the command or the file could log in"
        raise WrongUsage("The password cannot be used.", why=why, remedy="give the password itself")
    return salt, salted_password(text.mechanism, password, salt, text.iterations)


def _pairs(option: str, name: str, text: str) -> list[re.Match[str]]:
    matches = list(_PAIR.finditer(text))
    if not matches or matches[0].start() > 0:
        raise _unreadable(option, name, f"it must begin with one of {', '.join(_KEYS)}")
    return matches


def _values(option: str, name: str, text: str, matches: list[re.Match[str]]) -> dict[str, str]:
    values: dict[str, str] = {}
    for match in matches:
        key = match[1].lower()
        if key in values:
            raise _unreadable(option, name, f"{key} is given twice")
        following = _PAIR.search(text, match.end())
        end = len(text) if following is None else following.start()
        values[key] = text[match.end() : end] if match[2] is None else match[2]
    return values


def _iterations(option: str, name: str, text: str | None) -> int:
    if text is None or text == "-1":  # the default of Kafka's tools
        return MIN_ITERATIONS
    if not is_digits(text) or not MIN_ITERATIONS <= int(text) <= MAX_ITERATIONS:
        raise _unreadable(option, name, f"iterations must be from {MIN_ITERATIONS} to {MAX_ITERATIONS}")
    return int(text)


def _bytes(option: str, name: str, key: str, text: str | None) -> bytes | None:
    if text is None:
        return None
    try:
        decoded = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        raise _unreadable(option, name, f"{key} is not base64") from None
    if not decoded:
        raise _unreadable(option, name, f"{key} is empty")
    return decoded


def _unreadable(option: str, name: str, why: str) -> WrongUsage:
    return WrongUsage(
        f"Invalid {option}.",
        why=f"{name}: {why}",
        remedy=f"use the form '{name}=[iterations=8192,password=secret]'",
    )
