"""The config values in which the active controller reports problems with node ids."""

import pytest

from quorate.server.shared_ids import MAX_OBSERVED_BYTES, observed, read_observed


def test_read_observed_returns_the_problems_that_were_written() -> None:
    problems = {1: 'a "quoted" text', 2**31 - 1: "é\n"}

    assert read_observed(observed(problems)) == problems


@pytest.mark.parametrize(
    "value", [None, "", "{", "[]", "7", "null", "[" * 100_000, "9" * 5_000], ids=range(8)
)
def test_read_observed_ignores_a_value_that_is_not_a_json_object(value: str | None) -> None:
    assert read_observed(value) == {}


def test_read_observed_skips_invalid_entries() -> None:
    value = '{"x": "a", "1": 5, "2": "kept", "3": null, "%s": "b", "²": "c"}' % ("9" * 5_000)

    assert read_observed(value) == {2: "kept"}


@pytest.mark.parametrize("text", ["x" * 300, "\U0001f600" * 50_000], ids=["many", "long"])
def test_observed_keeps_the_lowest_ids_that_fit_into_a_protocol_string(text: str) -> None:
    value = observed(dict.fromkeys(range(1_000, 0, -1), text))

    assert len(value.encode()) <= MAX_OBSERVED_BYTES
    assert min(read_observed(value)) == 1
