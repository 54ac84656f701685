"""`quorate tokens`: creates, renews, expires and describes delegation tokens, as kafka-delegation-tokens does."""

import base64
import binascii
import datetime
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any

import typer

from quorate.admin.client import impact_reading
from quorate.admin.client.results import check_response
from quorate.admin.text.parsing import principal, trim
from quorate.admin.text.table import Table
from quorate.admin.text.value_warnings import for_principal
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.impact import DryRunOption, show_impact
from quorate.cli.terminal.mistakes import AsTypedOption, refuse_mistakes
from quorate.cli.terminal.options import command_group
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.protocol.tokens import (
    CreateDelegationTokenRequest,
    DescribedDelegationToken,
    DescribeDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
    TokenPrincipal,
)

app = command_group("Create, renew, expire and describe delegation tokens.")

HmacOption = Annotated[
    str, typer.Option("--hmac", metavar="BASE64", help="The token's HMAC, as printed by `create`.")
]
OwnerOption = Annotated[
    list[str] | None,
    typer.Option("--owner-principal", metavar="User:NAME", help="Owner of the token."),
]


@app.command("create")
@cluster_command
async def create_token(
    session: CommandSession,
    owner_principal: Annotated[
        str | None,
        typer.Option(metavar="User:NAME", help="Owner of the new token. Default: the authenticated user."),
    ] = None,
    renewer_principal: Annotated[
        list[str] | None,
        typer.Option(
            metavar="User:NAME", help="Principal that may renew the token besides the owner; may be repeated."
        ),
    ] = None,
    max_life_time_period: Annotated[
        int,
        typer.Option(metavar="MS", help="Maximum lifetime; -1: the cluster's maximum."),
    ] = -1,
    as_typed: AsTypedOption = False,
) -> None:
    """Creates a delegation token and prints its HMAC (its password)."""
    kind, name = (None, None) if owner_principal is None else principal("--owner-principal", owner_principal)
    renewers = [principal("--renewer-principal", text) for text in renewer_principal or ()]
    mistakes = [] if owner_principal is None else [*for_principal("--owner-principal", trim(owner_principal))]
    for text in renewer_principal or ():
        mistakes += for_principal("--renewer-principal", trim(text))
    refuse_mistakes(
        "The token was not created, because a principal is probably mistaken.", mistakes, as_typed=as_typed
    )
    response = await session.write(
        CreateDelegationTokenRequest(
            owner_principal_type=kind,
            owner_principal_name=name,
            renewers=tuple(
                TokenPrincipal(principal_type=kind, principal_name=name) for kind, name in renewers
            ),
            max_lifetime_ms=max_life_time_period,
        )
    )
    check_response("The token was not created.", response.error_code, None)
    token = DescribedDelegationToken(
        principal_type=response.principal_type,
        principal_name=response.principal_name,
        token_requester_principal_type=response.token_requester_principal_type,
        token_requester_principal_name=response.token_requester_principal_name,
        issue_timestamp=response.issue_timestamp_ms,
        expiry_timestamp=response.expiry_timestamp_ms,
        max_timestamp=response.max_timestamp_ms,
        token_id=response.token_id,
        hmac=response.hmac,
    )
    renewer_texts = [f"{kind}:{name}" for kind, name in renewers]
    session.printer.show({"token": _document(token, renewer_texts)}, *_lines(token, renewer_texts))


@app.command("renew")
@cluster_command
async def renew_token(
    session: CommandSession,
    hmac: HmacOption,
    renew_time_period: Annotated[
        int, typer.Option(metavar="MS", help="Renewal period from now; -1: the cluster's maximum.")
    ] = -1,
) -> None:
    """Renews a delegation token."""
    request = RenewDelegationTokenRequest(hmac=_hmac(hmac), renew_period_ms=renew_time_period)
    response = await session.write(request)
    check_response("The token was not renewed.", response.error_code, None)
    expiry_ms = response.expiry_timestamp_ms
    session.printer.show({"expires_ms": expiry_ms}, f"The token is renewed until {_time(expiry_ms)}.")


