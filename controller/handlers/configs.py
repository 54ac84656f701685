"""IncrementalAlterConfigs and AlterConfigs (KIP-339, KIP-133), and the configs of a new topic.

Each resource is validated by itself; the records of the valid ones form one batch. The resulting configs of a resource
are validated together, since keys depend on each other. Only changed values get a record, but for a broker every value:
setting a keystore's path to the same value makes brokers reload the file (KAFKA-14136).
"""

from collections import Counter
from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from typing import Final, Protocol

import attrs

from quorate.controller.handlers import eligible_leaders, guardrails, node_security
from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.result import ControllerResult, TooLarge, reject
from quorate.controller.policies import ConfigsToAlter
from quorate.controller.wording import listed, one_line
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.configs.effective import effective_topic_value
from quorate.metadata.configs.java_values import split_list, trimmed_for_controller
from quorate.metadata.configs.keys import GUARDRAIL_PREFIX, TOPIC_KEYS
from quorate.metadata.configs.lists import append_to_list, subtract_from_list
from quorate.metadata.configs.validation import (
    MAX_VALUE_LENGTH,
    broker_id_of,
    unchecked_part,
    validate_broker_configs,
    validate_client_metrics_configs,
    validate_group_configs,
    validate_topic_configs,
)
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.image.configs import CLUSTER
from quorate.metadata.protocol.configs import (
    AlterConfigsRequest,
    AlterConfigsResource,
    AlterConfigsResourceResponse,
    AlterConfigsResponse,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
    IncrementalAlterConfigsResponse,
)
from quorate.metadata.records import AnyDataRecord, ConfigRecord
from quorate.metadata.records.features import CORDONED_DIRECTORIES_SINCE, DEAD_LETTERS_SINCE, SHARE_VERSION

type Changes = dict[str, str | None]
"""The new value of each key in a request; None: it is deleted."""


class _Resource(Protocol):
    @property
    def resource_type(self) -> int: ...
    @property
    def resource_name(self) -> str: ...


# --- the two APIs ---------------------------------------------------------------------------------------------


def incremental_alter_configs(
    context: Context, request: IncrementalAlterConfigsRequest
) -> ControllerResult[IncrementalAlterConfigsResponse]:
    """Sets, deletes, appends to and subtracts from single keys."""
    alteration = _Alteration(context, _repeated(request.resources))
    results = []
    for resource in request.resources:
        try:
            alteration.check(resource)
            current = context.image.configs.of(resource.resource_type, resource.resource_name)
            changes = _incremental_changes(context, resource, current)
            alteration.apply(resource, current, changes, changes)
        except RequestRejected as rejection:
            results.append(_error_response(resource, rejection))
        else:
            results.append(_success_response(resource))
    records = () if request.validate_only else alteration.records
    response = IncrementalAlterConfigsResponse(tuple(results))
    return _result(alteration, records, response)


def alter_configs(context: Context, request: AlterConfigsRequest) -> ControllerResult[AlterConfigsResponse]:
    """Replaces all configs of each resource. This older API deletes the keys that are not in the request."""
    alteration = _Alteration(context, _repeated(request.resources))
    results = []
    for resource in request.resources:
        try:
            alteration.check(resource)
            current = context.image.configs.of(resource.resource_type, resource.resource_name)
            changes = _replacing_changes(context, resource, current)
            # Policies do not get the keys that are deleted because the request lacks them (KAFKA-14195).
            named = {key: value for key, value in changes.items() if value is not None}
            alteration.apply(resource, current, changes, named)
        except RequestRejected as rejection:
            results.append(_error_response(resource, rejection))
        else:
            results.append(_success_response(resource))
    records = () if request.validate_only else alteration.records
    response = AlterConfigsResponse(responses=tuple(results))
    return _result(alteration, records, response)


