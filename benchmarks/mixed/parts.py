"""The parts of the benchmark that need a large cluster, and their rounds."""

import contextlib
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from benchmarks.controllers.phases import within
from benchmarks.controllers.quorums import Quorate, Side
from benchmarks.mixed import catching_up, reading, report
from benchmarks.mixed.leaders import WITHIN_S, Setup, Turn


class Part(NamedTuple):
    prepare: Callable[[Setup, Side], contextlib.AbstractAsyncContextManager[Turn]]
    has_kafka_side: bool = False


PARTS: Final = {
    "catch-up": Part(catching_up.from_empty_disk, has_kafka_side=True),
    "own-snapshot": Part(catching_up.from_own_snapshot),
    "new-broker": Part(reading.new_broker),
    "feed": Part(reading.feed),
    "feed-of-kafka": Part(reading.feed_of_kafka),
    "listing": Part(reading.listing, has_kafka_side=True),
}
"""They run in this order. The listing is last, because the Kafka broker stays registered."""


async def run(part: Part, setup: Setup, sides: Mapping[str, Side], times: int) -> report.Rounds:
    """Prepares each side that has this part, and lets them take turns."""
    rounds: report.Rounds = {}
    with within(WITHIN_S * (1 + times), "a part of the benchmark"):
        async with contextlib.AsyncExitStack() as stack:
            turns = {
                name: await stack.enter_async_context(part.prepare(setup, side))
                for name, side in sides.items()
                if part.has_kafka_side or isinstance(side, Quorate)
            }
            for name in report.turns(times, list(turns)):
                report.add_round(rounds, name, await turns[name]())
    return rounds
