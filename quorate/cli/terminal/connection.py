"""Resolves the connection options, the environment and the profile to the servers and settings of a client."""

import os
import pathlib
from collections.abc import Mapping
from typing import Any

import attrs

from quorate.admin.text.wording import printable
from quorate.cli.terminal.output import announce
from quorate.cli.terminal.target import BOOTSTRAP_VARIABLE, PROFILE_VARIABLE, Target, choose_target
from quorate.cluster.access import ClientSettings
from quorate.metadata.command_errors import WrongUsage, option_value
from quorate.metadata.reporting import Warn
from quorate.network.addresses import Address, parse_server, parse_servers
from quorate.network.sides import Side
lazy from quorate.admin.client import profiles
lazy from quorate.cluster.client_settings import load_client_settings


class NoClusterGiven(WrongUsage):
    """Neither an option, the environment nor the file of --command-config names a server."""


def target_of(common: Mapping[str, Any]) -> Target:
    """Returns the address and the profile for these option values. Raises `WrongUsage` if the variables conflict."""
    if "profile" not in common:  # the command has found the address itself, as in a manifest
        return Target(common["bootstrap"])
    target = choose_target(Target(common["bootstrap"], common["profile"]))
    if target is None:
        raise WrongUsage(
            f"Both {PROFILE_VARIABLE} and {BOOTSTRAP_VARIABLE} are set.",
            why="they may name different clusters",
            remedy="unset one of them, or choose the cluster with --profile or --bootstrap",
        )
    return target


def resolve(
    target: Target, command_config: pathlib.Path | None, warn: Warn, defaults: ClientSettings | None = None
) -> tuple[tuple[Address, ...], ClientSettings]:
    """Returns the bootstrap servers and the client settings. `defaults` supplies missing servers and credentials.

    Raises:
        WrongUsage: no cluster is given, its address is invalid, or the profile does not exist.
    """
    settings = settings_in(command_config, warn)
    servers = None
    if target.bootstrap is not None:
        with option_value("--bootstrap", remedy="give HOST:PORT of each server, comma-separated"):
            servers = parse_servers(target.bootstrap) or (parse_server(target.bootstrap),)
    if target.profile is not None:
        settings = _with_profile(target.profile, servers, settings if command_config else None, warn)
    if defaults is not None:
        security = defaults.security if settings.security is None else settings.security
        settings = attrs.evolve(settings, servers=settings.servers or defaults.servers, security=security)
    if servers is not None:
        return servers, settings
    if settings.servers is None:
        raise NoClusterGiven(
            "No cluster given.",
            why=f"none of --bootstrap, --profile and {BOOTSTRAP_VARIABLE} is given",
            remedy="add --bootstrap HOST:PORT of a broker or controller, or --profile NAME;\n"
            "for a local cluster, run `quorate dev`",
        )
    return settings.servers, settings


def with_side_options(settings: ClientSettings, common: Mapping[str, Any], warn: Warn) -> ClientSettings:
    """Adds the settings of --broker-command-config and --controller-command-config. They replace a profile's."""
    typed = {side: settings_in(file, warn) for side, file in _side_files(common).items()}
    return attrs.evolve(settings, by_side={**settings.by_side, **typed})


def parameter_of(option: str) -> str:
    """Returns the key of a common option's value."""
    return option.removeprefix("--").replace("-", "_")


def _side_files(common: Mapping[str, Any]) -> dict[Side, pathlib.Path]:
    files = {side: common.get(parameter_of(side.option)) for side in Side}
    return {side: file for side, file in files.items() if file is not None}


def settings_in(command_config: pathlib.Path | None, warn: Warn) -> ClientSettings:
    """Reads a file of client settings. Without one, it returns the defaults."""
    if command_config is None:
        return ClientSettings()
    return load_client_settings(command_config, warn)


def name_cluster(cluster_id: str | None, address: Address | None = None, profile: str | None = None) -> None:
    """Prints which cluster a destructive command changes. One that changes files knows only the id."""
    parts = (profile and f"profile {profile}", address, f"id {printable(cluster_id or 'unknown')}")
    announce(f"Cluster: {', '.join(str(part) for part in parts if part)}")


def reject_forgotten_profile(
    common: Mapping[str, Any], servers: tuple[Address, ...], settings: ClientSettings
) -> None:
    """Raises `WrongUsage` if the profile in the environment would give its password or token to another server."""
    typed = _side_files(common)
    inherited = [settings, *(own for side, own in settings.by_side.items() if side not in typed)]
    if (
        any(map(_sends_secret, inherited))
        and (name := _inherited_profile(common))
        and not set(servers) <= set(settings.servers or ())
    ):
        raise WrongUsage(
            f"--bootstrap is not an address of the profile {name}.",
            why=f"{PROFILE_VARIABLE} names that profile, so this server would get its password or token",
            remedy=f"for the same cluster, add --profile {name}. For another one, unset {PROFILE_VARIABLE}",
        )


def _sends_secret(settings: ClientSettings) -> bool:
    sasl = settings.security.sasl if settings.security else None
    return sasl is not None and sasl.mechanism in ("PLAIN", "OAUTHBEARER")


def _inherited_profile(common: Mapping[str, Any]) -> str | None:
    """Returns the profile in the environment, if it supplies the credentials for --bootstrap."""
    target = target_of(common)
    return target.profile if all(target) and not common["profile"] and not common["command_config"] else None


def forgotten_profile_warnings(common: Mapping[str, Any]) -> list[str]:
    """Explains a failure to connect, if the profile in the environment may be meant for another cluster."""
    if (name := _inherited_profile(common)) is None:
        return []
    remedy = f"for another cluster, unset {PROFILE_VARIABLE}"
    return [f"the settings of the profile {name} were used for --bootstrap; {remedy}"]


def _with_profile(
    name: str, bootstrap: tuple[Address, ...] | None, override: ClientSettings | None, warn: Warn
) -> ClientSettings:
    """Returns a profile's settings, or its servers and its sides' settings with those of --command-config."""
    try:
        profile = profiles.read(name)
    except WrongUsage:
        if name == os.environ.get(PROFILE_VARIABLE):
            warn([f"{PROFILE_VARIABLE} does not name a profile; correct it, or unset it"])
        raise
    settings = profile.client_settings(warn)
    if bootstrap is not None:
        # With other servers and other credentials, the command may well be meant for another cluster.
        if override is not None and not set(bootstrap) <= set(settings.servers or ()):
            return override
        return attrs.evolve(override or settings, by_side=settings.by_side)
    if settings.servers is None:
        raise WrongUsage(
            f"The profile {name} has no address.",
            where=str(profile.path),
            remedy="set bootstrap.servers in it, or add --bootstrap",
        )
    if override is not None and override.servers and set(override.servers).isdisjoint(settings.servers):
        raise WrongUsage(
            f"The profile {name} and --command-config name different servers.",
            remedy=f"choose the servers with --bootstrap, or use the file without --profile and {PROFILE_VARIABLE}",
        )
    return attrs.evolve(override or settings, servers=settings.servers, by_side=settings.by_side)
