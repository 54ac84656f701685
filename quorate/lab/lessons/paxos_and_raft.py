"""Defines the lab lesson that runs Multi-Paxos and Raft under the same workload and faults, and compares their
write latency, message counts, failover time and code size.
"""

import ast
import functools
import statistics
from collections.abc import Callable, Sequence
from importlib import resources
from typing import Final

from quorate.lab.lesson import Lesson, Step
from quorate.lab.model import Options
from quorate.lab.models.beside_raft import BesideRaft, await_leaders, write_to_both
from quorate.lab.models.paxos import MultiPaxos
from quorate.lab.run import Run
from quorate.lab.scene import Table

SideBySideRun = Run[BesideRaft]
Pair = tuple[float, float]
"""A figure of Multi-Paxos, and the same figure of Raft."""

_RUNS: Final = 7
_VALUES: Final = "ABC"


def _side_by_side_model(seed: int, options: Options) -> BesideRaft:
    """Builds the side-by-side model. Multi-Paxos gets Raft's default fetch timeout and election jitter."""
    model = BesideRaft(seed, {"timeout_ms": 2000, "jitter_ms": 150}, MultiPaxos, "Multi-Paxos", "p")
    model.epoch_name = "ballot or epoch"
    return model


def _time_to_write(run: SideBySideRun, value: str) -> Pair:
    """Returns each side's write latency in ms. The write is retried at every new leader until it is acknowledged."""
    model, began_ms = run.model, run.now_ms
    sides = (model.other, model.raft)
    latencies_ms: dict[int, int] = {}

    def state() -> tuple[list[str], list[bool]]:
        return model.leaders(), [value in side.acknowledged for side in sides]

    def await_change() -> None:
        before = state()
        run.until(lambda: state() != before, within_ms=60_000)

    tried_leaders: list[str] = []
    while len(latencies_ms) < len(sides):
        for index, leaders in enumerate((model.other.leaders(), model.raft.leaders())):
            for name in leaders:
                if index not in latencies_ms and name not in tried_leaders and name in model.leaders():
                    run.click("write", name, value=value)
        tried_leaders = model.leaders()
        await_change()
        latencies_ms = {
            index: run.now_ms - began_ms
            for index, is_acknowledged in enumerate(state()[1])
            if is_acknowledged
        } | latencies_ms
    return latencies_ms[0], latencies_ms[1]


def _means(pairs: Sequence[Pair]) -> Pair:
    return statistics.mean(pair[0] for pair in pairs), statistics.mean(pair[1] for pair in pairs)


def _message_counts(run: SideBySideRun, since_ms: int, per: int) -> Pair:
    by_raft = [
        message.source in run.model.raft.nodes
        for message in run.model.messages
        if message.sent_ms >= since_ms
    ]
    return by_raft.count(False) / per, by_raft.count(True) / per


def _write_all(run: SideBySideRun) -> Pair:
    times = []
    for value in _VALUES:
        times.append(_time_to_write(run, value))
        run.wait(200)
    return _means(times)


def _no_faults(run: SideBySideRun) -> dict[str, Pair]:
    await_leaders(run)
    run.begin()
    run.caption(
        "The Paxos leader pushes Accept to its followers. The Raft leader responds to their waiting fetches."
    )
    paxos, raft = _write_all(run)
    run.caption(
        f"A write took {paxos:.0f} ms on the left and {raft:.0f} ms on the right: one round trip and one flush."
    )
    world = run.model.other.world
    flush_ms, round_trip_ms = statistics.mean(world.flush_ms), sum(world.delay_ms)
    return {
        "Time for a write, ms": (paxos, raft),
        "The same in round trips, without the flush": (
            (paxos - flush_ms) / round_trip_ms,
            (raft - flush_ms) / round_trip_ms,
        ),
        "Messages for a write, with heartbeats": _message_counts(run, run.begin_ms, len(_VALUES)),
    }


def _failover(run: SideBySideRun, fault: str, caption: str) -> Pair:
    await_leaders(run)
    write_to_both(run, "A")
    run.wait(400)
    run.begin()
    for name in run.model.leaders():
        run.click(fault, name)
    run.caption(f"{caption} On each side a client waits to write B.")
    paxos, raft = _time_to_write(run, "B")
    run.caption(f"Multi-Paxos acknowledged B after {paxos:,} ms, and Raft after {raft:,} ms. Both kept A.")
    run.wait(200)
    return paxos, raft


def _frozen_leader(run: SideBySideRun) -> dict[str, Pair]:
    return {"First value after the leader freezes, ms": _failover(run, "pause", "Both leaders freeze.")}


def _crash(run: SideBySideRun) -> dict[str, Pair]:
    return {"First value after the leader crashes, ms": _failover(run, "crash", "Both leaders crash.")}


