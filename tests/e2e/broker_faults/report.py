"""Sums up the results of runs (pure)."""

import collections
import statistics
from collections.abc import Iterator, Sequence

from tests.e2e.broker_faults.results import Outage, Result
from tests.e2e.broker_faults.servers import Side


def report(results: Sequence[Result]) -> str:
    groups = collections.defaultdict(list)
    for result in results:
        groups[result.version, result.side].append(result)
    lines = [
        line for (version, side), runs in sorted(groups.items()) for line in _totals(version, side, runs)
    ]
    lines += _comparison(results)
    for result in results:
        if result.problems or result.error:
            lines += [
                "",
                f"seed {result.seed} failed ({result.side}, Kafka {result.version}): {result.directory}",
            ]
            lines += [f"  round {len(result.rounds)}: {problem}" for problem in result.problems]
            lines += [f"  {result.error}"] if result.error else []
    return "\n".join(lines).strip()


def _totals(version: str, side: str, runs: Sequence[Result]) -> Iterator[str]:
    rounds = [played for run in runs for played in run.rounds]
    messages = sum((collections.Counter(run.messages) for run in runs), collections.Counter())
    rules = sum((collections.Counter(played.rules) for played in rounds), collections.Counter())
    yield ""
    yield (
        f"Kafka {version}, {side} controllers: {len(runs)} runs of {len({run.seed for run in runs})} seeds, "
        f"{len(rounds)} rounds, {sum(run.seconds for run in runs) / 60:.1f} minutes, "
        f"{sum(bool(run.problems or run.error) for run in runs)} failed"
    )
    yield f"messages: {_counts(messages)}"
    yield f"rules that acted: {_counts(rules)}"
    moves = collections.Counter(f"with exit code {code}" for played in rounds for code in played.moves)
    yield f"quorum move-leader: {_counts(moves)}"
    yield from ("", "| fault | count | no writes (s) | no reads (s) |", "|---|---|---|---|")
    for fault, outages in _by_fault([outage for played in rounds for outage in played.outages]).items():
        yield "| {} | {} | {:.1f} | {:.1f} |".format(fault, len(outages), *_means(outages))


def _comparison(results: Sequence[Result]) -> Iterator[str]:
    """Compares the rounds that both sides have played. A repeated round counts once, with its means."""
    sides = {side: collections.defaultdict(list) for side in (Side.QUORATE, Side.KAFKA)}
    for result in results:
        for number, played in enumerate(result.rounds if result.side in sides else ()):
            for place, outage in enumerate(played.outages):
                sides[result.side][result.version, result.seed, number, place].append(outage)
    shared = sides[Side.QUORATE].keys() & sides[Side.KAFKA].keys()
    if not shared:
        return
    quorate, kafka = (_by_fault([_mean_outage(side[key]) for key in shared]) for side in sides.values())
    yield from ("", f"The {len({key[:3] for key in shared})} rounds that both sides have played:", "")
    yield "| fault | count | no writes, Quorate | Kafka | no reads, Quorate | Kafka |"
    yield "|---|---|---|---|---|---|"
    for fault, outages in quorate.items():
        pairs = zip(_means(outages), _means(kafka[fault]), strict=True)
        yield f"| {fault} | {len(outages)} | {' | '.join(f'{mean:.1f}' for pair in pairs for mean in pair)} |"


def _by_fault(outages: Sequence[Outage]) -> dict[str, list[Outage]]:
    names = sorted({outage.fault for outage in outages})
    return {name: [outage for outage in outages if outage.fault == name] for name in names}


def _means(outages: Sequence[Outage]) -> tuple[float, float]:
    no_writes_s = statistics.fmean(outage.no_writes_s for outage in outages)
    return no_writes_s, statistics.fmean(outage.no_reads_s for outage in outages)


def _mean_outage(repeats: Sequence[Outage]) -> Outage:
    no_writes_s, no_reads_s = _means(repeats)
    return Outage(fault=repeats[0].fault, no_writes_s=no_writes_s, no_reads_s=no_reads_s)


def _counts(counts: collections.Counter[str]) -> str:
    return ", ".join(f"{count:,} {name}" for name, count in sorted(counts.items())) or "none"
