"""Validates the dynamic configs of topics, brokers, groups and client metrics subscriptions: their names, their
values, and the constraints between keys.

The rules are those of Kafka's controller (ControllerConfigurationValidator, LogConfig, GroupConfig,
ClientMetricsConfigs) and, for brokers, those that Kafka checks at the broker before it forwards
(DynamicBrokerConfig): here the controller checks them too, because clients can send requests to it directly.

Each function raises RequestRejected with Kafka's code; accepted configs can be stored. A broker can parse whatever is
accepted, except for what `unchecked_part` and `validate_client_metrics_configs` return.

A stored value that breaks a newer rule does not block changes of other keys (`_ChangeFilter`).
"""

import re
from collections.abc import Container, Iterable, Mapping
from enum import Enum
from typing import NoReturn

from quorate.metadata.configs import broker_values
from quorate.metadata.configs.codes import ResourceType, Scope
from quorate.metadata.configs.java_syntax import check_pattern
from quorate.metadata.configs.java_values import BLANKS
from quorate.metadata.configs.keys import (
    BROKER_KEYS,
    CLIENT_METRICS_KEYS,
    GROUP_KEYS,
    TOPIC_KEYS,
    ConfigKey,
    InvalidConfigValue,
    KeyTable,
    base_name,
    suggest_key,
)
from quorate.metadata.configs.releases import (
    KAFKA_4,
    KafkaRelease,
    note_on_other_release,
)
from quorate.metadata.configs.validators import ConfigValue
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId

MAX_VALUE_LENGTH = 32767
"""The maximum length of a value in characters, as in Kafka."""

_EMPTY: Mapping[str, str] = {}
_SAME_AS_RETENTION = -2
"""The value of local.retention.* that means "the same as retention.*"."""
_UNLIMITED = -1
_DLQ_TOPIC_KEY = "errors.deadletterqueue.topic.name"
_RACK_TAGS_KEY = "streams.rack.aware.assignment.tags"
_REMOTE_STORAGE_KEY = "remote.storage.enable"
_TABLES_OF_ALL_RELEASES = {ResourceType.GROUP: GROUP_KEYS, ResourceType.CLIENT_METRICS: CLIENT_METRICS_KEYS}


def validate_topic_configs(
    configs: Mapping[str, str | None],
    *,
    existing: Mapping[str, str] = _EMPTY,
    defaults: Mapping[str, str] = _EMPTY,
    remote_storage_system: bool = False,
    release: KafkaRelease = KAFKA_4,
    changed: Container[str] | None = None,
) -> None:
    """Validates the complete set of configs that a topic would have after a change.

    `changed`: the keys that are set or deleted now; None: all of them.
    `existing`: its configs before the change. `defaults`: the node's defaults for a topic without overrides
    (`topic_defaults`). `remote_storage_system`: remote.log.storage.system.enable of this node.

    Raises:
        RequestRejected: INVALID_CONFIG.
    """
    changes = _ChangeFilter(changed)
    values = _parse_configs(configs, ResourceType.TOPIC, changes, release)
    if "min.compaction.lag.ms" in values or "max.compaction.lag.ms" in values:
        _check_compaction_lag(_TopicValues(values, defaults), changes)
    if values.get(_REMOTE_STORAGE_KEY):
        _check_remote_topic(_TopicValues(values, defaults), remote_storage_system, changes)
    elif existing and not values.get("remote.log.delete.on.disable"):
        _reject_disabling_remote_storage(existing)


