"""`quorate quorum check-controller`: checks whether a Quorate controller can join a quorum of Kafka controllers.

With `--write-from`, it first generates the controller's configuration from that of a Kafka controller.
"""

import contextlib
import os
import pathlib
from collections.abc import Iterator, Sequence
from typing import Annotated, Any, Final

import attrs
import trio
import typer

from quorate.admin.client.quorum_voters import VoterReport, describe_voters
from quorate.admin.text.shell import quote
from quorate.admin.text.wording import printable
from quorate.cli.terminal.command import command_session, with_cluster_options
from quorate.cli.terminal.command_line import with_target
from quorate.cli.terminal.connection import target_of
from quorate.cli.terminal.options import AcceptOption, ConfigArgument
from quorate.cli.terminal.output import Printer
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.metadata.command_errors import Unhealthy, WrongUsage, option_value
from quorate.metadata.explained import ExplainedError, error_text
from quorate.metadata.ownership import Owner, give
from quorate.metadata.printable import printable_message
from quorate.network.addresses import SecurityProtocol, parse_server
from quorate.procedures.mixed_quorum.broker_half import broker_content, broker_path, write_broker_file
from quorate.procedures.mixed_quorum.file_check import ControllerFile, Verdict, check_file, load_file
from quorate.procedures.mixed_quorum.kafka_files import (
    ControllerLocation,
    KafkaFile,
    WrittenFile,
    check_kept_file,
    read_kafka_file,
    write_from,
)
from quorate.procedures.mixed_quorum.systemd_unit import unit_advice, unit_findings

_LABELS: Final = {
    VoterSeverity.REFUSED: "Refused",
    VoterSeverity.NO_VOTE: "Cannot vote yet",
    VoterSeverity.WARNING: "Warning",
    VoterSeverity.UNKNOWN: "Not checked",
}

KafkaConfigOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--kafka-config",
        metavar="FILE",
        help="A Kafka controller's configuration, for the settings that its API does not report. Repeatable.",
    ),
]
WriteFromOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--write-from",
        metavar="FILE",
        help="First generate CONFIG from this Kafka controller configuration, unless CONFIG exists. "
        "For a node in combined mode, also write kafka-broker-ID.properties beside it.",
    ),
]
NodeIdOption = Annotated[
    int | None,
    typer.Option("--node-id", metavar="ID", min=0, help="With --write-from: an unused id, for a standby."),
]
AddressOption = Annotated[
    list[str] | None,
    typer.Option(
        "--address",
        metavar="HOST:PORT",
        help="With --write-from: the controller's own address. Repeat it for further controller listeners.",
    ),
]
DirectoryOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--metadata-log-dir",
        metavar="DIRECTORY",
        help="With --write-from: a new directory. Default: on the same volume as the Kafka controller's.",
    ),
]
WriteOnlyOption = Annotated[
    bool,
    typer.Option(
        "--write-only", help="With --write-from: skip the checks, for example if the quorum is lost."
    ),
]


@with_cluster_options
def check_controller(
    printer: Printer,
    common: dict[str, Any],
    config: ConfigArgument,
    kafka_config: KafkaConfigOption = None,
    source: WriteFromOption = None,
    node_id: NodeIdOption = None,
    address: AddressOption = None,
    directory: DirectoryOption = None,
    write_only: WriteOnlyOption = False,
    accept: AcceptOption = None,
) -> None:
    """Checks if a controller can join a Kafka quorum.

    Lists the features and settings of this cluster that Quorate does not support, and the settings that differ.
    If the controller can take over a Kafka voter, it prints the remaining commands.
    It changes nothing in the cluster, and the controller need not be running.
    Without --bootstrap and --command-config it uses the servers and credentials in CONFIG.

    Exit code 10 if the controller cannot replace the voter that has its node.id, or, with another id, be a standby.
    """
    with option_value("--address", remedy="use the form HOST:PORT"):
        addresses = tuple(map(parse_server, address or ()))
    location = ControllerLocation(node_id=node_id, addresses=addresses, directory=directory)
    if source is None and location != ControllerLocation():
        raise WrongUsage(
            "--node-id, --address and --metadata-log-dir need --write-from.", remedy="edit CONFIG instead"
        )
    if source is None and write_only:
        raise WrongUsage(
            "--write-only needs --write-from.", remedy="name the Kafka controller's configuration there"
        )
    kafka_files = [read_kafka_file(path) for path in kafka_config or ()]
    written = None
    if source is not None:
        kafka_files.append(read_kafka_file(source))
        is_take_over = node_id in (None, kafka_files[-1].node_id) and not write_only
        owner = kafka_files[-1].owner() if is_take_over else None
        if os.path.isfile(config) and not config.samefile(source):
            check_kept_file(kafka_files[-1], config, location)
            lines = _kept_lines(
                config, owner, has_options=location != ControllerLocation(), accepted=accept or ()
            )
        else:
            written = _write(
                printer, common, kafka_files[-1], config, location, accept or (), write_only=write_only
            )
            if owner is not None:
                give(config, owner)
            lines = _written_lines(config, written, owner)
        if write_only:
            printer.show({"written": None if written is None else written.document()}, *lines)
            return
        if printer.is_text:  # now, because the cluster may not respond
            printer.show({}, *lines)
    verdict = _verdict(printer, common, config, kafka_files, accept or ())
    unsaved = () if written else accept or ()
    _report(printer, verdict, written, _next_steps(verdict, config, kafka_files, unsaved))


