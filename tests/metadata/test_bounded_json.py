"""The limits on JSON files."""

import os

import pytest

from quorate.metadata.bounded_json import MAX_BYTES, MAX_WEIGHT, parse_json, read_json


def test_a_large_file_is_refused(tmp_path):
    path = tmp_path / "state.json"
    path.write_text('{"a": [1]}', encoding="utf-16")
    assert read_json(path) == {"a": [1]}
    os.truncate(path, MAX_BYTES + 1)
    with pytest.raises(ValueError, match="larger than 128 MiB"):
        read_json(path)


@pytest.mark.parametrize(
    ("unit", "count", "why"), [(b"[],", MAX_WEIGHT // 3, "too many values"), (b"[", 100_000, "too deeply")]
)
def test_a_costly_document_is_refused(unit, count, why):
    with pytest.raises(ValueError, match=why):
        parse_json(b"[" + unit * count)


def test_a_document_that_does_not_fit_into_memory_is_refused():
    with pytest.raises(ValueError, match="needs more memory"):
        parse_json(b"[1]", parse_int=lambda _: bytes(2**60))
