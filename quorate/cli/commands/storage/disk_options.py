"""Defines and reads the options that tell `storage recover` and `storage restore` about the Kafka brokers.

They say which brokers are lost, unreachable or still running, and name the inventories: the files in which `storage
inspect` lists each broker's replicas.
"""

import pathlib
from collections.abc import Sequence
from typing import Annotated

import typer

from quorate.cli.terminal.output import Printer
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.ids import is_uuid_text
from quorate.procedures.recovery.disks import Disks
from quorate.procedures.recovery.inventories import INSPECT, check_local_inventories_current, read_inventories
from quorate.procedures.recovery.live_plan import Running
from quorate.procedures.recovery.recover import Choice

InventoryOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--inventory", metavar="FILE", help="An inventory from `storage inspect`; one for each Kafka broker."
    ),
]
LostBrokerOption = Annotated[
    list[int] | None,
    typer.Option(
        "--lost-broker", metavar="ID", min=0, help="A broker whose disks are permanently lost. Repeatable."
    ),
]
AbsentBrokerOption = Annotated[
    list[int] | None,
    typer.Option(
        "--absent-broker", metavar="ID", min=0, help="A broker that cannot be reached now. Repeatable."
    ),
]
BrokersRunningOption = Annotated[
    bool,
    typer.Option("--brokers-running", help="Leave Kafka brokers running; needs each one's metadata log."),
]
TopicIdOption = Annotated[
    list[str] | None,
    typer.Option(
        "--topic-id", metavar="NAME=ID", help="The topic to keep if the disks have two with the same name."
    ),
]


def read_disks(
    printer: Printer,
    cluster_id: str,
    paths: Sequence[pathlib.Path] | None,
    lost_brokers: Sequence[int] | None,
    topic_ids: Sequence[str] | None,
    absent_brokers: Sequence[int] | None = None,
) -> Disks | None:
    """Reads and checks the brokers' inventories. Returns None if none was given."""
    if not paths:
        if absent_brokers:
            raise WrongUsage(
                "--absent-broker needs --inventory, or --brokers-running of `storage recover`.",
                remedy=f"if the other brokers have stopped, take an inventory of each: {INSPECT}",
            )
        if lost_brokers or topic_ids:
            raise WrongUsage(
                "--lost-broker and --topic-id need --inventory.",
                remedy=f"take an inventory of each broker that has its disks: {INSPECT}",
            )
        return None
    chosen_ids = _chosen_ids(topic_ids or ())
    inventories = read_inventories(paths, cluster_id)
    check_local_inventories_current(inventories, printer.progress)
    return Disks(
        inventories=inventories,
        lost_brokers=frozenset(lost_brokers or ()),
        absent_brokers=frozenset(absent_brokers or ()),
        chosen_ids=chosen_ids,
    )


def read_running(
    choice: Choice,
    absent_brokers: Sequence[int] | None,
    lost_brokers: Sequence[int] | None,
    *,
    has_inventories: bool,
) -> Running:
    """Collects the log ends for --brokers-running. Of two copies of a broker's log, the newer one counts."""
    if has_inventories:
        raise WrongUsage(
            "--brokers-running cannot be combined with --inventory or --topic-id.",
            why="an inventory is valid only while its broker is stopped",
            remedy="leave out the inventories, and name each stopped broker with --absent-broker",
        )
    logs = [
        candidate.info
        for candidate in choice.sources
        if candidate.info is not None and candidate.may_be_chosen and candidate.is_complete
    ]
    logs.sort(key=lambda info: (info.log.end.epoch, info.log.end.offset))
    return Running(
        chosen_start=choice.info.log.start,
        log_ends={info.meta.node_id: info.log.end for info in logs},
        absent_brokers=frozenset(absent_brokers or ()),
        lost_brokers=frozenset(lost_brokers or ()),
    )


def refuse_for_ensemble(**options: object) -> None:
    """Raises `WrongUsage` if one of these options was given, because they do not apply to a ZooKeeper ensemble."""
    if set_options := [f"--{name.replace('_', '-')}" for name, value in options.items() if value]:
        raise WrongUsage(f"{set_options[0]} does not apply to a ZooKeeper ensemble.", remedy="leave it out")


def _chosen_ids(texts: Sequence[str]) -> dict[str, str]:
    chosen: dict[str, str] = {}
    for text in texts:
        name, _, topic_id = text.partition("=")
        if not is_uuid_text(topic_id) or chosen.setdefault(name, topic_id) != topic_id:
            raise WrongUsage(
                f"--topic-id {text} is not valid.",
                remedy="write NAME=ID once for each topic, with the 22 characters of its id",
            )
    return chosen