def _write(
    printer: Printer,
    common: dict[str, Any],
    kafka: KafkaFile,
    config: pathlib.Path,
    location: ControllerLocation,
    accepted: Sequence[str],
    *,
    write_only: bool,
) -> WrittenFile:
    """Writes the Quorate controller's configuration from that of a Kafka controller.

    It writes twice if the result depends on the voter's address or on the kind of quorum, because the credentials to
    ask for those are in that file. `--write-only` prepares a recovery or a replacement, so its quorum is dynamic.
    """
    location = attrs.evolve(location, is_static=not write_only and kafka.has_static_log())
    is_combined = "broker" in kafka.listed("process.roles") and bool(location.addresses)
    broker_half = broker_content(kafka, location.addresses[0]) if is_combined else None
    written = write_from(kafka, config, location, accepted)
    is_derived = written.lacks_host or "advertised.listeners" in written.changed
    may_be_static = "controller.quorum.voters" in kafka.written and not write_only
    file = load_file(config) if is_derived or may_be_static else None
    report = trio.run(_voter_report, printer, common, file) if isinstance(file, ControllerFile) else None
    if report is not None:
        logged = report.listeners.get(kafka.node_id, ())
        is_static = report.is_static and not write_only
        config.unlink()
        written = write_from(
            kafka, config, attrs.evolve(location, logged=logged, is_static=is_static), accepted
        )
    printer.warn(_assumption_warnings(kafka, written, location))
    if write_only:  # otherwise the check reports them
        printer.warn(f"the controller would not start here: {problem}" for problem in written.problems)
    if broker_half is None:
        return written
    path = broker_path(kafka, config)
    if not write_broker_file(path, broker_half):
        why = f"{path} exists, and has other content"
        printer.warn([f"the broker's file was not written: {why}. Move it, delete {config}, and repeat"])
        return written
    if owner := kafka.owner():
        give(path, owner)
    return attrs.evolve(written, broker_file=path)


def _assumption_warnings(
    kafka: KafkaFile, written: WrittenFile, location: ControllerLocation
) -> Iterator[str]:
    yield from map(printable, (*written.monitoring_warnings, *written.warnings))
    if written.lacks_host:
        yield (
            f"neither the Kafka configuration nor the quorum has the host of controller {kafka.node_id}, so it "
            "would advertise this machine's name. Set advertised.listeners to the address that the other nodes use"
        )
    if location.directory is None and not os.path.isdir(kafka.metadata_directory):
        yield (
            f"Kafka's directory {kafka.metadata_directory} is not on this machine, so its volume is unknown. "
            f"Make sure that {written.directory} is on a durable volume, or change metadata.log.dir"
        )


async def _voter_report(printer: Printer, common: dict[str, Any], file: ControllerFile) -> VoterReport | None:
    with contextlib.suppress(ExplainedError):  # the check reports it
        async with command_session(printer, common, file.client_settings) as session:
            return await describe_voters(session)
    return None


def _verdict(
    printer: Printer,
    common: dict[str, Any],
    config: pathlib.Path,
    kafka_files: Sequence[KafkaFile],
    accepted: Sequence[str],
) -> Verdict:
    file = load_file(config, accepted)
    if isinstance(file, Verdict):
        return file
    printer.warn(file.warnings)
    if hidden := list(unit_findings(config, file.config.metadata_log_dir)):
        return Verdict(findings=hidden)
    return trio.run(_check, printer, common, file, kafka_files)


async def _check(
    printer: Printer, common: dict[str, Any], file: ControllerFile, kafka_files: Sequence[KafkaFile]
) -> Verdict:
    async with command_session(printer, common, file.client_settings) as session:
        verdict = await check_file(session, file, kafka_files)
    findings = [_with_connection(finding, common, file) for finding in verdict.findings]
    return attrs.evolve(verdict, findings=findings)


def _with_connection(
    finding: Incompatibility, common: dict[str, Any], file: ControllerFile
) -> Incompatibility:
    """Adds the connection options to the `features upgrade` command in a finding's remedy.

    This check takes its servers and credentials from CONFIG, but the suggested command cannot.
    """
    target, remedy = target_of(common), finding.remedy
    if finding.code != "feature-level" or "`" not in remedy or target.profile is not None:
        return finding
    if target.bootstrap is None:
        command, _, rest = remedy.rpartition("`")
        remedy = f"{command} --bootstrap {quote(','.join(map(str, file.config.bootstrap_servers)))}`{rest}"
    if (
        common["command_config"] is None
        and file.config.controller_security.protocol is not SecurityProtocol.PLAINTEXT
    ):
        remedy += "; it needs an administrator's client settings in --command-config"
    return attrs.evolve(finding, remedy=remedy)


