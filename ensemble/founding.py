"""The first start of a member: nothing is formatted by hand (shell).

A member without a log asks its peers. If one has a log, it takes that cluster id, and joins as an observer that asks to
vote (`raft.core.joining`). So does a member whose disk was wiped: an empty disk never votes (ZOOKEEPER-261). Only if
all voters answer that they are empty does the one with the lowest id found a quorum of one.

A member whose own line has a wildcard address also learns from its peers under which name they reach it.
A member whose ensemble was replaced waits here too, before it opens its log, so that its files stay as they are.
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
    ask_peers,
    other_members,
    responses,
    servers_of,
    strangers,
)
from quorate.ensemble.config import MemberConfig
from quorate.ensemble.peers import PeerSecurity, WaitingService
from quorate.ensemble.settings import LISTENER
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.network.addresses import is_wildcard
from quorate.metadata.network.background import background_tasks
from quorate.metadata.raft.log.directory import FormatPlan, Quorum
from quorate.metadata.raft.log.identity import ENSEMBLE_FORMAT

_FIRST_PAUSE_S: Final = 0.05
_LONGEST_PAUSE_S: Final = 0.5

_log = structlog.get_logger("zookeeper")


async def wait_for_peers(
    config: MemberConfig,
    cluster_id: str,
    sources: Sequence[trio.SocketListener],
    security: PeerSecurity,
    rng: random.Random,
) -> tuple[MemberConfig, FormatPlan | None]:
    """Waits until this member knows its own address, and which ensemble to found or to join. Closes the sources.

    `cluster_id`: that of its log, and then there is no plan; empty if it has none.
    """
    findings, pause_s = Findings(config, cluster_id), _FIRST_PAUSE_S
    service = WaitingService(config, cluster_id, findings.rivals)
    async with background_tasks() as nursery:
        await nursery.start(security.listener(service).serve, sources)
        while True:
            answers = await ask_peers(config, security.login)
            findings.update(answers)
            config = with_reported_host(config, answers)
            why = None if cluster_id else why_waiting(config, answers)
            if why is None and is_wildcard(config.address(config.member_id).host):
                why = "its own line has a wildcard address, and no peer has told it its name"
            if why is None:
                break
            if why != service.why:
                _log.info(
                    f"{'waits' if cluster_id else 'has no log yet, and waits'}: {why}",
                    member=config.member_id,
                )
                service.why = why
            await trio.sleep(pause_s)
            pause_s = min(1.2 * pause_s, _LONGEST_PAUSE_S)
    if cluster_id:
        return config, None
    known = [one.cluster_id for one in responses(answers).values() if one.cluster_id]
    if known:
        return config, _plan(config, known[0], Quorum.NONE)
    return config, _plan(config, uuid_to_text(random_uuid(rng)), Quorum.STANDALONE)


async def look_for_successor(
    config: MemberConfig, rivals: Rivals, security: PeerSecurity, timeout_ms: int | None = None
) -> None:
    for peer, answer in (await ask_peers(config, security.login, timeout_ms)).items():
        rivals.note(peer, answer)


async def wait_while_replaced(
    config: MemberConfig,
    cluster_id: str,
    rivals: Rivals,
    sources: Sequence[trio.SocketListener],
    security: PeerSecurity,
) -> None:
    """Returns when the operator has given up the successor. Closes the sources."""
    service = WaitingService(config, cluster_id, rivals)
    async with background_tasks() as nursery:
        await nursery.start(security.listener(service).serve, sources)
        while (why := rivals.why_replaced) is not None:
            if why != service.why:
                _log.warning(f"member {config.member_id} serves no clients: {why}", member=config.member_id)
                service.why = why
            await trio.sleep(_LONGEST_PAUSE_S)
            await look_for_successor(config, rivals, security)
    _log.info("its ensemble has no successor any more, so it starts", member=config.member_id)


async def is_awaited(config: MemberConfig, security: PeerSecurity) -> bool:
    """Whether a recovered or restored ensemble still lacks this member, which is then meant to be empty."""
    answers = await ask_peers(config, security.login)
    return any(one.awaits_sender for one in responses(answers).values())


def with_reported_host(config: MemberConfig, answers: Answers) -> MemberConfig:
    """Replaces a wildcard in the member's own line, if a peer's line for it has a name."""
    if not is_wildcard(config.address(config.member_id).host):
        return config
    lines = [servers_of(one).get(config.member_id) for one in responses(answers).values()]
    hosts = [one.host for one in lines if one is not None and not is_wildcard(one.host)]
    if not config.peers:
        hosts.append("localhost")
    return config.with_own_host(hosts[0]) if hosts else config


def why_waiting(config: MemberConfig, answers: Answers) -> str | None:
    """None: a member without a log may join the ensemble of its peers, or found one if they have none."""
    if found := [*strangers(config, "", answers)]:
        return "; ".join(found)
    if with_log := [one for one in responses(answers).values() if one.cluster_id]:
        if any(config.member_id in servers_of(one) for one in with_log):
            return None
        return f"no running member has a line server.{config.member_id}: add it, and restart them in turn"
    voters = config.settings.voters
    problems = [
        f"member {peer}: {one}" for peer, one in answers.items() if isinstance(one, str) and peer in voters
    ]
    if problems:
        return "the first start needs every member; " + "; ".join(problems)
    if found := [*other_members(config, answers)]:  # each list might have its own founder
        return "; ".join(found)
    first = min(voters, default=config.member_id)
    return None if first == config.member_id else f"member {first} founds the ensemble"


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
