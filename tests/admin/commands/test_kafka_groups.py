"""What `quorate kafka up` says of groups that its brokers could serve."""

import pytest

from quorate.admin.commands.kafka import missing_groups
from quorate.metadata.protocol.cluster import ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey


def answer(supported, finalized):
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


def test_the_command_that_brings_them_is_reported():
    (line,) = missing_groups(answer(OF_4_3, {"metadata.version": 21}), "127.0.0.1:9092")
    assert line == (
        "clients cannot use the new consumer protocol (group.version is 0), share groups (share.version is 0), "
        "streams groups (streams.version is 0); to enable, run: quorate features upgrade --bootstrap 127.0.0.1:9092 "
        "--feature group.version=1 --feature share.version=1 --feature streams.version=1"
    )


@pytest.mark.parametrize(
    ("supported", "finalized"),
    [(OF_4_3, OF_4_3), ({"metadata.version": 21}, {"metadata.version": 21})],
    ids=["all there", "brokers of 3.9 have none"],
)
def test_nothing_is_reported_where_nothing_can_be_done(supported, finalized):
    assert missing_groups(answer(supported, finalized), "127.0.0.1:9092") == []
