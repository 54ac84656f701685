"""Generates docs/alerts.md from the Prometheus alerting rules and their annotations."""

from typing import Any, Final

import yaml

from tools.pages import ROOT

PAGE: Final = ROOT / "docs" / "alerts.md"
RULES: Final = ROOT / "configs" / "deploy" / "prometheus" / "alerts.yml"

_HEAD: Final = """# Alert runbooks

<!-- Generated from alerts.yml by `python -m tools.pages alerts`. -->

This page gives the cause and fix for each Prometheus alert in [alerts.yml](../configs/deploy/prometheus/alerts.yml).
The alerts on scrape targets, voters, elections, disks, certificates and backups also apply to ZooKeeper ensembles.
To set up monitoring, see [Monitoring](monitoring.md).
"""
_TAIL: Final = r"""## Link notifications to this page

The `runbook_url` and `guide` annotations are paths within this manual. To make them clickable in notifications,
[build the site](../CONTRIBUTING.md#documentation), publish it, and put its address into your copy of the rules:

```sh
sed -E 's|: (docs/[a-z-]+)\.md|: https://quorate.example.com/\1.html|' alerts.yml > linked-alerts.yml
```
"""
_SECTION: Final = """## {alert}

{summary}

- **Severity:** {severity}; fires {delay}.
- **Cause:** {cause}
- **Fix:** {fix} See [the guide]({link}).

```promql
{expression}
```
"""


def rules() -> list[dict[str, Any]]:
    return [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]


def page() -> str:
    by_name = sorted(rules(), key=lambda rule: rule["alert"])
    return "\n".join([_HEAD, *map(_section, by_name), _TAIL])


def _section(rule: dict[str, Any]) -> str:
    return _SECTION.format(
        alert=rule["alert"],
        severity=rule["labels"]["severity"],
        delay=f"after `{rule['for']}`" if "for" in rule else "immediately",
        link=rule["annotations"]["guide"].removeprefix("docs/"),
        expression=rule["expr"].strip(),
        **rule["annotations"],
    )
