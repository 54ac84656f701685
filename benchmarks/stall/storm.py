"""Simulated brokers beside the Kafka brokers, whose partitions make a storm of 5,000 ISR changes a second.

The Kafka brokers have none of those partitions, but they fetch and apply every change.
"""

from typing import Final

import trio

from benchmarks.brokers.steady import REQUESTS_PER_S, SteadyChanges
from benchmarks.brokers.swarm import open_swarm
from benchmarks.controllers.phases import within
from benchmarks.controllers.quorums import Quorum
from benchmarks.stall.cluster import WITHIN_S

_BROKER_IDS: Final = range(201, 207)
_PARTITIONS: Final = 3_000
_CHANGES_PER_S: Final = 5_000


async def run_brokers(quorum: Quorum, task_status: trio.TaskStatus[SteadyChanges]) -> None:
    """Runs the brokers until it is cancelled. No other broker may have registered, because it would get replicas."""
    async with open_swarm(quorum, _BROKER_IDS) as swarm, swarm.active():
        with within(WITHIN_S, "the start of the simulated brokers"):
            await swarm.start_brokers()
            await swarm.create_topics(_PARTITIONS)
        swarm.reader.keeps_records = False
        task_status.started(SteadyChanges(swarm, list(swarm.partitions), _CHANGES_PER_S // REQUESTS_PER_S))
        await trio.sleep_forever()