def _result[R](alteration: _Alteration, records: Sequence[AnyDataRecord], response: R) -> ControllerResult[R]:
    if not alteration.may_warn:
        return ControllerResult(records, response)
    warnings = (
        _dead_letter_warning(alteration.context, records),
        _unchecked_values_warning(alteration, records),
    )
    return ControllerResult(records, response, warning=" ".join(filter(None, warnings)) or None)


def _unchecked_values_warning(alteration: _Alteration, records: Sequence[AnyDataRecord]) -> str | None:
    """Returns the warning about accepted values that only a broker can validate, or None."""
    parts = []
    for record in records:
        if not isinstance(record, ConfigRecord):
            continue
        part = alteration.unchecked(record)
        if part:
            resource = one_line(record.resource_name) or "<default>"
            parts.append(f"{one_line(record.name)} of '{resource}' ({one_line(part)})")
    if not parts:
        return None
    return f"Only a broker can check {listed(parts)}. The change is accepted; look for errors in the brokers' logs."


def _dead_letter_warning(context: Context, records: Sequence[AnyDataRecord]) -> str | None:
    """The warning for a dead letter queue that has no effect yet: Kafka accepts its config at every share.version."""
    for record in records:
        if isinstance(record, ConfigRecord) and record.name == _DEAD_LETTERS and record.value:
            level = context.image.features.level(SHARE_VERSION)
            if level < DEAD_LETTERS_SINCE:
                return (
                    f"{_DEAD_LETTERS} of group '{record.resource_name}' has no effect at {SHARE_VERSION} {level}: "
                    f"raise it to {DEAD_LETTERS_SINCE} "
                    f"(`quorate features upgrade --feature {SHARE_VERSION}={DEAD_LETTERS_SINCE}`)."
                )
    return None


def _incremental_changes(
    context: Context, resource: IncrementalAlterConfigsResource, current: Mapping[str, str]
) -> Changes:
    changes: Changes = {}
    for config in resource.configs:
        if config.name in changes:
            reject(ErrorCode.invalid_request, f"Error due to duplicate config keys: {config.name}")
        if config.config_operation == AlterOperation.SET and config.value is not None:
            changes[config.name] = config.value
        elif _deletes(context, config):
            changes[config.name] = None
        else:
            changes[config.name] = _new_list(resource.resource_type, config, current.get(config.name))
    return changes


def _deletes(context: Context, config: IncrementalAlterableConfig) -> bool:
    """Whether the key is deleted. Brokers reject SET with a null value; Kafka controllers delete the key."""
    sets_null = config.config_operation == AlterOperation.SET and config.value is None
    return config.config_operation == AlterOperation.DELETE or (sets_null and context.direct)


def _new_list(resource_type: int, config: IncrementalAlterableConfig, current: str | None) -> str:
    if config.value is None:
        reject(ErrorCode.invalid_request, f"Null value not supported for the change of config {config.name}.")
    match config.config_operation:
        case AlterOperation.APPEND:
            return append_to_list(resource_type, config.name, current, config.value)
        case AlterOperation.SUBTRACT:
            return subtract_from_list(resource_type, config.name, current, config.value)
        case _:
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"Unknown operation {config.config_operation} for config {config.name}: "
                "0 sets, 1 deletes, 2 appends, 3 subtracts.",
            )


def _replacing_changes(
    context: Context, resource: AlterConfigsResource, current: Mapping[str, str]
) -> Changes:
    changes: Changes = {}
    for config in resource.configs:
        if config.name in changes:
            reject(ErrorCode.invalid_request, f"Error due to duplicate config keys: {config.name}")
        if config.value is None and not context.direct:
            reject(ErrorCode.invalid_request, f"Null value not supported for config {config.name}.")
        changes[config.name] = config.value
    changes.update((name, None) for name in current if name not in changes)
    if (resource.resource_type, resource.resource_name) == CLUSTER:
        # Kafka nodes hide the values of guardrails, so a tool that replaces all configs cannot repeat them.
        return {
            key: value
            for key, value in changes.items()
            if value is not None or not key.startswith(GUARDRAIL_PREFIX)
        }
    return changes


