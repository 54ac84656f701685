"""Recognizes `${…}` in a value where no config provider has replaced it (pure).

Messages about it never quote the value: it may be a password that only looks like a placeholder.
"""

import re
from typing import Final

from quorate.metadata.configs.keys import base_name

_ANY: Final = re.compile(r"\$\{(?:[^{}]*\}|[\w.-]+:)")
_OF_A_PROVIDER: Final = re.compile(r"\$\{[\w.-]+:")


def has_placeholder(key: str, value: str) -> bool:
    """Whether the value has a placeholder. In principal mapping rules, `${name}` is a regex group and does not
    count.
    """
    pattern = _OF_A_PROVIDER if base_name(key) == "ssl.principal.mapping.rules" else _ANY
    return pattern.search(value) is not None
