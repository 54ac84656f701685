"""The configs in which nodes report their observations."""

from typing import Any

import pytest

from quorate.server import observations
from quorate.server.observations import MAX_VALUE_BYTES, REFUSED_BROKERS, MetadataLag, Observation

_TEXTS = {2**31 - 1: "é\n", 1: 'a "quoted" text'}
_ENCODED_TEXTS = r'{"1": "a \"quoted\" text", "2147483647": "\u00e9\n"}'
_RELEASED: list[tuple[Observation[Any], object, str, str]] = [
    (observations.FLUSH_MEDIAN_MS, 0, "flush.median.ms", "0"),
    (observations.FLUSH_OVERDUE_MS, 12_000, "flush.overdue.ms", "12000"),
    (
        observations.GUARDRAIL_REFUSALS,
        [{"time_ms": 5, "operation": "DeleteTopics", "key": "k", "count": 2}],
        "guardrail.refusals",
        '[{"time_ms": 5, "operation": "DeleteTopics", "key": "k", "count": 2}]',
    ),
    (observations.GUARDRAIL_REFUSALS, [], "guardrail.refusals", "[]"),
    (observations.NODE_REPORT, '{"standing": "open"}', "mixed.quorum", '{"standing": "open"}'),
    (observations.SHARED_NODE_IDS, {}, "shared.node.ids", "{}"),
    (observations.REFUSED_BROKERS, _TEXTS, "refused.brokers", _ENCODED_TEXTS),
    (observations.OLD_BROKERS, {9, 7}, "old.brokers", "[7, 9]"),
    (observations.UNREGISTERED_BROKERS, {9, 7}, "unregistered.brokers", "[7, 9]"),
    (observations.DELAYED_SHUTDOWNS, _TEXTS, "delayed.shutdowns", _ENCODED_TEXTS),
    (observations.EARLY_FENCING, {3: "no-proof"}, "early.fencing", '{"3": "no-proof"}'),
    (
        observations.METADATA_LAGS,
        {9: MetadataLag(70, 2_000), 10: MetadataLag(-1, 0)},
        "metadata.lag",
        '{"9": "70 2000", "10": "-1 0"}',
    ),
]
_ALL = [value for value in vars(observations).values() if isinstance(value, Observation)]


@pytest.mark.parametrize(("observation", "value", "name", "sent"), _RELEASED)
def test_an_observation_keeps_its_released_format(
    observation: Observation[Any], value: object, name: str, sent: str
) -> None:
    configs = {f"quorate.observed.{name}": sent}

    assert observation.write(value) == configs
    assert observation.read(configs) == value


def test_the_format_of_every_observation_is_pinned() -> None:
    assert {*_ALL} == {observation for observation, *_ in _RELEASED}


def test_a_missing_measurement_is_not_reported() -> None:
    assert observations.FLUSH_OVERDUE_MS.write(None) == {}
    assert observations.FLUSH_OVERDUE_MS.read({}) is None
    assert observations.GUARDRAIL_REFUSALS.read({}) is None


@pytest.mark.parametrize("value", [None, "", "{", "-7", "null", "[" * 100_000, "9" * 5_000], ids=range(7))
def test_a_malformed_value_reads_as_a_missing_one(value: str | None) -> None:
    for observation in {*_ALL} - {observations.NODE_REPORT}:
        assert observation.read({observation.key: value}) == observation.read({})


@pytest.mark.parametrize(
    ("observation", "value", "expected"),
    [
        (
            REFUSED_BROKERS,
            '{"x": "a", "1": 5, "2": "kept", "3": null, "%s": "b", "²": "c"}' % ("9" * 5_000),
            {2: "kept"},
        ),
        (REFUSED_BROKERS, "[]", {}),
        (observations.METADATA_LAGS, '{"1": "7", "2": "7 -1", "3": "7 8"}', {3: (7, 8)}),
        (observations.GUARDRAIL_REFUSALS, '[1, {}, {"time_ms": "5"}, {"time_ms": 5}]', [{"time_ms": 5}]),
    ],
    ids=["texts", "array", "lags", "refusals"],
)
def test_invalid_entries_are_skipped(observation: Observation[Any], value: str, expected: object) -> None:
    assert observation.read({observation.key: value}) == expected


@pytest.mark.parametrize("text", ["x" * 300, "\U0001f600" * 50_000], ids=["many", "long"])
def test_a_value_keeps_the_lowest_ids_that_fit_into_a_protocol_string(text: str) -> None:
    configs = REFUSED_BROKERS.write(dict.fromkeys(range(1_000, 0, -1), text))

    assert len(configs[REFUSED_BROKERS.key].encode()) <= MAX_VALUE_BYTES
    assert min(REFUSED_BROKERS.read(configs)) == 1
