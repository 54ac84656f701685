"""Keeps this voter's verdict on itself, tells it to Raft, and reports it (shell)."""

from collections.abc import Iterator
from typing import Final

import structlog
import trio

from quorate.controller.config import LEADS_WHEN_UNFIT, ControllerConfig
from quorate.controller.engine.sessions import BrokerSessions
from quorate.controller.findings import Finding, FindingsLog
from quorate.controller.fitness import probes
from quorate.controller.fitness.entry_watch import EntryWatch
from quorate.controller.fitness.lockouts import Denial, Lockouts
from quorate.controller.fitness.verdict import KnownVoters, Verdict
from quorate.controller.mixed.compared_settings import Standing
from quorate.controller.mixed.peer_watch import MixedQuorumWatch
from quorate.controller.state_machine import ControllerMachine
from quorate.controller.wording import listed
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.network.call import Call
from quorate.metadata.network.connection import ClientSecurity
from quorate.metadata.protocol import brokers, raft
from quorate.metadata.raft.core.events import Fitness, FitnessChanged
from quorate.metadata.raft.node import RaftNode
from quorate.metadata.server.metrics.families import Sample, gauge

UNFIT: Final = gauge(
    "controller_unfit",
    "1 while this voter does not serve as the active controller, because it would lock out a broker or allow what "
    "other voters deny.",
)

_LOOKS_PER_SESSION: Final = 12
_INTERVALS_S: Final = (0.05, 0.5)
_LOCKOUT_REMEDY: Final = "Compare its super.users, TLS, SASL and firewall with that voter's, and restart it."

_log = structlog.get_logger("controller")


