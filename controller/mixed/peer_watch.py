"""Reports what speaks against this controller's place beside Apache Kafka's: in its log, /readyz and a metric (shell).

Kafka's tools add a voter without Quorate's check, and a controller may restart with another file. So the controller
repeats the check itself. A standby asks Kafka's leader for its settings, and a voter asks the other voters. Hidden
settings are not reported: only the files can settle them.
"""

import functools
import uuid
from collections.abc import Iterator
from typing import Final, NamedTuple

import structlog
import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.findings import Finding
from quorate.controller.mixed.compared_settings import (
    OBSERVED_REPORT,
    ComparedSettings,
    NodeReport,
    described_texts,
    settings_request,
)
from quorate.controller.mixed.denied_voters import DeniedVoters
from quorate.controller.mixed.findings import (
    MixedFinding,
    Severity,
    image_findings,
    recovered_quorum,
    static_voters,
    unreadable_log,
    worst_first,
)
from quorate.controller.mixed.scram_login import SCRAM_LOGIN
from quorate.controller.mixed.settings_check import settings_findings
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import Endpoint, NodeId
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import NoResponse, open_client
from quorate.metadata.network.connection import CallFailed, ClientSecurity
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest
from quorate.metadata.protocol.own_tags import SOFTWARE_NAME
from quorate.metadata.server.metrics.families import Sample, gauge
from quorate.metadata.server.voter_kinds import unmarked_voters

MIXED_FINDINGS: Final = gauge(
    "controller_mixed_quorum_findings",
    "Findings beside Kafka's controllers: `refused` rules out this node's present role, `no-vote` only a vote for this "
    "standby, and `warning` is a setting that differs.",
    labels=("effect",),
)

_POLL_INTERVAL_S: Final = 1.0
_RETRY_INTERVAL_S: Final = 30.0
_API_VERSIONS: Final = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1")

_log = structlog.get_logger("controller")


class _Peer(NamedTuple):
    """One start of a controller that may be Kafka's. Its file counts until the next start."""

    node_id: NodeId
    incarnation_id: uuid.UUID | None
    endpoint: Endpoint


class _Answer(NamedTuple):
    is_kafka: bool
    settings: ComparedSettings | None = None


