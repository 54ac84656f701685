"""Builds the numbered instructions that `storage recover` and `storage restore` print at the end, with the commands
that start the new quorum, prepare the brokers and check the result.
"""

import pathlib
import shlex
import uuid
from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs

from quorate.controller.handlers.recovery import holds_kafka_brokers
from quorate.metadata.ids import uuid_to_text
from quorate.procedures.recovery.initial_metadata import InitialMetadata
from quorate.procedures.recovery.remarks import SILENT_HOST_DELAY, RemarkKind

_CONFIG_RISK_KINDS: Final = (
    RemarkKind.REJECTED_CONFIGS,
    RemarkKind.RETENTION,
    RemarkKind.COMPACTION,
    RemarkKind.NEWER_CONFIG,
    RemarkKind.TAKEN_BACK,
)


@attrs.frozen
class Step:
    """One instruction for the operator, with the commands to run."""

    text: str
    commands: tuple[str, ...] = ()

    def document(self) -> dict[str, Any]:
        return {"text": self.text, "commands": list(self.commands)}


@attrs.frozen(kw_only=True)
class FirstController:
    """The recovered or restored controller that the instructions refer to."""

    node_id: int
    address: str
    recovery_id: uuid.UUID
    config: pathlib.Path | None
    new_directory: pathlib.Path | None = None
    """The new metadata directory, if it differs from the one in the controller's configuration."""
    other_voters: tuple[int, ...] = ()
    """The other voters, which must be restored from the same backup."""


def next_steps(
    initial_metadata: InitialMetadata,
    first: FirstController,
    inventories: Sequence[pathlib.Path],
    command_config: pathlib.Path | None = None,
) -> list[Step]:
    """Returns the operator's remaining steps. There are none if the brokers are new or still blocked."""
    if initial_metadata.is_for_new_brokers or holds_kafka_brokers(initial_metadata.image):
        return []
    connect_options = ["--bootstrap", first.address]
    if command_config is not None:
        connect_options += ["--command-config", str(command_config)]
    starts_brokers = initial_metadata.has_kafka_brokers and initial_metadata.running is None
    kinds = {remark.kind for remark in initial_metadata.remarks}
    steps: list[Step] = []
    if initial_metadata.running is not None:
        steps += _prepare_addresses(initial_metadata, first)
    elif RemarkKind.BROKER_FILE in kinds:
        steps.append(Step("Change the brokers' configuration as the report says, before their next start."))
    if starts_brokers:
        steps += _prepare_brokers(initial_metadata)
    steps += _start_controllers(initial_metadata, first)
    if not kinds.isdisjoint(_CONFIG_RISK_KINDS):
        steps.append(
            Step(
                f"Correct the configs that the report names, with `{_command('configs alter', *connect_options)}`."
            )
        )
    if starts_brokers:
        steps.append(Step("Start the Kafka brokers, in any order."))
    steps += _missing_brokers(initial_metadata, connect_options)
    options = [arg for path in inventories for arg in ("--inventory", path)]
    check = _command("quorum check-recovery", "--wait", *connect_options, *options)
    steps.append(Step("Wait until the recovery is finished, and then take a backup:", (check,)))
    if initial_metadata.running is not None and RemarkKind.BROKER_FILE in kinds:
        steps.append(
            Step("Only then change the brokers' configuration as the report says, and do a rolling restart.")
        )
    return steps


def step_lines(steps: Sequence[Step]) -> list[str]:
    lines = ["", "Next:"] if steps else []
    for number, step in enumerate(steps, 1):
        lines += [f"{number:3}. {step.text}", *(f"       {command}" for command in step.commands)]
    return lines


def _command(name: str, *args: object) -> str:
    return f"quorate {name} {shlex.join(map(str, args))}"


def _prepare_addresses(initial_metadata: InitialMetadata, first: FirstController) -> Iterator[Step]:
    def addresses(kind: RemarkKind) -> list[str]:
        return [remark.subject for remark in initial_metadata.remarks if remark.kind is kind]

    if first.address in addresses(RemarkKind.CONTROLLER_ADDRESS):
        yield Step(
            f"Restart no broker: it could not register. Make an address that the brokers know lead to {first.address}. "
            "If you cannot, recover with stopped brokers instead (docs/recovery.md#new-addresses)."
        )
    if old := addresses(RemarkKind.SILENT_HOST):
        yield Step(
            f"If the host of {' or '.join(old)} is down, make that address reset connections. Otherwise producers "
            f"can stall (docs/recovery.md#a-silent-host). {SILENT_HOST_DELAY}"
        )


def _prepare_brokers(initial_metadata: InitialMetadata) -> Iterator[Step]:
    def set_aside(file: str) -> str:
        return _command("storage set-aside", file, "--epoch", initial_metadata.snapshot_id.epoch)

    if initial_metadata.disks is None:
        commands = [set_aside("SERVER_PROPERTIES")]
    else:
        commands = [
            f"{set_aside(broker.server_properties)}    # broker {broker.broker_id}, on {broker.host}"
            for broker in initial_metadata.disks.inventories
        ]
    yield Step("Prepare each stopped Kafka broker for the new quorum:", tuple(commands))


def _start_controllers(initial_metadata: InitialMetadata, first: FirstController) -> Iterator[Step]:
    state = initial_metadata.image.recovery_state
    former = [] if state is None else [voter.partition("@")[::2] for voter in state.former_addresses]
    if first.new_directory is not None:
        yield Step(
            f"In the configuration of controller {first.node_id}, set metadata.log.dir={first.new_directory}."
        )
    if former and first.address not in (address for _, address in former):
        yield Step(
            f"Old voters that return do not ask {first.address}. Unless this is only a trial, set "
            f"quorate.stop.former.voters={uuid_to_text(first.recovery_id)} in the configuration of "
            f"controller {first.node_id}."
        )
    if first.other_voters:
        others = ", ".join(map(str, first.other_voters))
        yield Step(f"Restore controller {others} with the same files and options, and start each one.")
    yield Step(
        f"Start controller {first.node_id}:", (_command("controller start", first.config or "CONFIG"),)
    )
    missing = 0 if state is None else state.former_voters - 1 - len(first.other_voters)
    if missing > 0:
        voting = {str(voter) for voter in (first.node_id, *first.other_voters)}
        names = ", ".join(f"{node_id} at {address}" for node_id, address in former if node_id not in voting)
        yield Step(
            f"Add {missing} more of the voters{f' ({names})' if names else ''}, "
            "each on its host with its own configuration:",
            ("quorate storage join CONFIG", "quorate controller start CONFIG"),
        )


def _missing_brokers(initial_metadata: InitialMetadata, connect_options: Sequence[str]) -> Iterator[Step]:
    for broker_id in initial_metadata.image.absent_brokers:
        give_up = _command("brokers unregister", "--id", broker_id, *connect_options)
        yield Step(
            f"Bring broker {broker_id} back. To go on without it, make sure that it has stopped, and run `{give_up}`."
        )
    state = initial_metadata.image.recovery_state
    for lost in () if state is None else state.lost_brokers:
        yield Step(
            f"Start broker {lost.broker_id} on new disks, or move its replicas with `quorate brokers drain`."
        )
