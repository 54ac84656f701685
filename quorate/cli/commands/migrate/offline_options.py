"""The options that `migrate plan --to` and the steps of `migrate offline` share."""

import contextlib
import pathlib
from collections.abc import Sequence
from typing import Annotated

import typer

from quorate.admin.text.parsing import one_pair_each
from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.disks.kafka_disks.segments import Unreadable, read_small
from quorate.disks.kafka_disks.source_release import (
    Releases,
    parse_release,
)
from quorate.metadata.command_errors import WrongUsage
from quorate.network.security import store_formats
from quorate.procedures.offline_migration.controller_config import OWN_KEYS, ControllerChoices
from quorate.procedures.offline_migration.formats import ControllersOf
from quorate.procedures.offline_migration.server_properties import Protocol

ManifestOption = Annotated[
    pathlib.Path, typer.Option("--manifest", metavar="FILE", help="The manifest that `convert` wrote.")
]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Check and show everything; write nothing.")]
ControllersOfOption = Annotated[
    ControllersOf, typer.Option("--controllers-of", help="The controller implementation to migrate to.")
]
ControllerSecurityOption = Annotated[
    Protocol | None,
    typer.Option(
        "--controller-security",
        case_sensitive=False,
        metavar="PROTOCOL",
        help="Security protocol of the controller listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. "
        "Default: the inter-broker protocol.",
    ),
]
ControllerSetOption = Annotated[
    list[str] | None,
    typer.Option(
        "--controller-set",
        metavar="KEY=VALUE",
        help="A setting for the controller configurations; an empty value omits the key. Repeatable.",
    ),
]
SourceOption = Annotated[
    str | None,
    typer.Option(
        "--from",
        metavar="RELEASE",
        help="The Kafka release that the brokers run in ZooKeeper mode, such as 2.8.2. "
        "Keys that it ignores are not migrated.",
    ),
]
LostBrokerOption = Annotated[
    list[int] | None,
    typer.Option(
        "--lost-broker", metavar="ID", min=0, help="A broker whose disks are permanently lost. Repeatable."
    ),
]


def old_release(option: str, text: str | None) -> Release | None:
    """Parses an option that names a Kafka release with ZooKeeper mode."""
    if text is None:
        return None
    release = parse_release(text)
    if release is None or not Releases().includes(Releases.only(release)):
        raise WrongUsage(
            f"Invalid {option}.", why=f"{text!r} is not a release of Kafka from 2.0 to 3.9, such as 2.8.2"
        )
    return release


def controller_choices(security: Protocol | None, pairs: Sequence[str] | None) -> ControllerChoices:
    settings = one_pair_each("--controller-set", pairs or ())
    if per_node_keys := [key for key in OWN_KEYS if key in settings]:
        raise WrongUsage(
            f"--controller-set cannot change {per_node_keys[0]}.",
            why="it differs between the controllers",
            remedy="use --controllers and --metadata-dir of `convert`, or edit the files",
        )
    return ControllerChoices(security=security, settings=settings)


def is_jceks(path: str) -> bool | None:
    """Tells whether the file is a Java key store. Returns None if it cannot be read on this host."""
    with contextlib.suppress(OSError, ValueError, Unreadable):
        if content := read_small(path):
            return store_formats.is_jceks(content)
    return None
