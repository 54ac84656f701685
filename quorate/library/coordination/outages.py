"""Logs warnings while the lock client (`Coordinator`) is disconnected from ZooKeeper for long enough to lose its
locks, and when it reconnects (shell).
"""

from typing import Final

import trio

from quorate.library.coordination.session import Session
from quorate.library.settings import log
from quorate.zookeeper.znodes import SessionState

_SURVIVABLE_OUTAGE_SHARE: Final = 3 / 10
"""A tenure survives an outage of this share of the session timeout."""
_REPEAT_S: Final = 60


async def report_outages(session: Session, hosts: str) -> None:
    """Logs long connection outages and the reconnection after each, until it is cancelled."""
    while True:
        while session.zookeeper.state is SessionState.CONNECTED:
            await _until_change(session)
        began = session.clock()
        if await _reconnects_within(session, _SURVIVABLE_OUTAGE_SHARE * session.timeout_s):
            continue
        is_back = False
        while not is_back:
            lasts_s = session.clock() - began
            log.warning(
                "The Coordinator has had no connection to %s for %.0f s: %s.",
                hosts,
                lasts_s,
                _outage_reason(session),
            )
            is_back = await _reconnects_within(session, _REPEAT_S)
        log.warning("The Coordinator is connected to %s again, after %.0f s.", hosts, session.clock() - began)


def _outage_reason(session: Session) -> str:
    if session.zookeeper.has_failed_auth:
        return "a server has rejected its credentials, so it has given up"
    if session.zookeeper.revert_evidence is not None:
        return f"it has given up, because {session.zookeeper.revert_evidence}"
    return "; ".join(session.zookeeper.connection_problems) or "no server responds"


async def _reconnects_within(session: Session, within_s: float) -> bool:
    with trio.move_on_after(within_s):
        while session.zookeeper.state is not SessionState.CONNECTED:
            await _until_change(session)
    return session.zookeeper.state is SessionState.CONNECTED


async def _until_change(session: Session) -> None:
    alarm = session.alarms.new()  # only this name keeps it alive
    await alarm.rung.wait()
