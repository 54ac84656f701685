"""Checks a running controller before it becomes a voter in a quorum of Kafka and Quorate controllers.

A replacement removes the old voter first, and a quorum of three then survives no failure. The check therefore waits
until the leader has no reason to reject the new voter. It also waits in a quorum without Kafka controllers.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.quorum_health import Implementation
from quorate.admin.client.quorum_voters import Step, VoterReport, describe_voters
from quorate.admin.client.session import Session
from quorate.controller.mixed.compared_settings import ComparedSettings
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity, denied_voters, worst_first
from quorate.controller.mixed.scram_restriction import SCRAM_RESTRICTION
from quorate.controller.mixed.settings_check import settings_findings
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.ids import ReplicaKey, uuid_to_text
from quorate.network.addresses import Address
from quorate.procedures.mixed_quorum.nodes import (
    DescribedNode,
    ask_nodes,
    ask_voters,
    id_and_address_findings,
    unchecked_node_findings,
)

_RETRY_INTERVAL_S: Final = 0.25


@attrs.frozen(kw_only=True)
class _Survey:
    """The controller that is to vote, and the voters that will stay."""

    key: ReplicaKey
    report: VoterReport
    joining: DescribedNode
    others: Sequence[DescribedNode]
    advertised: DescribedNode | None = None
    """The process at the address that the joining controller advertises, if it was found at another one."""

    @property
    def involves_kafka(self) -> bool:
        return any(node.involves_kafka for node in (self.joining, *self.others))

    @property
    def reaches_no_voter(self) -> bool:
        """Tells whether this client reaches none of the other voters, as when only brokers admit it."""
        return bool(self.others) and all(voter.versions is None for voter in self.others)

    @property
    def reachable(self) -> set[int]:
        """The other voters that respond. A client that reaches none of them must assume that all do."""
        return {voter.node_id for voter in self.others if voter.versions is not None or self.reaches_no_voter}

    def of_kind(self, kind: Implementation) -> list[DescribedNode]:
        return [node for node in self.others if node.kind is kind]


async def wait_for_observer(
    session: Session, report: VoterReport, node_id: int, explicit_address: Address | None
) -> VoterReport:
    """Waits until a controller that is joining Kafka controllers has fetched the log, or until the timeout. Returns
    the leader's latest report.

    It does not wait if no Kafka controller is involved, or if the voter with that id still runs.
    """
    endpoint = report.endpoints.get(node_id)
    address = explicit_address or (None if endpoint is None else Address(endpoint.host, endpoint.port))
    deadline = trio.current_time() + session.timeout_ms / 1000
    while address is not None and not report.is_ensemble and trio.current_time() < deadline:
        if any(key.id == node_id and key in report.fetching for key in report.observers):
            break
        (node,) = await ask_nodes(session, {node_id: address})
        if not any(controller.involves_kafka for controller in (node, *await ask_voters(session, report))):
            # The successor of Kafka's last voter may have fetched and registered since the report was made.
            return await describe_voters(session)
        former = report.voters.get(node_id)
        if former is not None and _is_running(node, former, report):
            break
        await trio.sleep(_RETRY_INTERVAL_S)
        report = await describe_voters(session)
    return report


def _is_running(node: DescribedNode, voter: ReplicaKey, report: VoterReport) -> bool:
    """Tells whether the process that was asked is this voter. Kafka controllers do not report their directory."""
    if node.versions is None:
        return False
    if node.kind is Implementation.KAFKA:
        endpoint = report.endpoints.get(voter.id)
        return (
            voter in report.fetching
            and endpoint is not None
            and Address(endpoint.host, endpoint.port) == node.address
        )
    return node.versions.replica_directory_id == voter.directory_id


async def check_new_voter(
    session: Session, report: VoterReport, step: Step, waiting: Callable[[str], None], *, guards_removal: bool
) -> list[Incompatibility]:
    """Waits until a controller is ready to vote, and returns the non-blocking findings. If no Kafka controller is
    involved, it waits only with `guards_removal`.

    Raises:
        Refused: a finding prevents the controller from becoming a voter.
        TimedOut: the controller is not ready in time.
    """
    if step.already or step.endpoint is None or report.is_ensemble:
        return []
    address = Address(step.endpoint.host, step.endpoint.port)
    deadline = trio.current_time() + session.timeout_ms / 1000
    while True:
        (joining,) = await ask_nodes(session, {step.key.id: address})
        others = [voter for voter in await ask_voters(session, report) if voter.node_id != step.key.id]
        survey = _Survey(key=step.key, report=report, joining=joining, others=others)
        if survey.involves_kafka:
            survey = attrs.evolve(
                survey, advertised=await _ask_advertised(session, joining, step.endpoint.name)
            )
            # A refusal comes first: it may be the reason why the controller never catches up.
            findings = worst_first(_findings(survey)) if _wrong_process(survey) is None else []
            _refuse(step.key.id, findings)
            obstacle = _wrong_process(survey) or _undescribed(survey) or _not_caught_up(survey)
        else:
            reported = () if joining.report is None else joining.report.findings or ()
            _refuse(step.key.id, [finding for finding in reported if finding.code == SCRAM_RESTRICTION.code])
            findings = [_unknown_kinds()] if survey.reaches_no_voter else []
            obstacle = _obstacle_to_removal(survey) if guards_removal else None
        if obstacle is None:
            return findings
        if trio.current_time() >= deadline:
            raise TimedOut(
                f"Controller {step.key.id} is not ready to vote; nothing was changed.",
                where=str(address),
                why=obstacle,
                remedy="see its log, and repeat the command. If it listens elsewhere, add --address HOST:PORT",
            )
        waiting(obstacle)
        await trio.sleep(_RETRY_INTERVAL_S)
        report = await describe_voters(session)


async def _ask_advertised(session: Session, joining: DescribedNode, listener: str) -> DescribedNode | None:
    for endpoint in () if joining.report is None else joining.report.advertised:
        address = Address(endpoint.host, endpoint.port or joining.address.port)
        if endpoint.name == listener and address != joining.address:
            (node,) = await ask_nodes(session, {joining.node_id: address})
            return node
    return None


def _address_findings(survey: _Survey) -> Iterator[Incompatibility]:
    """Checks the new voter's advertised address, which it will ask the leader to log whichever one it was added
    with.
    """
    joining, advertised = survey.joining, survey.advertised
    if joining.report is not None:
        address = (advertised or joining).address
        yield from id_and_address_findings(joining.report.settings, address, survey.report, voting=True)
    if advertised is None:
        return
    what = f"Controller {joining.node_id} responds at {joining.address}, but advertises {advertised.address}."
    remedy = f"put {joining.address} into its advertised.listeners, and restart it"
    if advertised.versions is None:
        why = f"nothing responds there: {advertised.error}"
        yield Incompatibility("wrong-address", VoterSeverity.NO_VOTE, what, why=why, remedy=remedy)
    elif advertised.versions.replica_directory_id != survey.key.directory_id:
        yield Incompatibility(
            "wrong-address", VoterSeverity.NO_VOTE, what, why="another node responds there", remedy=remedy
        )
    elif joining.node_id not in survey.report.voters:
        why = "all voters and brokers will have to reach it at the advertised address"
        yield Incompatibility(
            "new-address", VoterSeverity.WARNING, what, why=why, remedy=f"if they cannot, {remedy}"
        )


def _obstacle_to_removal(survey: _Survey) -> str | None:
    """Says why the old voter must not be removed yet. If no controller is reachable, only the leader's report
    counts.
    """
    if survey.reaches_no_voter and survey.joining.versions is None:
        return _not_caught_up(survey)
    return _wrong_process(survey) or _not_caught_up(survey)


def _wrong_process(survey: _Survey) -> str | None:
    """Says why the process at the address may not be the replica that is to vote; None if it is."""
    joining, key = survey.joining, survey.key
    if joining.versions is None:
        return f"it does not respond: {joining.error}"
    if joining.kind is Implementation.KAFKA:
        former = survey.report.voters.get(key.id)
        if former is not None and _is_running(joining, former, survey.report):
            advice = survey.report.unsafe_stop_advice(key.id, survey.reachable) or "stop it first"
            return f"the former voter {former} still runs there; {advice}"
        return "the process there is another Kafka controller" if joining.has_another_id else None
    identity = (joining.versions.replica_id, joining.versions.replica_directory_id)
    if identity != (key.id, key.directory_id):
        return f"the process there is node {identity[0]} with the directory id {uuid_to_text(identity[1])}, not {key}"
    return None


def _not_caught_up(survey: _Survey) -> str | None:
    if survey.key not in survey.report.fetching:
        return f"{survey.key} does not fetch from the leader"
    if survey.key not in survey.report.caught_up:
        return "it is still fetching the log"
    if survey.joining.report is not None and survey.joining.report.findings is None:
        return "it is still replaying the log"
    return None


def _denials(survey: _Survey) -> Iterator[Incompatibility]:
    """Yields a finding if the new controller denies principals that the Kafka controllers authorize."""
    joining = survey.joining
    if joining.kind is not Implementation.QUORATE or joining.versions is None:
        return
    if joining.versions.denies_voters:
        yield denied_voters(joining.node_id, "Kafka voters")
    elif joining.is_denied and any(kafka.texts is not None for kafka in survey.of_kind(Implementation.KAFKA)):
        yield denied_voters(joining.node_id, "this client, which Kafka controllers admit")


def _undescribed(survey: _Survey) -> str | None:
    """Returns why the new controller did not describe its settings, or None. `_denials` handles authorization
    failures.
    """
    if survey.joining.error is None or survey.joining.is_denied:
        return None
    return f"it does not describe its settings, so it may refuse the other nodes too: {survey.joining.error}"


def _findings(survey: _Survey) -> Iterator[Incompatibility]:
    yield from _denials(survey)
    yield from _address_findings(survey)
    if survey.joining.kind is Implementation.KAFKA:
        kafka_nodes, quorate_nodes = [survey.joining], survey.of_kind(Implementation.QUORATE)
    else:
        kafka_nodes, quorate_nodes = survey.of_kind(Implementation.KAFKA), [survey.joining]
    if not quorate_nodes:
        return
    if not kafka_nodes:  # the last Kafka voter is leaving, or is down
        if survey.joining.report is not None:
            findings = survey.joining.report.findings or ()
            yield from (
                finding
                for finding in findings
                if finding.severity is VoterSeverity.REFUSED or finding.code == SCRAM_RESTRICTION.code
            )
        yield from unchecked_node_findings(survey.others)
        return
    settings = [
        ComparedSettings.of(node.node_id, node.texts) for node in kafka_nodes if node.texts is not None
    ]
    for node in quorate_nodes:
        if node.report is not None:
            yield from node.report.findings or ()
            yield from settings_findings(node.report.settings, settings)
    yield from unchecked_node_findings((survey.joining, *survey.others))


def _unknown_kinds() -> Incompatibility:
    return Incompatibility(
        "not-asked",
        VoterSeverity.UNKNOWN,
        "No voter responded to this client, so the new voter was not checked.",
        why="if a voter runs Kafka, their settings may differ",
        remedy="in that case, run `quorate quorum check-controller` on the new controller's host",
    )


def _refuse(node_id: int, findings: Sequence[Incompatibility]) -> None:
    refusals = [finding for finding in findings if finding.severity.forbids(voting=True)]
    if refusals:
        raise Refused(
            f"Controller {node_id} cannot vote in this quorum; nothing was changed.",
            why="\n".join(f"{finding.what} Reason: {finding.why}." for finding in refusals),
            remedy="\n".join(dict.fromkeys(finding.remedy for finding in refusals)),
        )