def validate_broker_configs(
    configs: Mapping[str, str], *, per_broker: bool, release: KafkaRelease = KAFKA_4
) -> None:
    """Checks broker configs that a request sets, for one broker or (per_broker=False) for all of them.

    Keys that Kafka does not know are accepted: plugins have keys of their own.

    Raises:
        RequestRejected: INVALID_REQUEST, which is what Kafka returns here (KAFKA-13609); INVALID_CONFIG for a
            value that is too long.
    """
    names = sorted(configs)
    restricted: dict[_Restriction, list[str]] = {}
    for name in names:
        restriction = _restriction(name, release)
        if restriction is not None:
            restricted.setdefault(restriction, []).append(name)
    if restricted:
        _reject_restricted(restricted, _Restriction.READ_ONLY)
        _reject_restricted(restricted, _Restriction.PER_LISTENER)
    values = {}
    for name in names:
        text = configs[name]
        _check_length(name, text)
        key = release.broker_keys.by_name.get(base_name(name))
        if key is None:
            continue
        if _has_placeholder(text):
            reason = broker_values.error_around_placeholders(key, text)
        else:
            values[name] = _parse_or_reject(key, text, ResourceType.BROKER, release)
            reason = broker_values.error_for(name, text, values[name], release)
        if reason:
            raise RequestRejected(ErrorCode.invalid_request, str(InvalidConfigValue(name, text, reason)))
    if restricted and not per_broker:
        _reject_restricted(restricted, _Restriction.PER_BROKER)
    min_lag, max_lag = (
        values.get("log.cleaner.min.compaction.lag.ms"),
        values.get("log.cleaner.max.compaction.lag.ms"),
    )
    if isinstance(min_lag, int) and isinstance(max_lag, int) and min_lag > max_lag:
        raise RequestRejected(
            ErrorCode.invalid_request,
            f"conflicting settings log.cleaner.min.compaction.lag.ms ({min_lag}) > "
            f"log.cleaner.max.compaction.lag.ms ({max_lag}); the first must not exceed the second",
        )


def validate_group_configs(
    configs: Mapping[str, str | None],
    *,
    static: Mapping[str, str] = _EMPTY,
    changed: Container[str] | None = None,
) -> None:
    """Checks all configs a group would have, against the bounds that the node's own configs set.

    `changed`: the keys that are set or deleted now; None: all of them.

    Raises:
        RequestRejected: INVALID_CONFIG.
    """
    changes = _ChangeFilter(changed)
    values = _parse_configs(configs, ResourceType.GROUP, changes)
    for name, value in values.items():
        for comparison, bound_key in _group_bounds(name):
            bound = _number(BROKER_KEYS.by_name[bound_key], static)
            if isinstance(value, int) and (value < bound if comparison == "greater" else value > bound):
                changes.reject_if_changed(
                    f"{name} must be {comparison} than or equal to {bound_key} ({bound}), but it is {value}",
                    name,
                )
    for kind in ("consumer", "share", "streams"):
        session, heartbeat = f"{kind}.session.timeout.ms", f"{kind}.heartbeat.interval.ms"
        if session in values or heartbeat in values:
            session_ms, heartbeat_ms = (_group_number(name, values, static) for name in (session, heartbeat))
            if session_ms <= heartbeat_ms:
                changes.reject_if_changed(
                    f"{session} ({session_ms}) must be greater than {heartbeat} ({heartbeat_ms})",
                    session,
                    heartbeat,
                )
    _check_assignor(values.get("streams.assignor.name"), static, changes)
    tags = values.get(_RACK_TAGS_KEY)
    if isinstance(tags, tuple) and tags and (configs[_RACK_TAGS_KEY] or "").count(",") >= len(tags):
        changes.reject_if_changed(
            f"{_RACK_TAGS_KEY} must not contain duplicate tag keys.", _RACK_TAGS_KEY
        )  # parsing has removed the duplicates
    dead_letters = values.get(_DLQ_TOPIC_KEY)
    if isinstance(dead_letters, str) and dead_letters.startswith("__"):
        changes.reject_if_changed(
            f"{_DLQ_TOPIC_KEY}: DLQ topic name must not start with '__'", _DLQ_TOPIC_KEY
        )


def _assignors(static: Mapping[str, str]) -> tuple[str, ...]:
    key = BROKER_KEYS.by_name["group.streams.assignors"]
    assignors = key.parse(static.get(key.name, key.default))
    return assignors if isinstance(assignors, tuple) else ()


