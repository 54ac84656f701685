"""Encodes and decodes Kafka's `/config` znodes: configs, client quotas and SCRAM credentials.

It also encodes their change notifications.
A user's znode holds both quotas and credentials, so a write of one must include the other.
"""

import base64
import binascii
import math
import re
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.configs.keys import java_double
from quorate.metadata.image.security import ScramCredential
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS
from quorate.zookeeper.kafka_znodes.formats import (
    INT32_MAX,
    INT64_MAX,
    ZnodeFormatError,
    decoded,
    encoded,
    submap,
    version_of,
)

MECHANISM_NUMBERS: Final = {name: number for number, name in SCRAM_MECHANISMS.items()}

_DOUBLE = re.compile(r"[+-]?([0-9]++\.?[0-9]*+|\.[0-9]+)([eE][+-]?[0-9]{1,4})?[dDfF]?")
_WHOLE = re.compile(r"[+-]?[0-9]+")
_ITERATIONS = re.compile(r"[0-9]{1,10}")
_BLANKS: Final = "".join(map(chr, range(0x21)))

_RATES: Final[Mapping[str, int | None]] = {
    "producer_byte_rate": INT64_MAX,
    "consumer_byte_rate": INT64_MAX,
    "request_percentage": None,
    "controller_mutation_rate": None,
}
QUOTA_KEYS: Final[Mapping[str, Mapping[str, int | None]]] = {
    "user": _RATES,
    "client-id": _RATES,
    "ip": {"connection_creation_rate": INT32_MAX},
}
"""The maximum of each integer quota, by entity type and key. It is None for a quota that is a Double."""
_EPSILON: Final = 1e-6
"""Tolerance for writing a rate as an integer (`ZkAdminManager`)."""


def decode_config(data: bytes | None) -> Mapping[str, str]:
    """The settings in a znode below `/config`; empty for null data or without a member `config`.

    Raises:
        ZnodeFormatError
    """
    if data is None:
        return {}
    members = decoded(data)
    version_of(members, 1, 1)
    settings = submap(members, "config")
    for key, value in settings.items():
        if not isinstance(value, str):
            raise ZnodeFormatError("wrong-type", f"the value of {key!r} is not a string")
    return settings


def encode_config(settings: Mapping[str, str]) -> bytes:
    # Sorted: an image has its keys in another order in every process.
    return encoded({"version": 1, "config": dict(sorted(settings.items()))})


def encode_config_change(entity_path: str) -> bytes:
    """Encodes a config change notification. `entity_path` is relative to `/config`, with sanitized names."""
    return encoded({"version": 2, "entity_path": entity_path})


@attrs.frozen
class BadValue:
    """A key with an invalid value. `message` contains no secret."""

    key: str
    code: str
    message: str


@attrs.frozen
class ClientConfig:
    """The parsed quotas and credentials in the znode of a user, client, (user, client) pair, or IP."""

    quotas: Mapping[str, float]
    credentials: Mapping[int, ScramCredential]
    """A user's credentials, by SCRAM mechanism."""
    bad: tuple[BadValue, ...]
    ignored: Mapping[str, str]
    """The reason why Kafka brokers in ZooKeeper mode ignore a setting, by key."""


def client_config(settings: Mapping[str, str], quota_type: str, *, is_named_user: bool) -> ClientConfig:
    """Parses an entity's settings into quotas and credentials. `quota_type` is its key in `QUOTA_KEYS`.

    `is_named_user`: the entity is a user; a credential elsewhere is an error (and stops Kafka's migration).
    """
    quotas: dict[str, float] = {}
    ignored: dict[str, str] = {}
    credentials: dict[int, ScramCredential] = {}
    bad: list[BadValue] = []
    for key, value in sorted(settings.items()):
        mechanism = MECHANISM_NUMBERS.get(key)
        try:
            if mechanism is None:
                why = _why_ignored(quota_type, key, value)
                if why is None:
                    quotas[key] = quota_value(key, value)
                else:
                    ignored[key] = why
            elif is_named_user:
                credentials[mechanism] = decode_credential(value)
            else:
                raise ZnodeFormatError("misplaced-credential", f"{key} is only valid for a named user")
        except ZnodeFormatError as error:
            bad.append(BadValue(key, error.code, str(error)))
    return ClientConfig(quotas, credentials, tuple(bad), ignored)


