"""`quorate configs`: describe and alter dynamic configs; the options are those of kafka-configs."""

import pathlib
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.client.config_impact import broker_config_impact, topic_config_impact
from quorate.admin.client.config_writes import write_configs
from quorate.admin.client.configs import resources_request
from quorate.admin.client.earlier_values import earlier_configs, node_addresses
from quorate.admin.client.reader import ClusterReader, read_topic_names
from quorate.admin.client.results import ItemError, check_items, check_response, error_document
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text import parsing, value_warnings
from quorate.admin.text.changes import after_write, alteration_text, configs_change
from quorate.admin.text.table import Table
from quorate.admin.text.wording import without_html
from quorate.cli.terminal import completion
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.impact import show_impact
from quorate.cli.terminal.make_command import OptionGroup
from quorate.cli.terminal.mistakes import AsTypedOption, refuse_mistakes
from quorate.cli.terminal.options import ValidateOnly, command_group
from quorate.cli.terminal.topic_names import literal_names
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.codes import AlterOperation, ConfigSource, ConfigType, ResourceType
from quorate.metadata.configs.keys import (
    BROKER_KEYS,
    CLIENT_METRICS_KEYS,
    GROUP_KEYS,
    TOPIC_KEYS,
    is_sensitive,
    key_for,
    suggest_key,
)
from quorate.metadata.errors import ErrorCode
from quorate.metadata.printable import printable
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
    ListConfigResourcesRequest,
)
from quorate.metadata.reporting import Warn
from quorate.network.failures import Failure, FailureKind
from quorate.server.config.files import credential_warnings, read

app = command_group("Describe and alter dynamic configs.")

_TYPES: Final = {
    "topics": ResourceType.TOPIC,
    "brokers": ResourceType.BROKER,
    "client-metrics": ResourceType.CLIENT_METRICS,
    "groups": ResourceType.GROUP,
}
_TYPE_NAMES: Final = {
    ResourceType.TOPIC: "topic",
    ResourceType.BROKER: "broker",
    ResourceType.CLIENT_METRICS: "client-metrics",
    ResourceType.GROUP: "group",
}
_OTHER_COMMANDS: Final = {
    "users": "`quorate users` for passwords, `quorate quotas` with --user for quotas",
    "clients": "`quorate quotas` with --client",
    "ips": "`quorate quotas` with --ip",
}
"""Entity types of kafka-configs that have their own commands here."""
_KEYS: Final = {
    ResourceType.TOPIC: TOPIC_KEYS,
    ResourceType.BROKER: BROKER_KEYS,
    ResourceType.CLIENT_METRICS: CLIENT_METRICS_KEYS,
    ResourceType.GROUP: GROUP_KEYS,
}
_SOURCES: Final = {
    ConfigSource.TOPIC: "DYNAMIC_TOPIC_CONFIG",
    ConfigSource.DYNAMIC_BROKER: "DYNAMIC_BROKER_CONFIG",
    ConfigSource.DYNAMIC_DEFAULT_BROKER: "DYNAMIC_DEFAULT_BROKER_CONFIG",
    ConfigSource.STATIC_BROKER: "STATIC_BROKER_CONFIG",
    ConfigSource.DEFAULT: "DEFAULT_CONFIG",
    ConfigSource.DYNAMIC_BROKER_LOGGER: "DYNAMIC_BROKER_LOGGER_CONFIG",
    ConfigSource.CLIENT_METRICS: "DYNAMIC_CLIENT_METRICS_CONFIG",
    ConfigSource.GROUP: "DYNAMIC_GROUP_CONFIG",
}
"""The names that Kafka's tools print for config sources."""
_Row = tuple[str | None, ...]


@attrs.frozen
class _Entity:
    """A config entity; an empty name is the cluster-wide broker default."""

    type: ResourceType
    name: str

    def __str__(self) -> str:
        if self.type is ResourceType.BROKER and not self.name:
            return "the cluster-wide broker default"
        return f"{_TYPE_NAMES[self.type]} {self.name}"


AddConfig = Annotated[
    list[str] | None,
    typer.Option(
        metavar="KEY=VALUE,…",
        help="Set values. Put a value with commas in brackets: 'k=[a,b]'.",
        autocompletion=completion.topic_config,
    ),
]
DeleteConfig = Annotated[
    list[str] | None,
    typer.Option(
        metavar="KEY,…",
        help="Remove values; the defaults apply again.",
        autocompletion=completion.topic_config_key,
    ),
]


