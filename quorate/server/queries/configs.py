"""The response to DescribeConfigs: the configs of resources, with values and sources (pure; KIP-133, KIP-226).

Inherited values come from the responding node's static and dynamic configs. A running broker or controller
describes its own BROKER resource (KIP-919). Kafka hides the authorizer's keys from everybody. Here, other nodes and
administrators get them, in order to compare them.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from typing import Final

import attrs

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permits, Resource, permit_everything
from quorate.metadata.configs.codes import ConfigSource, ConfigType, ResourceType
from quorate.metadata.configs.effective import (
    EffectiveConfig,
    NodeConfigs,
    cluster_default_configs,
    effective_broker_configs,
    effective_client_metrics_configs,
    effective_group_configs,
    effective_topic_configs,
)
from quorate.metadata.configs.keys import AUTHORIZER_KEYS, ConfigKey
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
    DescribeConfigsSynonym,
)
from quorate.server.access.authorizer import DENIAL_CODES
from quorate.server.queries.partitions import unknown_topic

_CLUSTER_DEFAULT: Final = ""
"""The name of the BROKER resource that holds the defaults of all brokers."""


MAX_DISTINCT_CONFIGS: Final = 2_000_000
"""The most configs in one response. Configs that several resources inherit unchanged count once."""
_ALIKE_WITHOUT_OVERRIDES: Final = frozenset(
    {ResourceType.TOPIC, ResourceType.GROUP, ResourceType.CLIENT_METRICS}
)

_AUTHORIZED_BY_NAME: Final[Mapping[int, Resource]] = {
    ResourceType.TOPIC: Resource.TOPIC,
    ResourceType.GROUP: Resource.GROUP,
}
"""The types that need a permission on the resource itself; all others need one on the cluster."""


@attrs.frozen(kw_only=True)
class DescribingNode:
    """The responding node: its id and its static configs."""

    node_id: NodeId
    static: Mapping[str, str]
    own_keys: Mapping[str, ConfigKey]
    """Keys that Kafka does not have: `type(config).own_keys()`."""
    observed: Callable[[bool], Mapping[str, str]] = lambda _shows_super_users: {}
    """Returns status values of the node, which a client can request by name as read-only configs."""
    log_levels: Callable[[], Mapping[str, str]] | None = None
    """Returns the level of each logger. It is None if this node's levels can be neither listed nor changed."""

    def on_behalf_of(self, node_id: NodeId, static: Mapping[str, str]) -> DescribingNode:
        """The node on whose behalf this one responds: a broker in ZooKeeper mode, which has no image."""
        return DescribingNode(node_id=node_id, static=static, own_keys=self.own_keys)

    def configs(self, image: MetadataImage) -> NodeConfigs:
        """This node's dynamic, cluster-wide and static configs in the image."""
        return NodeConfigs(
            broker_dynamic=_dynamic_configs(image, ResourceType.BROKER, str(self.node_id)),
            cluster_dynamic=_dynamic_configs(image, ResourceType.BROKER, _CLUSTER_DEFAULT),
            static=self.static,
            release=image.cluster.kafka_release,
        )


def may_see_super_users(permits: Permits) -> bool:
    return any(
        permits(operation, Resource.CLUSTER, CLUSTER_NAME, log_if_denied=False)
        for operation in (Operation.CLUSTER_ACTION, Operation.ALTER)
    )


def describe_configs_response(
    image: MetadataImage,
    request: DescribeConfigsRequest,
    node: DescribingNode,
    permits: Permits = permit_everything,
) -> DescribeConfigsResponse:
    """One result for each resource; an error for one resource does not affect the others.

    Raises:
        RequestRejected: INVALID_REQUEST; the response would have more than `MAX_DISTINCT_CONFIGS` different configs.
    """
    describer = _Describer(image, request, node, permits)
    return DescribeConfigsResponse(results=tuple(map(describer.result, request.resources)))


