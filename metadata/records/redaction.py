"""Replaces the secrets of a record, which its fields declare with `secret=`.

Code that prints records or hands them out calls `without_secrets` first, and so needs no knowledge of what is secret.
`image.redaction` does the same for an image.
"""

import hashlib
from collections.abc import Callable
from typing import Any

import attrs

from quorate.metadata.records.declare import REDACTED, SECRET_ID, Field, Record
from quorate.metadata.records.settings import ConfigRecord

type Placeholder = Callable[[str | bytes], str]
"""A function from a secret to the text that takes its place."""


def redacted(_secret: str | bytes) -> str:
    """Returns the usual placeholder, which is the same for all secrets."""
    return REDACTED


def id_digest(secret_id: str | bytes) -> str:
    """Returns a name for a secret id. The id is random, so its hash reveals nothing."""
    data = secret_id.encode(errors="surrogatepass") if isinstance(secret_id, str) else secret_id
    return hashlib.sha256(data).hexdigest()[:12]


def redacted_id(secret_id: str | bytes) -> str:
    """Returns the placeholder of a secret id, which differs from that of any other id."""
    return f"{REDACTED} {id_digest(secret_id)}"


def without_secrets[R: Record](record: R, placeholder: Placeholder = redacted) -> R:
    """Returns the record with a placeholder for each secret. It can still be replayed."""
    secret_fields = record.secret_fields()
    if not secret_fields:
        return record
    replaced = {
        field.name: _replaced(field, getattr(record, field.name), placeholder) for field in secret_fields
    }
    return attrs.evolve(record, **replaced)


def is_secret_config(resource_type: int, name: str) -> bool:
    """Tells whether a value of this key would be a secret in its record."""
    record = ConfigRecord(resource_type=resource_type, resource_name="", name=name, value="")
    return bool(record.secret_fields())


def _replaced(field: Field, value: Any, placeholder: Placeholder) -> Any:
    if isinstance(value, tuple):
        return tuple(_replaced(field, item, placeholder) for item in value)
    text = redacted_id(value) if field.declared.secret is SECRET_ID else placeholder(value)
    return text.encode() if isinstance(value, bytes) else text
