"""Levels of metadata.version and their record versions, from `MetadataVersion` of Kafka 4.4.0 and 3.9.2."""

import pytest

from quorate.metadata.records import (
    DATA_RECORDS,
    BrokerRegistrationChangeRecord,
    ClearElrRecord,
    DataRecord,
    FeatureLevelRecord,
    FenceBrokerRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RegisterBrokerRecord,
    RegisterControllerRecord,
    TopicRecord,
    UnregisterControllerRecord,
    UserScramCredentialRecord,
)
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import (
    DEFAULT_METADATA_VERSION,
    ELR_VERSION,
    METADATA_VERSION,
    METADATA_VERSIONS,
    SUPPORTED,
    NotInThisVersion,
    default_features,
    describe_level,
    format_records,
    metadata_changed_between,
    parse_metadata_version,
    parse_supported_release,
    record_version,
    supported_ranges,
)

# metadata.version: (RegisterBroker, Partition, PartitionChange, BrokerRegistrationChange), as Kafka reports them.
KAFKA = {
    6: (0, 0, 0, 0),
    7: (1, 0, 0, 1),
    8: (2, 0, 0, 1),
    16: (2, 0, 0, 1),
    17: (3, 1, 1, 2),
    22: (3, 1, 1, 2),
    23: (3, 2, 2, 2),
    29: (3, 2, 2, 2),
    30: (4, 2, 2, 3),
    33: (4, 2, 2, 3),
}
VERSIONED = (RegisterBrokerRecord, PartitionRecord, PartitionChangeRecord, BrokerRegistrationChangeRecord)


@pytest.mark.parametrize(("level", "versions"), KAFKA.items())
def test_record_versions_equal_kafkas_at_each_level(level: int, versions: tuple[int, ...]) -> None:
    assert tuple(record_version(made, level) for made in VERSIONED) == versions


@pytest.mark.parametrize("made", DATA_RECORDS.values())
def test_record_versions_never_decrease_with_the_level(made: type[DataRecord]) -> None:
    found: list[int] = []
    for level in METADATA_VERSIONS:
        try:
            found.append(record_version(made, level))
        except NotInThisVersion:
            assert not found or made is FenceBrokerRecord or made.__name__ == "UnfenceBrokerRecord"
    assert found == sorted(found)
    assert found[-1] == made.versions[1]


@pytest.mark.parametrize(
    ("made", "level"),
    [
        (RegisterControllerRecord, 14),
        (UserScramCredentialRecord, 10),
        (FeatureLevelRecord, 3),
        (ClearElrRecord, 22),
        (UnregisterControllerRecord, 32),
        (BrokerRegistrationChangeRecord, 5),
        (FenceBrokerRecord, 6),
    ],
)
def test_record_version_raises_for_a_level_without_that_record(made: type[DataRecord], level: int) -> None:
    with pytest.raises(
        NotInThisVersion, match=f"{made.__name__} does not exist at metadata.version {level} "
    ):
        record_version(made, level)
    assert record_version(TopicRecord, level) == 0


def test_levels_are_consecutive_and_have_names() -> None:
    assert list(METADATA_VERSIONS) == list(range(1, 34))
    assert [v.level for v in METADATA_VERSIONS.values()] == list(METADATA_VERSIONS)
    assert [METADATA_VERSIONS[i].name for i in (1, 7, 21, 23, 25, 30, 31, 32, 33)] == [
        "3.0-IV1",
        "3.3-IV3",
        "3.9-IV0",
        "4.0-IV1",
        "4.0-IV3",
        "4.3-IV0",
        "4.4-IV0",
        "4.4-IV1",
        "4.4-IV2",
    ]


def test_the_levels_that_changed_metadata_equal_kafkas() -> None:
    changed = [v.level for v in METADATA_VERSIONS.values() if v.changes_metadata]
    assert changed == [1, 3, 5, 6, 7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33]


