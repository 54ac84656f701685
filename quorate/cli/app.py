"""Defines the top-level `quorate` parser and its command groups, and runs a command line with it.

A group's module is imported when it is called (`lazy`).
"""

from collections.abc import Sequence
from typing import Annotated, Any, Final

import typer
import typer.main

from quorate.cli.terminal.alias_group import wants_json
from quorate.cli.terminal.lazy import Entry, lazy_group
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.cli.terminal.tokens import Unparsable, UsageError
from quorate.metadata.command_errors import Refused
lazy from quorate.cli.terminal.explain import translate


def _group(name: str, summary: str) -> Entry:
    return Entry(name, summary, f"{name}:app")


_SECTIONS: Final = {
    "Try it out": (
        Entry(
            "demo",
            "Start a cluster, kill its leader, check that no write is lost.",
            "failover:app",
            package="demos",
        ),
        _group("dev", "Run a cluster on loopback for development until stopped."),
        _group("lab", "Explore Raft, Paxos and quorums interactively in a browser."),
    ),
    "Run controllers and brokers": (
        _group("storage", "Format, inspect, recover and restore metadata directories."),
        _group("controller", "Run a controller."),
        _group("broker", "Run a broker."),
        _group("kafka", "Run Apache Kafka brokers on this quorum."),
    ),
    "Administer a cluster": (
        _group("profiles", "Save the address and credentials of each cluster."),
        _group("quorum", "Show quorum status; add, remove and replace voters."),
        _group("cluster", "Check the cluster's health, or whether nodes may stop."),
        _group("topics", "List, create, describe, alter and delete topics."),
        _group("brokers", "List, describe, demote, drain and unregister brokers."),
        _group("partitions", "Reassign partitions and elect leaders."),
        _group("configs", "Describe and alter dynamic configs."),
        _group("guardrails", "Protect topics, set limits and mark brokers."),
        _group("acls", "List, check, add and remove ACLs."),
        _group("quotas", "Describe and alter client quotas."),
        _group("users", "Manage SCRAM credentials."),
        _group("tokens", "Create, renew, expire and describe delegation tokens."),
        _group("features", "Describe, upgrade and downgrade feature levels."),
    ),
    "Inspect and back up metadata": (
        Entry("console", "Show a cluster and its history in the browser.", "console:console"),
        _group("history", "List, compare and undo changes of the metadata."),
        _group("log", "Dump, follow, verify, compare and export metadata logs."),
        _group("snapshot", "Back up cluster metadata and verify backups."),
        _group("image", "Browse the metadata as a tree."),
    ),
    "Leave or replace ZooKeeper": (
        _group("migrate", "Migrate a cluster from ZooKeeper, verify it, or roll back."),
        _group("zookeeper", "Run a ZooKeeper server, hold a lock, browse and copy znodes."),
    ),
    "Get help": (Entry("docs", "Read or search the manual.", "docs:docs"),),
}
"""The headings of `quorate --help`, each with the commands below it."""
GROUPS: Final = tuple(entry for entries in _SECTIONS.values() for entry in entries)
_MANUAL_HINT: Final = (
    "Some messages name a page of the manual, such as docs/recovery.md. "
    "Read it with `quorate docs docs/recovery.md`."
)


def root() -> Any:
    """Builds the parser of the whole command line."""
    app = lazy_group(
        GROUPS,
        sections=_SECTIONS,
        name="quorate",
        epilog=_MANUAL_HINT,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(_quorate)
    return typer.main.get_command(app)


def _quorate(
    version: Annotated[bool, typer.Option("--version", help="Print the version and exit.")] = False,
    debug: Annotated[
        bool, typer.Option("--debug", help="Show stack traces. Accepted anywhere in the command line.")
    ] = False,
) -> None:
    """A metadata quorum for Kafka, and a ZooKeeper ensemble for locks and leader elections.

    Exit codes: 0 success, 1 refused or failed, 2 usage error, 3 timeout, 10 unhealthy.
    """


def run(args: Sequence[str]) -> int:
    """Parses and runs one command line. Every error is raised.

    `make_command` prints a command's own errors as JSON; the parser's errors are printed here.
    """
    try:
        code = root().main(args=list(args), prog_name="quorate", standalone_mode=False)
    except (Unparsable, UsageError) as error:
        if wants_json(args):
            Printer(OutputFormat.JSON).show({"error": translate(error).document()})
        raise
    except (OSError, UnicodeError) as error:
        if "--install-completion" not in args[:1]:
            raise
        raise Refused(
            "Cannot install the completion.",
            why=f"the shell's startup file or the script cannot be read or written: {error}",
            remedy="add the output of `quorate --show-completion` to the startup file",
        ) from error
    return code if isinstance(code, int) else 0
