"""The recordings match the steps that run, and contain every listed difference."""

import re

import pytest

from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.java.chapters import CHAPTERS, Chapter, Where
from tests.e2e.java.differences import DIFFERENCES, Difference
from tests.e2e.java.shape import complaint, shape, without_error_texts, without_random_order
from tests.e2e.java.walk import golden_path, steps

RECORDED = [
    (version, chapter, where) for version in VERSIONS for chapter in CHAPTERS for where in chapter.where
]


@pytest.mark.parametrize(("version", "chapter", "where"), RECORDED)
def test_a_recording_has_all_steps_of_its_chapter(version: str, chapter: Chapter, where: Where) -> None:
    recorded = golden_path(version, where, chapter).read_text()

    assert re.findall(r"^\$ (.*)$", recorded, re.MULTILINE) == [
        one.command for one in steps(chapter, version)
    ]


@pytest.mark.parametrize("difference", DIFFERENCES)
def test_every_difference_is_in_a_recording(difference: Difference) -> None:
    texts = [
        golden_path(version, where, chapter).read_text()
        for version, chapter, where in RECORDED
        if version in difference.versions and chapter.name in difference.chapters
    ]

    assert any(re.search(f"(?m)^(?:{difference.kafka})\n", text) for text in texts)


def test_shape_masks_ids_addresses_and_times() -> None:
    table = "ID   HOST       PORT\n1    127.0.0.1  9093  \n"
    quorum = "2     \tq0czCFE33vLll6_PExUJ1g\t126  \t0  \t1795724663062 \t1795724663062 \tLeader\t\n"
    words = "errors.VoterNotFoundException --bootstrap-controller\nat 127.0.0.1:9092\n\tat a.b.C(D.java:1)\n"

    assert shape(f"{table}\n{quorum}{words}", {"127.0.0.1:9093": "controller-1"}) == (
        "ID HOST PORT\n1 <controller-1>\n"
        "<id>\t<uuid>\t<n>\t<n>\t<ms>\t<ms>\tLeader\t\n"
        "errors.VoterNotFoundException --bootstrap-controller\nat <unknown>\n"
    )


def test_comparison_ignores_an_errors_text_and_keeps_its_class() -> None:
    said = complaint("ERROR X - org.apache.kafka.common.errors.TopicExistsException: Topic 'a' is there.\n\n")

    assert without_error_texts(said) == "X - org.apache.kafka.common.errors.TopicExistsException...\n"


def test_comparison_ignores_replica_order_only_in_proposed_plans() -> None:
    said = (
        '$ kafka-reassign-partitions --execute x\n"replicas":[3,1]\n\n'
        '$ kafka-reassign-partitions --generate y\nProposed\n"replicas":[3,1],"replicas":[2]\n\n'
        '$ kafka-reassign-partitions --list\n"replicas":[3,1]\n'
    )

    assert without_random_order(said) == said.replace(
        'Proposed\n"replicas":[3,1]', 'Proposed\n"replicas":[1,3]'
    )
