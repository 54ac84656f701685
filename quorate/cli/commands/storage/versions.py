"""`quorate storage version-mapping` and `feature-dependencies`: print feature levels as kafka-storage does."""

from typing import Annotated, Any

import typer

from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer
from quorate.metadata.command_errors import WrongUsage, option_value
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import (
    METADATA_VERSION,
    METADATA_VERSIONS,
    NEEDED_METADATA_VERSION,
    NEW_CLUSTER_METADATA_VERSION,
    SUPPORTED,
    default_features,
    parse_metadata_version,
)


@offline_command
def version_mapping(
    printer: Printer,
    release_version: Annotated[
        str | None,
        typer.Option(
            "--release-version",
            "-r",
            metavar="VERSION",
            help="A metadata.version, such as 21, 3.9 or 3.9-IV0. Default: that of `storage format`.",
        ),
    ] = None,
) -> None:
    """Shows the default feature levels of a release."""
    with option_value("--release-version"):
        version = parse_metadata_version(release_version or str(NEW_CLUSTER_METADATA_VERSION))
    levels = dict.fromkeys(SUPPORTED, 0) | default_features(version)
    levels |= {METADATA_VERSION: version, KRAFT_VERSION: int(version >= SUPPORTED[METADATA_VERSION].lowest)}
    printer.show({"features": levels}, *(_text(name, level) for name, level in levels.items()))


@offline_command
def feature_dependencies(
    printer: Printer,
    feature: Annotated[
        list[str],
        typer.Option("--feature", "-f", metavar="NAME=LEVEL", help="A feature's level; may be repeated."),
    ],
) -> None:
    """Shows what a feature level requires."""
    documents: list[dict[str, Any]] = []
    lines: list[str] = []
    for name, level in map(_feature_level, feature):
        needed = [version for since, version in NEEDED_METADATA_VERSION.get(name, ()) if level >= since]
        documents.append(
            {"name": name, "level": level, "requires": {METADATA_VERSION: max(needed)} if needed else {}}
        )
        if needed:
            lines += [f"{_text(name, level)} requires:", f"    {_text(METADATA_VERSION, max(needed))}"]
        else:
            lines.append(f"{_text(name, level)} has no dependencies.")
    printer.show({"features": documents}, *lines)


def _feature_level(text: str) -> tuple[str, int]:
    name, _, level = (part.strip() for part in text.partition("="))
    if name not in SUPPORTED:
        raise WrongUsage("Invalid --feature.", why=f"{text}: the features are {', '.join(sorted(SUPPORTED))}")
    if name == METADATA_VERSION:
        with option_value("--feature"):
            return name, parse_metadata_version(level)
    if level not in map(str, range(SUPPORTED[name].highest + 1)):
        raise WrongUsage("Invalid --feature.", why=f"{text}: the levels are 0 to {SUPPORTED[name].highest}")
    return name, int(level)


def _text(name: str, level: int) -> str:
    return f"{name}={level}" + (f" ({METADATA_VERSIONS[level].name})" if name == METADATA_VERSION else "")
