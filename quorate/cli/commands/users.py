"""`quorate users`: lists, creates, alters and deletes SCRAM credentials; the options are those of kafka-configs."""

import pathlib
import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Annotated, Any

import typer

from quorate.admin.client import impact_reading
from quorate.admin.client.earlier_values import reading_earlier_values
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.results import ItemError, check_items, check_response, error_document
from quorate.admin.text import parsing, value_warnings
from quorate.admin.text.scram_files import FileFormat, read_credentials
from quorate.admin.text.scram_text import (
    ScramText,
    mechanism_number,
    password_warnings,
    salt_and_hash,
    user_credentials,
)
from quorate.admin.text.table import Table
from quorate.admin.text.wording import first_names, plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.impact import DryRunOption, show_impact
from quorate.cli.terminal.mistakes import AsTypedOption, refuse_mistakes
from quorate.cli.terminal.options import command_group
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResult,
    CredentialInfo,
    DescribeUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
    UserName,
)
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS
lazy from quorate.procedures.health.lost_users import absent_users

app = command_group("Manage SCRAM credentials.")

UserOption = Annotated[
    list[str] | None,
    typer.Option("--user", metavar="NAME", help="User name without type: alice; may be repeated."),
]


# --- list, describe


@app.command("list")
@cluster_command
async def list_users(session: CommandSession) -> None:
    """Lists all users and their SCRAM mechanisms."""
    await _show(session, [])


@app.command("describe")
@cluster_command
async def describe_users(session: CommandSession, user: UserOption = None) -> None:
    """Describes users and their SCRAM mechanisms."""
    await _show(session, _names(user))


async def _show(session: CommandSession, names: Sequence[str]) -> None:
    request = DescribeUserScramCredentialsRequest(users=tuple(UserName(name=name) for name in names) or None)
    response = await session.read(request)
    check_response("Could not describe the users.", response.error_code, response.error_message)
    documents, rows, errors = [], [], []
    for result in response.results if names else sorted(response.results, key=lambda result: result.user):
        documents.append(
            {
                "name": result.user,
                "credentials": [_document(info) for info in result.credential_infos],
                "error": error_document(result.error_code, result.error_message),
            }
        )
        rows += [
            (result.user, _mechanism_name(info.mechanism), info.iterations)
            for info in result.credential_infos
        ]
        if result.error_code is not ErrorCode.none:
            item = f"user {result.user}"
            errors.append(ItemError(item=item, code=result.error_code, message=result.error_message))
    session.printer.show(
        {"users": documents},
        Table(("USER", "MECHANISM", "ITERATIONS"), rows),
        *([plural(len(documents), "user") if documents else "No users."] if not names else []),
    )
    check_items("described", errors, len(documents))


def _document(info: CredentialInfo) -> dict[str, Any]:
    return {"mechanism": _mechanism_name(info.mechanism), "iterations": info.iterations}


def _mechanism_name(mechanism: int) -> str:
    return SCRAM_MECHANISMS.get(mechanism, str(mechanism))


# --- create, alter

AddConfig = Annotated[
    list[str] | None,
    typer.Option(
        metavar="MECHANISM=[…]",
        help="Set a password: 'SCRAM-SHA-256=[iterations=8192,password=secret]'.",
    ),
]
AddConfigFile = Annotated[
    pathlib.Path | None,
    typer.Option(
        metavar="FILE",
        help="Read the credentials from a file, one per line. Command lines are visible to other users of the machine.",
    ),
]
FileFormatOption = Annotated[
    FileFormat | None,
    typer.Option(
        help="How to read --add-config-file; required if it makes a difference. "
        "java decodes escapes and Latin-1, as kafka-configs does."
    ),
]
PasswordOption = Annotated[
    str | None, typer.Option("--password", metavar="TEXT", help="Set this password for every mechanism.")
]


