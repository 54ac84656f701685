"""Detects `${…}` placeholders in configuration values that no config provider has resolved (pure).

Error messages never quote such a value, because it may be a password that only looks like a placeholder.
"""

import re
from typing import Final

from quorate.metadata.configs.keys import base_name

_ANY_PLACEHOLDER: Final = re.compile(r"\$\{(?:[^{}]*\}|[\w.-]+:)")
_PROVIDER_PLACEHOLDER: Final = re.compile(r"\$\{[\w.-]+:")


def has_placeholder(key: str, value: str) -> bool:
    """Whether the value has a placeholder.

    In principal mapping rules, `${name}` refers to a regex group and does not count.
    """
    pattern = _PROVIDER_PLACEHOLDER if base_name(key) == "ssl.principal.mapping.rules" else _ANY_PLACEHOLDER
    return pattern.search(value) is not None