class _Describer:
    """Builds one response. The configs that all topics inherit are computed once."""

    def __init__(
        self, image: MetadataImage, request: DescribeConfigsRequest, node: DescribingNode, permits: Permits
    ) -> None:
        self._image = image
        self._request = request
        self._node = node
        self._permits = permits
        self._node_configs = node.configs(image)
        self._inherited: dict[frozenset[str], dict[str, DescribeConfigsResourceResult]] = {}
        self._described: dict[Hashable, tuple[DescribeConfigsResourceResult, ...]] = {}
        self._count = 0

    def result(self, resource: DescribeConfigsResource) -> DescribeConfigsResult:
        if self._count > MAX_DISTINCT_CONFIGS:
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"The response would have over {MAX_DISTINCT_CONFIGS} configs. Request fewer resources or keys.",
            )
        try:
            configs = self._configs(resource)
        except RequestRejected as rejection:
            return DescribeConfigsResult(
                error_code=rejection.code,
                error_message=rejection.message,
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
            )
        return DescribeConfigsResult(
            resource_type=resource.resource_type, resource_name=resource.resource_name, configs=configs
        )

    def _check_permitted(self, kind: int, name: str) -> None:
        """Checks DESCRIBE_CONFIGS first, so that an unauthorized client cannot learn whether the resource exists."""
        resource = _AUTHORIZED_BY_NAME.get(kind, Resource.CLUSTER)
        acl_resource_name = CLUSTER_NAME if resource is Resource.CLUSTER else name
        if not self._permits(Operation.DESCRIBE_CONFIGS, resource, acl_resource_name):
            raise RequestRejected(
                DENIAL_CODES[resource],
                f"Not authorized to describe the configs of {resource.name} {acl_resource_name!r}.",
            )

    def _configs(self, resource: DescribeConfigsResource) -> tuple[DescribeConfigsResourceResult, ...]:
        kind, name, keys = resource.resource_type, resource.resource_name, resource.configuration_keys
        self._check_permitted(kind, name)
        if kind == ResourceType.TOPIC and self._image.topics.by_name(name) is None:
            raise RequestRejected(unknown_topic(name), f"There is no topic named {name!r}.")
        has_only_defaults = (
            kind in _ALIKE_WITHOUT_OVERRIDES and name and not self._image.configs.of(kind, name)
        )
        key = (kind, None if has_only_defaults else name, keys)
        configs = self._described.get(key)
        if configs is None:
            configs = self._described[key] = self._describe(
                kind, name, None if keys is None else frozenset(keys)
            )
        return configs

    def _describe(
        self, kind: int, name: str, keys: frozenset[str] | None
    ) -> tuple[DescribeConfigsResourceResult, ...]:
        overrides = _dynamic_configs(self._image, kind, name)
        match kind:
            case ResourceType.TOPIC:
                return self._topic_configs(overrides, keys or frozenset())
            case ResourceType.BROKER:
                return self._to_wire(self._broker_configs(name, keys))
            case ResourceType.GROUP:
                _check_named(name, "A group")
                return self._to_wire(effective_group_configs(overrides, self._node_configs, keys))
            case ResourceType.CLIENT_METRICS:
                _check_named(name, "A client metrics subscription")
                return self._to_wire(effective_client_metrics_configs(overrides, keys))
            case ResourceType.BROKER_LOGGER:
                return self._to_wire(self._logger_configs(name, keys))
            case _:
                known_types = ", ".join(f"{member.value} ({member.name})" for member in ResourceType)
                raise RequestRejected(
                    ErrorCode.invalid_request,
                    f"Resource type {kind} is not known. The known types are {known_types}.",
                )

    def _topic_configs(
        self, overrides: Mapping[str, str], keys: frozenset[str]
    ) -> tuple[DescribeConfigsResourceResult, ...]:
        inherited = self._inherited.get(keys)
        if inherited is None:
            defaults = self._to_wire(effective_topic_configs({}, self._node_configs, keys))
            inherited = self._inherited[keys] = {config.name: config for config in defaults}
        overridden_keys = [name for name in overrides if not keys or name in keys]
        if not overridden_keys:
            return tuple(inherited.values())
        overridden = self._to_wire(effective_topic_configs(overrides, self._node_configs, overridden_keys))
        by_name = inherited | {config.name: config for config in overridden}
        return tuple(by_name[name] for name in sorted(by_name))

    def _broker_configs(self, name: str, keys: Collection[str] | None) -> list[EffectiveConfig]:
        if name == _CLUSTER_DEFAULT:
            return cluster_default_configs(
                self._node_configs.cluster_dynamic, keys, self._node_configs.release
            )
        if name != str(self._node.node_id) and name in map(str, self._image.awaited_brokers):
            return self._awaited_broker_configs(name, keys)
        self._check_is_this_node(name)
        shows_super_users = may_see_super_users(self._permits)
        withheld = (
            () if shows_super_users else AUTHORIZER_KEYS
        )  # the value of a key without a definition is hidden
        own_keys = {name: key for name, key in self._node.own_keys.items() if name not in withheld}
        configs = effective_broker_configs(self._node_configs, keys, own_keys)
        observed = self._node.observed(shows_super_users) if keys else {}
        return configs + [_observed(name, observed[name]) for name in observed if name in (keys or ())]

    def _awaited_broker_configs(self, name: str, keys: Collection[str] | None) -> list[EffectiveConfig]:
        """Returns the dynamic configs of a broker that has not returned after a recovery.

        They are corrected before it starts. Its static configuration is unknown here.
        """
        overrides = _dynamic_configs(self._image, ResourceType.BROKER, name)
        configs = attrs.evolve(self._node_configs, broker_dynamic=overrides, static={})
        dynamic = (ConfigSource.DYNAMIC_BROKER, ConfigSource.DYNAMIC_DEFAULT_BROKER)
        return [config for config in effective_broker_configs(configs, keys, {}) if config.source in dynamic]

    def _logger_configs(self, name: str, keys: Collection[str] | None) -> list[EffectiveConfig]:
        if self._node.log_levels is None:
            raise RequestRejected(
                ErrorCode.invalid_request,
                "The log levels of this node cannot be described; see quorate.log.level in its configuration.",
            )
        self._check_is_this_node(name)
        levels = self._node.log_levels()
        return [_log_level(logger, levels[logger]) for logger in levels if not keys or logger in keys]

    def _check_is_this_node(self, name: str) -> None:
        node_id = self._node.node_id
        if name != str(node_id):
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"Unexpected node id {name}: this is node {node_id}, which describes only its own configs and, for an "
                f"empty name, the cluster's defaults. Send the request to node {name}.",
            )

    def _to_wire(self, configs: Iterable[EffectiveConfig]) -> tuple[DescribeConfigsResourceResult, ...]:
        results = tuple(_to_wire(config, self._request) for config in configs)
        self._count += max(len(results), 1)
        return results


