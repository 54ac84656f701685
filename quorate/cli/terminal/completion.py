"""Completes topic config keys, entity types and record types in the shell, without contacting a cluster."""

from collections.abc import Iterator

lazy from quorate.admin.text.record_text import type_names
lazy from quorate.admin.text.wording import without_html
lazy from quorate.metadata.configs.keys import TOPIC_KEYS


def topic_config(incomplete: str) -> Iterator[tuple[str, str]]:
    """Completes a topic config, such as `ret` to `retention.ms=`, with the first sentence of its documentation."""
    for name, key in TOPIC_KEYS.items():
        if name.startswith(incomplete):
            yield f"{name}=", _first_sentence(without_html(key.documentation))


def topic_config_key(incomplete: str) -> Iterator[tuple[str, str]]:
    """Completes a topic config key, without the `=`."""
    for text, meaning in topic_config(incomplete):
        yield text.removesuffix("="), meaning


def entity_type(incomplete: str) -> list[str]:
    return [name for name in ("topics", "brokers", "client-metrics", "groups") if name.startswith(incomplete)]


def record_type(incomplete: str) -> list[str]:
    """Completes a record type, in lower case if the typed prefix is, because shells compare case-sensitively."""
    names = type_names()
    if incomplete.islower():
        names = [name.lower() for name in names]
    return [name for name in names if name.startswith(incomplete)]


def _first_sentence(text: str) -> str:
    return text.partition(". ")[0]