def _check_assignor(name: ConfigValue, static: Mapping[str, str], changes: _ChangeFilter) -> None:
    assignors = _assignors(static)
    if name and any(
        "." in assignor for assignor in assignors
    ):  # a Java class, which reports its name only to a broker
        return
    if name is not None and name not in assignors:
        changes.reject_if_changed(
            f"streams.assignor.name '{name}' is not a registered task assignor. "
            f"Registered assignors are: [{', '.join(assignors)}]. If the brokers have it, add its name to "
            "group.streams.assignors in the controllers' configuration.",
            "streams.assignor.name",
        )


def validate_client_metrics_configs(
    configs: Mapping[str, str | None], *, changed: Container[str] | None = None
) -> str | None:
    """Validates all configs of a client metrics subscription (KIP-714).

    Returns a description of any part of `match` that only a broker can check.

    `changed`: the keys that are set or deleted now; None: all of them.

    Raises:
        RequestRejected: INVALID_REQUEST for unknown keys and for the interval, else INVALID_CONFIG; as Kafka.
    """
    changes = _ChangeFilter(changed)
    for name in configs:
        if name not in CLIENT_METRICS_KEYS.by_name:
            changes.reject_if_changed(
                f"Unknown client metrics configuration: {name}", name, code=ErrorCode.invalid_request
            )
    values = _parse_configs(configs, ResourceType.CLIENT_METRICS, changes)
    interval_ms = values.get("interval.ms")
    if isinstance(interval_ms, int) and not 100 <= interval_ms <= 3_600_000:
        changes.reject_if_changed(
            f"Invalid value {interval_ms} for interval.ms, interval must be between 100 and 3600000 (1 hour)",
            "interval.ms",
            code=ErrorCode.invalid_request,
        )
    return _check_match(values["match"]) if "match" in values and changes.any_changed("match") else None


def unchecked_part(
    resource_type: int, name: str, text: str, *, static: Mapping[str, str], release: KafkaRelease = KAFKA_4
) -> str | None:
    """Describes, for a warning, what only a broker can check about an accepted broker or group config value."""
    key = release.key_for(resource_type, name)
    if key is None:
        return None
    if resource_type == ResourceType.BROKER:
        if _has_placeholder(text):
            return None if key.sensitive else "what its config provider returns"
        # A request may repeat a stored value that is invalid.
        return broker_values.unchecked_part(key, key.parse(text)) if key.accepts(text) else None
    if name == "streams.assignor.name" and ("." in text or key.parse(text) not in _assignors(static)):
        return "that a class in group.streams.assignors has this name"
    return None


def is_invalid_alone(
    resource_type: int, resource_name: str, name: str, text: str, release: KafkaRelease = KAFKA_4
) -> bool:
    """Whether a stored value is invalid regardless of other keys. Keys of other releases and of plugins are valid."""
    key = release.key_for(resource_type, name)
    if key is None:
        return False
    try:
        if resource_type == ResourceType.CLIENT_METRICS:
            validate_client_metrics_configs({name: text})
        elif resource_type != ResourceType.BROKER:
            key.parse(text)
        elif key.scope is not Scope.READ_ONLY:
            validate_broker_configs({name: text}, per_broker=bool(resource_name), release=release)
    except InvalidConfigValue, RequestRejected:
        return True
    return False


def broker_id_of(resource_name: str) -> NodeId | None:
    """Returns the node id of a BROKER resource, or None for the cluster-wide default.

    Raises:
        RequestRejected: INVALID_REQUEST.
    """
    if not resource_name:
        return None
    if not re.fullmatch(r"[+-]?[0-9]{1,10}", resource_name) or int(resource_name) >= 1 << 31:
        raise RequestRejected(
            ErrorCode.invalid_request,
            f"Unable to parse broker name {resource_name!r} as a base 10 number: name a broker by its id, "
            "or leave the name empty for the default of the whole cluster.",
        )
    if int(resource_name) < 0:
        raise RequestRejected(ErrorCode.invalid_request, f"Invalid negative broker ID: {resource_name}.")
    return NodeId(int(resource_name))


