"""Quorate's tables agree with each Kafka release, and a new difference would be detected."""

import pytest

from tests import ROOT
from tests.e2e.conftest import full, needs
from tests.kafka_says.compare import compare, differences, sort_out
from tests.kafka_says.listed import ABSENT, Known, for_readers, known_differences
from tests.kafka_says.ours import facts

if full():  # it reads the JAR files of three releases

    def test_quorates_tables_differ_from_kafkas_only_as_listed() -> None:
        needs("java")
        needs("mvn")

        assert compare().wrong() == []


@pytest.mark.parametrize("kind", ["api", "feature"])
def test_the_differences_page_lists_the_known_differences(kind: str) -> None:
    page = ROOT / "docs" / "differences.md"

    assert for_readers(kind) in page.read_text()


def test_a_changed_fact_is_reported_as_a_new_difference() -> None:
    """A known difference covers only its listed values; another value is a new difference."""
    ours = facts()
    of_each_kind = (
        "error 3",
        "api broker 3 Metadata",
        "config topic retention.ms",
        "level metadata.version 21",
    )
    kafka = {**ours, **dict.fromkeys(of_each_kind, "something else"), "config group new.key": "INT = 1"}
    found = differences("4.4.0", ours, kafka)

    assert sorted(one.fact for one in found) == sorted((*of_each_kind, "config group new.key"))
    assert sort_out(found, known_differences(), newest=kafka).new == list(found)


def test_a_difference_from_an_old_release_is_known_only_if_we_match_the_newest() -> None:
    rule = Known(facts="config .*", as_newest=True, releases=["3.9.2"], why="changed since")
    found = differences("3.9.2", {"config a": "2", "config b": "2"}, {"config a": "1", "config b": "1"})
    sorted_out = sort_out(found, [rule], newest={"config a": "2", "config b": "3"})

    assert [one.fact for one in sorted_out.new] == ["config b"]


def test_an_unused_known_difference_is_reported() -> None:
    entry = Known(facts="error 1", ours=ABSENT, why="no more")

    assert sort_out([], [entry], newest={}).wrong() == [
        "differences.toml  nothing differs so any more: error 1"
    ]
    assert sort_out([], [entry], newest={}, is_all=False).wrong() == []