@app.command("create")
@cluster_command
async def create_users(
    session: CommandSession,
    user: UserOption = None,
    password: PasswordOption = None,
    add_config: AddConfig = None,
    add_config_file: AddConfigFile = None,
    file_format: FileFormatOption = None,
    as_typed: AsTypedOption = False,
) -> None:
    """Creates users. Prompts for the password if none is given.

    Only a salted hash of the password is sent.
    """
    names = _required(user)
    from_file = read_credentials(add_config_file, file_format)
    _refuse_mistaken_names(names, as_typed=as_typed)
    added = _added(password, add_config, from_file) or _every_mechanism(_prompt_for_password())
    _check(added, ())
    response = await session.read(DescribeUserScramCredentialsRequest(users=None))
    check_response("No user was created.", response.error_code, response.error_message)
    present = [result.user for result in response.results if result.user in names]
    if present:
        raise Refused(
            "No user was created.",
            why=f"these users already exist: {', '.join(present)}",
            remedy="to change a password, use `quorate users alter`; with --create, it also creates users",
        )
    await _alter(session, names, added, {}, verb="created")


@app.command("alter")
@cluster_command
async def alter_users(
    session: CommandSession,
    user: UserOption = None,
    password: PasswordOption = None,
    add_config: AddConfig = None,
    add_config_file: AddConfigFile = None,
    file_format: FileFormatOption = None,
    delete_config: Annotated[
        list[str] | None, typer.Option(metavar="MECHANISM,…", help="Remove the password for this mechanism.")
    ] = None,
    create: Annotated[bool, typer.Option("--create", help="Create the users that do not exist.")] = False,
    as_typed: AsTypedOption = False,
    dry_run: DryRunOption = False,
) -> None:
    """Sets and removes passwords. Prompts for a new password if no change is given.

    Refuses a user that does not exist, unless you add --create: with a misspelt name, the old password would stay
    valid. Only salted hashes of the passwords are sent.
    """
    names = _required(user)
    from_file = read_credentials(add_config_file, file_format)
    added = _added(password, add_config, from_file)
    removed = [mechanism_number("--delete-config", name) for name in parsing.names(delete_config or ())]
    _check(added, removed)
    prompts = not added and not removed
    if prompts and not sys.stdin.isatty():
        raise WrongUsage(
            "No change given.",
            remedy="add --password TEXT, --add-config-file FILE or --delete-config SCRAM-SHA-256",
        )
    if added or prompts:
        _refuse_mistaken_names(names, as_typed=as_typed)
    if prompts:
        added = _every_mechanism(_prompt_for_password())
    await _alter(
        session,
        names,
        added,
        dict.fromkeys(removed, names),
        verb="altered",
        must_exist=bool(added) and not create,
        dry_run=dry_run,
    )


def _refuse_mistaken_names(names: Sequence[str], *, as_typed: bool) -> None:
    refuse_mistakes(
        "No password was set, because a name is probably not the user's.",
        (mistake for name in names for mistake in value_warnings.for_user("--user", name)),
        as_typed=as_typed,
    )


async def _require_users(session: CommandSession, names: Sequence[str]) -> None:
    """Fails if a user does not exist. A principal may alter users without the permission to describe them."""
    absent = None
    async with reading_earlier_values(session) as reader:
        absent = await absent_users(ClusterReader(reader), names)
    if absent is None:
        session.printer.warn(
            [
                "could not check whether each user exists; a misspelt name creates a new one. See `quorate users list`"
            ]
        )
    elif absent:
        raise Refused(
            "No user was altered.",
            why=f"these users do not exist: {first_names([repr(name) for name in absent])}",
            remedy="check the names with `quorate users list`. To create a user, or to repair one that all brokers "
            "have lost, add --create",
        )


@app.command("delete")
@cluster_command
async def delete_users(
    session: CommandSession, user: UserOption = None, dry_run: DryRunOption = False
) -> None:
    """Deletes users' passwords for all mechanisms."""
    names = _required(user)
    request = DescribeUserScramCredentialsRequest(users=tuple(UserName(name=name) for name in names))
    response = await session.read(request)
    check_response("No user was deleted.", response.error_code, response.error_message)
    for result in response.results:
        check_response("No user was deleted.", result.error_code, result.error_message)
    removed = {
        mechanism: [
            result.user
            for result in response.results
            if mechanism in (info.mechanism for info in result.credential_infos)
        ]
        for mechanism in SCRAM_MECHANISMS
    }
    await _alter(session, names, [], removed, verb="deleted", dry_run=dry_run)