# --- changed keys


class _ChangeFilter:
    """Rejects only violations that involve a changed key.

    Otherwise a stored config would block every change to its resource once Kafka removes the key (KAFKA-19851), a
    bound moves or a rule is added.
    """

    def __init__(self, changed: Container[str] | None) -> None:
        self._changed = changed

    def any_changed(self, *keys: str) -> bool:
        return self._changed is None or any(key in self._changed for key in keys)

    def reject_if_changed(self, message: str, *keys: str, code: ErrorCode = ErrorCode.invalid_config) -> None:
        """Rejects the request if any of `keys`, which the violation involves, is being changed."""
        if self.any_changed(*keys):
            raise RequestRejected(code, message)


# --- names and single values


def _parse_configs(
    configs: Mapping[str, str | None],
    kind: ResourceType,
    changes: _ChangeFilter,
    release: KafkaRelease = KAFKA_4,
) -> dict[str, ConfigValue]:
    """Parses the values of the configs. Invalid values of unchanged keys are omitted."""
    values = {}
    for name in configs:
        try:
            values[name] = _parse_config(name, configs, kind, release)
        except RequestRejected:
            if changes.any_changed(name):
                raise
    return values


def _parse_config(
    name: str, configs: Mapping[str, str | None], kind: ResourceType, release: KafkaRelease
) -> ConfigValue:
    table = _TABLES_OF_ALL_RELEASES.get(kind, release.topic_keys)
    key, text = table.by_name.get(name), configs[name]
    if key is None:
        advice = note_on_other_release(release, kind, name, text) or _suggestion(name, table)
        _reject_config(f"Unknown {_resource_type_name(kind)} config name: {name}{advice}")
    if text is None:
        nulls = ",".join(name for name, text in configs.items() if text is None)
        _reject_config(f"Null value not supported for {_resource_type_name(kind)} configs: {nulls}")
    _check_length(name, text)
    return _parse_or_reject(key, text, kind, release)


def _resource_type_name(kind: ResourceType) -> str:
    return kind.name.lower().replace("_", " ")


def _parse_or_reject(key: ConfigKey, text: str, kind: ResourceType, release: KafkaRelease) -> ConfigValue:
    try:
        return key.parse(text)
    except InvalidConfigValue as error:
        code = ErrorCode.invalid_request if kind is ResourceType.BROKER else ErrorCode.invalid_config
        raise RequestRejected(
            code, f"{error}{note_on_other_release(release, kind, key.name, text)}"
        ) from None


def _check_length(name: str, text: str) -> None:
    if len(text) > MAX_VALUE_LENGTH:
        _reject_config(
            f"The configuration value of {name} cannot be added because its {len(text)} characters "
            f"exceed the maximum value size of {MAX_VALUE_LENGTH}."
        )
    if not text.isascii() and (size := len(text.encode(errors="surrogatepass"))) > MAX_VALUE_LENGTH:
        _reject_config(
            f"The configuration value of {name} cannot be added because its {size} bytes in UTF-8 "
            f"exceed the maximum value size of {MAX_VALUE_LENGTH}."
        )


def _suggestion(name: str, table: KeyTable) -> str:
    """Returns the "Did you mean" suffix for the error about an unknown key, or ""."""
    suggested = suggest_key(table, name)
    if suggested is None:
        return ""
    unit = f" Its unit is {suggested.factor} times smaller." if suggested.factor != 1 else ""
    return f". Did you mean {suggested.name}?{unit}"


def _reject_config(message: str) -> NoReturn:
    raise RequestRejected(ErrorCode.invalid_config, message)


# --- topics


