"""Collects the steps of `quorate migrate demo`, and renders them as one self-contained HTML report. Also formats
its comparisons of ZooKeeper and the quorum as text tables (pure).
"""

import html
import re
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.admin.text.table import Table

KAFKA_NOTICE: Final = (
    "This demo migrates Quorate's lightweight brokers, which store no messages. Apache Kafka brokers cannot migrate "
    "this way: they need the offline migration, which stops the cluster. See `quorate docs offline-migration`, "
    "or watch one with `quorate migrate demo --kafka 3.9.2`."
)


def verdict(took_s: float) -> str:
    """The result of a demo that ran to its end. A failed check ends it earlier, without a report."""
    return f"Migration and rollback succeeded, in {took_s:.0f} s. No acknowledged change was lost."


@attrs.frozen
class Row:
    """The comparison of one kind of metadata between ZooKeeper and the quorum."""

    kind: str
    zookeeper: int
    log: int
    is_equal: bool
    """False means an expected difference. Any other difference fails the demo."""

    @property
    def verdict(self) -> str:
        return "equal" if self.is_equal else "as expected"


def table(rows: Sequence[Row]) -> Table:
    """A table that compares the two sides."""
    return Table(
        ("", "ZOOKEEPER", "QUORUM", ""), [(row.kind, row.zookeeper, row.log, row.verdict) for row in rows]
    )


@attrs.define
class _Step:
    title: str
    at_s: float
    lines: list[str] = attrs.Factory(list)
    comparison: list[Row] = attrs.Factory(list)


@attrs.define
class DemoReport:
    """Chapters with their steps, in order of time."""

    chapters: list[tuple[str, list[_Step]]] = attrs.Factory(list)

    def add_chapter(self, title: str) -> None:
        self.chapters.append((title, []))

    def add_step(self, title: str, at_s: float) -> str:
        """Begins a step, which ends the previous one, and returns its numbered heading."""
        _, steps = self.chapters[-1]
        steps.append(_Step(f"{len(steps) + 1}. {title}", at_s))
        return steps[-1].title

    def add_text(self, text: str) -> None:
        self.chapters[-1][1][-1].lines.append(text)

    def add_comparison(self, rows: Sequence[Row]) -> None:
        self.chapters[-1][1][-1].comparison = list(rows)

    def html(self, took_s: float) -> str:
        """The whole page."""
        ends = [steps[0].at_s if steps else took_s for _, steps in self.chapters[1:]]
        chapters = "".join(
            _chapter(number, title, steps, end)
            for number, ((title, steps), end) in enumerate(
                zip(self.chapters, [*ends, took_s], strict=True), start=1
            )
        )
        page = _PAGE.replace("%NOTICE%", _marked(KAFKA_NOTICE)).replace("%VERDICT%", verdict(took_s))
        return page.replace("%CHAPTERS%", chapters)


def _chapter(number: int, title: str, steps: Sequence[_Step], end_s: float) -> str:
    items = "".join(_step(f"s{number}-{index}", step) for index, step in enumerate(steps))
    return (
        f"<section><h2>{html.escape(title)}</h2>{_timeline(number, steps, end_s)}<ol>{items}</ol></section>"
    )


def _timeline(number: int, steps: Sequence[_Step], end_s: float) -> str:
    """One row for each step, with its title, a bar from its start to its end, and its duration."""
    ends = [*(step.at_s for step in steps[1:]), end_s]
    rows = "".join(
        f'<a href="#s{number}-{index}"><span>{html.escape(step.title)}</span><span class="track">'
        f'<i style="flex:{step.at_s - steps[0].at_s:.1f}"></i><b style="flex:{end - step.at_s:.1f}"></b>'
        f'<i style="flex:{end_s - end:.1f}"></i></span><span class="took">took {end - step.at_s:.1f} s</span></a>'
        for index, (step, end) in enumerate(zip(steps, ends, strict=True))
    )
    return f'<nav aria-label="Timeline">{rows}</nav>'


def _step(name: str, step: _Step) -> str:
    text = "".join(f"<p>{_marked(line.strip())}</p>" for line in step.lines)
    return f'<li id="{name}"><h3>{html.escape(step.title)}</h3>{text}{_comparison(step.comparison)}</li>'


