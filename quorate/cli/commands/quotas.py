"""`quorate quotas`: describe and alter client quotas; the options are those of kafka-configs."""

from collections.abc import Iterable, Sequence
from typing import Annotated, Any, Final

import typer

from quorate.admin.client.earlier_values import reading_earlier_values
from quorate.admin.client.results import ItemError, check_items, check_response, error_document
from quorate.admin.text import parsing, value_warnings
from quorate.admin.text.changes import after_write, alteration_text, quotas_change
from quorate.admin.text.quota_text import QUOTA_KEYS, entity_document, entity_text, quota_text
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.mistakes import AsTypedOption, refuse_mistakes
from quorate.cli.terminal.options import ValidateOnly, command_group
from quorate.cli.terminal.quota_options import CLIENT, USER, EntityOptions, Parts, entities_of
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.quotas import (
    AlterClientQuotasRequest,
    AlteredEntry,
    ComponentData,
    DescribeClientQuotasRequest,
    DescribedEntry,
    EntityData,
    OpData,
)

app = command_group("Describe and alter client quotas.")

_EXACT: Final = 0
_DEFAULT_MATCH: Final = 1

# --- list, describe


@app.command("list")
@cluster_command
async def list_quotas(session: CommandSession) -> None:
    """Lists all quotas."""
    await _show(session, [])


@app.command("describe")
@cluster_command
async def describe_quotas(session: CommandSession, named: EntityOptions) -> None:
    """Describes all quotas, or those of the given entities.

    A quota of a user and client id is shown only if both are given.
    """
    await _show(session, entities_of(named))


async def _show(session: CommandSession, named: Sequence[Parts]) -> None:
    entries: dict[Parts, DescribedEntry] = {}
    for parts in named or [()]:
        response = await session.read(_describe_request(parts))
        check_response("Could not describe the quotas.", response.error_code, response.error_message)
        entries.update((_parts(entry.entity), entry) for entry in response.entries or ())
    shown = sorted(entries.items(), key=repr)
    if not shown:
        session.printer.warn(_mistakes(named))
    session.printer.show(
        {"quotas": [_described(parts, entry) for parts, entry in shown]},
        Table(("ENTITY", "QUOTA", "VALUE"), list(_rows(shown))),
        plural(len(shown), "entity has quotas.", "entities have quotas.") if shown else "No quotas.",
    )


def _describe_request(parts: Parts) -> DescribeClientQuotasRequest:
    """Builds the request for exactly this entity, or for all if it has no parts."""
    components = tuple(
        ComponentData(entity_type=kind, match_type=_DEFAULT_MATCH if name is None else _EXACT, match=name)
        for kind, name in parts
    )
    return DescribeClientQuotasRequest(components=components, strict=bool(parts))


def _described(parts: Parts, entry: DescribedEntry) -> dict[str, Any]:
    return {"entity": entity_document(parts), "quotas": {value.key: value.value for value in entry.values}}


def _rows(shown: Sequence[tuple[Parts, DescribedEntry]]) -> list[tuple[str, str, str]]:
    return [
        (entity_text(parts), value.key, quota_text(value.value))
        for parts, entry in shown
        for value in entry.values
    ]


# --- alter