@attrs.frozen
class _EntityOptions(OptionGroup):
    """The options that name entities."""

    entity_type: Annotated[
        str | None,
        typer.Option(
            metavar="TYPE",
            help="Entity type: topics, brokers, client-metrics or groups.",
            autocompletion=completion.entity_type,
        ),
    ] = None
    entity_name: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Entity name; comma-separated or repeated.")
    ] = None
    entity_default: Annotated[
        bool, typer.Option("--entity-default", help="The cluster-wide broker default, instead of a name.")
    ] = False
    topic: Annotated[
        list[str] | None,
        typer.Option("--topic", metavar="NAME", help="Short for --entity-type topics --entity-name NAME."),
    ] = None
    broker: Annotated[
        list[str] | None,
        typer.Option("--broker", metavar="ID", help="Short for --entity-type brokers --entity-name ID."),
    ] = None
    broker_defaults: Annotated[
        bool, typer.Option("--broker-defaults", help="Short for --entity-type brokers --entity-default.")
    ] = False
    group: Annotated[
        list[str] | None,
        typer.Option("--group", metavar="NAME", help="Short for --entity-type groups --entity-name NAME."),
    ] = None
    client_metrics: Annotated[
        list[str] | None,
        typer.Option(
            "--client-metrics",
            metavar="NAME",
            help="Short for --entity-type client-metrics --entity-name NAME.",
        ),
    ] = None


# --- describe


@app.command("describe")
@cluster_command
async def describe_configs(
    session: CommandSession,
    named: _EntityOptions,
    all: Annotated[
        bool, typer.Option("--all", help="Show all effective values, not only dynamic ones.")
    ] = False,
    documentation: Annotated[
        bool, typer.Option("--documentation", help="Show the documentation of each key.")
    ] = False,
) -> None:
    """Describes configs. A type without a name means all its entities."""
    entities = await _all_of_type(session, _entities(named))
    await _reject_patterns(session, named)
    errors: dict[_Entity, ItemError] = {}

    def keep(entity: _Entity, result: DescribeConfigsResult) -> tuple[dict[str, Any], list[str | Table]]:
        shown = [
            _shown(config, documentation=documentation)
            for config in result.configs
            if all or _is_set(entity, config)
        ]
        document = _described_document(entity, result, [document for document, _ in shown])
        if result.error_code is ErrorCode.none:
            return document, _described_parts(entity, [row for _, row in shown], documentation=documentation)
        errors[entity] = ItemError(item=f"{entity}", code=result.error_code, message=result.error_message)
        return document, []

    kept = await _describe(session, entities, keep, documentation=documentation)
    session.printer.show(
        {"resources": [document for document, _ in kept]}, *(part for _, parts in kept for part in parts)
    )
    check_items("described", [errors[entity] for entity in entities if entity in errors], len(entities))


async def _describe[Kept](
    session: CommandSession,
    entities: Sequence[_Entity],
    keep: Callable[[_Entity, DescribeConfigsResult], Kept],
    *,
    documentation: bool,
) -> list[Kept]:
    """Describes the entities' configs. Each broker is asked for its own, because only it knows its static configs.

    `keep` reduces each result as it arrives, since the defaults and synonyms of all topics would fill the memory.
    """

    def request(part: Sequence[_Entity]) -> DescribeConfigsRequest:
        resources = ((entity.type, entity.name) for entity in part)
        return resources_request(resources, synonyms=not session.printer.is_text, documentation=documentation)

    def take(response: DescribeConfigsResponse) -> None:
        for result in response.results:
            entity = _Entity(ResourceType(result.resource_type), result.resource_name)
            results[entity] = keep(entity, result)

    ids = [entity.name for entity in entities if entity.type is ResourceType.BROKER and entity.name]
    brokers = await node_addresses(session, ids) if ids else {}
    results: dict[_Entity, Kept] = {}
    elsewhere = [entity for entity in entities if _address_of(entity, brokers) is None]
    for part in in_parts(elsewhere):
        take(await session.read(request(part)))
    nodes = {int(id): address for id, address in brokers.items()}

    def node_request(id: int) -> DescribeConfigsRequest:
        return request([_Entity(ResourceType.BROKER, str(id))])

    if len(nodes) == 1:
        ((id, address),) = nodes.items()
        take(await session.client.call_at(address, node_request(id), session.timeout_ms))
    elif nodes:  # one that does not respond must not delay or hide the others
        responses = await session.call_each(nodes, node_request, per_node_ms=session.timeout_ms)
        for id, response in responses.items():
            take(_as_response(id, response) if isinstance(response, Failure) else response)
    return [results[entity] for entity in entities]


