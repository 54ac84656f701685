"""The warning of `quorate kafka up` about kinds of groups that are supported but not enabled."""

import pytest

from quorate.admin.commands.kafka import missing_groups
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