@app.command("alter")
@cluster_command
async def alter_quotas(
    session: CommandSession,
    named: EntityOptions,
    add_config: Annotated[
        list[str] | None,
        typer.Option(
            metavar="QUOTA=NUMBER,…",
            help="Set quotas: producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate; "
            "for IP addresses connection_creation_rate.",
        ),
    ] = None,
    delete_config: Annotated[
        list[str] | None, typer.Option(metavar="QUOTA,…", help="Remove values; the defaults apply again.")
    ] = None,
    as_typed: AsTypedOption = False,
    validate_only: ValidateOnly = False,
) -> None:
    """Alters quotas, and says whether each entity has changed. Other quotas keep their values."""
    entities = entities_of(named)
    if not entities:
        raise WrongUsage(
            "No entity given.",
            remedy="add --user, --client, both, or --ip; or --user-defaults, --client-defaults, --ip-defaults",
        )
    ops = (*_set("--add-config", add_config), *_removed(delete_config))
    _check_ops(ops)
    if not all(op.remove for op in ops):
        what = "No quota was altered, because one would probably limit nobody."
        refuse_mistakes(what, _mistakes(entities), as_typed=as_typed)
    earlier = await _earlier_quotas(session, entities)
    response = await session.write(
        AlterClientQuotasRequest(
            entries=tuple(AlteredEntry(entity=_entity(parts), ops=ops) for parts in entities),
            validate_only=validate_only,
        )
    )
    documents, lines, errors = [], [], []
    for result in response.entries:
        parts = _parts(result.entity)
        error = error_document(result.error_code, result.error_message)
        changed = after_write(quotas_change(earlier.get(parts), ops), result.error_code)
        documents.append({"entity": entity_document(parts), "changed": changed, "error": error})
        if result.error_code is ErrorCode.none:
            lines.append(
                alteration_text(f"the quotas of {entity_text(parts)}", changed, dry_run=validate_only)
            )
        else:
            item = f"the quotas of {entity_text(parts)}"
            message = result.error_message
            errors.append(ItemError(item=item, code=result.error_code, message=message, many=True))
    session.printer.show({"quotas": documents, "validate_only": validate_only}, *lines)
    check_items("altered", errors, len(entities))


async def _earlier_quotas(
    session: CommandSession, entities: Sequence[Parts]
) -> dict[Parts, dict[str, float]]:
    """Returns the quotas of each entity. One that cannot be read is left out."""
    quotas = {}
    async with reading_earlier_values(session) as reader:
        for parts in entities:
            response = await reader.write(_describe_request(parts))
            if response.error_code is ErrorCode.none:
                entries = (entry for entry in response.entries or () if _parts(entry.entity) == parts)
                quotas[parts] = {value.key: value.value for entry in entries for value in entry.values}
    return quotas


def _mistakes(entities: Sequence[Parts]) -> Iterable[str]:
    options = {USER: "--user", CLIENT: "--client"}
    for kind, name in (part for parts in entities for part in parts):
        if kind in options and name is not None:
            yield from value_warnings.for_user(options[kind], name, defaults=True)


def _set(option: str, texts: list[str] | None) -> list[OpData]:
    ops = []
    for key, text in parsing.many_pairs(option, texts or ()).items():
        try:
            value = float(text)
        except ValueError:
            if key not in QUOTA_KEYS:
                raise parsing.unknown(option, "quota", key, QUOTA_KEYS) from None
            raise WrongUsage(
                f"Invalid {option}.",
                why=f"{key} must be a number, not {text!r}",
                remedy="give the number without a unit; rates are in bytes per second, such as 1048576",
            ) from None
        ops.append(OpData(key=key, value=value))
    return ops


def _removed(texts: list[str] | None) -> list[OpData]:
    keys = parsing.names(texts or ())
    for key in keys:
        if key not in QUOTA_KEYS:  # controllers accept the removal of any key, as Kafka's do
            raise parsing.unknown("--delete-config", "quota", key, QUOTA_KEYS)
    return [OpData(key=key, remove=True) for key in keys]


def _check_ops(ops: Sequence[OpData]) -> None:
    if not ops:
        raise WrongUsage("No change given.", remedy="add --add-config QUOTA=NUMBER or --delete-config QUOTA")
    parsing.reject_duplicates([op.key for op in ops])


# --- quota entities


def _entity(parts: Parts) -> tuple[EntityData, ...]:
    return tuple(EntityData(entity_type=kind, entity_name=name) for kind, name in parts)


def _parts(entity: Sequence[EntityData]) -> Parts:
    """Returns an entity's (type, name) pairs in the order of the options: the user before the client id."""
    ordered = sorted(entity, key=lambda part: part.entity_type, reverse=True)
    return tuple((part.entity_type, part.entity_name) for part in ordered)