def _success_response(resource: _Resource) -> AlterConfigsResourceResponse:
    return AlterConfigsResourceResponse(resource.resource_type, resource.resource_name)


def _error_response(resource: _Resource, rejection: RequestRejected) -> AlterConfigsResourceResponse:
    if isinstance(rejection, TooLarge):
        raise rejection
    return AlterConfigsResourceResponse(
        error_code=rejection.code,
        error_message=rejection.message,
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )


# --- common to both APIs --------------------------------------------------------------------------------------


def _repeated(resources: Sequence[_Resource]) -> Collection[tuple[int, str]]:
    if len(resources) < 2:
        return ()
    counts = Counter((r.resource_type, r.resource_name) for r in resources)
    return {key for key, count in counts.items() if count > 1}


@attrs.define
class _Alteration:
    """The state of one request: the records so far, and its duplicate resources."""

    context: Context
    repeated: Collection[tuple[int, str]]
    records: list[AnyDataRecord] = attrs.Factory(list)
    guard: guardrails.ConfigGuard | None = None
    pattern_length: int = 0
    unchecked_patterns: dict[str, str] = attrs.Factory(dict)
    """The pattern parts that only a broker can validate, by subscription. They are cached because patterns are slow
    to parse.
    """
    may_warn: bool = False
    """Whether a broker, a group or an unchecked pattern is changed. No other change has a warning."""

    def check(self, resource: _Resource) -> None:
        """Checks the resource, before its values are validated."""
        if self.context.direct and resource.resource_type not in _TYPES:
            reject(ErrorCode.unsupported_version, f"Unknown resource type {resource.resource_type}.")
        if self.repeated and (resource.resource_type, resource.resource_name) in self.repeated:
            reject(ErrorCode.invalid_request, "Each resource must appear at most once.")
        _check_permitted(self.context, resource.resource_type, resource.resource_name)
        _check_exists(self.context, resource.resource_type, resource.resource_name)

    def apply(
        self,
        resource: _Resource,
        current: Mapping[str, str],
        changes: Changes,
        named: Mapping[str, str | None],
    ) -> None:
        """Validates the resulting configs and adds records for the changes. `named`: the changes for the policy."""
        type_ = resource.resource_type
        name = resource.resource_name
        guardrails.validate_keys((type_, name), current, changes)
        eligible_leaders.check_config(self.context, type_, name, changes)
        patterns = changes.get("match")
        if type_ == ResourceType.CLIENT_METRICS and patterns:
            self.pattern_length += min(len(patterns), MAX_VALUE_LENGTH)
            if self.pattern_length > _MAX_PATTERN_LENGTH:
                reject(
                    ErrorCode.policy_violation,
                    f"The values of match in this request exceed {_MAX_PATTERN_LENGTH} characters in all. "
                    "Change this subscription in another request.",
                )
        unchecked_part = _validate(self.context, type_, name, current, changes)
        if unchecked_part:
            self.unchecked_patterns[name] = unchecked_part
        if unchecked_part or type_ in (ResourceType.BROKER, ResourceType.GROUP):
            self.may_warn = True
        writes_unchanged = type_ == ResourceType.BROKER
        if self.context.policies.alter_config is not None:
            policy_configs = {
                key: value for key, value in named.items() if writes_unchanged or current.get(key) != value
            }
            self.context.policies.check_configs(
                ConfigsToAlter(resource_type=type_, resource_name=name, configs=policy_configs)
            )
        self.context.check_record_limit(self.records, len(changes), "this change of configs")
        if self.context.image.configs.guardrails:
            self.guard = self.guard or guardrails.ConfigGuard(self.context)
            self.guard.admit((type_, name), changes)
        for key, text in changes.items():
            value = text and trimmed_for_controller(key, text)
            if writes_unchanged or current.get(key) != value:
                record = config_record(type_, name, key, value)
                self.records.append(record)
                if key == MIN_ISR:
                    self.records += eligible_leaders.clear_records(self.context, record)

    def unchecked(self, record: ConfigRecord) -> str | None:
        """Returns the part of the record's value that only a broker can validate, or None."""
        if record.value is None:
            return None
        if (record.resource_type, record.name) == (ResourceType.CLIENT_METRICS, "match"):
            return self.unchecked_patterns.get(record.resource_name)
        return unchecked_part(
            record.resource_type,
            record.name,
            record.value,
            static=self.context.config.static,
            release=self.context.image.cluster.kafka_release,
        )


