"""ApiVersions: the supported APIs, and the image's features with its offset."""

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import ApiVersion, ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.table import APIS
from quorate.metadata.records.features import SUPPORTED
from quorate.server.queries.api_versions import api_versions_response, rebootstrap_response
from tests.server.queries.small_clusters import Cluster

IMAGE = Cluster(brokers={}, topics={}).image()
METADATA, CREATE_TOPICS, DELETE_TOPICS, ELECT_LEADERS = 3, 19, 20, 43


def controller(*ranges: tuple[int, int, int]) -> ApiVersionsResponse:
    return ApiVersionsResponse(
        api_keys=tuple(ApiVersion(api_key=k, min_version=a, max_version=b) for k, a, b in ranges)
    )


def shown(answer: ApiVersionsResponse) -> dict[int, tuple[int, int]]:
    return {one.api_key: (one.min_version, one.max_version) for one in answer.api_keys}


def test_api_versions_lists_the_served_apis_with_their_versions() -> None:
    response = api_versions_response(IMAGE, [CREATE_TOPICS, METADATA], kraft_version=1)
    assert list(shown(response)) == [METADATA, CREATE_TOPICS]
    assert shown(response)[METADATA] == (APIS[METADATA].first, APIS[METADATA].last)


def test_forwarded_apis_are_limited_to_the_controllers_versions() -> None:
    keys = [METADATA, CREATE_TOPICS, DELETE_TOPICS, ELECT_LEADERS]
    response = api_versions_response(
        IMAGE,
        keys,
        kraft_version=1,
        controller=controller((CREATE_TOPICS, 5, 99), (DELETE_TOPICS, 90, 99), (METADATA, 0, 0)),
    )
    assert shown(response) == {
        METADATA: (
            APIS[METADATA].first,
            APIS[METADATA].last,
        ),  # served here: the controller does not matter
        CREATE_TOPICS: (5, APIS[CREATE_TOPICS].last),
        # DeleteTopics has no version in common, ElectLeaders is not supported there: both hidden
    }


def test_api_versions_lists_the_supported_and_finalized_features() -> None:
    response = api_versions_response(IMAGE, [METADATA], kraft_version=1)
    assert {f.name: (f.min_version, f.max_version) for f in response.supported_features} == {
        name: (levels.lowest, levels.highest) for name, levels in SUPPORTED.items()
    }
    assert [(f.name, f.min_version_level, f.max_version_level) for f in response.finalized_features] == [
        ("kraft.version", 1, 1),
        ("metadata.version", 21, 21),
    ]
    assert response.finalized_features_epoch == IMAGE.offset


def test_before_there_is_an_image_nothing_is_finalized() -> None:
    response = api_versions_response(MetadataImage.EMPTY, [METADATA], kraft_version=1)
    assert (response.finalized_features, response.finalized_features_epoch) == ((), -1)


def test_kraft_version_0_is_not_a_finalized_feature() -> None:
    response = api_versions_response(IMAGE, [METADATA], kraft_version=0)
    assert [f.name for f in response.finalized_features] == ["metadata.version"]


@pytest.mark.parametrize(
    ("cluster_id", "node_id", "code"),
    [
        (None, -1, None),
        ("ours", 1, None),
        ("ours", 2, ErrorCode.rebootstrap_required),
        ("theirs", 1, ErrorCode.rebootstrap_required),
    ],
)
def test_a_client_that_reached_another_broker_gets_rebootstrap_required(
    cluster_id: str | None, node_id: int, code: ErrorCode | None
) -> None:
    """KIP-1242, as `KafkaApis` of 4.4 judges; no API is listed then."""
    request = ApiVersionsRequest(cluster_id=cluster_id, node_id=node_id)

    response = rebootstrap_response(request, broker=("ours", 1))

    assert response == (None if code is None else ApiVersionsResponse(error_code=code))