def _marked(text: str) -> str:
    """Escapes text for HTML, and marks up commands and configuration keys as code."""
    return _CODE.sub(lambda match: f"<code>{match[0].strip('`')}</code>", html.escape(text))


def _comparison(rows: Sequence[Row]) -> str:
    if not rows:
        return ""
    lines = "".join(
        f"<tr><th>{html.escape(row.kind)}</th><td>{row.zookeeper}</td><td>{row.log}</td>"
        f'<td class="verdict">{html.escape(row.verdict)}</td></tr>'
        for row in rows
    )
    return (
        "<table><thead><tr><th></th><th>ZooKeeper</th><th>quorum</th><th></th></tr></thead>"
        f"<tbody>{lines}</tbody></table>"
    )


_CODE: Final = re.compile(r"`[^`]+`|\bzookeeper\.[a-z.]+\b")

_PAGE: Final = """<!doctype html>
<html lang="en"><head><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Migration from ZooKeeper to a quorum</title>
<style>
:root { color-scheme: light dark; --line: #8884; --soft: #8882; --mark: #1b8a5f; --card: #fff; --back: #f4f5f6; }
@media (prefers-color-scheme: dark) { :root { --mark: #4cc38a; --card: #1d2023; --back: #131517; } }
body { font: 16px/1.55 system-ui, sans-serif; max-width: 58rem; margin: 0 auto; padding: 2rem 1rem 4rem;
  background: var(--back); }
h1 { font-size: 1.7rem; line-height: 1.25; margin: 0 0 .5rem; }
h2 { font-size: 1.25rem; margin: 2.8rem 0 .8rem; }
h3 { margin: 0; font-size: 1.05rem; }
p { margin: .35rem 0; }
code { font: .88em ui-monospace, monospace; background: var(--soft); border-radius: 4px; padding: .08em .35em;
  overflow-wrap: anywhere; }
nav { margin-bottom: 1rem; }
nav a { display: grid; grid-template-columns: 19rem 1fr 6.5rem; gap: 0 .8rem; align-items: center; padding: .2rem 0;
  color: inherit; font-size: .9rem; text-decoration: none; }
nav a:hover { background: var(--soft); }
.track { display: flex; height: .6rem; background: var(--soft); border-radius: 3px; }
.track b { min-width: 3px; background: var(--mark); border-radius: 3px; }
.took { text-align: right; opacity: .75; font-variant-numeric: tabular-nums; }
ol { list-style: none; margin: 0; padding: 0; }
li, aside { margin: .7rem 0; padding: .8rem 1rem; background: var(--card); border: 1px solid var(--soft);
  border-left: 4px solid var(--mark); border-radius: 8px; scroll-margin-top: 1rem; }
li:target { border-color: var(--mark); }
aside { border-left-color: #d98a00; background: #d98a0020; }
table { border-collapse: collapse; margin: .7rem 0 .2rem; font-variant-numeric: tabular-nums; }
th, td { padding: .2rem .8rem; text-align: right; border-bottom: 1px solid var(--soft); }
thead th { font-size: .85em; font-weight: 600; opacity: .75; border-color: var(--line); }
tbody th { text-align: left; font-weight: 500; padding-left: 0; }
.verdict { text-align: left; color: var(--mark); }
@media (max-width: 40rem) {
  nav a { grid-template-columns: 1fr auto; }
  .track { grid-area: 2 / 1 / 3 / 3; }
  table { font-size: .85rem; }
  code { font-size: .78em; }
  th, td { padding: .2rem .3rem; }
}
</style></head><body>
<h1>Migration from ZooKeeper to a quorum, and a rollback</h1>
<p class="verdict"><strong>%VERDICT%</strong></p>
<p><code>quorate migrate demo</code> ran ZooKeeper, three brokers and three controllers as
processes. The tables count the entries in ZooKeeper and in the quorum, and say whether their contents are equal.</p>
<aside>%NOTICE%</aside>
%CHAPTERS%
</body></html>
"""
