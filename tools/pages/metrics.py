"""Generates docs/metrics.md from the declarations of the metrics."""

from types import ModuleType
from typing import Final, Literal

from quorate.broker import metrics as broker
from quorate.controller import metrics as controller
from quorate.controller import partition_health
from quorate.controller.audit import file as audit_file
from quorate.controller.fitness import watch as fitness_watch
from quorate.controller.jmx.mbeans import TABLE, Row
from quorate.controller.migration import metrics as migration
from quorate.controller.mixed import peer_watch, voter_metrics
from quorate.ensemble import metrics as member
from quorate.server.metrics import (
    certificate_metrics,
    image_metrics,
    node_metrics,
    process_metrics,
    quorum_metrics,
)
from quorate.server.metrics.families import PREFIX, Family, MetricType
from tools.pages import ROOT

PAGE: Final = ROOT / "docs" / "metrics.md"

_HEAD: Final = """# Metrics

A node with `quorate.metrics.listener = "127.0.0.1:9464"` serves its metrics at `http://127.0.0.1:9464/metrics`, in
Prometheus' text format. There is no authentication: bind the listener to an address that only your monitoring reaches.
Kafka metrics with the same meaning are in brackets, and a controller can also serve [Kafka's MBeans](#kafkas-mbeans).
The metrics named `process_…` exist only on Linux.
Values may be half a second old, because a node reuses its page for that long.

[Monitoring](monitoring.md) has health probes, a scrape configuration, alert rules and a dashboard.
A member of a [ZooKeeper ensemble](ensemble.md) serves its metrics at `metricsProvider.httpPort`, except for those in
the Metadata section.

The tables below are written from the declarations by `python -m tools.pages metrics`.
"""
_MBEANS: Final = """
## Kafka's MBeans

With [a JMX exporter's rule file](monitoring.md#keep-kafkas-dashboards-and-alerts), a controller also serves these
attributes, under the names that the rules give them. Followers and standbys have all but those marked "while active".
Other MBeans are absent.
Raft's rates and latencies cover the last 30 to 60 seconds.
"""


def declared_in(module: ModuleType) -> tuple[Family, ...]:
    """The metrics of a module, in the order of their declarations."""
    groups = (member.values() if isinstance(member, dict) else [member] for member in vars(module).values())
    return tuple(member for group in groups for member in group if isinstance(member, Family))


_SECTIONS: Final[tuple[tuple[str, str, tuple[Family, ...]], ...]] = (
    ("both", "Quorum and log", declared_in(quorum_metrics)),
    ("both", "Disk, snapshots, listeners", declared_in(node_metrics)),
    ("both", "Metadata", declared_in(image_metrics)),
    (
        "controller",
        "Controllers only",
        declared_in(controller)
        + declared_in(partition_health)
        + declared_in(voter_metrics)
        + declared_in(audit_file)
        + declared_in(peer_watch)
        + declared_in(fitness_watch),
    ),
    ("migration", "Controllers with the migration flag only", declared_in(migration)),
    ("broker", "Brokers only", declared_in(broker)),
    ("member", "Members of a ZooKeeper ensemble only", declared_in(member)),
    ("tls", "Nodes with TLS only", declared_in(certificate_metrics)),
    ("both", "Process", declared_in(process_metrics) + process_metrics.PROMETHEUS_CLIENT_METRICS),
)


def families(
    role: Literal["controller", "broker"], *, tls: bool = True, migrating: bool = True
) -> list[Family]:
    served = ["both", role, "tls"] if tls else ["both", role]
    if migrating and role == "controller":
        served.append("migration")
    return [family for whose, _, some in _SECTIONS for family in some if whose in served]


def declared_by(role: Literal["controller", "broker"], *, tls: bool = False) -> set[str]:
    """The names that a parser gives to families: those of counters lose their suffix."""
    return {
        family.name.removesuffix("_total") if family.kind is MetricType.COUNTER else family.name
        for family in families(role, tls=tls, migrating=False)
    }


def page() -> str:
    return _HEAD + "".join(_section(title, some) for _, title, some in _SECTIONS) + _mbeans()


def _mbeans() -> str:
    tables: dict[str, str] = {}
    for row in TABLE:
        meaning = f"As `{PREFIX}{row.equal_to}`. {row.note}".strip() if row.equal_to else row.note
        group = row.mbean.partition(",")[0]
        tables.setdefault(group, f"\n`{group}`\n\n| name | served | meaning |\n|---|---|---|\n")
        tables[group] += f"| `{_short_name(row)}` | {row.when.value} | {meaning} |\n"
    return _MBEANS + "".join(tables.values())


def _short_name(row: Row) -> str:
    return row.mbean.partition(",name=")[2] or row.attribute


def _section(title: str, some: tuple[Family, ...]) -> str:
    head = "| metric | kind | unit | meaning |\n|---|---|---|---|\n"
    return f"\n## {title}\n\n{head}{''.join(map(_row, some))}"


def _row(family: Family) -> str:
    labels = f"{{{', '.join(family.labels)}}}" if family.labels else ""
    meaning = family.meaning
    if family.states:
        meaning += f" States: {', '.join(family.states)}."
    if family.kafka:
        meaning += f" Similar in Kafka: {family.kafka}."
    if equal := [_short_name(row) for row in TABLE if PREFIX + row.equal_to == family.name]:
        meaning += f" [{', '.join(equal)}]"
    return f"| `{family.name}{labels}` | {family.kind.value} | {family.unit} | {meaning} |\n"