def _as_response(broker: int, failure: Failure) -> DescribeConfigsResponse:
    """Reports a broker that cannot be reached as a timeout, as Kafka's admin client does."""
    is_rejected = failure.kind is FailureKind.AUTHENTICATION_FAILED
    result = DescribeConfigsResult(
        error_code=ErrorCode.network_exception if is_rejected else ErrorCode.request_timed_out,
        error_message=failure.text,
        resource_type=ResourceType.BROKER,
        resource_name=str(broker),
        configs=(),
    )
    return DescribeConfigsResponse(results=(result,))


def _address_of(entity: _Entity, brokers: dict[str, Any]) -> Any | None:
    return brokers.get(entity.name) if entity.type is ResourceType.BROKER else None


def _is_set(entity: _Entity, config: DescribeConfigsResourceResult) -> bool:
    """Whether the value is dynamic: set on this entity, or by the cluster-wide broker default."""
    dynamic = {
        ResourceType.TOPIC: (ConfigSource.TOPIC,),
        ResourceType.BROKER: (ConfigSource.DYNAMIC_BROKER, ConfigSource.DYNAMIC_DEFAULT_BROKER),
        ResourceType.CLIENT_METRICS: (ConfigSource.CLIENT_METRICS,),
        ResourceType.GROUP: (ConfigSource.GROUP,),
    }
    return config.config_source in dynamic[entity.type]


@lru_cache(maxsize=1_000)
def _shown(config: DescribeConfigsResourceResult, *, documentation: bool) -> tuple[dict[str, Any], _Row]:
    """Returns a config's document and table row. The cache lets all topics share those of a default."""
    document = {
        "name": config.name,
        "value": config.value,
        "source": _source(config.config_source),
        "type": ConfigType(config.config_type).name,
        "sensitive": config.is_sensitive,
        "read_only": config.read_only,
        "documentation": config.documentation,
        "synonyms": [
            {"name": synonym.name, "value": synonym.value, "source": _source(synonym.source)}
            for synonym in config.synonyms
        ],
    }
    value = "[hidden]" if config.is_sensitive else config.value
    meaning = (config.documentation and without_html(config.documentation),) if documentation else ()
    return document, (config.name, value, _source(config.config_source), *meaning)


def _described_document(
    entity: _Entity, result: DescribeConfigsResult, configs: list[dict[str, Any]]
) -> dict[str, Any]:
    return {
        "type": _TYPE_NAMES[entity.type],
        "name": entity.name or None,
        "configs": configs,
        "error": error_document(result.error_code, result.error_message),
    }


def _described_parts(entity: _Entity, rows: Sequence[_Row], *, documentation: bool) -> list[str | Table]:
    if not rows:
        return [f"No dynamic configs for {entity}."]
    titles = ("KEY", "VALUE", "SOURCE", *(("MEANING",) if documentation else ()))
    return [f"Configs of {entity}:", Table(titles, sorted(rows, key=lambda row: str(row[0])))]


def _source(number: int) -> str:
    return _SOURCES[ConfigSource(number)] if number in _SOURCES else "UNKNOWN"


# --- alter


@app.command("alter")
@cluster_command
async def alter_configs(
    session: CommandSession,
    named: _EntityOptions,
    add_config: AddConfig = None,
    add_config_file: Annotated[
        pathlib.Path | None, typer.Option(metavar="FILE", help="Set all values of a .properties file.")
    ] = None,
    delete_config: DeleteConfig = None,
    append_config: Annotated[
        list[str] | None, typer.Option(metavar="KEY=VALUE,…", help="Append to a list value.")
    ] = None,
    subtract_config: Annotated[
        list[str] | None, typer.Option(metavar="KEY=VALUE,…", help="Remove from a list value.")
    ] = None,
    as_typed: AsTypedOption = False,
    validate_only: ValidateOnly = False,
) -> None:
    """Alters configs, and says whether each entity has changed. Other keys keep their values.

    Refuses a broker key that is unknown and seems to be a mistake, such as retention.ms for log.retention.ms. If a
    plug-in reads such a key, add --as-typed.
    """
    entities = _entities(named)
    if any(entity.name == _ALL for entity in entities):
        raise WrongUsage("No entity given.", remedy="add --entity-name, or for brokers --entity-default")
    changes = (
        *_from_file(add_config_file, entities[0].type, session.printer.warn),
        *_changes(AlterOperation.SET, "--add-config", add_config),
        *_changes(AlterOperation.APPEND, "--append-config", append_config),
        *_changes(AlterOperation.SUBTRACT, "--subtract-config", subtract_config),
        *_deletions(delete_config),
    )
    _check_changes(changes)
    written = [change.name for change in changes if change.config_operation != AlterOperation.DELETE]
    refuse_mistakes(
        "No config was altered, because brokers would probably ignore one.",
        (text for each in entities for text in value_warnings.for_configs(each.type, each.name, written)),
        as_typed=as_typed,
    )
    session.printer.warn(
        warning for change in changes for warning in value_warnings.for_value(change.name, change.value or "")
    )
    await _reject_patterns(session, named)
    await _check_deletions(session, entities, parsing.names(delete_config or ()))
    await _show_losses(session, entities, changes)
    await _alter(session, entities, changes, validate_only=validate_only)