def _dynamic_configs(image: MetadataImage, kind: int, name: str) -> dict[str, str]:
    """The resource's dynamic configs, as a dict: callers take unions of the keys, which the persistent map lacks."""
    return dict(image.configs.of(kind, name))


def _observed(name: str, value: str) -> EffectiveConfig:
    """Presents an observation as a read-only config. It is returned only if it is requested by name."""
    return EffectiveConfig(
        name=name,
        value=value,
        source=ConfigSource.DEFAULT,
        synonyms=(),
        read_only=True,
        sensitive=False,
        type=ConfigType.STRING,
        documentation="An observation of this node; it cannot be set.",
    )


def _log_level(logger: str, level: str) -> EffectiveConfig:
    return EffectiveConfig(
        name=logger,
        value=level,
        source=ConfigSource.DYNAMIC_BROKER_LOGGER,
        synonyms=(),
        read_only=False,
        sensitive=False,
        type=ConfigType.UNKNOWN,
        documentation="",
    )


def _check_named(name: str, what: str) -> None:
    if not name:
        raise RequestRejected(ErrorCode.invalid_request, f"{what} needs a name.")


def _to_wire(config: EffectiveConfig, request: DescribeConfigsRequest) -> DescribeConfigsResourceResult:
    return DescribeConfigsResourceResult(
        name=config.name,
        value=config.value,
        read_only=config.read_only,
        config_source=config.source,
        is_sensitive=config.sensitive,
        synonyms=tuple(
            DescribeConfigsSynonym(name=synonym.name, value=synonym.value, source=synonym.source)
            for synonym in (config.synonyms if request.include_synonyms else ())
        ),
        config_type=config.type,
        documentation=config.documentation if request.include_documentation else None,
    )
