"""Gives the metrics of running nodes to promtool, which evaluates the shipped alerts and the dashboard on them."""

import json
import re
import tempfile
from collections.abc import Collection, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.network.addresses import Address
from tests.deploy.files import CONTROLLERS, DEPLOY
from tests.e2e.conftest import needs
from tests.e2e.scraping import ask
from tests.rigs.waiting import until

_MINUTES: Final = 20
_BETWEEN_SCRAPES_S: Final = 1.5
"""An idle leader writes twice a second, and a node reuses its page for half a second."""
_OF_THE_MACHINE: Final = {"BackupTooOld", "DiskSlow"}
"""Tests have no timer for backups, and share their disk."""
_STAT_PANELS: Final = [panel for panel in CONTROLLERS.dashboard["panels"] if panel["type"] == "stat"]


@attrs.frozen
class Screen:
    """What an operator sees if the cluster stays as it is for twenty minutes."""

    alerts: set[str]
    panels: Mapping[str, float]
    """The highest value of each panel that has data."""

    @property
    def red_panels(self) -> set[str]:
        return {panel["title"] for panel in _STAT_PANELS if self._colour(panel) == "red"}

    def _colour(self, panel: dict) -> str | None:
        value = self.panels.get(panel["title"])
        if value is None:
            return None
        steps = panel["fieldConfig"]["defaults"]["thresholds"]["steps"]
        return [step["color"] for step in steps if step["value"] is None or value >= step["value"]][-1]


async def screen_of(targets: Sequence[Address]) -> Screen:
    needs("promtool")
    return await _evaluate(await _series(targets))


async def expect(targets: Sequence[Address], *alerts: str, red: Collection[str] = ()) -> Screen:
    """Waits until exactly these alerts fire, and these panels are red."""
    seen: list[Screen] = []

    async def is_shown() -> bool:
        seen.append(await screen_of(targets))
        return (seen[-1].alerts, seen[-1].red_panels) == (set(alerts), set(red))

    await until(is_shown, lambda: f"expected {alerts} and the red panels {red}: {seen[-1:]}", within_s=120)
    return seen[-1]


async def _series(targets: Sequence[Address]) -> dict[str, str]:
    """All values stay as they are, except that a high watermark which grows between two scrapes goes on growing."""
    before = await _scrape(targets)
    await trio.sleep(_BETWEEN_SCRAPES_S)
    series = {}
    for name, value in (await _scrape(targets)).items():
        grows = name.startswith("quorate_quorum_high_watermark") and value > before.get(name, value)
        series[name] = f"{value:f}+{int(grows)}x{_MINUTES}"
    return series


async def _scrape(targets: Sequence[Address]) -> dict[str, float]:
    values = {}
    for target in targets:
        labels = f'job="quorate",instance="{target}"'
        try:
            _, _, page = await trio.to_thread.run_sync(ask, target)
        except OSError:
            page = ""
        values[f"up{{{labels}}}"] = float(bool(page))
        for name, own_labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", page, re.MULTILINE):
            values[f"{name}{{{labels},{own_labels}}}"] = float(value)
    return values


async def _evaluate(series: Mapping[str, str]) -> Screen:
    """promtool has no command that prints a result, but it prints those that a test did not expect."""
    queries = ['ALERTS{alertstate="firing"}']
    for title, (query, *_) in CONTROLLERS.panels.items():
        query = query.replace("$job", "quorate").replace("$__rate_interval", "5m")
        queries.append(f'label_replace(max({query}), "panel", "{title}", "", "")')
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": query, "eval_time": f"{_MINUTES}m"} for query in queries],
    }
    with tempfile.TemporaryDirectory() as scratch:
        file = trio.Path(scratch, "test.yml")
        await file.write_text(
            json.dumps({"rule_files": [str(DEPLOY / "prometheus/alerts.yml")], "tests": [test]})
        )
        command = ["promtool", "test", "rules", str(file)]
        done = await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False)
    output = (done.stdout + done.stderr).decode()
    panels = {title: float(value) for title, value in re.findall(r'got: ?\{panel="(.+?)"\} (\S+)', output)}
    assert panels, output
    assert "err:" not in output, output
    return Screen(set(re.findall(r'alertname="Quorate(\w+)"', output)) - _OF_THE_MACHINE, panels)
