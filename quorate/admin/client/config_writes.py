"""Sends changes of configs to the nodes that accept them."""

import attrs

from quorate.admin.client.session import Session
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)


async def write_configs(
    session: Session, request: IncrementalAlterConfigsRequest
) -> IncrementalAlterConfigsResponse:
    """Sends the request, and returns a response with the result of each resource.

    A Kafka broker rejects another broker's configs, so those are sent again to the broker that they belong to.
    """
    response = await session.write(request)
    results: list[AlterConfigsResourceResponse] = []
    for result in response.responses:
        address = None
        if result.error_code is ErrorCode.invalid_request and result.resource_type == ResourceType.BROKER:
            view = await session.client.describe(session.timeout_ms)
            address = next(
                (node.address for node in view.nodes if str(node.id) == result.resource_name), None
            )
        if address is None:
            results.append(result)
            continue
        own = tuple(
            resource
            for resource in request.resources
            if (resource.resource_type, resource.resource_name)
            == (result.resource_type, result.resource_name)
        )
        own_request = attrs.evolve(request, resources=own)
        results += (await session.client.call_at(address, own_request, session.timeout_ms)).responses
    return attrs.evolve(response, responses=tuple(results))
