"""The response to ListConfigResources: the resources that have or can have configs (pure; KIP-714, KIP-1142)."""

from collections.abc import Iterable

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.configs import (
    ConfigResource,
    ListConfigResourcesRequest,
    ListConfigResourcesResponse,
)


def list_config_resources_response(
    image: MetadataImage, request: ListConfigResourcesRequest
) -> ListConfigResourcesResponse:
    """Lists all topics and unfenced brokers, and the groups and client metrics subscriptions that have configs.

    As in Kafka, each of these brokers is also listed as a BROKER_LOGGER.

    Raises:
        RequestRejected: UNSUPPORTED_VERSION, Kafka's code for a type that it does not know.
    """
    kinds = {int(kind) for kind in ResourceType}
    unknown = [kind for kind in request.resource_types if kind not in kinds]
    if unknown:
        raise RequestRejected(
            ErrorCode.unsupported_version,
            f"Resource type {unknown[0]} is not known; the known types are {sorted(kinds)}.",
        )
    requested = set(request.resource_types) or kinds
    return ListConfigResourcesResponse(
        config_resources=tuple(
            ConfigResource(resource_name=name, resource_type=kind)
            for kind in sorted(requested)
            for name in _names(image, kind)
        )
    )


def _names(image: MetadataImage, kind: int) -> Iterable[str]:
    match kind:
        case ResourceType.TOPIC:
            return image.topics.names()
        case ResourceType.BROKER | ResourceType.BROKER_LOGGER:
            brokers = image.cluster.brokers
            return [str(broker_id) for broker_id in sorted(brokers) if not brokers[broker_id].fenced]
        case ResourceType.GROUP | ResourceType.CLIENT_METRICS:
            return image.configs.names(kind)
        case _:  # checked before
            return ()