async def _alter(
    session: CommandSession,
    names: Sequence[str],
    added: Sequence[ScramText],
    removed: Mapping[int, Sequence[str]],
    *,
    verb: str,
    must_exist: bool = False,
    dry_run: bool = False,
) -> None:
    """Sets and removes passwords, and prints the results. `removed` has the users who lose each mechanism."""
    requests = (*_deletions(removed), *_upsertions(names, added))
    session.printer.warn(warning for credential in added for warning in password_warnings(credential))
    if must_exist:
        await _require_users(session, names)
    if verb != "created":
        read = partial(
            impact_reading.password_change_impact, session, names, [text.mechanism for text in added], removed
        )
        await show_impact(session, read, dry_run=dry_run)
    if dry_run:
        return
    # Kafka controllers accept one change per user in a request, so each mechanism has its own request.
    results: dict[str, AlterUserScramCredentialsResult] = {}
    for request in requests:
        for result in (await session.write(request)).results:
            before = results.get(result.user)
            if before is None or before.error_code is ErrorCode.none:
                results[result.user] = result
    documents, lines, errors = [], [], []
    for result in results.values():
        error = error_document(result.error_code, result.error_message)
        documents.append({"name": result.user, "error": error})
        if result.error_code is ErrorCode.none:
            lines.append(f"{verb.capitalize()} user {result.user}.")
        else:
            item = f"user {result.user}"
            errors.append(ItemError(item=item, code=result.error_code, message=result.error_message))
    session.printer.show({"users": documents}, *lines)
    check_items(verb, errors, len(names))


def _deletions(removed: Mapping[int, Sequence[str]]) -> list[AlterUserScramCredentialsRequest]:
    return [
        AlterUserScramCredentialsRequest(
            deletions=tuple(ScramCredentialDeletion(name=name, mechanism=mechanism) for name in names)
        )
        for mechanism, names in removed.items()
        if names
    ]


def _upsertions(names: Sequence[str], texts: Sequence[ScramText]) -> list[AlterUserScramCredentialsRequest]:
    return [
        AlterUserScramCredentialsRequest(upsertions=tuple(_upsertion(name, text) for name in names))
        for text in texts
    ]


def _added(password: str | None, texts: list[str] | None, from_file: list[ScramText]) -> list[ScramText]:
    if password == "":
        raise WrongUsage("Invalid --password.", why="it is empty")
    return [
        *(_every_mechanism(password) if password else ()),
        *(credential for text in texts or () for credential in user_credentials("--add-config", text)),
        *from_file,
    ]


def _every_mechanism(password: str) -> list[ScramText]:
    return [ScramText(mechanism=number, password=password) for number in SCRAM_MECHANISMS]


def _prompt_for_password() -> str:
    if not sys.stdin.isatty():
        raise WrongUsage(
            "No password given.",
            why="stdin is not a terminal, so there is no prompt",
            remedy="add --password TEXT, or --add-config-file FILE with SCRAM-SHA-256=[password=…] in it",
        )
    try:
        return str(typer.prompt("Password", hide_input=True, confirmation_prompt=True, err=True))
    except UnicodeDecodeError as error:
        raise WrongUsage(
            f"The password is not valid {error.encoding.upper()}.",
            remedy="check the terminal's encoding, and type it again without corrections",
        ) from None


def _upsertion(name: str, text: ScramText) -> ScramCredentialUpsertion:
    salt, salted = salt_and_hash(text)
    return ScramCredentialUpsertion(
        name=name, mechanism=text.mechanism, iterations=text.iterations, salt=salt, salted_password=salted
    )


def _check(added: Sequence[ScramText], removed: Iterable[int]) -> None:
    if any(text.name is not None for text in added):
        raise WrongUsage("name= is not allowed here.", why="--user names the user")
    mechanisms = [*(text.mechanism for text in added), *removed]
    parsing.reject_duplicates([_mechanism_name(mechanism) for mechanism in mechanisms])


def _required(user: list[str] | None) -> list[str]:
    names = _names(user)
    if not names:
        raise WrongUsage("No user given.", remedy="add --user NAME")
    return names


def _names(names: list[str] | None) -> list[str]:
    """Returns the distinct user names. They are not split, because a name may contain commas."""
    if names and "" in names:
        raise WrongUsage("Invalid --user.", why="the name is empty")
    return list(dict.fromkeys(names or ()))