@app.command("expire")
@cluster_command
async def expire_token(
    session: CommandSession,
    hmac: HmacOption,
    expiry_time_period: Annotated[
        int, typer.Option(metavar="MS", help="Time from now until it expires; -1: remove it immediately.")
    ] = -1,
    dry_run: DryRunOption = False,
) -> None:
    """Expires a delegation token."""
    request = ExpireDelegationTokenRequest(hmac=_hmac(hmac), expiry_time_period_ms=expiry_time_period)
    await show_impact(
        session, partial(impact_reading.token_expiry_impact, session, request.hmac), dry_run=dry_run
    )
    if dry_run:
        return
    response = await session.write(request)
    check_response("The token was not expired.", response.error_code, None)
    removed = expiry_time_period < 0
    expiry_ms = None if removed else response.expiry_timestamp_ms
    text = (
        "The token is removed." if removed else f"The token expires at {_time(response.expiry_timestamp_ms)}."
    )
    session.printer.show({"expires_ms": expiry_ms, "removed": removed}, text)


@app.command("describe")
@cluster_command
async def describe_tokens(session: CommandSession, owner_principal: OwnerOption = None) -> None:
    """Describes the delegation tokens you may see.

    These are your own tokens, tokens you may renew, and tokens that an ACL on them or their owners lets you describe.
    """
    owners = [principal("--owner-principal", text) for text in owner_principal or ()]
    principals = (TokenPrincipal(principal_type=kind, principal_name=name) for kind, name in owners)
    response = await session.read(DescribeDelegationTokenRequest(owners=tuple(principals) or None))
    check_response("Could not describe the tokens.", response.error_code, None)
    titles = ("TOKEN", "OWNER", "RENEWERS", "ISSUED", "EXPIRES", "ENDS", "HMAC")
    shown = [
        (token, [f"{renewer.principal_type}:{renewer.principal_name}" for renewer in token.renewers])
        for token in response.tokens
    ]
    session.printer.show(
        {"tokens": [_document(token, renewers) for token, renewers in shown]},
        Table(titles, [_row(token, renewers) for token, renewers in shown]),
        plural(len(shown), "token") if shown else "No tokens.",
    )


def _hmac(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        raise WrongUsage("Invalid --hmac.", why="it is not base64") from None


def _document(token: DescribedDelegationToken, renewers: Sequence[str]) -> dict[str, Any]:
    return {
        "id": token.token_id,
        "hmac": base64.b64encode(token.hmac).decode(),
        "owner": f"{token.principal_type}:{token.principal_name}",
        "requester": f"{token.token_requester_principal_type}:{token.token_requester_principal_name}",
        "renewers": list(renewers),
        "issued_ms": token.issue_timestamp,
        "expires_ms": token.expiry_timestamp,
        "ends_ms": token.max_timestamp,
    }


def _row(token: DescribedDelegationToken, renewers: Sequence[str]) -> tuple[str | None, ...]:
    return (
        token.token_id,
        f"{token.principal_type}:{token.principal_name}",
        ",".join(renewers) or None,
        _time(token.issue_timestamp),
        _time(token.expiry_timestamp),
        _time(token.max_timestamp),
        base64.b64encode(token.hmac).decode(),
    )


def _lines(token: DescribedDelegationToken, renewers: Sequence[str]) -> list[str | Table]:
    titles = ("TOKEN", "OWNER", "RENEWERS", "ISSUED", "EXPIRES", "ENDS")
    hmac = base64.b64encode(token.hmac).decode()
    return [Table(titles, [_row(token, renewers)[:-1]]), f"HMAC: {hmac}"]


def _time(wall_ms: int) -> str:
    moment = datetime.datetime.fromtimestamp(wall_ms / 1000, datetime.UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")