def _why_ignored(quota_type: str, key: str, value: str) -> str | None:
    """Returns why brokers ignore a quota, or None if they apply it.

    They read known keys only, and parse byte and connection rates with `Long.parseLong` and `Integer.parseInt`,
    which reject `10.5`.

    Raises:
        ZnodeFormatError: it is not a number, or not a quota.
    """
    keys = QUOTA_KEYS[quota_type]
    if key.upper().startswith("SCRAM-"):
        quota_value(key, value)
    if key not in keys:
        return f"{key} is not a quota of Kafka"
    highest, number = keys[key], quota_value(key, value)
    if highest is None or (_WHOLE.fullmatch(value) and -highest - 1 <= int(value) <= highest):
        return None
    return f"{key} is {value!r} ({number:g}), but brokers accept only integers for it"


def quota_value(key: str, value: str) -> float:
    """A quota as Java's Double reads it.

    Raises:
        ZnodeFormatError: no finite number.
    """
    if key.upper().startswith("SCRAM-"):
        raise ZnodeFormatError("unknown-mechanism", f"{key} is not a SCRAM mechanism of Kafka")
    trimmed = value.strip(_BLANKS)
    number = float(trimmed.rstrip("dDfF")) if _DOUBLE.fullmatch(trimmed) else float("nan")
    if not abs(number) < float("inf"):
        raise ZnodeFormatError("not-a-number", f"the quota {key} is not a finite number: {value!r}")
    return number


def quota_text(entity_type: str, key: str, value: float) -> str:
    """A quota as Kafka writes it.

    Raises:
        ZnodeFormatError: a key that Kafka's ZooKeeper mode does not have, or a value that it cannot write.
    """
    keys = QUOTA_KEYS[entity_type]
    if key not in keys:
        raise ZnodeFormatError("unknown-quota", f"Kafka has no quota {key} for the entity type {entity_type}")
    highest = keys[key]
    if highest is None:
        return java_double(value)
    # Java's conversion stops at the largest number: 2**63 is what a float makes of 2**63 - 1.
    whole = max(min(math.floor(value + _EPSILON), highest), -highest - 1)
    if abs(float(whole) - value) > _EPSILON:
        raise ZnodeFormatError(
            "not-a-whole-number", f"the quota {key} is {value}, but ZooKeeper mode requires a whole number"
        )
    return str(whole)


def decode_credential(value: str) -> ScramCredential:
    """Parses `salt=…,stored_key=…,server_key=…,iterations=…`, with binary parts in base64 (ScramCredentialUtils).

    Raises:
        ZnodeFormatError: anything else; the text does not show the value.
    """
    parts = {name: part for name, _, part in (pair.partition("=") for pair in value.split(","))}
    if parts.keys() != {"salt", "stored_key", "server_key", "iterations"} or value.count(",") != 3:
        raise ZnodeFormatError(
            "bad-credential", "a credential must have salt, stored_key, server_key and iterations"
        )
    if not _ITERATIONS.fullmatch(parts["iterations"]) or int(parts["iterations"]) > INT32_MAX:
        raise ZnodeFormatError("bad-credential", "the iteration count of a credential is not an integer")
    try:
        salt, stored, server = (
            base64.b64decode(parts[name], validate=True) for name in ("salt", "stored_key", "server_key")
        )
    except binascii.Error, ValueError:
        raise ZnodeFormatError("bad-credential", "a part of a credential is not valid base64") from None
    return ScramCredential(
        salt=salt, stored_key=stored, server_key=server, iterations=int(parts["iterations"])
    )


def encode_credential(credential: ScramCredential) -> str:
    salt, stored, server = (
        base64.b64encode(part).decode()
        for part in (credential.salt, credential.stored_key, credential.server_key)
    )
    return f"salt={salt},stored_key={stored},server_key={server},iterations={credential.iterations}"
