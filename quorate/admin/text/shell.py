"""Writes the arguments of a suggested command for a shell, and recognizes those that may hold a secret (pure)."""

import re
import shlex
from typing import Final

_KEY: Final = re.compile(r"(?:^|,)\s*([^,=\s]+)\s*=")
_QUOTA: Final = re.compile(r"[a-z_]+_(?:rate|percentage)")


def quote(arg: object) -> str:
    """Quotes one argument. Control characters are escaped with `$'…'`, since they cannot be copied from a terminal."""
    text = str(arg)
    if text.isprintable():
        return shlex.quote(text)
    encoded = text.encode(errors="surrogateescape")
    escaped = (chr(byte) if 32 <= byte < 127 and byte not in b"\\'`" else f"\\{byte:03o}" for byte in encoded)
    return f"$'{''.join(escaped)}'"


def in_quotes(text: str) -> str:
    """Quotes an argument even if the shell does not need it, to show where it ends in a sentence."""
    return f"'{text}'" if quote(text) == text else quote(text)


def secret_placeholder(number: int) -> str:
    """Returns what stands for a secret. A shell refuses the command until the variable is set."""
    return f'"${{SECRET_{number}:?}}"'


def has_secret_config(pairs: str) -> bool:
    """Tells whether `KEY=VALUE,…` has a sensitive key. As in Kafka, an unknown key counts as sensitive.

    The name of a guardrail does not.
    """
    from quorate.metadata.configs import keys  # slow, and only errors need it
    from quorate.metadata.image.guardrails import GuardrailKind

    known = {**keys.CLIENT_METRICS_KEYS, **keys.GROUP_KEYS, **keys.TOPIC_KEYS, **keys.BROKER_KEYS}
    names = (keys.base_name(key) for key in _KEY.findall(pairs) if not _QUOTA.fullmatch(key))
    guardrails = tuple(f"{kind}." for kind in GuardrailKind)
    return any(
        known[name].sensitive if name in known else not f"{name}.".startswith(guardrails) for name in names
    )