async def _reject_patterns(session: CommandSession, named: _EntityOptions) -> None:
    if named.topic:
        await literal_names(session, named.topic, if_exists=False)
    if named.entity_name and _type(named.entity_type or "") is ResourceType.TOPIC:
        await literal_names(session, named.entity_name, if_exists=False, option="--entity-name")


async def _show_losses(
    session: CommandSession, entities: Sequence[_Entity], changes: Sequence[IncrementalAlterableConfig]
) -> None:
    for kind, read_impact in (
        (ResourceType.TOPIC, topic_config_impact),
        (ResourceType.BROKER, broker_config_impact),
    ):
        if names := [entity.name for entity in entities if entity.type is kind]:
            await show_impact(session, partial(read_impact, session, names, changes))


async def _alter(
    session: CommandSession,
    entities: Sequence[_Entity],
    changes: tuple[IncrementalAlterableConfig, ...],
    *,
    validate_only: bool,
) -> None:
    request = IncrementalAlterConfigsRequest(
        resources=tuple(
            IncrementalAlterConfigsResource(
                resource_type=entity.type, resource_name=entity.name, configs=changes
            )
            for entity in entities
        ),
        validate_only=validate_only,
    )
    resources = [(entity.type, entity.name) for entity in entities]
    earlier = await earlier_configs(session, resources, [change.name for change in changes])
    documents, lines, errors = [], [], []
    for result in (await write_configs(session, request)).responses:
        entity = _Entity(ResourceType(result.resource_type), result.resource_name)
        error = error_document(result.error_code, result.error_message)
        stored = earlier.get((entity.type, entity.name))
        changed = after_write(configs_change(entity.type, stored, changes), result.error_code)
        documents.append(
            {
                "type": _TYPE_NAMES[entity.type],
                "name": entity.name or None,
                "changed": changed,
                "error": error,
            }
        )
        if error is None:
            lines.append(alteration_text(f"the configs of {entity}", changed, dry_run=validate_only))
        else:
            errors.append(ItemError(item=str(entity), code=result.error_code, message=result.error_message))
    session.printer.show({"resources": documents, "validate_only": validate_only}, *lines)
    check_items("altered", errors, len(entities))


def _deletions(texts: list[str] | None) -> list[IncrementalAlterableConfig]:
    return [
        IncrementalAlterableConfig(name=name, config_operation=AlterOperation.DELETE)
        for name in parsing.names(texts or ())
    ]


async def _check_deletions(
    session: CommandSession, entities: Sequence[_Entity], names: Sequence[str]
) -> None:
    """Rejects the deletion of unknown keys that are not set.

    Controllers accept the removal of any key, as Kafka's do. In Kafka, it is kafka-configs that refuses unset keys.

    Raises:
        WrongUsage: a key that is neither defined nor set on an entity.
    """
    type = entities[0].type
    unknown = [name for name in names if key_for(type, name) is None]
    if not unknown:
        return

    def keep(_: _Entity, result: DescribeConfigsResult) -> set[str] | None:
        is_described = result.error_code is ErrorCode.none
        return {config.name for config in result.configs if config.name in unknown} if is_described else None

    results = await _describe(session, entities, keep, documentation=False)
    if None in results:
        return  # missing rights and missing entities are reported by the response to the change
    present = {name for names in results for name in names or ()}
    for name in unknown:
        if name not in present:
            closest = suggest_key(_KEYS[type], name)
            raise WrongUsage(
                "Invalid --delete-config.",
                why=f"{printable(name)} is not a {_TYPE_NAMES[type]} config, and it is not set",
                remedy=None if closest is None else f"did you mean {closest.name}?",
            )


