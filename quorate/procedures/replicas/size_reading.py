"""Measures the result of a rebalance by size."""

from collections.abc import Callable

import attrs
import trio

from quorate.admin.client.session import Session
from quorate.procedures.replicas.fit_reading import read_storage
from quorate.procedures.replicas.progress import duration_text
from quorate.procedures.replicas.reading import read_cluster
from quorate.procedures.replicas.run import DELETION_POLL_S, DELETION_WAIT_S
from quorate.procedures.replicas.size_balance import Balance, judge
from quorate.procedures.replicas.state import MoveState


async def read_balance(
    session: Session, state: MoveState, *, has_moved: bool, report: Callable[[str], None]
) -> Balance:
    """Measures the balance. After moves, it first waits for the space of the old replicas, if that may matter."""
    reading = await read_cluster(session)
    view = reading.view if state.is_rack_aware else reading.view.without_racks()

    async def measure(*, with_replicas: bool) -> Balance:
        storage = await read_storage(session, reading, with_replicas=with_replicas)
        return judge(attrs.evolve(view, storage=storage), (), state.receivers)

    async def is_uneven() -> bool:
        return any(outlier.fill is not None for outlier in (await measure(with_replicas=False)).outliers)

    if has_moved and await is_uneven():
        report(f"Waiting up to {duration_text(DELETION_WAIT_S)} for the brokers to delete the old replicas.")
        deadline_s = trio.current_time() + DELETION_WAIT_S
        while trio.current_time() < deadline_s:
            await trio.sleep(DELETION_POLL_S)
            if not await is_uneven():
                break
    return await measure(with_replicas=True)
