"""`quorate acls list`, `add` and `remove`; the options are those of kafka-acls."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Final

import attrs
import typer

from quorate.admin.client.acls import describe_acls
from quorate.admin.client.earlier_values import reading_earlier_values
from quorate.admin.client.impact import Impact
from quorate.admin.client.results import ItemError, check_items, error_document
from quorate.admin.client.session import Session
from quorate.admin.text import near_acls, parsing, value_warnings
from quorate.admin.text.acl_text import acl_document, acl_sentence
from quorate.admin.text.changes import Changed, after_write, change_text
from quorate.admin.text.table import Table
from quorate.admin.text.wording import first_names, plural
from quorate.cli.commands.acls.check import check_acls
from quorate.cli.terminal.acl_options import (
    ResourceOptions,
    Target,
    required_targets,
    resource_operations,
    targets_of,
)
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.given_values import is_empty, reject_empty
from quorate.cli.terminal.impact import show_impact
from quorate.cli.terminal.make_command import OptionGroup, check_can_confirm, confirm
from quorate.cli.terminal.mistakes import AsTypedOption, refuse_mistakes
from quorate.cli.terminal.options import command_group
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.hosts import unmatched_host_warnings
from quorate.metadata.acls.permissions import (
    ANY,
    WILDCARD,
    WILDCARD_PRINCIPAL,
    Acl,
    Operation,
    Pattern,
    Permission,
    Resource,
)
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.errors import ErrorCode
from quorate.metadata.explained import ErrorKind, error_text
from quorate.metadata.printable import printable
from quorate.metadata.protocol.acls import (
    AclCreation,
    CreateAclsRequest,
    DeleteAclsFilter,
    DeleteAclsRequest,
)
from quorate.metadata.topic_names import is_topic_name

app = command_group("List, check, add and remove ACLs.")

_TITLES: Final = ("RESOURCE", "NAME", "PATTERN", "PRINCIPAL", "HOST", "OPERATION", "PERMISSION")


@attrs.frozen
class _Access(OptionGroup):
    """The options that select the principals, hosts and operations of ACLs."""

    allow_principal: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-principal", metavar="TYPE:NAME", help="Principal to allow; User:* means all users."
        ),
    ] = None
    deny_principal: Annotated[
        list[str] | None,
        typer.Option(
            "--deny-principal", metavar="TYPE:NAME", help="Principal to deny. Deny overrides allow."
        ),
    ] = None
    allow_host: Annotated[
        list[str] | None,
        typer.Option(
            "--allow-host",
            metavar="HOST",
            help="Host to allow: an address or a network. Default: all hosts.",
        ),
    ] = None
    deny_host: Annotated[
        list[str] | None,
        typer.Option(
            "--deny-host",
            metavar="HOST",
            help="Host to deny: an address or a network. Default: all hosts.",
        ),
    ] = None
    operation: Annotated[
        list[str] | None,
        typer.Option(
            "--operation", metavar="OPERATION", help="Read, Write, Describe, …; comma-separated or repeated."
        ),
    ] = None
    producer: Annotated[
        bool,
        typer.Option(
            "--producer",
            help="ACLs for a producer: Write, Describe, Create on --topic; Write, Describe on --transactional-id.",
        ),
    ] = False
    consumer: Annotated[
        bool,
        typer.Option("--consumer", help="ACLs for a consumer: Read, Describe on --topic, Read on --group."),
    ] = False
    idempotent: Annotated[
        bool,
        typer.Option("--idempotent", help="With --producer: also IdempotentWrite on the cluster."),
    ] = False


# --- list


@app.command("list")
@cluster_command
async def list_acls(
    session: CommandSession,
    resources: ResourceOptions,
    principal: Annotated[
        list[str] | None,
        typer.Option(
            "--principal",
            metavar="TYPE:NAME",
            help="Only ACLs of this principal, and with the pattern type match also those of User:*.",
        ),
    ] = None,
) -> None:
    """Lists all ACLs, or those that match the options."""
    targets = targets_of(resources)
    pattern = _pattern(resources.resource_pattern_type)
    principals = _principals("--principal", principal)
    if principals and pattern == Pattern.MATCH:
        principals.append(WILDCARD_PRINCIPAL)
    filters = list(_list_filters(targets, pattern, principals))
    chosen, spared = await _as_stored(session, filters, latest=False)
    acls = await _describe_acls(session, [*chosen, *spared])
    session.printer.warn(unmatched_host_warnings(acls, at_most=len(acls)))
    session.printer.show(
        {"acls": [acl_document(acl) for acl in acls]},
        _table(acls),
        plural(len(acls), "ACL") if acls else "No ACLs.",
    )


async def _describe_acls(
    session: Session, filters: Iterable[DeleteAclsFilter], *, latest: bool = False
) -> list[Acl]:
    """Returns the distinct ACLs that match the filters, in sorted order. `latest` prefers the active controller."""
    return await describe_acls(session.write if latest else session.read, filters)


def _list_filters(
    targets: Sequence[Target], pattern: int, principals: Sequence[str]
) -> Iterable[DeleteAclsFilter]:
    for target in targets or (None,):
        for principal in principals or (None,):
            yield DeleteAclsFilter(
                resource_type_filter=ANY if target is None else target.type,
                resource_name_filter=None if target is None else target.name,
                pattern_type_filter=ANY if target is None else pattern,
                principal_filter=principal,
                operation=ANY,
                permission_type=ANY,
            )


app.command("check")(check_acls)


# --- add


@app.command("add")
@cluster_command
async def add_acls(
    session: CommandSession,
    resources: ResourceOptions,
    access: _Access,
    as_typed: AsTypedOption = False,
) -> None:
    """Adds ACLs, and says which of them existed already.

    Adds an ACL for each operation, principal and host, on each resource. Default operation: All.
    --topic a,b names two topics. An ACL that seems to match nothing, such as one for a host name, is refused.

    As in Kafka's tools, spaces around principals, hosts and resource names are removed, except from a transactional id.
    """
    pattern = _pattern(resources.resource_pattern_type)
    if pattern not in (Pattern.LITERAL, Pattern.PREFIXED):
        raise WrongUsage("Invalid --resource-pattern-type.", why="a new ACL must be literal or prefixed")
    grantees = list(
        dict.fromkeys(
            (permission, parsing.trim(principal), parsing.trim(host))
            for permission, principal, host in _grantees(access)
        )
    )
    for permission, principal, _ in grantees:
        parsing.principal(f"--{permission.name.lower()}-principal", principal)
    if not grantees:
        raise WrongUsage(
            "No principal given.", remedy="add --allow-principal User:NAME or --deny-principal User:NAME"
        )
    named = (new for target in targets_of(resources) for new in _new_targets(target, pattern))
    targets = required_targets(list(dict.fromkeys(named)))
    rights = resource_operations(targets, access)
    acls = _build_acls(rights, pattern, grantees)
    refuse_mistakes(
        "No ACL was added, because one would probably have no effect.",
        _mistakes(rights, pattern, grantees),
        as_typed=as_typed,
    )
    await _add(session, acls)


async def _add(session: CommandSession, acls: Sequence[Acl]) -> None:
    is_new = await _are_new(session, acls)
    response = await session.write(
        CreateAclsRequest(creations=tuple(convert_acl(acl, AclCreation) for acl in acls))
    )
    documents, errors = [], []
    written: dict[Acl, Changed] = {}
    for acl, result in zip(acls, response.results, strict=True):
        changed = after_write(is_new.get(acl), result.error_code)
        error = error_document(result.error_code, result.error_message)
        documents.append(acl_document(acl) | {"changed": changed, "error": error})
        if error is None:
            written[acl] = changed
        else:
            errors.append(ItemError(item=_text(acl), code=result.error_code, message=result.error_message))
    existing = sum(changed is False for changed in written.values())
    summary = f"Added {plural(len(written) - existing, 'ACL')}"
    summary += f"; {existing:,} existed already." if existing else "."
    table = _results_table({acl: change_text(changed) for acl, changed in written.items()})
    session.printer.show({"acls": documents}, table, *([summary] if written else []))
    check_items("added", errors, len(acls))


async def _are_new(session: CommandSession, acls: Sequence[Acl]) -> dict[Acl, bool]:
    """Tells for each ACL whether the cluster lacks it. The result is empty if the ACLs cannot be read."""
    targets = [*dict.fromkeys(Target(Resource(acl.resource_type), acl.resource_name) for acl in acls)]
    principals = [*dict.fromkeys(acl.principal for acl in acls)]
    # Each filter costs a request, so the longer list is left open.
    if len(targets) > len(principals):
        targets = []
    elif len(principals) > 1:
        principals = []
    filters = _list_filters(targets, ANY, principals)
    is_new: dict[Acl, bool] = {}
    async with reading_earlier_values(session) as reader:
        stored = set(await _describe_acls(reader, filters, latest=True))
        is_new.update((acl, acl not in stored) for acl in acls)
    return is_new


def _new_targets(target: Target, pattern: int) -> list[Target]:
    """Splits a list of topics, and rejects a name or prefix that no topic can have."""
    if target.type is not Resource.TOPIC:
        return target.as_added()
    names = [topic.name for topic in target.as_added()]
    also_valid = (WILDCARD,) if pattern == Pattern.LITERAL else (".", "..")
    for name in names:
        if not is_topic_name(name) and name not in also_valid:
            raise WrongUsage(
                "Invalid --topic.",
                why=f"no topic can have the {'name' if pattern == Pattern.LITERAL else 'prefix'} {name!a}",
                remedy="for all topics, use --topic '*' without --resource-pattern-type. For a prefix, give it "
                "without a *, and add --resource-pattern-type prefixed",
            )
    return [Target(target.type, name) for name in names]


# --- remove


@app.command("remove")
@cluster_command
async def remove_acls(
    session: CommandSession,
    resources: ResourceOptions,
    access: _Access,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would be removed; change nothing.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", "-y", "--force", help="Do not ask for confirmation.")] = False,
    as_typed: AsTypedOption = False,
) -> None:
    """Removes the ACLs that `add` creates with the same options.

    Without a principal, removes all ACLs of the given resources. --topic a,b names two topics.

    Fails if an ALLOW does not exist, but a similar one for the same principal and resource remains, such as Write
    instead of All. If that one is meant to stay, add --as-typed.

    If a stored ACL has exactly the list, or the untrimmed or blank name, that you give, only that ACL is removed. The
    command then fails if an ALLOW that `add` creates with these options remains.
    """
    pattern = _pattern(resources.resource_pattern_type)
    targets = required_targets(targets_of(resources))
    filters, spared_filters = await _as_stored(
        session, _removal_filters(targets, pattern, access), latest=True
    )
    spared = await _describe_acls(session, spared_filters, latest=True)
    if dry_run:
        acls = await _describe_acls(session, filters, latest=True)
        session.printer.warn(_impact(acls, targets).warnings)
        _show_removed(session, acls, f"Would remove {plural(len(acls), 'ACL')}.", dry_run=True)
        _check_revoked(session, spared, acls, dry_run=True)
        await _check_near_allows(session, filters, acls, as_typed=as_typed)
        return

    async def read() -> Impact:
        return _impact(await _describe_acls(session, filters, latest=True), targets)

    if not yes:
        check_can_confirm()
    impact = await show_impact(session, read)
    if not yes:
        named = ", ".join(f"{target.type.name.lower()} {target.name}" for target in targets)
        what = "the given ACLs" if _grantees(access) else "ALL ACLs"
        heading = f"This removes {what} of: {named} (pattern type {resources.resource_pattern_type})."
        matched = [] if impact is None else impact.targets or ["remove no ACL, since none matches"]
        confirm([heading, *(f"Would {target}." for target in matched)], "Remove them?")
        if impact is not None and not {*(await read()).targets} <= {*impact.targets}:
            raise Refused(
                "Nothing was changed.", why="more ACLs match than were shown", remedy="repeat the command"
            )
    removed = await _remove(session, filters)
    _check_revoked(session, spared, removed, dry_run=False)
    await _check_near_allows(session, filters, removed, as_typed=as_typed)


def _removal_filters(targets: Sequence[Target], pattern: int, access: _Access) -> list[DeleteAclsFilter]:
    if grantees := _grantees(access):
        rights = resource_operations(targets, access)
        return [convert_acl(acl, DeleteAclsFilter) for acl in _build_acls(rights, pattern, grantees)]
    if access.operation or access.producer or access.consumer or access.idempotent:
        raise WrongUsage(
            "No principal given.",
            why="without a principal, all ACLs of a resource are removed, whatever the operation",
            remedy="add --allow-principal or --deny-principal, or omit the operations",
        )
    return [_resource_filter(target, pattern) for target in targets]


async def _check_near_allows(
    session: CommandSession, sent: Sequence[DeleteAclsFilter], removed: Sequence[Acl], *, as_typed: bool
) -> None:
    """Fails if a filter has matched nothing, while a similar ALLOW still grants the access that it names."""
    filters = [convert_acl(acl_filter, AclFilter) for acl_filter in sent]
    missed = near_acls.missed_allows(filters, removed)
    if not missed:
        return
    session.printer.warn(dict.fromkeys(near_acls.mistaken_names(missed)))
    wider = dict.fromkeys(convert_acl(near_acls.widened(each), DeleteAclsFilter) for each in missed)
    stored, is_read = list[Acl](), False
    async with reading_earlier_values(session) as reader:
        stored = await _describe_acls(reader, wider, latest=True)
        is_read = True
    if not is_read:
        session.printer.warn(["could not check whether a similar ACL still allows this access"])
        return
    # A broker that lags behind the controller may still list what a filter has removed.
    remaining = (acl for acl in stored if not any(each.matches(acl) for each in filters))
    near = (acl for acl in remaining if any(near_acls.is_near(each, acl) for each in missed))
    refuse_mistakes(
        "An ACL that you named does not exist, and a similar one still allows access.",
        (f"this ACL remains: {acl_sentence(acl)}" for acl in near),
        as_typed=as_typed,
        remedy="to remove it, give its --operation, --allow-host and --resource-pattern-type. If it is meant to "
        "stay, as in a playbook that narrows an ACL, add --as-typed",
        kind=ErrorKind.REFUSED,
    )


def _impact(acls: Sequence[Acl], targets: Sequence[Target]) -> Impact:
    named = {(int(each.type), each.name) for target in targets for each in (target, *target.as_added())}
    warnings = []
    if wider := [acl_sentence(acl) for acl in acls if (acl.resource_type, acl.resource_name) not in named]:
        warnings.append(f"this also removes ACLs of resources that you did not name: {first_names(wider)}")
    if denials := [acl_sentence(acl) for acl in acls if acl.permission_type == Permission.DENY]:
        warnings.append(f"removing a DENY can grant access: {first_names(denials)}")
    return Impact(targets=[f"remove {acl_sentence(acl)}" for acl in acls], warnings=warnings)


async def _remove(session: CommandSession, filters: tuple[DeleteAclsFilter, ...]) -> list[Acl]:
    response = await session.write(DeleteAclsRequest(filters=filters))
    removed: dict[Acl, None] = {}
    errors = []
    for acl_filter, result in zip(filters, response.filter_results, strict=True):
        if result.error_code is not ErrorCode.none:
            item = f"the ACLs of {acl_filter.resource_name_filter}"
            errors.append(
                ItemError(item=item, code=result.error_code, message=result.error_message, many=True)
            )
        removed.update((convert_acl(match, Acl), None) for match in result.matching_acls)
    acls = sorted(removed, key=attrs.astuple)
    absent = ["No ACL matched."] if not errors else []
    _show_removed(
        session, acls, *([f"Removed {plural(len(acls), 'ACL')}."] if acls else absent), dry_run=False
    )
    check_items("removed", errors, len(filters))
    return acls


def _show_removed(session: CommandSession, acls: Sequence[Acl], *summary: str, dry_run: bool) -> None:
    session.printer.show(
        {"acls": [acl_document(acl) | {"changed": True} for acl in acls]},
        _results_table(dict.fromkeys(acls, "would remove" if dry_run else "removed")),
        *summary,
    )


# --- names that `add` splits or trims


async def _as_stored(
    session: CommandSession, filters: Sequence[DeleteAclsFilter], *, latest: bool
) -> tuple[tuple[DeleteAclsFilter, ...], list[DeleteAclsFilter]]:
    """Splits and trims the names in each filter as `add` does, unless an ACL has them exactly as they were given.

    Such an ACL comes from an earlier release or another client. Its removal must spare the ACLs that replace it,
    whose filters are the second result.
    """
    chosen: dict[DeleteAclsFilter, None] = {}
    spared: dict[DeleteAclsFilter, None] = {}
    for exact in filters:
        as_added, name = _as_added(exact), exact.resource_name_filter
        is_blank = name is not None and is_empty(name)
        is_unusual = as_added != [exact] or is_blank or is_empty(exact.host_filter or WILDCARD)
        matches = await _describe_acls(session, [exact], latest=latest) if is_unusual else []
        if (
            is_blank or name != as_added[0].resource_name_filter
        ):  # the pattern type `match` also finds wildcards
            matches = [acl for acl in matches if acl.resource_name == name]
        if matches:
            chosen[exact] = None
            spared |= dict.fromkeys(as_added)
        else:
            _reject_blank_names(as_added[0])
            chosen |= dict.fromkeys(as_added)
    return tuple(chosen), [acl_filter for acl_filter in spared if acl_filter not in chosen]


def _as_added(exact: DeleteAclsFilter) -> list[DeleteAclsFilter]:
    name, principal, host = exact.resource_name_filter, exact.principal_filter, exact.host_filter
    trimmed = attrs.evolve(
        exact, principal_filter=principal and parsing.trim(principal), host_filter=host and parsing.trim(host)
    )
    if name is None:
        return [trimmed]
    targets = Target(Resource(exact.resource_type_filter), name).as_added()
    return [attrs.evolve(trimmed, resource_name_filter=target.name) for target in targets]


def _check_revoked(
    session: CommandSession, spared: Sequence[Acl], removed: Sequence[Acl], *, dry_run: bool
) -> None:
    """Fails if a spared ACL still grants access, because the options name that ACL too. Warns of a spared DENY."""
    gone = set(removed)
    left = [acl for acl in spared if acl not in gone]
    if not left:
        return
    names = first_names([acl_sentence(acl) for acl in left])
    what = f"{plural(len(left), 'ACL')} with these options {'would stay' if dry_run else 'stayed'}: {names}."
    why = (
        "another ACL has the names exactly as you gave them, neither split nor trimmed, and is removed first"
    )
    remedy = "to remove the rest too, run the command again after that removal"
    if any(acl.permission_type == Permission.ALLOW for acl in left):
        raise Refused(what, why=why, remedy=remedy)
    session.printer.warn([error_text(printable(what), why=why, remedy=remedy)])


def _reject_blank_names(acl_filter: DeleteAclsFilter) -> None:
    if acl_filter.resource_name_filter is not None:
        option = value_warnings.resource_option(Resource(acl_filter.resource_type_filter))
        reject_empty(option, acl_filter.resource_name_filter, WrongUsage)
    if acl_filter.host_filter is not None:
        reject_empty(
            f"--{Permission(acl_filter.permission_type).name.lower()}-host",
            acl_filter.host_filter,
            WrongUsage,
        )


# --- options


def _pattern(text: str) -> int:
    patterns = {"any": ANY} | {member.name.lower(): int(member) for member in Pattern}
    pattern = patterns.get(text.lower())
    if pattern is None:
        raise WrongUsage(
            "Invalid --resource-pattern-type.",
            why=f"{text!r} is not a pattern type",
            remedy=f"use one of {', '.join(patterns)}",
        )
    return pattern


def _principals(option: str, texts: list[str] | None) -> list[str]:
    for text in texts or ():
        if not re.fullmatch(r"\w+:\s+", text):  # a stored ACL may have a blank name
            parsing.principal(option, text)
    return list(dict.fromkeys(texts or ()))


def _grantees(access: _Access) -> list[tuple[Permission, str, str]]:
    """Returns each (permission, principal, host) that the options name."""
    allow, deny = access.allow_principal, access.deny_principal
    for hosts, principals, name in ((access.allow_host, allow, "allow"), (access.deny_host, deny, "deny")):
        if hosts and not principals:
            raise WrongUsage(
                f"--{name}-host requires --{name}-principal.",
                why="every ACL has a principal",
                remedy=f"add --{name}-principal; User:* means all users",
            )
    allowed = _principals("--allow-principal", allow)
    denied = _principals("--deny-principal", deny)
    return [
        (permission, principal, host)
        for permission, principals, hosts in (
            (Permission.ALLOW, allowed, access.allow_host),
            (Permission.DENY, denied, access.deny_host),
        )
        for principal in principals
        for host in dict.fromkeys(hosts or (WILDCARD,))
    ]


def _mistakes(
    rights: Sequence[tuple[Target, Operation]], pattern: int, grantees: Sequence[tuple[Permission, str, str]]
) -> Iterable[str]:
    for target, operation in rights:
        if target.type is not Resource.CLUSTER:
            yield from value_warnings.for_resource(target.type, target.name, pattern)
        yield from value_warnings.for_operation(target.type, operation)
    for permission, principal, host in grantees:
        prefix = permission.name.lower()
        yield from value_warnings.for_principal(f"--{prefix}-principal", principal)
        yield from value_warnings.for_host(f"--{prefix}-host", host)


def _build_acls(
    rights: Sequence[tuple[Target, Operation]], pattern: int, grantees: Sequence[tuple[Permission, str, str]]
) -> list[Acl]:
    return [
        Acl(
            resource_type=int(target.type),
            resource_name=target.name,
            # The cluster resource has one fixed name.
            pattern_type=int(Pattern.LITERAL) if target.type is Resource.CLUSTER else pattern,
            principal=principal,
            host=host,
            operation=int(operation),
            permission_type=int(permission),
        )
        for target, operation in rights
        for permission, principal, host in grantees
    ]


# --- requests and responses


def _resource_filter(target: Target, pattern: int) -> DeleteAclsFilter:
    return DeleteAclsFilter(
        resource_type_filter=int(target.type),
        resource_name_filter=target.name,
        pattern_type_filter=int(Pattern.LITERAL) if target.type is Resource.CLUSTER else pattern,
        operation=ANY,
        permission_type=ANY,
    )


# --- output


def _text(acl: Acl) -> str:
    fields = acl_document(acl)
    return (
        f"{fields['permission']} {fields['principal']} {fields['operation']} on {fields['resource_type']} "
        f"{fields['resource_name']}"
    )


def _table(acls: Sequence[Acl]) -> Table:
    return Table(_TITLES, [tuple(acl_document(acl).values()) for acl in acls])


def _results_table(results: Mapping[Acl, str]) -> Table:
    return Table((*_TITLES, "RESULT"), [(*acl_document(acl).values(), text) for acl, text in results.items()])