_MAX_PATTERN_LENGTH: Final = MAX_VALUE_LENGTH
"""The total length of patterns in one request. They are parsed character by character, while heartbeats wait."""
_TYPES: Final = frozenset(ResourceType)
_CORDONED: Final = "cordoned.log.dirs"
_DEAD_LETTERS: Final = "errors.deadletterqueue.topic.name"
_REQUIRED_PERMISSIONS: Final[Mapping[int, tuple[Resource, ErrorCode]]] = {
    ResourceType.TOPIC: (Resource.TOPIC, ErrorCode.topic_authorization_failed),
    ResourceType.GROUP: (Resource.GROUP, ErrorCode.group_authorization_failed),
    ResourceType.BROKER: (Resource.CLUSTER, ErrorCode.cluster_authorization_failed),
    ResourceType.CLIENT_METRICS: (Resource.CLUSTER, ErrorCode.cluster_authorization_failed),
}


def _check_permitted(context: Context, type_: int, name: str) -> None:
    requirement = _REQUIRED_PERMISSIONS.get(type_)
    if requirement is None:
        reject(
            ErrorCode.invalid_request,
            f"Unexpected resource type {type_}: the controller changes configs of topics (2), brokers (4), client "
            "metrics (16) and groups (32). The log levels of a controller (8) need a separate request to "
            "that controller.",
        )
    resource, code = requirement
    if not context.permits(
        Operation.ALTER_CONFIGS, resource, CLUSTER_NAME if resource is Resource.CLUSTER else name
    ):
        reject(code, f"Not authorized to change the configs of {ResourceType(type_).name} '{name}'.")


def _check_exists(context: Context, type_: int, name: str) -> None:
    if type_ == ResourceType.TOPIC:
        if not name:
            reject(ErrorCode.invalid_request, "Default topic resources are not allowed.")
        if context.image.topics.by_name(name) is None:
            reject(ErrorCode.unknown_topic_or_partition, f"The topic '{name}' does not exist.")
    elif type_ == ResourceType.BROKER:
        node_id = broker_id_of(name)
        if node_id is not None and not _is_known_node(context, node_id):
            reject(
                ErrorCode.broker_id_not_registered,
                f"No broker or controller with id {node_id} found. Its configs can be set once it is registered; "
                "the empty name sets the default of the whole cluster.",
            )
    elif not name:
        kind = "client metrics" if type_ == ResourceType.CLIENT_METRICS else "group"
        reject(ErrorCode.invalid_request, f"Default {kind} resources are not allowed.")


def _is_known_node(context: Context, node_id: NodeId) -> bool:
    cluster = context.image.cluster
    return (
        node_id in cluster.brokers
        or node_id in context.image.awaited_brokers
        or node_id in cluster.registered_controllers
        or node_id == context.config.node_id
    )