class FitnessWatch:
    """It must exist before the node runs, so that a voter is not active before it has asked the others."""

    def __init__(
        self, config: ControllerConfig, machine: ControllerMachine, node: RaftNode, mixed: MixedQuorumWatch
    ) -> None:
        self._config = config
        self._machine = machine
        self._node = node
        self._mixed = mixed
        self._peers = mixed.peers
        self._lockouts = Lockouts(config.broker_session_timeout_ms)
        self.entry = EntryWatch(machine, node, self._peers)
        self._judged: KnownVoters | None = None
        self._verdict = Verdict()
        self._standing = Standing.OPEN
        """It is never UNFIT, because an unchanged voter is fit again if the others change back."""
        self._fitness = Fitness.FIT
        self._is_decided = config.leads_when_unfit
        self._sessions: BrokerSessions | None = None
        self._leader = node.leader
        self._leader_since_ms = node.now_ms()
        self._logged = FindingsLog()
        self._wake = trio.Event()
        machine.follow(self._on_change)
        self._tell_raft()

    async def run(self, login: ClientSecurity) -> None:
        """Runs until cancelled."""
        shortest_s, longest_s = _INTERVALS_S
        interval_s = self._config.broker_session_timeout_ms / 1000 / _LOOKS_PER_SESSION
        async with trio.open_nursery() as nursery:
            while True:
                self._wake = trio.Event()
                differs = bool(self._verdict.harms)
                self._peers.ask(nursery, login, self._look_now, is_decided=self._is_decided, differs=differs)
                if self._lockouts.unheard and not self._config.leads_when_unfit:
                    await self._look_for_lockouts()
                self._tell_raft()
                for text in self._logged.news(list(self.findings()), self._node.now_ms()):
                    _log.warning(text)
                with trio.move_on_after(max(shortest_s, min(interval_s, longest_s))):
                    await self._wake.wait()

    def _look_now(self) -> None:
        self._wake.set()

    def _on_change(self) -> None:
        sessions = self._machine.active.sessions
        if sessions is not self._sessions and sessions is not None:
            self._lockouts.on_active(self._machine.image.cluster)
        self._sessions = sessions
        if self._node.leader is not self._leader:
            self._leader = self._node.leader
            self._leader_since_ms = self._node.now_ms()
            self._look_now()

    # ---- what the server sees ------------------------------------------------------------------------

    def on_authorized(self, call: Call) -> None:
        request = call.request
        if not call.own_tags and isinstance(request, raft.VoteRequest | raft.BeginQuorumEpochRequest):
            self.entry.on_dialled_by_kafka()
        elif not self._lockouts.unheard:
            return
        elif isinstance(request, raft.FetchRequest):
            self._lockouts.clear(request.replica_state.replica_id)
        elif isinstance(request, brokers.BrokerHeartbeatRequest | brokers.BrokerRegistrationRequest):
            self._lockouts.clear(request.broker_id)

    def on_denied(self, call: Call) -> None:
        denial = Denial(call.principal, call.client_host)
        self._lockouts.on_denied(call.request, denial, self._machine.image.cluster)

    def on_sent_away(self, call: Call) -> None:
        if self._lockouts.brokers:
            is_admitted = self._admits(Denial(call.principal, call.client_host))
            cluster = self._machine.image.cluster
            self._lockouts.on_sent_away(call.request, cluster, self._node.now_ms(), is_admitted=is_admitted)

    # ---- the verdict ---------------------------------------------------------------------------------

    def _tell_raft(self) -> None:
        self._judge_settings()
        self._is_decided = self._is_decided or self._peers.has_asked_enough(differs=bool(self._verdict.harms))
        if self._would_do_harm() and not self._config.leads_when_unfit:
            fitness = Fitness.UNFIT
        else:
            fitness = Fitness.FIT if self._is_decided else Fitness.UNDECIDED
        self.entry.tell_raft(fitness)
        if fitness is not self._fitness:
            if self._fitness is Fitness.UNFIT:
                _log.info("this controller may be the active controller again")
            self._fitness = fitness
            self._node.submit(FitnessChanged(fitness))

    def _has_other_voters(self) -> bool:
        return self._node.is_voter and len(self._node.voters.last) > 1

    def _judge_settings(self) -> None:
        others = self._peers.settings() if self._has_other_voters() else {}
        voters = self._node.voters.last
        image = self._machine.caught_up_image
        standings: dict[int, Standing] = {id: answer.standing for id, answer in self._peers.answers.items()}
        known = KnownVoters(
            settings={**others, self._node.id: self._mixed.settings},
            majority=voters.majority,
            standings={**standings, self._node.id: self._standing},
            has_acls=image is None or len(image.acls) > 0,
        )
        if known != self._judged:
            self._judged = known
            self._verdict = known.verdict_on(self._node.id)
        if self._node.is_voter and len(known.settings) == len(voters) and not self._verdict.harms:
            self._standing = Standing.UNCHANGED
        self._mixed.standing = Standing.UNFIT if self._verdict.is_unfit else self._standing

    def _would_do_harm(self) -> bool:
        return self._has_other_voters() and bool(self._harms() or self._lockouts.brokers)

    def _harms(self) -> list[str]:
        of_settings = self._verdict.harms if self._verdict.is_unfit else ()
        return [finding.what for finding in (*of_settings, *self._mixed.obstacles_to_leading())]

    # ---- brokers that do not reach it ----------------------------------------------------------------

    async def _look_for_lockouts(self) -> None:
        node = self._node
        is_following = not node.leads and node.readiness()["quorum"] is None
        followed = node.leader.epoch if is_following else None
        self._lockouts.review(self._machine.image.cluster, followed, self._admits, node.now_ms())
        if self._sessions is not None:
            await self._suspect_itself(self._sessions)
        elif node.leads and node.now_ms() - self._leader_since_ms >= node.config.fetch_timeout_ms:
            await self._clear_doubtful_lockouts()

    async def _suspect_itself(self, sessions: BrokerSessions) -> None:
        """A dead broker is fenced in time, and so is any broker if no other voter could serve it."""
        successors = self._node.fit_followers()
        endangered = self._lockouts.endangered(self._machine.image.cluster, sessions, self._node.now_ms())
        if not successors or not endangered:
            return
        running = await self._running(endangered)
        kafkas = self._machine.kafkas_replicas()
        if not sessions.has_heard_any_broker() and any(voter in kafkas for voter in successors):
            running.update(endangered)  # a firewall may block both ways, and Kafka's voter has served them
        if sessions is self._sessions:
            self._lockouts.suspect(running, self._node.now_ms())

    async def _clear_doubtful_lockouts(self) -> None:
        """No fit voter has taken over. Only a confirmed lockout of a running broker is worth a quorum that waits."""
        confirmed = [id for id, lockout in self._lockouts.brokers.items() if lockout.is_confirmed]
        if not await self._running(confirmed):
            for broker_id in list(self._lockouts.brokers):
                self._lockouts.clear(broker_id)

    async def _running(self, broker_ids: list[int]) -> set[int]:
        known = {id for id in broker_ids if self._lockouts.is_known_to_run(id, self._node.now_ms())}
        registered = filter(None, map(self._machine.image.cluster.broker, broker_ids))
        timeout_ms = min(self._config.broker_session_timeout_ms // 8, self._config.request_timeout_ms)
        return known or await probes.running_brokers(registered, timeout_ms)

    def _admits(self, denial: Denial) -> bool:
        authorizer = self._config.authorizer
        asked = (denial.principal, denial.host, Operation.CLUSTER_ACTION, Resource.CLUSTER, CLUSTER_NAME)
        return authorizer is None or authorizer.decide(self._machine.image, *asked).allowed

    # ---- reports -------------------------------------------------------------------------------------

    def samples(self) -> Iterator[Sample]:
        yield UNFIT.of(int(self._fitness is Fitness.UNFIT))

    def findings(self) -> Iterator[Finding]:
        """A rolling change of a setting passes through these states, so only a confirmed lockout fails the status."""
        if not self._has_other_voters():
            return
        name = f"Controller {self._node.id}"
        harms = " ".join(self._harms())
        if harms and self._config.leads_when_unfit:
            yield Finding(
                "overridden", f"{name} is unfit, but may lead because {LEADS_WHEN_UNFIT} is set. {harms}"
            )
        elif harms:
            yield Finding(
                ("unfit", harms),
                f"{name} is unfit: it votes, but does not serve as the active controller. {harms} Correct its file "
                f"and restart it, or make the same change on the other voters. {LEADS_WHEN_UNFIT}=true overrides this.",
            )
        elif self._verdict.harms:
            shared = " ".join(finding.what for finding in self._verdict.harms)
            yield Finding(("differs", shared), f"{name} may lead, but the voters' files differ. {shared}")
        yield from self._lockout_findings(name)
        yield from self.entry.findings()

    def _lockout_findings(self, name: str) -> Iterator[Finding]:
        alike: dict[tuple[bool, str], list[int]] = {}
        for broker_id, lockout in sorted(self._lockouts.brokers.items()):
            alike.setdefault((lockout.is_confirmed, lockout.cause), []).append(broker_id)
        for (is_confirmed, cause), broker_ids in alike.items():
            event = f"broker {listed(broker_ids)} {cause}"
            if is_confirmed:
                text = f"{name} is unfit, and does not lead: {event}, and another voter serves it. {_LOCKOUT_REMEDY}"
            else:
                text = (
                    f"{name} gives up the leadership, because {event}. It does not lead until the next leader has "
                    "shown whether it serves that broker."
                )
            yield Finding((is_confirmed, cause), text, is_outage=is_confirmed)
