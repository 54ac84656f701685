"""`quorate profiles`: creates, lists, describes and deletes the named client settings that --profile selects."""

import os
import pathlib
from typing import Annotated, Any

import attrs
import typer

from quorate.admin.client import profile_files, profiles
from quorate.admin.client.impact import Impact
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural, printable
from quorate.cli.terminal.impact import DryRunOption, show_dry_run
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.options import BrokerConfigOption, ControllerConfigOption, command_group
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.target import PROFILE_VARIABLE
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.explained import ExplainedError
from quorate.network.sides import Side
from quorate.server.config import files
from quorate.server.config.settings import RawSettings, Text

app = command_group("Save the address and credentials of each cluster.")

_Name = Annotated[str, typer.Argument(metavar="NAME", help="The profile's name.")]


@app.command("create")
@offline_command
def create_profile(
    printer: Printer,
    name: _Name,
    bootstrap: Annotated[
        str | None,
        typer.Option(
            "--bootstrap",
            "--bootstrap-server",
            "--bootstrap-controller",
            metavar="HOST:PORT,…",
            help="The cluster's brokers or controllers. Default: those of --command-config.",
        ),
    ] = None,
    command_config: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--command-config", metavar="FILE", help="Client settings to copy, such as TLS and SASL."
        ),
    ] = None,
    broker_config: BrokerConfigOption = None,
    controller_config: ControllerConfigOption = None,
    pairs: Annotated[
        list[str] | None,
        typer.Option("--set", metavar="KEY=VALUE", help="A client setting; may be repeated."),
    ] = None,
    replace: Annotated[bool, typer.Option("--replace", help="Replace the profile if it exists.")] = False,
) -> None:
    """Saves client settings under a name.

    Other commands use them with --profile NAME or QUORATE_PROFILE. Only you can read the file. Certificates are not
    copied: the profile has their absolute paths. See docs/command-line.md#profiles-for-several-clusters.

    The profile records what the settings mean to Kafka in your current shell: the JAAS file of KAFKA_OPTS, the key of a
    keystore, the user of KRB5CCNAME and the servers' Kerberos realm. It never reads the KAFKA_OPTS of the shell that
    uses it. Placeholders stay unresolved, so the values of `${env:…}` are not saved, nor is KRB5_CONFIG.
    """
    if not all(
        pair.strip().find("=") > 0 for pair in pairs or ()
    ):  # it may be a password, so it is not shown
        raise WrongUsage("Invalid --set.", remedy="write KEY=VALUE")
    given = {key: Text(value, "--set") for key, value in parsing.one_pair_each("--set", pairs or ()).items()}
    if bootstrap is not None:
        given["bootstrap.servers"] = Text(bootstrap, "--bootstrap")
    raw = RawSettings.of({}, "--set") if command_config is None else files.read(command_config)
    replaced = () if given.keys().isdisjoint(profiles.ADDRESS_KEYS) else profiles.ADDRESS_KEYS
    copied = {key: text for key, text in raw.texts.items() if key not in replaced}
    paths = {Side.BROKERS: broker_config, Side.CONTROLLERS: controller_config}
    side_files = {side: files.read(path) for side, path in paths.items() if path is not None}
    raw = attrs.evolve(raw, texts=copied | given)
    profile = profiles.create(name, raw, side_files, printer.warn, replace=replace)
    printer.warn(profile.warnings())
    printer.show(
        _document(profile),
        f"Saved the profile {name} in {profile.path}.",
        f"Try it with `quorate quorum status --profile {name}`.",
    )


@app.command("list")
@offline_command
def list_profiles(printer: Printer) -> None:
    """Lists the profiles and their addresses."""
    documents = [_list_entry(printer, name) for name in profile_files.names()]
    rows = [
        (
            entry["name"],
            printable(entry["bootstrap"] or "-"),
            printable(entry["security_protocol"] or "-"),
            "unusable" if entry["problem"] else f"in {PROFILE_VARIABLE}" if entry["selected"] else "",
        )
        for entry in documents
    ]
    directory = profile_files.directory()
    printer.show(
        {"directory": str(directory), "profiles": documents},
        Table(("PROFILE", "BOOTSTRAP", "SECURITY", "NOTE"), rows),
        f"{plural(len(rows), 'profile')} in {directory}"
        if rows
        else f"No profiles. Create one with {profile_files.CREATE_HINT}.",
    )


@app.command("describe")
@offline_command
def describe_profile(printer: Printer, name: _Name) -> None:
    """Shows a profile's settings, without secrets."""
    profile = profiles.read(name)
    printer.warn(profile.warnings())
    rows = [
        (key, "(hidden)" if value is None else printable(value)) for key, value in profile.shown().items()
    ]
    printer.show(_document(profile), f"Profile {name}: {profile.path}", Table(("KEY", "VALUE"), sorted(rows)))


@app.command("delete")
@offline_command
def delete_profile(printer: Printer, name: _Name, dry_run: DryRunOption = False) -> None:
    """Deletes a profile, but not its certificates."""
    paths = profile_files.existing_files(name)
    if dry_run:
        show_dry_run(printer, Impact(targets=[f"delete {path}" for path in paths]))
        return
    for path in paths:
        path.unlink()
    if name == os.environ.get(PROFILE_VARIABLE):
        printer.warn([f"{PROFILE_VARIABLE} still names this profile; unset it"])
    printer.show({"name": name, "file": str(paths[0])}, f"Deleted the profile {name}.")


def _document(profile: profiles.Profile) -> dict[str, Any]:
    settings = [
        {"key": key, "value": value, "sensitive": value is None}
        for key, value in sorted(profile.shown().items())
    ]
    return {"name": profile.path.stem, "file": str(profile.path), "settings": settings}


def _list_entry(printer: Printer, name: str) -> dict[str, Any]:
    """Summarizes a profile. A broken one causes only a warning, so that it does not hide the others."""
    entry = {"name": name, "selected": name == os.environ.get(PROFILE_VARIABLE)}
    try:
        profile = profiles.read(name)
    except ExplainedError as error:
        printer.warn([error.text()])
        return {**entry, "bootstrap": None, "security_protocol": None, "problem": error.text()}
    printer.warn(profile.warnings())
    shown = profile.shown()
    return {
        **entry,
        "bootstrap": next(filter(None, map(shown.get, profiles.ADDRESS_KEYS)), None),
        "security_protocol": shown.get("security.protocol", "PLAINTEXT"),
        "problem": None,
    }
