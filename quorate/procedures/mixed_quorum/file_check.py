"""`quorate quorum check-controller`: checks a Quorate controller's configuration against a running quorum, and
whether the Kafka voter that it replaces can be stopped. The controller itself need not run.

The log is fetched with the configured bootstrap servers and credentials, and replayed. That also shows that the
controller will be admitted, and that it understands every record that a new replica gets.
"""

import contextlib
import os
import pathlib
import socket
from collections.abc import Iterable, Iterator, Sequence

import attrs

from quorate.admin.client.quorum_health import Implementation
from quorate.admin.client.quorum_view import quorum_view
from quorate.admin.client.quorum_voters import VoterReport, describe_voters, working_voters
from quorate.admin.client.session import Session, open_session
from quorate.cluster.access import ClientSettings
from quorate.controller.config import ControllerConfig
from quorate.controller.fitness.drift import conflicts
from quorate.controller.mixed.compared_settings import (
    ACCEPTED,
    AUTO_JOIN,
    ISSUER,
    ComparedSettings,
    file_texts,
    with_hidden_from,
)
from quorate.controller.mixed.findings import (
    Incompatibility,
    VoterSeverity,
    broker_id,
    image_findings,
    static_voters,
    unreadable_log,
    worst_first,
)
from quorate.controller.mixed.scram_restriction import SCRAM_RESTRICTION
from quorate.controller.mixed.settings_check import Handover, audit_gaps, settings_findings, unless_accepted
from quorate.controller.start_check import StartCheck, check_start
from quorate.disks.metadata_logs import kraft_log
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.files import RealFiles
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records.batch import CorruptBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.connection import CallFailed, ClientSecurity, ConnectFailed
from quorate.network.security.certificates import FaultKind
from quorate.network.security.tls import TlsConfigError
from quorate.procedures.mixed_quorum.config_values import misread_settings, misread_values
from quorate.procedures.mixed_quorum.kafka_files import KafkaFile
from quorate.procedures.mixed_quorum.nodes import (
    DescribedNode,
    ask_voters,
    id_and_address_findings,
    unchecked_node_findings,
)
from quorate.procedures.mixed_quorum.spellings import spelling_findings
from quorate.procedures.mixed_quorum.stores import kerberos_findings, settings_with_stores, unread_stores
from quorate.procedures.mixed_quorum.take_over_check import (
    directory_findings,
    host_findings,
    voter_list_findings,
)
from quorate.procedures.mixed_quorum.trial_fetch import fetched_image, try_fetch
from quorate.raft.log.identity import read_meta
from quorate.server.config.files import read
from quorate.server.config.settings import InvalidSettings
from quorate.server.node_certificates import NodeCertificates


@attrs.frozen(kw_only=True)
class ControllerFile:
    """A valid controller configuration, with the credentials and settings that were loaded from it."""

    config: ControllerConfig
    start: StartCheck
    client_security: ClientSecurity
    warnings: tuple[str, ...]
    settings: ComparedSettings
    certificate_findings: tuple[Incompatibility, ...]

    @property
    def address(self) -> Address:
        """The controller's advertised address on the listener that the voters use among themselves."""
        name = self.config.controller_listener_names[0]
        endpoint = next(listener for listener in self.config.advertised_listeners if listener.name == name)
        return Address(endpoint.host, endpoint.port)

    @property
    def client_settings(self) -> ClientSettings:
        return ClientSettings(servers=self.config.bootstrap_servers, security=self.config.controller_security)


@attrs.frozen(kw_only=True)
class TakeOver:
    """The arguments of the `storage take-over` that can follow a check."""

    kafka_dir: pathlib.Path | None
    """None if the Kafka controller's settings are unknown."""
    directory: pathlib.Path
    is_offline: bool
    """Whether the other voters are too few to elect a leader."""


@attrs.frozen(kw_only=True)
class Verdict:
    """The result of `quorum check-controller`."""

    findings: Sequence[Incompatibility]
    node_id: int | None = None
    cluster_id: str | None = None
    replaces_voter: bool = False
    """Whether a voter already has the controller's id. If not, the controller starts as a standby."""
    compared_with: Sequence[int] = ()
    """The ids of the Kafka controllers whose settings are known."""
    take_over: TakeOver | None = None

    def allows(self, *, voting: bool) -> bool:
        return not any(finding.severity.forbids(voting=voting) for finding in self.findings)


