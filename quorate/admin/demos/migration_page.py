"""Collects the steps of `quorate migrate demo`, and renders them as one self-contained HTML report. Also formats
its comparisons of ZooKeeper and the quorum as text tables (pure).
"""

import html
import re
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.admin.text.table import Table


@attrs.frozen
class Row:
    """The comparison of one kind of metadata between ZooKeeper and the quorum."""

    kind: str
    zookeeper: str
    log: str
    digest: str | None = None
    """The digest, if it is the same on both sides."""
    note: str = ""

    @property
    def verdict(self) -> str:
        return self.note if self.digest is None else f"equal {self.digest}"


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

    def add_step(self, title: str, at_s: float) -> None:
        self.chapters[-1][1].append(_Step(title, at_s))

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
        return _PAGE.replace("%TOOK%", f"{took_s:.0f}").replace("%CHAPTERS%", chapters)


def _chapter(number: int, title: str, steps: Sequence[_Step], end_s: float) -> str:
    items = "".join(_step(f"s{number}-{index}", step) for index, step in enumerate(steps))
    return (
        f"<section><h2>{html.escape(title)}</h2>{_timeline(number, steps, end_s)}<ol>{items}</ol></section>"
    )


def _timeline(number: int, steps: Sequence[_Step], end_s: float) -> str:
    """The duration of each step, as a bar of links."""
    ends = [*(step.at_s for step in steps[1:]), end_s]
    parts = "".join(
        f'<a href="#s{number}-{index}" style="flex-grow:{max(end - step.at_s, 0.1):.1f}" '
        f'title="{html.escape(step.title)}: {end - step.at_s:.1f} s"><span>{html.escape(step.title)}</span></a>'
        for index, (step, end) in enumerate(zip(steps, ends, strict=True))
    )
    return f"<nav>{parts}</nav>"


def _step(name: str, step: _Step) -> str:
    text = "".join(f"<p>{_marked(line.strip())}</p>" for line in step.lines)
    return (
        f'<li id="{name}"><div class="when">{step.at_s:.1f} s</div><div class="what">'
        f"<h3>{html.escape(step.title)}</h3>{text}{_comparison(step.comparison)}</div></li>"
    )


def _marked(text: str) -> str:
    """Escapes text for HTML, and marks up commands, states, keys and znodes as code."""
    return _CODE.sub(lambda match: f"<code>{match[0].strip('`')}</code>", html.escape(text))


def _comparison(rows: Sequence[Row]) -> str:
    if not rows:
        return ""
    lines = "".join(
        f"<tr><th>{html.escape(row.kind)}</th><td>{html.escape(row.zookeeper)}</td>"
        f'<td class="sign">{"" if row.digest is None else "="}</td><td>{html.escape(row.log)}</td>'
        f'<td class="verdict">{html.escape(row.verdict)}</td></tr>'
        for row in rows
    )
    return (
        "<table><thead><tr><th></th><th>ZooKeeper</th><th></th><th>quorum</th><th></th></tr></thead>"
        f"<tbody>{lines}</tbody></table>"
    )


_CODE: Final = re.compile(r"`[^`]+`|\b[A-Z]{2,}(?:_[A-Z]+)+\b|\bzookeeper\.[a-z.]+\b|(?<!\S)/controller\b")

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
code { font: .88em ui-monospace, monospace; background: var(--soft); border-radius: 4px; padding: .08em .35em; }
nav { display: flex; gap: 2px; border-radius: 8px; overflow: hidden; margin-bottom: 1rem; }
nav a { flex: 0 1 0; min-width: .7rem; padding: .3rem .4rem; background: var(--mark); opacity: .75; color: #fff;
  font-size: .78rem; text-decoration: none; white-space: nowrap; overflow: hidden; text-overflow: ellipsis; }
nav a:nth-child(even) { opacity: .55; }
nav a:hover { opacity: 1; }
ol { list-style: none; margin: 0; padding: 0; }
li { display: flex; gap: 1rem; margin: .7rem 0; scroll-margin-top: 1rem; }
li:target .what { border-color: var(--mark); }
.when { flex: 0 0 4.2rem; text-align: right; padding-top: .85rem; opacity: .65; font-variant-numeric: tabular-nums; }
.what { flex: 1; min-width: 0; background: var(--card); border: 1px solid var(--soft);
  border-left: 4px solid var(--mark); border-radius: 8px; padding: .8rem 1.1rem; }
table { border-collapse: collapse; margin: .7rem 0 .2rem; font-variant-numeric: tabular-nums; } th, td { padding: .2rem
.8rem; text-align: right; border-bottom: 1px solid var(--soft); } thead th { font-size: .85rem; font-weight: 600;
opacity: .75; border-color: var(--line); } tbody th { text-align: left; font-weight: 500; padding-left: 0; } .sign {
padding: 0; color: var(--mark); font-weight: 700; } .verdict { text-align: left; color: var(--mark); font: .85em
ui-monospace, monospace; } @media (max-width: 40rem) { li { display: block; } .when { text-align: left; } nav span {
display: none; } } </style></head><body> <h1>Migration from ZooKeeper to a quorum, and a rollback</h1> <p>Written by
<code>quorate migrate demo</code> in %TOOK% s. It ran a ZooKeeper server, three brokers and three controllers as
processes, and a client that continuously changed a config and read the topics. The bars show how long each step took.
The tables compare both sides, with the digest of their metadata.</p> %CHAPTERS% </body></html>
"""
