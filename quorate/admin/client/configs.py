"""Builds the admin client's DescribeConfigs requests, and reads their responses."""

from collections.abc import Iterable

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResponse,
)


def describe_request(
    kind: ResourceType, names: Iterable[int | str], keys: Iterable[str] = (), *, synonyms: bool = False
) -> DescribeConfigsRequest:
    """Builds the request for these configs of some resources of one kind. Without keys, it asks for all configs."""
    return resources_request(((kind, str(name)) for name in names), keys, synonyms=synonyms)


def resources_request(
    resources: Iterable[tuple[int, str]],
    keys: Iterable[str] = (),
    *,
    synonyms: bool,
    documentation: bool = False,
) -> DescribeConfigsRequest:
    """Builds the request for resources of any kinds, each given by its type and name."""
    wanted = tuple(keys) or None
    named = tuple(
        DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=wanted)
        for kind, name in resources
    )
    return DescribeConfigsRequest(
        resources=named, include_synonyms=synonyms, include_documentation=documentation
    )


def node_configs_request(node: int | str, *keys: str, synonyms: bool = False) -> DescribeConfigsRequest:
    """Builds the request for these configs of a node, or for all. The empty name is the cluster-wide default."""
    return describe_request(ResourceType.BROKER, [node], keys, synonyms=synonyms)


def described(response: object) -> dict[str, str | None] | None:
    """Returns the configs in the response to `node_configs_request`, or None for a failure."""
    for result in response.results if isinstance(response, DescribeConfigsResponse) else ():
        if result.error_code is ErrorCode.none:
            return {config.name: config.value for config in result.configs}
    return None