@pytest.mark.parametrize(
    ("one", "other", "changed"),
    [
        (21, 21, False),
        (22, 21, False),
        (23, 22, True),
        (25, 23, False),
        (21, 25, True),
        (25, 21, True),
        (29, 25, False),
        (31, 30, False),
        (32, 31, True),
        (33, 32, True),
    ],
)
def test_metadata_changed_between_detects_lossy_downgrades(one: int, other: int, changed: bool) -> None:
    assert metadata_changed_between(one, other) is changed


@pytest.mark.parametrize(
    ("text", "level"), [("21", 21), ("3.9", 21), ("3.9-IV0", 21), ("4.0", 25), ("4.4", 33), ("3.3-IV1", 5)]
)
def test_parse_metadata_version_accepts_numbers_names_and_releases(text: str, level: int) -> None:
    assert parse_metadata_version(text) == level


@pytest.mark.parametrize("text", ["", "0", "34", "4.5", "4.5-IV0", "5.0", "4.0-IV9", "3.9-", "²"])
def test_parse_metadata_version_rejects_unknown_levels_with_a_hint(text: str) -> None:
    with pytest.raises(
        ValueError,
        match=r"level from 1 to 33, or a name such as 3.9-IV0. A Kafka release after 4.4 needs a newer Quorate",
    ):
        parse_metadata_version(text)


def test_supported_ranges_contain_the_default_levels() -> None:
    levels = SUPPORTED[METADATA_VERSION]
    assert DEFAULT_METADATA_VERSION in levels
    assert levels.lowest - 1 not in levels
    assert levels.highest + 1 not in levels
    assert all(level in METADATA_VERSIONS for level in range(levels.lowest, levels.highest + 1))
    assert (SUPPORTED[KRAFT_VERSION].lowest, SUPPORTED[KRAFT_VERSION].highest) == (0, 1)
    assert [r.name for r in supported_ranges()] == sorted(SUPPORTED)
    assert describe_level(21) == "21 (3.9-IV0)"
    assert describe_level(99) == "99"


@pytest.mark.parametrize(
    ("level", "defaults"),
    [
        (21, {}),
        (22, {"group.version": 1}),
        (25, {"group.version": 1, "transaction.version": 2}),
        (28, {"group.version": 1, "transaction.version": 2, "share.version": 1}),
        (30, {"group.version": 1, "transaction.version": 2, "share.version": 1, "streams.version": 1}),
        (31, {"group.version": 1, "transaction.version": 2, "share.version": 2, "streams.version": 1}),
        (33, {"group.version": 1, "transaction.version": 2, "share.version": 2, "streams.version": 1}),
    ],
)
def test_default_features_equal_those_of_kafka_storage_format(level: int, defaults: dict[str, int]) -> None:
    """As `kafka-storage format --release-version` of 4.3.1 and 4.4.0 writes it."""
    found = default_features(level)
    assert found == {**defaults, **{name: 1 for name in found if name == ELR_VERSION}}
    assert all(found[name] in SUPPORTED[name] for name in found)


def test_a_new_log_begins_with_its_metadata_version() -> None:
    first, *rest = format_records(25, {"group.version": 1, "a.feature": 2, "unused": 0})
    assert first == FeatureLevelRecord(name=METADATA_VERSION, feature_level=25)
    assert rest == [
        FeatureLevelRecord(name="a.feature", feature_level=2),
        FeatureLevelRecord(name="group.version", feature_level=1),
    ]
    assert format_records() == (FeatureLevelRecord(name=METADATA_VERSION, feature_level=21),)


def test_a_major_release_alone_is_explained_as_a_level() -> None:
    with pytest.raises(ValueError, match=r"means the level 4 \(3.3-IV0\).* such as 4.0"):
        parse_supported_release("4")
    with pytest.raises(ValueError, match=r"'3.8' is older than 3.9-IV0"):
        parse_supported_release("3.8")
    assert [parse_supported_release(text) for text in ("4.0", "21")] == [25, 21]