class MixedQuorumWatch:
    """Keeps the findings of this controller. It has none, and asks nobody, in a quorum without Kafka's controllers."""

    def __init__(self, config: ControllerConfig, machine: ControllerMachine, *, is_recovered: bool) -> None:
        self._config = config
        self._machine = machine
        self._is_recovered = is_recovered
        self.denied = DeniedVoters(config, machine)
        self._answers: dict[_Peer, _Answer] = {}
        self._retry_at: dict[_Peer, float] = {}
        self._findings: list[MixedFinding] | None = None
        """None: no controller of Kafka is known."""

    @functools.cached_property
    def _settings(self) -> ComparedSettings:
        return ComparedSettings.of_config(self._config)

    def observed(self) -> dict[str, str]:
        """Returns the report for the commands that add a voter. A quorum that is not mixed yet needs it too."""
        findings = self._replayed_findings()
        unmarked = unmarked_voters(self._machine.image.cluster, self._machine.node.voters.last)
        report = NodeReport(
            settings=self._settings,
            findings=None if findings is None else tuple(findings),
            unmarked_voters=tuple(unmarked),
            advertised=self._config.advertised_listeners,
        )
        return {OBSERVED_REPORT: report.text()}

    def status_findings(self) -> Iterator[Finding]:
        """Yields the lines for `quorum status`. It has a remark of its own for a log that cannot be replayed."""
        if self._machine.node.replay_problem is not None:
            return
        for finding in self._findings or ():
            if self._is_blocking(finding) or finding.severity is Severity.WARNING:
                yield Finding(finding, str(finding), is_outage=self._is_blocking(finding))

    def readiness(self) -> dict[str, str | None]:
        """Returns the check `kafka`, which exists only beside Kafka's controllers."""
        if self._findings is None:
            return {}
        blocking = [finding.what for finding in self._findings if self._is_blocking(finding)]
        return {"kafka": " ".join(blocking) or None}

    def samples(self) -> Iterator[Sample]:
        findings = self._findings or []
        blocking = sum(map(self._is_blocking, findings))
        warnings = sum(finding.severity is Severity.WARNING for finding in findings)
        yield MIXED_FINDINGS.of(blocking, "refused")
        yield MIXED_FINDINGS.of(len(findings) - blocking - warnings, "no-vote")
        yield MIXED_FINDINGS.of(warnings, "warning")

    async def run(self, login: ClientSecurity) -> None:
        """Runs until cancelled."""
        logged: set[tuple[MixedFinding, bool]] = set()
        while True:
            await self._ask_new_peers(login)
            self._findings = self._judge()
            present = [(finding, self._is_blocking(finding)) for finding in self._findings or ()]
            for finding, is_blocking in present:
                if (finding, is_blocking) not in logged:
                    _log_finding(finding, is_blocking=is_blocking)
            logged = set(present)
            await trio.sleep(_POLL_INTERVAL_S)

    def _is_blocking(self, finding: MixedFinding) -> bool:
        """Tells whether the finding rules out what this controller is now: a voter, or a standby."""
        return finding.severity.forbids(voting=self._machine.node.is_voter)

    def _is_static(self) -> bool:
        return self._machine.caught_up_image is not None and self._machine.node.voters.kraft_version == 0

    def _judge(self) -> list[MixedFinding] | None:
        kafkas = [answer for answer in self._answers.values() if answer.is_kafka]
        denials = list(self.denied.findings())
        if not (kafkas or denials or self._is_static()) and self._machine.node.replay_problem is None:
            return None
        compared = settings_findings(
            self._settings, [one.settings for one in kafkas if one.settings is not None]
        )
        visible = [finding for finding in compared if finding.severity is not Severity.UNKNOWN]
        return worst_first([*(self._replayed_findings() or ()), *denials, *visible])

    def _replayed_findings(self) -> list[MixedFinding] | None:
        """Returns what the log says against a mixed quorum; None until it has been replayed."""
        problem = self._machine.node.replay_problem
        if problem is not None:
            return [unreadable_log(problem)]
        image = self._machine.caught_up_image
        if image is None:
            return None
        findings = list(image_findings(image, self._config.node_id))
        if self._is_static():
            findings.append(static_voters())
        if self._config.logs_in_by_scram:
            findings.append(SCRAM_LOGIN)
        if self._is_recovered:
            findings.append(recovered_quorum())
        return findings

    def _peers(self) -> list[_Peer]:
        """Returns the controllers that Raft talks to, unless their registrations show that they are Quorate's."""
        node = self._machine.node
        image = self._machine.caught_up_image
        if image is None:
            return []
        registered = image.cluster.registered_controllers
        if not self._is_static() and all(registration.is_quorate for registration in registered.values()):
            return []
        endpoints = {node.leader.leader_id: node.leader.endpoint}
        if node.is_voter:
            listener = self._config.controller_listener_names[0]
            endpoints = {id: node.voters.last.endpoint(id, listener) for id in node.voters.last.ids}
        peers = []
        for node_id, endpoint in endpoints.items():
            if node_id is None or node_id == self._config.node_id or endpoint is None:
                continue
            registration = registered.get(node_id)
            if registration is None:
                peers.append(_Peer(node_id, None, endpoint))
            elif not registration.is_quorate:
                peers.append(_Peer(node_id, registration.incarnation_id, endpoint))
        return peers

    async def _ask_new_peers(self, login: ClientSecurity) -> None:
        if self._machine.node.leader.leader_id is None:
            return  # an election must not make the findings of a standby come and go
        peers = self._peers()
        self._answers = {peer: answer for peer, answer in self._answers.items() if peer in peers}
        self._retry_at = {peer: time for peer, time in self._retry_at.items() if peer in peers}
        for peer in peers:
            if peer in self._answers or trio.current_time() < self._retry_at.get(peer, 0):
                continue
            try:
                self._answers[peer] = await self._ask(peer, login)
            except (NoResponse, CallFailed, RequestRejected):
                self._retry_at[peer] = trio.current_time() + _RETRY_INTERVAL_S

    async def _ask(self, peer: _Peer, login: ClientSecurity) -> _Answer:
        address = Address(peer.endpoint.host, peer.endpoint.port)
        timeout_ms = self._config.request_timeout_ms
        client_id = f"controller-{self._config.node_id}"
        async with open_client([address], client_id=client_id, security=login) as client:
            versions = await client.call_at(address, _API_VERSIONS, timeout_ms)
            if not versions.is_from_kafkas_controller:
                return _Answer(is_kafka=False)
            if all(api.api_key != DescribeConfigsRequest.api_key for api in versions.api_keys):
                return _Answer(is_kafka=True)
            response = await client.call_at(address, settings_request(peer.node_id), timeout_ms)
        for result in response.results:
            if result.error_code is ErrorCode.none:
                return _Answer(
                    is_kafka=True, settings=ComparedSettings.of(peer.node_id, described_texts(result))
                )
        _log.warning(
            f"Kafka's controller {peer.node_id} does not describe its settings to this controller, so they are not "
            "compared",
            what_to_do="run `quorate quorum check-controller` with --kafka-config",
        )
        return _Answer(is_kafka=True)


def _log_finding(finding: MixedFinding, *, is_blocking: bool) -> None:
    details = {"why": finding.why, "what_to_do": finding.remedy}
    if is_blocking:
        _log.error(f"this controller does not fit Kafka's quorum: {finding.what}", **details)
    elif finding.severity is Severity.NO_VOTE:
        _log.info(f"this controller can be a standby, but cannot vote yet: {finding.what}", **details)
    else:
        _log.warning(finding.what, **details)
