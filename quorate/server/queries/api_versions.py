"""The response to ApiVersions: the supported APIs and the finalized features (pure; KIP-35, KIP-511, KIP-584).

For an API that it forwards, a broker lists only the versions that the active controller supports too. Until it has
reached a controller, it lists its own versions.
"""

from collections.abc import Iterable, Iterator

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
    FinalizedFeatureKey,
    SupportedFeatureKey,
)
from quorate.metadata.protocol.table import APIS, offered
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import SUPPORTED


def api_versions_response(
    image: MetadataImage,
    keys: Iterable[int],
    *,
    kraft_version: int,
    controller: ApiVersionsResponse | None = None,
) -> ApiVersionsResponse:
    """The response of a service that supports the APIs in `keys`.

    `kraft_version` is finalized by the quorum and not in the image. `controller`: the active controller's own
    response, if this node forwards requests to it.
    """
    versions = offered(keys)
    if controller is not None:
        versions = tuple(_as_forwarded(versions, controller))
    return ApiVersionsResponse(
        api_keys=versions,
        supported_features=tuple(
            SupportedFeatureKey(name=name, min_version=levels.lowest, max_version=levels.highest)
            for name, levels in sorted(SUPPORTED.items())
        ),
        finalized_features_epoch=image.offset,
        finalized_features=_finalized(image, kraft_version),
    )


def rebootstrap_response(
    request: ApiVersionsRequest | None, *, broker: tuple[str, int]
) -> ApiVersionsResponse | None:
    """The error response for a client that reached another broker than expected, and must rebootstrap (KIP-1242).

    `broker`: the cluster id and node id of this broker. Controllers compare nothing, as in Kafka.
    """
    if request is None or request.cluster_id is None or (request.cluster_id, request.node_id) == broker:
        return None
    return ApiVersionsResponse(error_code=ErrorCode.rebootstrap_required)


def _finalized(image: MetadataImage, kraft_version: int) -> tuple[FinalizedFeatureKey, ...]:
    levels = dict(image.features.levels)
    if levels and kraft_version > 0:
        levels[KRAFT_VERSION] = kraft_version
    return tuple(
        FinalizedFeatureKey(name=name, min_version_level=level, max_version_level=level)
        for name, level in sorted(levels.items())
    )


def _as_forwarded(broker_apis: Iterable[ApiVersion], controller: ApiVersionsResponse) -> Iterator[ApiVersion]:
    controller_apis = {api.api_key: api for api in controller.api_keys}
    for api in broker_apis:
        if not APIS[api.api_key].forwardable:
            yield api
            continue
        controller_api = controller_apis.get(api.api_key)
        if controller_api is None:
            continue
        first, last = (
            max(api.min_version, controller_api.min_version),
            min(api.max_version, controller_api.max_version),
        )
        if first <= last:
            yield ApiVersion(api_key=api.api_key, min_version=first, max_version=last)
