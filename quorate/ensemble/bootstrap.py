"""Decides whether a starting ZooKeeper server bootstraps an ensemble, joins one or waits for its peers (shell).

A member without a log asks its peers. If one has a log, the member takes that cluster id, and joins as an observer
that asks to vote (`raft.core.joining`). So does a member whose disk was wiped: an empty disk never votes, because it
has forgotten the writes that it acknowledged (ZOOKEEPER-261).

A new ensemble is bootstrapped only if all voters answer that they are empty, because a silent one might have a log.
The voter with the lowest id then bootstraps a quorum of one, and the others join it as above.

A member with a log waits here in two cases. If its own line has a wildcard address, it learns from its peers under
which name they reach it. If a successor has replaced its ensemble (see `agreement`), it keeps its log closed, so that
its files stay as they are.
"""

import random
from collections.abc import Sequence
from typing import Final

import structlog
import trio

from quorate.ensemble.agreement import (
    Answers,
    Findings,
    Rivals,
    describe_peers,
    identity_conflicts,
    membership_conflicts,
    responses,
    servers_of,
)
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.peers import PeerSecurity, WaitingService
from quorate.ensemble.settings import LISTENER
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.protocol.ensemble import DescribeMemberResponse
from quorate.network.addresses import is_wildcard
from quorate.network.background import background_tasks
from quorate.raft.bootstrap.rules import majority_quorum, why_not_create
from quorate.raft.log.directory import FormatPlan, Quorum
from quorate.raft.log.identity import ENSEMBLE_FORMAT
from quorate.zookeeper.lineage import are_related

_FIRST_PAUSE_S: Final = 0.05
_PAUSE_GROWTH: Final = 1.2
_LONGEST_PAUSE_S: Final = 0.5

_log = structlog.get_logger("zookeeper")


async def wait_for_peers(
    config: MemberConfig,
    cluster_id: str,
    sources: Sequence[trio.SocketListener],
    security: PeerSecurity,
    rng: random.Random,
) -> tuple[MemberConfig, FormatPlan | None]:
    """Waits until this member knows its own address, and whether to bootstrap an ensemble or which one to join.

    Meanwhile it answers its peers on `sources`, which it closes at the end. `cluster_id` is that of the member's log,
    and empty if it has none.

    Returns:
        The configuration with the member's own host name, and the plan for its new log. The plan is None if the
        member has a log already.
    """
    has_log = bool(cluster_id)
    findings = Findings(config, cluster_id)
    service = WaitingService(config, cluster_id, findings.rivals)
    pause_s = _FIRST_PAUSE_S
    async with background_tasks() as nursery:
        await nursery.start(security.listener(service, config).serve, sources)
        while True:
            answers = await describe_peers(
                config, security.client_security, is_repeat=pause_s > _FIRST_PAUSE_S
            )
            findings.update(answers)
            answers = without_unrelated(config, cluster_id, answers)
            config = with_reported_host(config, answers)
            why = None if has_log else why_waiting(config, answers)
            if why is None and config.has_wildcard_host:
                why = "its own line has a wildcard address, and no peer has told it its name"
            if why is None:
                break
            if why != service.why:
                waits = "waits" if has_log else "has no log yet, and waits"
                _log.info(f"{waits}: {why}", member=config.member_id)
                service.why = why
            await trio.sleep(pause_s)
            pause_s = min(_PAUSE_GROWTH * pause_s, _LONGEST_PAUSE_S)
    if has_log:
        return config, None
    peers_with_log = _responses_with_log(answers)
    if peers_with_log:
        return config, _plan(config, peers_with_log[0].cluster_id, Quorum.NONE)
    return config, _plan(config, uuid_to_text(random_uuid(rng)), Quorum.STANDALONE)


async def look_for_successor(
    config: MemberConfig,
    rivals: Rivals,
    security: PeerSecurity,
    timeout_ms: int | None = None,
    *,
    is_repeat: bool = False,
) -> None:
    """Queries every peer once, and records the responses in `rivals`."""
    answers = await describe_peers(config, security.client_security, timeout_ms, is_repeat=is_repeat)
    for peer, answer in answers.items():
        rivals.note(peer, answer)


