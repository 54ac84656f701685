"""Removes what a command may show to its operator, but a report must not show to the public (pure).

The commands already hide passwords, JAAS entries, SCRAM credentials and tokens. But they print each config that its
node does not call sensitive, and a URL or a command line may have credentials in it.
"""

import re
from typing import Any, Final

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import is_sensitive
from quorate.metadata.records.declare import REDACTED

_URL: Final = re.compile(r"https?://\S+", re.IGNORECASE)
_KEY_ENDINGS: Final = (".url", ".cmd")
"""The endings of the config keys whose values are URLs or command lines."""
_VALUES: Final = ("value", "before", "after")
_OWN_PREFIX: Final = "quorate."


def redacted(document: dict[str, Any]) -> dict[str, Any]:
    """Returns a command's document without the values that may have a secret."""
    copy: dict[str, Any] = _redacted(document)
    for resource in copy.get("resources", ()):
        type = ResourceType.TOPIC if resource["type"] == "topic" else ResourceType.BROKER
        for config in resource["configs"]:
            if config["sensitive"] or _is_secret_key(type, config["name"]):
                for entry in (config, *config["synonyms"]):
                    _hide_values(entry)
    if (error := copy.get("error")) and error["kind"] == "fault":
        error["why"] = REDACTED  # the text of an unexpected exception may quote anything
    return copy


def without_urls(text: str) -> str:
    return _URL.sub(REDACTED, text)


def _is_secret_key(type: ResourceType, name: str) -> bool:
    """Whether a key is a secret or unknown. For Quorate's own keys, which Kafka's tables lack, the node decides."""
    return not name.startswith(_OWN_PREFIX) and is_sensitive(type, name)


def _redacted(value: Any) -> Any:
    match value:
        case str():
            return without_urls(value)
        case list():
            return [_redacted(item) for item in value]
        case dict():
            copy = {name: _redacted(member) for name, member in value.items()}
            if str(value.get("name")).endswith(_KEY_ENDINGS):
                _hide_values(copy)
            return copy
        case _:
            return value


def _hide_values(entry: dict[str, Any]) -> None:
    entry.update({name: REDACTED for name in _VALUES if entry.get(name) is not None})