def load_file(path: pathlib.Path, accepted: Sequence[str] = ()) -> ControllerFile | Verdict:
    """Loads all that the controller loads at its start. Returns a verdict if it would not start.

    Raises:
        InvalidSettings: the file cannot be read.
    """
    raw = read(path)
    try:
        config, warnings = ControllerConfig.from_file(raw, os.environ, socket.gethostname())
        start = check_start(config)
    except InvalidSettings as error:
        # A problem's value is left out: a misspelt key may have a password.
        problems = [(f"{problem.key} in {problem.origin}", problem.why) for problem in error.problems]
    except TlsConfigError as error:
        problems = [(error.what.rstrip("."), f"{error.why}; {error.remedy}")]
    else:
        texts = file_texts(config) | {ACCEPTED: ",".join([config.accepted_differences, *accepted])}
        settings = settings_with_stores(config.node_id, texts, is_kafka=False)
        return ControllerFile(
            config=config,
            start=start,
            client_security=start.certificates.client_security(),
            warnings=(*map(str, warnings), *start.warnings),
            settings=settings,
            certificate_findings=(
                *_certificate_findings(start.certificates, settings),
                *kerberos_findings(config),
            ),
        )
    findings = [
        Incompatibility(
            "invalid-file",
            VoterSeverity.REFUSED,
            f"The controller would not start: {subject}.",
            why=why.rstrip("."),
            remedy=f"correct {path}, and repeat the check. The cluster was not asked yet",
        )
        for subject, why in problems
    ]
    return Verdict(findings=findings)


def _certificate_findings(
    certificates: NodeCertificates, settings: ComparedSettings
) -> Iterator[Incompatibility]:
    """Tries the controller's own certificates with OpenSSL. Its principal may have ACLs in place of super.users."""
    for name, contexts in certificates.by_listener.items():
        for fault in contexts.faults(wall_ms() / 1000):
            finding = Incompatibility(
                "certificate",
                VoterSeverity.WARNING
                if fault.kind in (FaultKind.PRINCIPAL, FaultKind.CHAIN)
                else VoterSeverity.NO_VOTE,
                f"On the listener {name}, {fault.why}.",
                why="the other nodes may reject this controller",
                remedy="correct that listener's keystore or truststore",
            )
            yield unless_accepted(finding, ISSUER, settings.accepted, Handover.MIXED_QUORUM)


async def check_file(session: Session, file: ControllerFile, kafka_files: Sequence[KafkaFile]) -> Verdict:
    """Compares a controller's configuration with the running quorum, and with the Kafka controllers' configuration
    files.

    Raises:
        NoResponse, RequestRejected: the quorum could not be described, and the files alone refuse nothing.
    """
    settings = file.settings
    try:
        report = await describe_voters(session)
    except NoResponse, RequestRejected, ConnectFailed, CallFailed:
        # A wrong protocol keeps the cluster from responding, and the files can say so.
        verdict = _compare(file, [], kafka_files)
        if verdict.allows(voting=False):
            raise
        return verdict
    voters = await ask_voters(session, report)
    verdict = _compare(file, voters, kafka_files)
    cluster_id = await session.cluster_id()
    replaced = next((voter for voter in voters if voter.node_id == settings.node_id), None)
    kafka = _replaced_file(settings.node_id, replaced, kafka_files)
    is_combined = kafka is not None and "broker" in kafka.listed("process.roles")
    findings = [broker_id(settings.node_id)] if is_combined else []
    findings += [
        *verdict.findings,
        *_own_findings(file, report, voters),
        *_log_dir_findings(file, kafka_files),
    ]
    take_over = None
    if replaced is not None and replaced.kind is not Implementation.QUORATE:
        findings += await _stop_findings(session, report, voters, replaced)
    if replaced is not None and _runs_kafka(replaced, file.config):
        take_over, obstacles = _plan_take_over(file, kafka, report, cluster_id)
        findings += obstacles
    if not any(finding.code == "target-directory" for finding in findings):
        findings += host_findings(file.config, file.start)
    if verdict.allows(voting=False):  # otherwise the controller's own connection would only time out
        is_mixed = any(voter.kind is not Implementation.QUORATE for voter in voters)
        findings += await _log_findings(session, file, cluster_id, is_mixed=is_mixed)
    return attrs.evolve(
        verdict,
        findings=worst_first(findings),
        cluster_id=cluster_id,
        replaces_voter=settings.node_id in report.voters,
        take_over=take_over,
    )


