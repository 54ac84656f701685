"""`quorate guardrails`: lists, sets and removes the rules by which the controller refuses dangerous changes."""

import itertools
from typing import Annotated

import typer

from quorate.admin.client.earlier_values import reading_earlier_values
from quorate.admin.client.guardrail_warnings import check_guardrails, cost_warnings
from quorate.admin.client.guardrails import (
    Values,
    read_guardrails,
)
from quorate.admin.client.results import check_response
from quorate.admin.text import parsing
from quorate.admin.text.changes import change_text, configs_change
from quorate.admin.text.guardrails import guardrail_rows
from quorate.admin.text.table import Table
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.mistakes import AsTypedOption, refuse_mistakes
from quorate.cli.terminal.options import command_group
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.image.guardrails import DEFINITIONS, ON, PREFIX, GuardrailKind, Guardrails, why_invalid
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)

app = command_group("Protect topics, set limits and mark brokers.")

_DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Validate the change and show its warnings; change nothing.")
]


@app.command("list")
@cluster_command
async def list_guardrails(session: CommandSession) -> None:
    """Lists the guardrails. Warns about those that cannot act or protect."""
    values = (await read_guardrails(session)).values
    rows, warnings, _ = await check_guardrails(session, values) if values else ([], [], [])
    if None in values.values():
        warnings.append("Kafka hides the values; name a Quorate controller with --bootstrap")
    cells = [["[hidden]" if cell is None else cell for cell in row] for row in rows]
    session.printer.show(
        {"guardrails": [row._asdict() for row in rows], "warnings": warnings},
        Table(("GUARDRAIL", "VALUE", "STATE", "EFFECT"), cells) if rows else "No guardrail is set.",
    )
    session.printer.warn(warnings)


def _set_help() -> str:
    groups = itertools.groupby(GuardrailKind, lambda kind: DEFINITIONS[kind].group)
    paragraphs = (f"{group}: {', '.join(kind.usage for kind in kinds)}." for group, kinds in groups)
    return "\n\n".join(("Sets guardrails, all or none (docs/guardrails.md).", *paragraphs))


@app.command("set", help=_set_help())
@cluster_command
async def set_guardrails(
    session: CommandSession,
    guardrails: Annotated[list[str], typer.Argument(metavar="NAME[=N]…", help="Guardrails to set.")],
    as_typed: AsTypedOption = False,
    dry_run: _DryRun = False,
) -> None:
    parsing.reject_duplicates([_key(text.partition("=")[0]) for text in guardrails])
    values: Values = {}
    for text in guardrails:
        name, has_value, value = text.partition("=")
        values[_key(name)] = value = value if has_value else ON
        if reason := why_invalid(_key(name), value):
            raise WrongUsage(
                f"Invalid guardrail {text}.",
                why=reason,
                remedy="see `quorate guardrails set --help`",
            )
    await _alter(session, values, dry_run=True)
    rows, warnings, mistakes = await check_guardrails(session, values)
    refuse_mistakes("No guardrail was set, because one would have no effect.", mistakes, as_typed=as_typed)
    warnings[:0] = cost_warnings(Guardrails.of(values))
    earlier = None
    async with reading_earlier_values(session) as reader:
        earlier = (await read_guardrails(reader)).values
    if not dry_run:
        await _alter(session, values, dry_run=False)
    changed = {
        write.name.removeprefix(PREFIX): configs_change(ResourceType.BROKER, earlier, [write])
        for write in _writes(values)
    }
    documents = [row._asdict() | {"changed": changed[row.name]} for row in rows]
    verb = "Would set" if dry_run else "Set"
    session.printer.show(
        {"guardrails": documents, "dry_run": dry_run, "warnings": warnings},
        *(
            f"{verb} {row.name}={row.value}, which {row.effect} ({change_text(changed[row.name], dry_run=dry_run)})"
            for row in rows
        ),
    )
    session.printer.warn(warnings)


@app.command("remove")
@cluster_command
async def remove_guardrails(
    session: CommandSession,
    guardrails: Annotated[
        list[str], typer.Argument(metavar="NAME…", help="Guardrails, as `list` names them.")
    ],
    dry_run: _DryRun = False,
) -> None:
    """Removes guardrails. One that is not set is no error."""
    stored = await read_guardrails(session)
    values: Values = dict.fromkeys(map(_key, guardrails))
    existed = {key.removeprefix(PREFIX): key in stored.values for key in values}
    for row in guardrail_rows(values, None, None):
        if row.state == "ignored" and not existed[row.name]:
            raise WrongUsage(
                f"There is no guardrail named {row.name}.",
                remedy="check `quorate guardrails list`",
            )
    await _alter(session, values, dry_run=dry_run)
    remaining = stored.parsed().changed(values)
    warnings = [
        f"topic {topic} is still protected by {key.removeprefix(PREFIX)}"
        for topic in sorted(Guardrails.of(values).subjects(GuardrailKind.PROTECT_TOPIC))
        if (key := remaining.protection(topic))
    ]
    documents = [{"name": name, "existed": was_set, "changed": was_set} for name, was_set in existed.items()]
    verb = "Would remove" if dry_run else "Removed"
    session.printer.show(
        {"guardrails": documents, "dry_run": dry_run, "warnings": warnings},
        *(
            (f"{verb} {name}" if was_set else f"{name} was not set")
            + f" ({change_text(was_set, dry_run=dry_run)})"
            for name, was_set in existed.items()
        ),
    )
    session.printer.warn(warnings)


def _key(name: str) -> str:
    return PREFIX + name.removeprefix(PREFIX)


def _writes(values: Values) -> tuple[IncrementalAlterableConfig, ...]:
    return tuple(
        IncrementalAlterableConfig(
            name=key,
            config_operation=AlterOperation.DELETE if value is None else AlterOperation.SET,
            value=value,
        )
        for key, value in values.items()
    )


async def _alter(session: CommandSession, values: Values, *, dry_run: bool) -> None:
    resource = IncrementalAlterConfigsResource(
        resource_type=ResourceType.BROKER, resource_name="", configs=_writes(values)
    )
    response = await session.write(
        IncrementalAlterConfigsRequest(resources=(resource,), validate_only=dry_run)
    )
    for result in response.responses:
        check_response("The guardrails were not changed.", result.error_code, result.error_message)