class _TopicValues:
    """The effective value of each topic key: the override, the node's default, or Kafka's default."""

    def __init__(self, overrides: Mapping[str, ConfigValue], defaults: Mapping[str, str]) -> None:
        self._overrides = overrides
        self._defaults = defaults

    def __getitem__(self, name: str) -> ConfigValue:
        if name in self._overrides:
            return self._overrides[name]
        key = TOPIC_KEYS.by_name[name]
        text = self._defaults.get(name, key.default)  # a stored default may be a placeholder, or invalid
        return key.parse(text if key.accepts(text) else key.default)

    def number(self, name: str) -> int:
        value = self[name]
        return value if isinstance(value, int) else 0


def _check_compaction_lag(values: _TopicValues, changes: _ChangeFilter) -> None:
    min_lag, max_lag = values.number("min.compaction.lag.ms"), values.number("max.compaction.lag.ms")
    if min_lag > max_lag:
        changes.reject_if_changed(
            f"conflict topic config setting min.compaction.lag.ms ({min_lag}) > "
            f"max.compaction.lag.ms ({max_lag})",
            "min.compaction.lag.ms",
            "max.compaction.lag.ms",
        )


def _reject_disabling_remote_storage(existing: Mapping[str, str]) -> None:
    if existing.get(_REMOTE_STORAGE_KEY, "false").strip(BLANKS).lower() == "true":
        _reject_config(
            "It is invalid to disable remote storage without deleting remote data. "
            "If you want to keep the remote data and turn to read only, please set "
            "`remote.storage.enable=true,remote.log.copy.disable=true`. "
            "If you want to disable remote storage and delete all remote data, please set "
            "`remote.storage.enable=false,remote.log.delete.on.disable=true`."
        )


def _check_remote_topic(values: _TopicValues, remote_storage_system: bool, changes: _ChangeFilter) -> None:
    if not remote_storage_system:
        changes.reject_if_changed(
            "Tiered Storage functionality is disabled in the broker. "
            "Topic cannot be configured with remote log storage.",
            _REMOTE_STORAGE_KEY,
        )
    if values["cleanup.policy"] not in ((), ("delete",)):
        changes.reject_if_changed(
            "Remote log storage only supports topics with cleanup.policy=delete "
            "or cleanup.policy being an empty list.",
            _REMOTE_STORAGE_KEY,
            "cleanup.policy",
        )
    for unit in ("bytes", "ms"):
        keys = (_REMOTE_STORAGE_KEY, f"retention.{unit}", f"local.retention.{unit}")
        total, local = values.number(f"retention.{unit}"), values.number(f"local.retention.{unit}")
        if local == _SAME_AS_RETENTION:
            continue
        if total > _UNLIMITED:
            problem = None
            if local == _UNLIMITED:
                problem = f"Value must not be -1 as retention.{unit} value is set as {total}."
            elif local > total:
                problem = f"Value must not be more than retention.{unit} property value: {total}"
            if problem is not None:
                changes.reject_if_changed(
                    f"Invalid value {local} for configuration local.retention.{unit}: {problem}", *keys
                )
        if values["remote.log.copy.disable"] and local != total:
            changes.reject_if_changed(
                f"When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and "
                f"`retention.{unit}` must be set to the identical value because there will be no more logs "
                "copied to the remote storage.",
                *keys,
                "remote.log.copy.disable",
            )
    for unit in ("bytes", "ms"):
        _check_copy_lag(values, unit, changes)


def _check_copy_lag(values: _TopicValues, unit: str, changes: _ChangeFilter) -> None:
    """Checks that a segment is copied to remote storage before local retention deletes it (KIP-1241)."""
    local, lag = values.number(f"local.retention.{unit}"), values.number(f"remote.copy.lag.{unit}")
    local_retention = values.number(f"retention.{unit}") if local == _SAME_AS_RETENTION else local
    if local_retention > _UNLIMITED and lag > local_retention:
        changes.reject_if_changed(
            f"Invalid value {lag} for configuration remote.copy.lag.{unit}: Value must not exceed "
            f"local.retention.{unit} (effective value: {local_retention})",
            _REMOTE_STORAGE_KEY,
            f"remote.copy.lag.{unit}",
            f"retention.{unit}",
            f"local.retention.{unit}",
        )


