"""Kafka's text form of an id."""

import uuid

import pytest

from quorate.metadata.ids import uuid_from_text, uuid_to_text


@pytest.mark.parametrize(("url_safe", "standard"), ["-+", "_/"])
def test_an_id_has_only_the_url_safe_characters_of_base64(url_safe: str, standard: str) -> None:
    value = uuid.UUID(bytes=b"\xfb\xff" * 8)
    text = uuid_to_text(value)

    assert uuid_from_text(text) == value
    with pytest.raises(ValueError, match="is not an id"):
        uuid_from_text(text.replace(url_safe, standard))