def _loss(run: SideBySideRun) -> dict[str, Pair]:
    await_leaders(run)
    run.begin()
    run.click("loss", value="30")
    run.caption("Both networks lose 30% of their messages. One follower's response is enough for a majority.")
    paxos, raft = _write_all(run)
    run.click("loss", value="0")
    run.caption(
        f"A write took {paxos:,.0f} ms on the left and {raft:,.0f} ms on the right. Both kept every value."
    )
    run.wait(200)
    return {"Time for a write with 30% loss, ms": (paxos, raft)}


Experiment = Callable[[SideBySideRun], dict[str, Pair]]


@functools.lru_cache(maxsize=16)
def _measure(experiment: Experiment, seed: int) -> list[tuple[str, ...]]:
    runs = [experiment(Run(_side_by_side_model(seed + index, {}))) for index in range(_RUNS)]
    return [
        (
            name,
            *(
                f"{median:.1f}" if median < 20 else f"{median:,.0f}"
                for median in map(statistics.median, zip(*(run[name] for run in runs), strict=True))
            ),
        )
        for name in runs[0]
    ]


def lines_of_code(source: str) -> int:
    """Counts the lines of `source`, without empty lines, comments and docstrings."""
    lines = dict(enumerate(source.splitlines(), 1))
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            for number in range(node.lineno, (node.end_lineno or 0) + 1):
                lines[number] = ""
    return sum(line.strip()[:1] not in ("", "#") for line in lines.values())


@functools.cache
def _size(package: str, without: str = "") -> str:
    top = resources.files(package)
    folders = [top, *(entry for entry in top.iterdir() if entry.is_dir())]
    files = [
        file
        for folder in folders
        for file in folder.iterdir()
        if file.name.endswith(".py") and file.name != without
    ]
    return f"{sum(lines_of_code(file.read_text(encoding='utf-8')) for file in files):,}"


def _step(title: str, text: str, *experiments: Experiment, with_sizes: bool = False) -> Step:
    """Builds a step that plays the first experiment and shows the measurements of all of them."""

    def script(run: SideBySideRun) -> None:
        experiments[0](run)

    def tables(seed: int, options: Options) -> list[Table]:
        rows = [row for experiment in experiments for row in _measure(experiment, seed)]
        note = f"Medians of {_RUNS} runs, in simulated time."
        if with_sizes:
            sizes = (
                _size("quorate.lab.protocols.paxos", without="single.py"),
                _size("quorate.raft.core"),
            )
            rows.append(("Lines of code of the core", *sizes))
            note += (
                " The Raft core also has snapshots, observers, confirmed reads and changes of voters. "
                "This Paxos has none of them."
            )
        return [Table("Measured", ("Figure", "Multi-Paxos", "Raft"), tuple(rows), note)]

    return Step(title=title, text=text, model=_side_by_side_model, script=script, tables=tables)


LESSON: Final = Lesson(
    name="paxos-and-raft",
    title="Paxos and Raft",
    question="With the same work and the same faults, is one of them faster?",
    steps=(
        _step(
            "The same work",
            "Multi-Paxos runs on p1 to p3, and Quorate's Raft on n1 to n3. Their networks and disks "
            "are equally fast. Each leader needs one follower to store a value. Raft sends more "
            "messages here, because its followers fetch again after every response.",
            _no_faults,
        ),
        _step(
            "The leader goes silent",
            "Both sides wait two seconds for a silent leader. Any Paxos node may then lead, because "
            "phase 1 brings it the values that it lacks. Raft elects only a node whose log is up to "
            "date. Its pre-vote and the announcement of the winner cost time, and a tie costs another attempt.",
            _frozen_leader,
        ),
        _step(
            "The leader crashes",
            "A crashed process refuses connections. Quorate's Raft takes that as a sign and starts an "
            "election at once. This Paxos waits for its timeout. The gap comes from the "
            "implementation: Paxos could use the same sign.",
            _crash,
        ),
        _step(
            "Lost messages, and all figures",
            "This Paxos leader repeats an unacknowledged Accept with a later heartbeat. A Raft follower "
            "repeats a fetch only after two seconds, because it is built for TCP, which resends lost "
            "packets itself. Again the timers decide. The table collects all measurements.",
            _loss,
            _no_faults,
            _frozen_leader,
            _crash,
            with_sizes=True,
        ),
    ),
    answer="Hardly. Under a stable leader both need one round trip to a majority. The large "
    "differences come from timeouts and failure detection. The algorithms differ in who may "
    "lead: any node in Paxos, only an up-to-date one in Raft.",
    challenge="On each side, crash a follower and write a value. Then crash the leader and restart that "
    "follower. Can the node that missed the value become the leader?",
    words=(
        ("round trip", "A message and its response."),
        ("flush", "The wait until a write is on disk."),
        ("pre-vote", "A trial vote that a Raft node holds before an election."),
    ),
)
