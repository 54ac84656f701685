"""`quorate kafka up` compares the feature levels of its brokers with the cluster's."""

import pytest

from quorate.cli.commands.kafka import check_release, missing_groups
from quorate.local.kafka_distribution import from_home, newest_metadata_version
from quorate.metadata.command_errors import Refused
from quorate.metadata.protocol.cluster import ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey


def response(supported, finalized):
    return ApiVersionsResponse(
        supported_features=tuple(
            SupportedFeatureKey(name=name, min_version=0, max_version=level)
            for name, level in supported.items()
        ),
        finalized_features=tuple(
            FinalizedFeatureKey(name=name, max_version_level=level, min_version_level=level)
            for name, level in finalized.items()
        ),
    )


OF_4_3 = {"metadata.version": 30, "group.version": 1, "share.version": 1, "streams.version": 1}


def test_disabled_group_features_are_reported_with_the_upgrade_command():
    (line,) = missing_groups(response(OF_4_3, {"metadata.version": 21}), "127.0.0.1:9092")
    assert line == (
        "clients cannot use the new consumer protocol (group.version is 0), share groups (share.version is 0), "
        "streams groups (streams.version is 0); to enable, run `quorate features upgrade --bootstrap 127.0.0.1:9092 "
        "--feature group.version=1 --feature share.version=1 --feature streams.version=1`"
    )


@pytest.mark.parametrize(
    ("supported", "finalized"),
    [(OF_4_3, OF_4_3), ({"metadata.version": 21}, {"metadata.version": 21})],
    ids=["all there", "brokers of 3.9 have none"],
)
def test_enabled_or_unsupported_group_features_are_not_reported(supported, finalized):
    assert missing_groups(response(supported, finalized), "127.0.0.1:9092") == []


@pytest.mark.parametrize(
    ("version", "level"), [("3.9.2", 21), ("4.1.0-rc1", 27), ("4.4.0", 33), ("9.0.0", 33)]
)
def test_the_release_of_a_broker_is_read_from_its_jar(tmp_path, version, level):
    jar = tmp_path / "libs" / f"kafka_2.13-{version}.jar"
    jar.parent.mkdir()
    jar.touch()
    assert newest_metadata_version(from_home(tmp_path)) == level
    assert newest_metadata_version(f"/kafka_2.13-4.0.0/other-1.2.jar:{jar}") == level


def test_a_broker_that_is_too_old_is_refused_with_the_way_to_create_its_cluster():
    check_release(response({}, {"metadata.version": 21}), 21)
    with pytest.raises(Refused) as caught:
        check_release(response({}, {"metadata.version": 22}), 21)
    assert "quorate dev --release-version 3.9" in caught.value.text()