def _report(printer: Printer, verdict: Verdict, written: WrittenFile | None, steps: Sequence[str]) -> None:
    document = {
        "node_id": verdict.node_id,
        "cluster_id": verdict.cluster_id,
        "replaces_voter": verdict.replaces_voter,
        "can_be_standby": verdict.allows(voting=False),
        "can_vote": verdict.allows(voting=True),
        "compared_with": list(verdict.compared_with),
        "findings": [finding.document() for finding in verdict.findings],
        "written": None if written is None else written.document(),
    }
    printer.show(document, *_finding_lines(verdict), *_conclusion(verdict), *steps)
    if not verdict.allows(voting=verdict.replaces_voter):
        role = f"replace voter {verdict.node_id}" if verdict.replaces_voter else "join this quorum"
        raise Unhealthy(
            f"The controller cannot {role} yet.", remedy="fix the listed errors, and repeat the check"
        )


def _next_steps(
    verdict: Verdict, config: pathlib.Path, kafka_files: Sequence[KafkaFile], accepted: Sequence[str]
) -> list[str]:
    """Returns the remaining commands of a take-over, if nothing prevents it."""
    plan = verdict.take_over
    if plan is None or not verdict.allows(voting=True):
        return []
    kafka_dir, file = plan.kafka_dir or "KAFKA_DIR", config.absolute()
    options = ["--config", file, *(["--offline"] if plan.is_offline else [])]
    compared = dict.fromkeys(kafka.path.absolute() for kafka in kafka_files)
    checks = [
        *(arg for path in compared for arg in ("--kafka-config", path)),
        *(f"--accept={key}" for key in accepted),
    ]
    return [
        "",
        f"Next, stop Kafka controller {verdict.node_id}, disable its service, and run:",
        _command("storage", "take-over", kafka_dir, *options, *checks),
        _command("controller", "start", file),
        "To go back, try this with --dry-run, stop the Quorate controller, run it, and start the Kafka controller:",
        _command("storage", "hand-back", plan.directory.absolute(), "--into", kafka_dir, *options),
    ]


def _command(*args: object) -> str:
    return "  " + with_target(f"`quorate {' '.join(map(quote, args))}`")[1:-1]


def _kept_lines(
    config: pathlib.Path, owner: Owner | None, *, has_options: bool, accepted: Sequence[str]
) -> Iterator[str]:
    yield f"Kept {config}, which exists already. To write it again, delete it."
    if has_options:
        yield "--node-id, --address and --metadata-log-dir apply only to a new file."
    if accepted:
        yield (
            f"--accept does not change it. Add {','.join(accepted)} to quorate.accepted.differences there."
        )
    if isinstance(file := load_file(config), ControllerFile):
        yield from unit_advice(config, file.config.metadata_log_dir, owner)
    yield ""


def _written_lines(config: pathlib.Path, written: WrittenFile, owner: Owner | None) -> Iterator[str]:
    yield f"Wrote {config} from {written.source}. Only its owner can read it."
    for key, value in written.changed.items():
        yield f"  set {key} = {value}"
    keys_by_reason: dict[str, list[str]] = {}
    for key, why in written.dropped.items():
        keys_by_reason.setdefault(why, []).append(f"{key} (line {written.lines[key]})")
    for why, keys in keys_by_reason.items():
        yield f"  dropped {', '.join(keys)}: {why}"
    yield from unit_advice(config, written.directory, owner)
    if written.broker_file is not None:
        yield f"Wrote {written.broker_file}, which only its owner can read."
        yield "  Once the Kafka node is no longer a voter, restart it with this file."
    yield ""


def _finding_lines(verdict: Verdict) -> Iterator[str]:
    for finding in verdict.findings:
        what = printable(f"{_LABELS[finding.severity]}: {finding.what}")
        yield error_text(
            what, why=printable_message(finding.why), remedy=with_target(printable(finding.remedy))
        )
        yield ""


def _conclusion(verdict: Verdict) -> Iterator[str]:
    if verdict.cluster_id is not None:
        compared = ", ".join(map(str, verdict.compared_with)) or "none"
        yield f"Cluster {verdict.cluster_id}. Kafka controllers that were compared: {compared}."
    if not verdict.allows(voting=False):
        return
    name = f"Controller {verdict.node_id}"
    is_complete = all(finding.severity is not VoterSeverity.UNKNOWN for finding in verdict.findings)
    caveat = "" if is_complete else ", as far as it was checked"
    if not verdict.allows(voting=True):
        if not verdict.replaces_voter:
            yield f"{name} can be a standby. It cannot vote yet, which a standby does not need."
    elif verdict.replaces_voter:
        yield f"{name} can replace voter {verdict.node_id}{caveat}."
    else:
        yield f"{name} can be a standby, and could be added as a voter{caveat}."