async def check_take_over(
    session: Session | None, file: ControllerFile, kafka_files: Sequence[KafkaFile], cluster_id: str
) -> list[Incompatibility]:
    """Repeats the checks that remain once the Kafka controller has stopped, and returns the warnings.

    Without a session, it compares only the files. The caller checks the log, which it has on its disk.

    Raises:
        Refused: a finding prevents the controller from voting.
    """
    findings = [*_credential_findings(file), *_log_dir_findings(file, kafka_files)]
    if session is None:
        return refuse_take_over([*findings, *_compare(file, [], kafka_files).findings])
    report = await describe_voters(session)
    if await session.cluster_id() != cluster_id:
        return refuse_take_over([_other_cluster(cluster_id)])
    voters = await ask_voters(session, report)
    findings += [*_compare(file, voters, kafka_files).findings, *_own_findings(file, report, voters)]
    refuse_take_over(findings)
    try:
        async with _own_session(session, file) as own_session:
            await try_fetch(session, own_session, file.config.controller_listener_names[0])
    except ExplainedError as error:
        findings.append(_cannot_fetch(error))
    return refuse_take_over(findings)


def refuse_take_over(findings: Iterable[Incompatibility]) -> list[Incompatibility]:
    """Raises Refused if one of the findings rules out a voter. Otherwise returns them."""
    ordered = worst_first(findings)
    if blocking := [finding for finding in ordered if finding.severity.forbids(voting=True)]:
        raise Refused(
            "Quorate cannot take over this controller.",
            why="\n".join(f"{finding.what} Reason: {finding.why}." for finding in blocking),
            remedy="\n".join(dict.fromkeys(finding.remedy for finding in blocking)),
        )
    return ordered


def _runs_kafka(voter: DescribedNode, config: ControllerConfig) -> bool:
    """Tells whether a voter is still a Kafka controller. A stopped one is, unless Quorate's directory can start."""
    if voter.kind is None:
        with contextlib.suppress(ExplainedError):
            read_meta(RealFiles(), config.metadata_log_dir)
            return False
    return voter.kind is not Implementation.QUORATE


def _replaced_file(
    node_id: int, replaced: DescribedNode | None, files: Sequence[KafkaFile]
) -> KafkaFile | None:
    """Returns the configuration of the Kafka controller with this id, preferably as it reports it."""
    if replaced is None or replaced.texts is None:
        return next((file for file in files if file.node_id == node_id), None)
    texts = {key: text for key, text in replaced.texts.items() if text is not None}
    return KafkaFile(path=pathlib.Path(), node_id=node_id, written={}, texts=texts)


def _plan_take_over(
    file: ControllerFile, kafka: KafkaFile | None, report: VoterReport, cluster_id: str | None
) -> tuple[TakeOver | None, list[Incompatibility]]:
    """Checks both directories. Their problems are warnings in a dynamic quorum, which has `replace-controller` too."""
    config, kafka_dir = file.config, None
    with contextlib.suppress(Refused):  # a config provider has the path
        kafka_dir = None if kafka is None else kafka.metadata_directory
    plan = TakeOver(kafka_dir=kafka_dir, directory=config.metadata_log_dir, is_offline=_are_too_few(report))
    if kafka_dir is None or _is_missing(kafka_dir):
        unchecked = Incompatibility(
            "source-directory",
            VoterSeverity.UNKNOWN,
            f"The directory of Kafka controller {config.node_id} was not found on this machine.",
            why="the take-over needs that directory, the right to write in it, and space for a copy",
            remedy="repeat the check on that controller's host, with --kafka-config",
        )
        return (plan, [unchecked]) if report.is_static else (None, [])
    findings = list(directory_findings(kafka_dir, config, file.start, cluster_id))
    if report.is_static or not any(finding.severity.forbids(voting=True) for finding in findings):
        return plan, findings
    return None, [
        attrs.evolve(finding, severity=VoterSeverity.WARNING, remedy=f"for a take-over, {finding.remedy}")
        for finding in findings
    ]


def _is_missing(directory: pathlib.Path) -> bool:
    try:
        directory.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _are_too_few(report: VoterReport) -> bool:
    """Tells whether the quorum loses its majority whenever one voter stops."""
    return len(report.voters) - 1 <= len(report.voters) // 2


