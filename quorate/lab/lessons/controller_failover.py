"""Defines the lab lesson that compares controller failover in ZooKeeper mode and in KRaft. It measures the
requests, bytes and round trips that a newly elected controller needs to become active, for up to 100,000
partitions.
"""

import functools
from typing import Final

from quorate.lab.lesson import Lesson, Slider, Step
from quorate.lab.model import Click, Model, Options
from quorate.lab.models.takeover import Takeover
from quorate.lab.run import Run
from quorate.lab.scene import Scene, Table
from quorate.metadata.image.image import MetadataImage
lazy from quorate.lab.models.kraft_failover import KRaftFailover
lazy from quorate.lab.models.zookeeper_failover import ZooKeeperFailover

_SIZES: Final = (10, 1000, 10_000, 100_000)
_MEASURED_ROUND_TRIP_MS: Final = 2
_SLIDERS: Final = (
    Slider("partitions", "Partitions", (10, 1000, 3000), 1000),
    Slider("round_trip_ms", "Assumed round trip", (2, 10, 40, 80), 40, "ms"),
)


def _kraft(seed: int, options: Options) -> KRaftFailover:
    """Builds the KRaft model. The late import lets the lab start without loading the controller."""
    return KRaftFailover(seed, options)


def _describe_cost(takeover: Takeover) -> str:
    return f"{takeover.node} is active after {takeover.requests} requests and {takeover.bytes_read:,} bytes."


def _kraft_script(run: Run[KRaftFailover]) -> None:
    model = run.model
    run.until(lambda: all(model.in_memory(name) == model.partitions for name in model.voters))
    run.wait(200)
    run.begin()
    run.caption(
        f"The standbys have applied the log all along. Each knows all {model.partitions:,} partitions."
    )
    run.wait(300)
    run.click("crash", model.leader())
    run.until(model.leader)
    run.caption(
        f"The controller has crashed, and {model.leader()} is elected. It only has to commit one entry of its epoch."
    )
    run.until(lambda: model.takeovers)
    run.caption(f"{_describe_cost(model.takeovers[0])} It read no partition.")
    run.wait(300)


def _zookeeper_script(run: Run[ZooKeeperFailover]) -> None:
    model = run.model
    run.until(lambda: model.takeovers and model.settled())
    run.begin()
    run.caption("Only the active controller c1 has the partitions in memory. It is about to crash.")
    run.wait(300)
    run.click("crash", "c1")
    run.until(model.leaders)
    run.caption(
        "c1's session has ended, and c2 is elected. It cannot serve yet: it must read the whole tree first."
    )
    run.until(lambda: len(model.takeovers) > 1)
    run.caption(f"{_describe_cost(model.takeovers[1])} In the meantime no partition could get a new leader.")
    run.wait(300)


@functools.lru_cache(maxsize=4)
def _measure_kraft(partitions: int) -> tuple[Takeover, MetadataImage]:
    run = Run(_kraft(1, {"partitions": partitions, "round_trip_ms": _MEASURED_ROUND_TRIP_MS}))
    _kraft_script(run)
    return run.model.takeovers[0], run.model.controller(run.model.leader()).image


def _zookeeper_mode(seed: int, options: Options) -> ZooKeeperFailover:
    """Builds the ZooKeeper mode model with the KRaft model's topics. The late import keeps startup short."""
    return ZooKeeperFailover(seed, options, _measure_kraft(options["partitions"])[1])


@functools.cache
def measure(partitions: int) -> tuple[Takeover, Takeover]:
    """Returns the cost of a takeover in ZooKeeper mode and in KRaft.

    In ZooKeeper mode it measures the first controller, which loads the same way as every later one.
    """
    run = Run(_zookeeper_mode(1, {"partitions": partitions, "round_trip_ms": _MEASURED_ROUND_TRIP_MS}))
    run.until(lambda: run.model.takeovers)
    return run.model.takeovers[0], _measure_kraft(partitions)[0]


