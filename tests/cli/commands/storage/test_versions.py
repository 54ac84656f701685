"""`storage version-mapping` and `feature-dependencies`. The levels are those that Kafka 4.4's tool prints."""

import json

import pytest

_NAMES = ("metadata", "kraft", "transaction", "group", "eligible.leader.replicas", "share", "streams")


@pytest.mark.parametrize(
    ("release", "levels"),
    [("3.8", (20, 0, 0, 0, 0, 0, 0)), ("3.9.1", (21, 1, 0, 0, 0, 0, 0)), ("4.1-IV0", (26, 1, 2, 1, 1, 0, 0))],
)
def test_version_mapping_shows_the_levels_of_a_release(run, release, levels):
    ran = run("kafka-storage.sh", "version-mapping", "-r", release, "-o", "json")

    assert json.loads(ran.out)["features"] == {
        f"{name}.version": n for name, n in zip(_NAMES, levels, strict=True)
    }


def test_feature_dependencies_shows_the_required_metadata_version(run):
    features = (
        "eligible.leader.replicas.version=1",
        "eligible.leader.replicas.version=0",
        "metadata.version=21",
    )

    assert run("storage", "feature-dependencies", *(f"-f{one}" for one in features)).out.splitlines() == [
        "eligible.leader.replicas.version=1 requires:",
        "    metadata.version=23 (4.0-IV1)",
        "eligible.leader.replicas.version=0 has no dependencies.",
        "metadata.version=21 (3.9-IV0) has no dependencies.",
    ]


@pytest.mark.parametrize(
    ("feature", "why"),
    [
        ("x=1", "the features are"),
        ("group.version=2", "levels are 0 to 1"),
        ("metadata.version=99", "give a level"),
    ],
)
def test_feature_dependencies_rejects_unknown_features_and_levels(run, feature, why):
    ran = run("storage", "feature-dependencies", "--feature", feature)

    assert (ran.code, why in ran.err) == (2, True)