def _compare(own: ControllerFile, voters: Sequence[DescribedNode], files: Sequence[KafkaFile]) -> Verdict:
    """Compares the settings with those of the Kafka controllers.

    A controller's keystore and truststore are read only if its configuration file is given. Otherwise their paths
    belong to another host.
    """
    settings, texts = own.settings, {file.node_id: file.texts for file in files}
    for voter in voters:
        if voter.texts is not None:
            texts[voter.node_id] = with_hidden_from(voter.texts, texts.get(voter.node_id, {}))
    kafka_settings = []
    for node_id in sorted(texts):
        if any(file.node_id == node_id for file in files):
            kafka_settings.append(settings_with_stores(node_id, texts[node_id], is_kafka=True))
        else:
            kafka_settings.append(ComparedSettings.of(node_id, texts[node_id]))
    # The voter that is being replaced may be stopped already.
    stopped = [voter for voter in voters if voter.node_id == settings.node_id and voter.versions is None]
    unknown = [voter for voter in voters if voter.node_id not in texts and voter not in stopped]
    findings = [*settings_findings(settings, kafka_settings), *unchecked_node_findings(unknown)]
    with_stores = {settings.node_id, *(file.node_id for file in files)} & texts.keys()
    findings += unread_stores(own.config, {node_id: texts[node_id] for node_id in with_stores})
    for node_id in sorted(texts):
        findings += misread_settings(node_id, texts[node_id])
    return Verdict(findings=worst_first(findings), node_id=settings.node_id, compared_with=sorted(texts))


def _credential_findings(file: ControllerFile) -> Iterator[Incompatibility]:
    yield from file.certificate_findings
    if file.config.authenticates_with_scram:
        yield SCRAM_RESTRICTION


def _own_findings(
    file: ControllerFile, report: VoterReport, voters: Sequence[DescribedNode]
) -> Iterator[Incompatibility]:
    """Checks the controller's credentials, audit log, id, list of voters, address, listener and data directory."""
    if report.is_static and file.config.node_id in report.voters:
        yield from voter_list_findings(file.config, report, voters)
    elif report.is_static:
        yield static_voters()
    elif file.config.static_voters:
        yield Incompatibility(
            "voter-list",
            VoterSeverity.WARNING,
            "controller.quorum.voters is set, but the quorum is dynamic.",
            why="a taken-over directory ignores that key, but a new one cannot join Kafka voters with it",
            remedy="replace it with controller.quorum.bootstrap.servers",
        )
    yield from _credential_findings(file)
    others = (
        voter.report.settings for voter in voters if voter.report and voter.node_id != file.config.node_id
    )
    yield from audit_gaps([file.settings, *others])
    yield from id_and_address_findings(file.settings, file.address, report, voting=False)
    name = file.config.controller_listener_names[0]
    known_names = {endpoint.name for endpoint in report.listeners.get(report.leader_id, ())}
    if known_names and name not in known_names:
        yield Incompatibility(
            "listener-name",
            VoterSeverity.REFUSED,
            f"The leader has no listener {name}, only {', '.join(sorted(known_names))}.",
            why="the controller looks up the leader's address by the first of controller.listener.names",
            remedy="use the names that the other controllers have",
        )
    directory = file.config.metadata_log_dir
    if os.path.isdir(directory / kraft_log.PARTITION) and kraft_log.log_directory(directory) != directory:
        yield Incompatibility(
            "kafkas-directory",
            VoterSeverity.REFUSED,
            f"metadata.log.dir is {directory}, which has Kafka's log.",
            why="the Quorate controller keeps its own copy, and Kafka's directory is needed for a rollback",
            remedy="name a new directory",
        )


def _log_dir_findings(file: ControllerFile, kafka_files: Sequence[KafkaFile]) -> Iterator[Incompatibility]:
    """Reports a metadata.log.dir that lies inside a Kafka broker's log directory."""
    directory = pathlib.Path(os.path.realpath(file.config.metadata_log_dir))
    for kafka in kafka_files:
        if kafka.is_inside_log_dirs(directory):
            yield Incompatibility(
                "kafkas-directory",
                VoterSeverity.REFUSED,
                f"metadata.log.dir is {directory}, inside a log directory of the Kafka broker.",
                why="at its next start, the broker takes that folder for a partition, or fails",
                remedy="name a directory outside its log.dirs",
            )