class _NoPicture(Model):
    actions = ()

    def apply(self, click: Click) -> None:
        """Does nothing, because this model has no actions."""

    def scene(self) -> Scene:
        return Scene(())


def _growth_tables(seed: int, options: Options) -> list[Table]:
    def row(takeover: Takeover) -> tuple[str, ...]:
        round_trips = takeover.took_ms / _MEASURED_ROUND_TRIP_MS
        counts = (takeover.partitions, takeover.requests, takeover.bytes_read)
        wait_ms = round_trips * options["round_trip_ms"]
        return *(f"{count:,}" for count in counts), f"{round_trips:g}", f"{wait_ms:,g} ms"

    zookeeper, kraft = zip(*(measure(size) for size in _SIZES if size <= options["largest"]), strict=True)
    columns = ("Partitions", "Requests", "Bytes read", "Round trips", "Wait")
    return [
        Table(
            "ZooKeeper mode: from elected to active",
            columns,
            tuple(map(row, zookeeper)),
            "The bytes are ZooKeeper's responses.",
        ),
        Table(
            "KRaft: from elected to active",
            columns,
            tuple(map(row, kraft)),
            "The bytes are the log entries that the winner had not applied yet. It was not lagging.",
        ),
    ]


def _growth_script(run: Run[_NoPicture]) -> None:
    run.caption("Read each table downwards. The work grows with the partitions only in ZooKeeper mode.")


LESSON: Final = Lesson(
    name="zookeeper-mode-and-kraft",
    title="ZooKeeper mode and KRaft",
    question="The controller dies. Why must its successor read everything in ZooKeeper mode, but not in KRaft?",
    steps=(
        Step(
            title="ZooKeeper mode: elected, then loading",
            text="The controller decides which broker leads each partition, so it must know them all. In "
            "ZooKeeper mode that state lives in ZooKeeper, in two znodes for each partition. A "
            "standby has no copy that it can trust.\n\n"
            "The winner runs Quorate's real loading code. It reads the tree level by level, up to 500 "
            "znodes in a request.",
            model=_zookeeper_mode,
            script=_zookeeper_script,
            sliders=_SLIDERS,
        ),
        Step(
            title="KRaft: elected and ready",
            text="Three real KRaft controllers hold the same topics. The metadata is their own replicated "
            "log, and every standby applies each change when it is committed. The reading was done "
            "before the crash.",
            task="Change the number of partitions, and compare the bytes.",
            model=_kraft,
            script=_kraft_script,
            sliders=_SLIDERS,
        ),
        Step(
            title="From 10 to 100,000 partitions",
            text="Each row is counted in a run of the real code. The wait is the round trips in sequence, "
            "times the round trip that you assume. It leaves out failure detection, the election, "
            "disks, bandwidth and computing time.\n\n"
            "The first run with 100,000 partitions takes about a minute and 500 MB: it really builds and reads them "
            "all.",
            model=lambda seed, options: _NoPicture(seed),
            tables=_growth_tables,
            script=_growth_script,
            sliders=(
                Slider("largest", "Partitions, up to", _SIZES[1:], 10_000),
                Slider("round_trip_ms", "Assumed round trip", (1, 2, 10, 40, 80), 2, "ms"),
            ),
        ),
    ),
    answer="In ZooKeeper mode the state lives outside the controllers, and loading starts after the "
    "election. In KRaft every standby follows the log, so the winner already has the state. "
    "It loads only when its process starts.",
    challenge="Choose 100,000 partitions and a round trip of 40 ms, as between regions. Then return to "
    "the first step and crash c2 while it loads. How much of its work can c3 use?",
    words=(
        ("controller", "The one node that may change a Kafka cluster's metadata."),
        ("standby", "A node that can become the controller."),
        ("partition", "A part of a topic, with its own leader and replicas."),
        ("znode", "An entry in ZooKeeper's tree."),
    ),
)