def _changes(
    operation: AlterOperation, option: str, texts: list[str] | None
) -> list[IncrementalAlterableConfig]:
    pairs = parsing.many_pairs(option, texts or ())
    return [
        IncrementalAlterableConfig(name=name, config_operation=operation, value=value)
        for name, value in pairs.items()
    ]


def _from_file(path: pathlib.Path | None, type: ResourceType, warn: Warn) -> list[IncrementalAlterableConfig]:
    if path is None:
        return []
    raw = read(path).cleaned(lambda key: not is_sensitive(type, key))
    raw.check()
    if not raw.texts:
        warn([f"{path} has no configs, so --add-config-file sets nothing"])
    warn(map(str, credential_warnings(raw.texts)))
    return [
        IncrementalAlterableConfig(name=name, config_operation=AlterOperation.SET, value=text.value)
        for name, text in raw.texts.items()
    ]


def _check_changes(changes: Sequence[IncrementalAlterableConfig]) -> None:
    if not changes:
        raise WrongUsage("No change given.", remedy="add --add-config KEY=VALUE or --delete-config KEY")
    parsing.reject_duplicates([change.name for change in changes])


# --- entities

_ALL: Final = "\x00all"


def _shorthand_entities(options: _EntityOptions) -> list[_Entity]:
    named = (
        (ResourceType.TOPIC, options.topic),
        (ResourceType.BROKER, options.broker),
        (ResourceType.GROUP, options.group),
        (ResourceType.CLIENT_METRICS, options.client_metrics),
    )
    entities = [_Entity(type, name) for type, texts in named for name in parsing.names(texts or ())]
    return [*entities, _Entity(ResourceType.BROKER, "")] if options.broker_defaults else entities


def _entities(options: _EntityOptions) -> list[_Entity]:
    """The entities that the options name; at least one."""
    type_name, names, default = options.entity_type, options.entity_name, options.entity_default
    short = _shorthand_entities(options)
    if type_name is None:
        if not short or names or default:
            raise WrongUsage(
                "No entity given.",
                remedy="add --topic NAME, --broker ID, --broker-defaults, or --entity-type TYPE --entity-name NAME",
            )
        return short
    if type_name == "broker-defaults":
        type_name, default = "brokers", True
    type = _type(type_name)
    if default:
        if type is not ResourceType.BROKER or names:
            raise WrongUsage("--entity-default applies to brokers only, and takes no name.")
        return [*short, _Entity(type, "")]
    entities = [_Entity(type, name) for name in parsing.names(names or ())]
    return [*short, *(entities or [_Entity(type, _ALL)])]


def _type(name: str) -> ResourceType:
    """Parses an entity type in the plural or singular, such as `topics` or `topic`."""
    for candidate in (name, f"{name}s"):
        if candidate in _TYPES:
            return _TYPES[candidate]
        if candidate in _OTHER_COMMANDS:
            raise WrongUsage(
                "Invalid --entity-type.",
                why=f"{candidate} have their own command",
                remedy=f"use {_OTHER_COMMANDS[candidate]}",
            )
    raise parsing.unknown("--entity-type", "type", name, _TYPES)


async def _all_of_type(session: CommandSession, entities: list[_Entity]) -> list[_Entity]:
    """Expands each entity type that was given without a name to all entities of that type."""
    reader = ClusterReader(session)
    expanded: list[_Entity] = []
    for entity in entities:
        if entity.name != _ALL:
            expanded.append(entity)
        elif entity.type is ResourceType.TOPIC:
            expanded += [_Entity(entity.type, name) for name in await read_topic_names(reader)]
        elif entity.type is ResourceType.BROKER:
            expanded += [_Entity(entity.type, str(id)) for id in sorted(await reader.unfenced_addresses())]
        else:
            expanded += await _list_entities(session, entity.type)
    return expanded


async def _list_entities(session: CommandSession, type: ResourceType) -> list[_Entity]:
    """The entities that have configs (KIP-714, KIP-1142)."""
    response = await session.read(ListConfigResourcesRequest(resource_types=(type,)))
    check_response("Could not list the entities.", response.error_code, None)
    return [_Entity(type, resource.resource_name) for resource in response.config_resources]
