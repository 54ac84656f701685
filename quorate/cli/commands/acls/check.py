"""`quorate acls check`: says whether a principal may perform operations, and why."""

import ipaddress
from collections.abc import Iterator, Sequence
from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.text import parsing, value_warnings
from quorate.admin.text.acl_text import acl_document, acl_sentence, operation_name
from quorate.admin.text.wording import first_names, plural
from quorate.cli.terminal.acl_options import (
    ResourceOptions,
    Target,
    required_targets,
    resource_operations,
    targets_of,
)
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.command_line import related
from quorate.cli.terminal.make_command import OptionGroup
from quorate.metadata.acls.hosts import java_spelling
from quorate.metadata.acls.permissions import (
    SUPPORTED_OPERATIONS,
    WILDCARD,
    WILDCARD_PRINCIPAL,
    Operation,
    Pattern,
    Resource,
)
from quorate.metadata.command_errors import Refused, Unhealthy, WrongUsage, option_value
from quorate.metadata.topic_names import is_topic_name
lazy from quorate.procedures.access.reading import read_check
lazy from quorate.procedures.access.verdicts import AccessCheck, Answer, Cause, Reason, Right, Verdict

_VERDICT_TEXTS: Final = {
    "denied-unless-super-user": "denied, unless this principal is a super user",
    "differs": "allowed only by some nodes",
    "unknown": "cannot tell",
}


@attrs.frozen
class _Operations(OptionGroup):
    """The options that select the operations to check."""

    operation: Annotated[
        list[str] | None,
        typer.Option(
            "--operation", metavar="OPERATION", help="Read, Write, Describe, …; comma-separated or repeated."
        ),
    ] = None
    producer: Annotated[
        bool, typer.Option("--producer", help="Check the operations that `acls add --producer` allows.")
    ] = False
    consumer: Annotated[
        bool, typer.Option("--consumer", help="Check the operations that `acls add --consumer` allows.")
    ] = False
    idempotent: Annotated[
        bool, typer.Option("--idempotent", help="With --producer: also IdempotentWrite on the cluster.")
    ] = False


@cluster_command
async def check_acls(
    session: CommandSession,
    principal: Annotated[
        str,
        typer.Option("--principal", metavar="TYPE:NAME", help="The client's principal, such as User:alice."),
    ],
    resources: ResourceOptions,
    operations: _Operations,
    host: Annotated[
        str | None,
        typer.Option("--host", metavar="HOST", help="The client's IP address, as the brokers see it."),
    ] = None,
) -> None:
    """Says whether a principal may do something, and why.

    Prints the verdict for each operation, with the ACL, super user or default that decides it. Give each resource by
    its full name, not as a prefix or *. By default, all operations of a resource are checked.

    It needs Describe and DescribeConfigs on the cluster. Exit codes: 0 if all is allowed, 10 if something is denied,
    and 1 if the command cannot tell.
    """
    principal = parsing.trim(principal)
    parsing.principal("--principal", principal)
    if principal == WILDCARD_PRINCIPAL:
        raise WrongUsage("Invalid --principal.", why="User:* is no client", remedy="name one user")
    with option_value("--host", "give the client's IP address; ACLs match no host names"):
        address = None if host is None else str(ipaddress.ip_address(parsing.trim(host)))
    rights = _rights(resources, operations)
    session.printer.warn(value_warnings.for_principal("--principal", principal))
    session.printer.warn(dict.fromkeys(_mistakes(rights)))
    check = await read_check(session, principal, address, rights)
    answers = [answer for right in rights for answer in check.answers(right)]
    _show(session, check, answers)
    verdicts = [answer.verdict for answer in answers if answer.verdict is not Verdict.ALLOWED]
    total = plural(len(answers), "operation")
    if denied := sum(verdict is not Verdict.UNKNOWN for verdict in verdicts):
        raise Unhealthy(f"The check failed for {denied} of {total}.")
    if verdicts:
        raise Refused(f"Cannot tell for {len(verdicts)} of {total}.")


def _rights(resources: ResourceOptions, operations: _Operations) -> list[Right]:
    targets = required_targets([each for target in targets_of(resources) for each in target.as_added()])
    remedy = "give the full name that the client uses; the ACLs on its prefixes and on * count too"
    if resources.resource_pattern_type.lower() != "literal":
        raise WrongUsage(
            "Invalid --resource-pattern-type.", why="a check is for single resources", remedy=remedy
        )
    for target in targets:
        if target.name == WILDCARD:
            option = value_warnings.resource_option(target.type)
            raise WrongUsage(f"Invalid {option}.", why="a check is for single resources", remedy=remedy)
        if target.type is Resource.TOPIC and not is_topic_name(target.name):
            why = f"no topic can have the name {target.name!a}"
            raise WrongUsage("Invalid --topic.", why=why, remedy=remedy)
    rights = (
        Right(operation, target.type, target.name)
        for target, named in resource_operations(targets, operations)
        for operation in (SUPPORTED_OPERATIONS[target.type] if named is Operation.ALL else (named,))
    )
    return list(dict.fromkeys(rights))


def _mistakes(rights: Sequence[Right]) -> Iterator[str]:
    for operation, resource, name in rights:
        yield from value_warnings.for_operation(resource, operation)
        if WILDCARD in name:  # `acls add` advises a prefix here, which a check does not take
            yield f"{name!a} is checked as one name, not as a pattern"
        else:
            yield from value_warnings.for_resource(resource, name, Pattern.LITERAL)