def _validate(
    context: Context, type_: int, name: str, current: Mapping[str, str], changes: Changes
) -> str | None:
    """Validates the changes. Returns the part of a subscription's patterns that only a broker can validate."""
    validated_keys = _keys_to_validate(current, changes)
    if type_ == ResourceType.BROKER:
        _validate_broker(context, name, changes, validated_keys)
        cordoned = changes.get(_CORDONED)
        if cordoned is not None and _CORDONED in validated_keys:
            _check_cordoned(context, cordoned, current.get(_CORDONED))
        return None
    merged = dict(current.items())
    for key, value in changes.items():
        if value is None:
            merged.pop(key, None)
        else:
            merged[key] = value
    if type_ == ResourceType.TOPIC:
        _validate_topic(context, merged, current, validated_keys)
    elif type_ == ResourceType.GROUP:
        validate_group_configs(merged, static=context.config.static, changed=validated_keys)
    else:
        return validate_client_metrics_configs(merged, changed=validated_keys)
    return None


def _keys_to_validate(current: Mapping[str, str], changes: Changes) -> Container[str]:
    """Returns the keys that can make a request fail.

    AlterConfigs must repeat each value that is to stay, and tools do so with both APIs. An unchanged value must not
    block the others, even if it was stored under older rules. It is validated only when it is sent alone, which
    tells an operator what is wrong with it.
    """
    if len(changes) == 1:
        return changes
    return {key for key, value in changes.items() if current.get(key) != value}


def _validate_broker(context: Context, name: str, changes: Changes, validated_keys: Container[str]) -> None:
    """Validates broker configs. An unchanged value that is valid still constrains the keys that depend on it."""
    release = context.image.cluster.kafka_release
    values = {key: value for key, value in changes.items() if value is not None}
    for key in [key for key in values if key not in validated_keys]:
        try:
            validate_broker_configs({key: values[key]}, per_broker=bool(name), release=release)
        except RequestRejected:
            del values[key]
    validate_broker_configs(values, per_broker=bool(name), release=release)
    node_security.check_applicable(context, name, (key for key in values if key in validated_keys))


def _check_cordoned(context: Context, value: str, current: str | None) -> None:
    if context.metadata_version < CORDONED_DIRECTORIES_SINCE:
        reject(
            ErrorCode.invalid_config,
            f"{_CORDONED} has no effect at metadata.version {context.metadata_version}: raise it to "
            f"{CORDONED_DIRECTORIES_SINCE} first (`quorate features upgrade`).",
        )
    if context.direct and not _directories(value) <= _directories(current):
        reject(
            ErrorCode.invalid_config,
            f"When updating {_CORDONED} via controllers, the new value must be a subset of the current "
            "configuration value: only the broker knows its directories. Send the request to that broker.",
        )


def _directories(text: str | None) -> set[str]:
    return set(split_list(text))


def _validate_topic(
    context: Context,
    configs: Mapping[str, str | None],
    existing: Mapping[str, str],
    changed: Container[str] | None = None,
) -> None:
    validate_topic_configs(
        configs,
        existing=existing,
        defaults=_InheritedConfigs(context),
        remote_storage_system=context.config.remote_log_storage_system_enable,
        release=context.image.cluster.kafka_release,
        changed=changed,
    )


class _InheritedConfigs(Mapping[str, str]):
    """The configs that a topic inherits from this node, computed only for the few keys that a check needs."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def __getitem__(self, name: str) -> str:
        value = effective_topic_value(name, {}, self._context.node_configs())
        if value is None:
            raise KeyError(name)
        return value

    def __iter__(self) -> Iterator[str]:
        return (name for name in TOPIC_KEYS if name in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


# --- for new topics -------------------------------------------------------------------------------------------


def check_topic_configs(context: Context, configs: Mapping[str, str | None]) -> dict[str, str]:
    """Validates and returns the config overrides of a new topic.

    Raises:
        RequestRejected: INVALID_CONFIG.
    """
    if configs:
        _validate_topic(context, configs, {})
    return {name: trimmed_for_controller(name, value) for name, value in configs.items() if value is not None}


def config_record(type_: int, name: str, key: str, value: str | None) -> ConfigRecord:
    """Sets one key, or deletes it."""
    return ConfigRecord(int(type_), name, key, value)