async def _stop_findings(
    session: Session, report: VoterReport, voters: Sequence[DescribedNode], replaced: DescribedNode
) -> list[Incompatibility]:
    """Checks whether the Kafka voter can be stopped safely, which is the next step."""
    node_id, findings = replaced.node_id, []
    working = working_voters(await quorum_view(session))
    working &= {report.leader_id, *(key.id for key in report.caught_up if report.votes(key))}
    remedy = report.unsafe_stop_advice(node_id, working)
    severity = VoterSeverity.NO_VOTE
    if _are_too_few(report):
        outage = "plan for an outage, as for any restart of this voter, and take it over with --offline"
        remedy = outage if report.is_static else f"{remedy}. Or {outage}"
        severity = VoterSeverity.WARNING if report.is_static else severity
    if remedy is not None:
        findings.append(
            Incompatibility(
                "no-majority",
                severity,
                f"Without voter {node_id}, {len(working - {node_id})} of {len(report.voters)} voters would work.",
                why="nothing is committed unless a majority of the voters is running and has caught up",
                remedy=remedy,
            )
        )
    else:
        findings += _drift_findings(
            replaced, [voter for voter in voters if voter.node_id in working - {node_id}]
        )
    auto_join = (replaced.texts or {}).get(AUTO_JOIN) or ""
    if auto_join.strip().lower() == "true" and not report.is_static:
        findings.append(
            Incompatibility(
                "auto-join",
                VoterSeverity.WARNING,
                f"Kafka controller {node_id} has {AUTO_JOIN}.",
                why="whenever it runs again, it removes its replacement from the voters, and rejoins as a voter",
                remedy="when you stop it, disable its service, or remove that key from its configuration",
            )
        )
    return findings


def _drift_findings(replaced: DescribedNode, rest: Sequence[DescribedNode]) -> list[Incompatibility]:
    """Blocks the stop of a Kafka voter if all remaining voters conflict with it, because one of them would lead."""
    if replaced.texts is None or not rest:
        return []
    kafka = ComparedSettings.of(replaced.node_id, replaced.texts)
    by_voter = [[] if voter.report is None else conflicts(voter.report.settings, kafka) for voter in rest]
    if not all(by_voter):
        return []
    differences = " ".join(conflict.what for of_voter in by_voter for conflict in of_voter)
    return [
        Incompatibility(
            "no-majority",
            VoterSeverity.NO_VOTE,
            f"Without voter {replaced.node_id}, only voters with configuration drift would be left. {differences}",
            why="the next leader would apply those settings, or refuse to serve if it cannot enforce the ACLs",
            remedy=f"keep voter {replaced.node_id} running. First correct the other voters' configurations, or "
            f"name these keys in their {ACCEPTED}, and restart them in turn",
        )
    ]


async def _log_findings(
    session: Session, file: ControllerFile, cluster_id: str | None, *, is_mixed: bool
) -> list[Incompatibility]:
    """Fetches and replays the log with the controller's own credentials, and checks the resulting metadata."""
    try:
        async with _own_session(session, file) as own_session:
            image = await fetched_image(session, own_session, file.config.controller_listener_names[0])
    except (ReplayError, CorruptBatch, MalformedRecord) as error:
        return [unreadable_log(str(error))]
    except ExplainedError as error:
        if isinstance(error, RequestRejected) and error.code is ErrorCode.inconsistent_cluster_id:
            return [_other_cluster(cluster_id)]
        return [_cannot_fetch(error)]
    findings = [*image_findings(image, file.config.node_id), *spelling_findings(image)]
    findings = [finding for finding in findings if is_mixed or finding.severity is VoterSeverity.REFUSED]
    return [*findings, *misread_values(image)]


def _own_session(admin: Session, file: ControllerFile) -> contextlib.AbstractAsyncContextManager[Session]:
    servers, security = file.config.bootstrap_servers, file.client_security
    return open_session(servers, reporter=admin.reporter, timeout_ms=admin.timeout_ms, security=security)


def _other_cluster(cluster_id: str | None) -> Incompatibility:
    return Incompatibility(
        "other-cluster",
        VoterSeverity.REFUSED,
        f"controller.quorum.bootstrap.servers has a server of another cluster than {cluster_id}.",
        why="the controller would join another cluster than the one that was checked",
        remedy="correct that key, or --bootstrap",
    )


def _cannot_fetch(error: ExplainedError) -> Incompatibility:
    reason = " ".join(f"{error.what} {error.why or ''}".split())
    return Incompatibility(
        "cannot-fetch",
        VoterSeverity.REFUSED,
        "The log cannot be fetched with the controller's own bootstrap servers and credentials.",
        why=reason.rstrip("."),
        remedy="correct controller.quorum.bootstrap.servers or the security keys, or give the controller's principal "
        "its rights: ClusterAction and Describe on the cluster for a standby, or super.users of the other controllers "
        "for a voter",
    )