async def wait_while_replaced(
    config: MemberConfig,
    cluster_id: str,
    rivals: Rivals,
    sources: Sequence[trio.SocketListener],
    security: PeerSecurity,
) -> None:
    """Waits until the operator has given up the successor. It answers the peers on `sources`, and closes those."""
    service = WaitingService(config, cluster_id, rivals)
    async with background_tasks() as nursery:
        await nursery.start(security.listener(service, config).serve, sources)
        while rivals.why_replaced is not None:
            why = rivals.why_replaced
            if why != service.why:
                _log.warning(f"member {config.member_id} serves no clients: {why}", member=config.member_id)
                service.why = why
            await trio.sleep(_LONGEST_PAUSE_S)
            await look_for_successor(config, rivals, security, is_repeat=True)
    _log.info("its ensemble has no successor any more, so it starts", member=config.member_id)


async def is_awaited(config: MemberConfig, security: PeerSecurity) -> bool:
    """Tells whether a recovered or restored ensemble still lacks this member, which is then meant to be empty."""
    for is_repeat in (False, True):
        answers = await describe_peers(config, security.client_security, is_repeat=is_repeat)
        if any(response.awaits_sender for response in responses(answers).values()):
            return True
    return False


def without_unrelated(config: MemberConfig, cluster_id: str, answers: Answers) -> Answers:
    """Drops the answers of unrelated ensembles, which may have taken over a listed address.

    A member without a log belongs to the ensemble that has a majority of the listed participants, if there is one.
    """
    with_log = {peer: response for peer, response in responses(answers).items() if response.cluster_id}
    if not cluster_id:
        ensembles = {
            peer: response.cluster_id for peer, response in with_log.items() if response.member_id == peer
        }
        cluster_id = majority_quorum(config.settings.voters, ensembles) or ""
    if not cluster_id:
        return answers
    unrelated = {
        peer for peer, response in with_log.items() if not are_related(response.cluster_id, cluster_id)
    }
    return {peer: answer for peer, answer in answers.items() if peer not in unrelated}


def with_reported_host(config: MemberConfig, answers: Answers) -> MemberConfig:
    """Replaces a wildcard in the member's own line with the first name that a peer's line has for it, if any."""
    if not config.has_wildcard_host:
        return config
    for response in responses(answers).values():
        own_line = servers_of(response).get(config.member_id)
        if own_line is not None and not is_wildcard(own_line.host):
            return config.with_own_host(own_line.host)
    if not config.peers:
        return config.with_own_host("localhost")  # nobody could tell it a name, and nobody needs one
    return config


def why_waiting(config: MemberConfig, answers: Answers) -> str | None:
    """Says why a member without a log must wait. None means that it may join an ensemble or bootstrap one."""
    conflicts = list(identity_conflicts(config, "", answers))
    if conflicts:
        return "; ".join(conflicts)
    peers_with_log = _responses_with_log(answers)
    if not peers_with_log:
        return _why_not_bootstrapping(config, answers)
    if any(config.member_id in servers_of(response) for response in peers_with_log):
        return None
    return f"no running member has a line server.{config.member_id}: add it, and restart them in turn"


def _why_not_bootstrapping(config: MemberConfig, answers: Answers) -> str | None:
    """Says why this member must not bootstrap an ensemble, although no peer has reported a log."""
    return why_not_create(
        config.member_id,
        config.settings.voters,
        empty=responses(answers),
        failures={peer: answer for peer, answer in answers.items() if isinstance(answer, str)},
        objections=list(membership_conflicts(config, answers)),
        noun="member",
    )


def _responses_with_log(answers: Answers) -> list[DescribeMemberResponse]:
    return [response for response in responses(answers).values() if response.cluster_id]


def _plan(config: MemberConfig, cluster_id: str, quorum: Quorum) -> FormatPlan:
    return FormatPlan(
        directory=config.directory,
        cluster_id=cluster_id,
        node_id=config.member_id,
        listener=LISTENER,
        is_controller=True,
        quorum=quorum,
        endpoint=config.endpoint(config.member_id),
        format=ENSEMBLE_FORMAT,
    )