# --- brokers


def _has_placeholder(text: str) -> bool:
    """Whether the text has a `${provider:path:key}` placeholder.

    Each broker resolves it for itself (KIP-297), so its value cannot be checked here. A regular expression for it
    would take cubic time.
    """
    return "${" in text and any(":" in closed.partition("${")[2][1:] for closed in text.split("}")[:-1])


_LISTENER_LIMITS = ("max.connections", "max.connection.creation.rate", "num.network.threads")
_SECURITY_KEYS = frozenset({
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
})  # fmt: skip


class _Restriction(Enum):
    """Why a broker config cannot be set dynamically or cluster-wide. The values are Kafka's error messages."""

    READ_ONLY = "Cannot update these configs dynamically"
    PER_LISTENER = (
        "These security configs can be dynamically updated only per-listener using the listener prefix"
    )
    PER_BROKER = "Cannot update these configs at default cluster level, broker id must be specified"


def is_dynamic_broker_key(name: str, *, per_broker: bool, release: KafkaRelease) -> bool:
    """Tells whether a request may set this key for one broker, or (per_broker=False) for all of them."""
    restriction = _restriction(name, release)
    return restriction is None or (per_broker and restriction is _Restriction.PER_BROKER)


def _restriction(name: str, release: KafkaRelease) -> _Restriction | None:
    key, base = release.broker_keys.by_name.get(name), base_name(name)
    if key is not None and key.scope is Scope.READ_ONLY:
        return _Restriction.READ_ONLY
    if name in _SECURITY_KEYS:
        return _Restriction.PER_LISTENER
    if base != name:
        # A listener belongs to a broker; only its limits make sense for all brokers at once.
        return None if base in _LISTENER_LIMITS else _Restriction.PER_BROKER
    return _Restriction.PER_BROKER if key is not None and key.scope is Scope.PER_BROKER else None


def _reject_restricted(restricted: Mapping[_Restriction, list[str]], restriction: _Restriction) -> None:
    names = restricted.get(restriction)
    if names:
        raise RequestRejected(ErrorCode.invalid_request, f"{restriction.value}: {', '.join(names)}")


# --- groups and client metrics

_MATCH_PARAMETERS = (
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
)


def _group_bounds(name: str) -> Iterable[tuple[str, str]]:
    """The broker keys that bound a group key, such as `group.share.min.session.timeout.ms`."""
    if name in ("streams.num.standby.replicas", "streams.num.warmup.replicas"):
        return [("less", name.replace("streams.num", "group.streams.max"))]
    kind, _, rest = name.partition(".")
    bounds = (("greater", f"group.{kind}.min.{rest}"), ("less", f"group.{kind}.max.{rest}"))
    return [(comparison, bound) for comparison, bound in bounds if bound in BROKER_KEYS.by_name]


def _group_number(name: str, values: Mapping[str, ConfigValue], static: Mapping[str, str]) -> int:
    value = values.get(name)
    return value if isinstance(value, int) else _number(BROKER_KEYS.by_name[f"group.{name}"], static)


def _number(key: ConfigKey, static: Mapping[str, str]) -> int:
    value = key.parse(static.get(key.name, key.default))
    return value if isinstance(value, int) else 0


def _check_match(entries: ConfigValue) -> str | None:
    """Validates a subscription's client matching patterns. Returns what only a broker can check."""
    unchecked = None
    for entry in entries if isinstance(entries, tuple) else ():
        parameter, _, pattern = entry.partition("=")
        if not pattern or "=" in pattern or parameter.strip(BLANKS) not in _MATCH_PARAMETERS:
            _reject_config(
                f"Illegal client matching pattern: {entry}; it must be one of "
                f"{', '.join(_MATCH_PARAMETERS)}, then = and a regular expression"
            )
        try:
            unchecked = check_pattern(pattern.strip(BLANKS)) or unchecked
        except ValueError as error:
            _reject_config(f"Illegal client matching pattern: {entry}; as a Java regular expression, {error}")
    return unchecked