def _show(session: CommandSession, check: AccessCheck, answers: Sequence[Answer]) -> None:
    denied = [
        answer
        for answer in answers
        if answer.verdict is not Verdict.ALLOWED and answer.by_acls.verdict is Verdict.DENIED
    ]
    # No ALLOW overrides a DENY, and the removal of a DENY can let others in.
    missing = [answer for answer in denied if answer.by_acls.cause is not Cause.ACL]
    history = list(dict.fromkeys(_history_command(check, answer) for answer in denied))
    additions = list(_add_commands(check, missing))
    warnings = list(dict.fromkeys([*_host_warnings(check), *_warnings(check, missing)]))
    lines = [line for answer in answers for line in _lines(answer)]
    for title, commands in (("To find the change:", history), ("To add the missing ACLs:", additions)):
        lines += [f"\n{title}", *(f"  {command}" for command in commands)] if commands else []
    document = {
        "principal": check.principal,
        "host": check.host,
        "allowed": all(answer.verdict is Verdict.ALLOWED for answer in answers),
        "operations": [_document(answer) for answer in answers],
        "history_commands": history,
        "add_commands": additions,
        "warnings": warnings,
    }
    session.printer.show(document, *lines)
    session.printer.warn(warnings)


def _history_command(check: AccessCheck, answer: Answer) -> str:
    right = answer.right
    topic = ["--topic", right.name] if right.resource is Resource.TOPIC else []
    # In an open cluster, the change may be the resource's first ACL, for another principal.
    may_be_locked_out = check.nodes.may_be_open and answer.by_acls.cause is Cause.NO_ALLOW
    principal = [] if may_be_locked_out else ["--principal", check.principal]
    return related("history", "show", "--kind", "acl", *topic, *principal)


def _add_commands(check: AccessCheck, missing: Sequence[Answer]) -> Iterator[str]:
    operations: dict[Target, list[str]] = {}
    for answer in missing:
        operation, resource, name = answer.right
        operations.setdefault(Target(resource, name), []).append(operation_name(operation))
    host = ["--allow-host", java_spelling(check.host)] if check.host else []
    grantee = ["--allow-principal", check.principal, *host]
    for target, names in operations.items():
        is_cluster = target.type is Resource.CLUSTER
        named = ["--cluster"] if is_cluster else [value_warnings.resource_option(target.type), target.name]
        yield related("acls", "add", *grantee, "--operation", ",".join(dict.fromkeys(names)), *named)


def _host_warnings(check: AccessCheck) -> Iterator[str]:
    own = {acl.host for acl in check.acls if acl.principal in (check.principal, WILDCARD_PRINCIPAL)}
    ignored = sorted(filter(check.nodes.may_ignore, own))
    if networks := [host for host in ignored if "/" in host]:
        yield f"Kafka before 4.4 ignores the ACLs for the network {first_names(networks)}"
    if hosts := [host for host in ignored if "/" not in host]:
        yield (
            f"Kafka up to 4.4.0 ignores the ACLs for the host {first_names(hosts)}. "
            f"Add them again in Java's spelling, such as {java_spelling(hosts[0])}"
        )


def _warnings(check: AccessCheck, missing: Sequence[Answer]) -> Iterator[str]:
    for answer in missing:
        if check.nodes.may_be_open and answer.by_acls.cause is Cause.DEFAULT:
            yield (
                f"{_resource_text(answer.right)} has no ACL yet. Where allow.everyone.if.no.acl.found is true, "
                "its first ACL locks out all other clients, so allow those in the same command"
            )
        if answer.right.operation is Operation.IDEMPOTENT_WRITE:
            yield "since Kafka 2.8, a producer that may write to any topic does not need IdempotentWrite"


def _resource_text(right: Right) -> str:
    if right.resource is Resource.CLUSTER:
        return "the cluster"
    return f"{right.resource.name.lower().replace('_', ' ')} {right.name}"


def _verdict_text(verdict: Verdict) -> str:
    return _VERDICT_TEXTS.get(verdict, verdict.value)


def _lines(answer: Answer) -> Iterator[str]:
    right = answer.right
    subject = _resource_text(right) + (f", for {answer.request}" if answer.request else "")
    yield f"{operation_name(right.operation)} on {subject}: {_verdict_text(answer.verdict)}"
    if len(answer.rulings) == 1:
        yield from _reason_lines(answer.rulings[0].reason, "  ")
    else:
        for ruling in answer.rulings:
            yield f"  at {ruling.node_names}: {_verdict_text(ruling.reason.verdict)}"
            yield from _reason_lines(ruling.reason, "    ")
    if answer.verdict is Verdict.UNKNOWN and [ruling.reason for ruling in answer.rulings] != [answer.by_acls]:
        yield f"  by the ACLs alone: {_verdict_text(answer.by_acls.verdict)}"
        has_no_acl = answer.by_acls.cause is Cause.DEFAULT
        yield from ["    the resource has no ACL"] if has_no_acl else _reason_lines(answer.by_acls, "    ")


def _reason_lines(reason: Reason, indent: str) -> Iterator[str]:
    yield indent + reason.text
    if reason.cause in (Cause.HOST, Cause.RELEASE):
        yield from (indent + acl_sentence(acl) for acl in reason.acls)


def _document(answer: Answer) -> dict[str, Any]:
    rulings = [
        _reason_document(ruling.reason)
        | {
            "brokers": [id for id in ruling.brokers if id is not None],
            "controllers": [id for id in ruling.controllers if id is not None],
        }
        for ruling in answer.rulings
    ]
    return {
        "resource_type": answer.right.resource.name,
        "resource_name": answer.right.name,
        "operation": answer.right.operation.name,
        "request": answer.request and answer.request.value,
        "verdict": answer.verdict.value,
        "reasons": rulings,
        "acls_alone": _reason_document(answer.by_acls),
    }


def _reason_document(reason: Reason) -> dict[str, Any]:
    return {
        "verdict": reason.verdict.value,
        "cause": reason.cause.value,
        "acls": [acl_document(acl) for acl in reason.acls],
    }
