"""`quorate guardrails`: lists, sets and removes the rules by which the controller refuses dangerous changes."""

import contextlib
from typing import Annotated

import typer

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.cli.options import command_group
from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.guardrail_warnings import limit_warnings, setting_warnings
from quorate.admin.client.guardrails import (
    REQUEST_ERRORS,
    Values,
    enforcement_warnings,
    read_guardrails,
)
from quorate.admin.client.impact import hidden_topic_warnings
from quorate.admin.client.results import check_response
from quorate.admin.errors import WrongUsage
from quorate.admin.text import parsing
from quorate.admin.text.guardrails import guardrail_rows
from quorate.admin.text.table import Table
from quorate.admin.text.wording import first_names, printable
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.image.guardrails import ON, PREFIX, Guardrails, Kind, why_invalid
from quorate.metadata.protocol.cluster import MetadataRequest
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
    """Lists the guardrails. Warns about voters that would not enforce them."""
    values = (await read_guardrails(session)).values
    rows = guardrail_rows(values, (await _topics(session))[0], await _brokers(session)) if values else []
    warnings = await enforcement_warnings(session) if values else []
    if None in values.values():
        warnings.append(
            "Kafka and Quorate before 0.7.0 hide the values; name a newer controller with --bootstrap"
        )
    cells = [[printable("[hidden]" if cell is None else cell) for cell in row] for row in rows]
    session.printer.show(
        {"guardrails": [row._asdict() for row in rows], "warnings": warnings},
        Table(("GUARDRAIL", "VALUE", "STATE", "EFFECT"), cells) if rows else "No guardrail is set.",
    )
    session.printer.warn(warnings)


@app.command("set")
@cluster_command
async def set_guardrails(
    session: CommandSession,
    guardrails: Annotated[list[str], typer.Argument(metavar="NAME[=N]…", help="Guardrails to set.")],
    dry_run: _DryRun = False,
) -> None:
    """Sets guardrails, all or none (docs/guardrails.md).

    Protected topics: protect.topic.TOPIC, protect.prefix.PREFIX.

    Limits: max.partitions=N, max.topic.partitions=N, min.replication.factor=N, min.insync.replicas=N.

    Broker marks: no.replicas.ID, leads.last.ID.

    Failover: replace.unreachable.leader.topic.TOPIC, replace.unreachable.leader.prefix.PREFIX, shutdown.delay.ms=N.
    """
    parsing.reject_duplicates([_key(text.partition("=")[0]) for text in guardrails])
    values: Values = {}
    for text in guardrails:
        name, has_value, value = text.partition("=")
        values[_key(name)] = value = value if has_value else ON
        if reason := why_invalid(_key(name), value):
            raise WrongUsage(
                f"Invalid guardrail {printable(text)}.",
                why=reason,
                remedy="see `quorate guardrails set --help`",
            )
    await _alter(session, values, dry_run=True)
    topics, partitions = await _topics(session)
    brokers, new = await _brokers(session), Guardrails.of(values)
    rows = guardrail_rows(values, topics, brokers)
    warnings = await setting_warnings(session, new, topics or ())
    warnings += limit_warnings(new, partitions=partitions, brokers=len(brokers or ()))
    if unused := [row.name for row in rows if row.state == "unused"]:
        warnings.append(f"no topic or broker matches {first_names(unused)} yet; check the spelling")
    warnings += await enforcement_warnings(session)
    if not dry_run:
        await _alter(session, values, dry_run=False)
    session.printer.show(
        {"guardrails": [row._asdict() for row in rows], "dry_run": dry_run, "warnings": warnings},
        *(f"{'Would set' if dry_run else 'Set'} {row.name}={row.value}, which {row.effect}" for row in rows),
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
                f"There is no guardrail named {printable(row.name)}.",
                remedy="check `quorate guardrails list`",
            )
    await _alter(session, values, dry_run=dry_run)
    remaining = stored.parsed().changed(values)
    warnings = [
        f"topic {topic} is still protected by {key.removeprefix(PREFIX)}"
        for topic in sorted(Guardrails.of(values).subjects(Kind.PROTECT_TOPIC))
        if (key := remaining.protection(topic))
    ]
    documents = [{"name": name, "existed": was_set} for name, was_set in existed.items()]
    verb = "Would remove" if dry_run else "Removed"
    session.printer.show(
        {"guardrails": documents, "dry_run": dry_run, "warnings": warnings},
        *(
            printable(f"{verb} {name}" if was_set else f"{name} was not set")
            for name, was_set in existed.items()
        ),
    )
    session.printer.warn(warnings)


def _key(name: str) -> str:
    return PREFIX + name.removeprefix(PREFIX)


async def _alter(session: CommandSession, values: Values, *, dry_run: bool) -> None:
    configs = tuple(
        IncrementalAlterableConfig(
            name=key,
            config_operation=AlterOperation.DELETE if value is None else AlterOperation.SET,
            value=value,
        )
        for key, value in values.items()
    )
    resource = IncrementalAlterConfigsResource(
        resource_type=ResourceType.BROKER, resource_name="", configs=configs
    )
    response = await session.write(
        IncrementalAlterConfigsRequest(resources=(resource,), validate_only=dry_run)
    )
    for result in response.responses:
        check_response("The guardrails were not changed.", result.error_code, result.error_message)


async def _topics(session: CommandSession) -> tuple[list[str] | None, int]:
    """Returns the sorted names of all topics and their partition count, or None and 0 if some may be hidden."""
    with contextlib.suppress(*REQUEST_ERRORS):
        if not await hidden_topic_warnings(session):
            response = await session.write(MetadataRequest(topics=None, allow_auto_topic_creation=False))
            names = sorted(topic.name for topic in response.topics)
            return names, sum(len(topic.partitions) for topic in response.topics)
    return None, 0


async def _brokers(session: CommandSession) -> set[int] | None:
    """Returns the ids of all brokers, or None if the cluster does not list the fenced ones."""
    with contextlib.suppress(*REQUEST_ERRORS):
        brokers = await read_brokers(session)
        if brokers.has_fenced:
            return set(brokers.by_id)
    return None
