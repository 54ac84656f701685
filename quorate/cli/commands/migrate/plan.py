"""`quorate migrate plan`: reads Kafka's znodes and the given configuration files, and reports what a live or
offline ZooKeeper-to-KRaft migration would copy, and what blocks it. It changes nothing.
"""

import os
import pathlib
import shlex
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated

import attrs
import typer

from quorate.admin.client.zookeeper_trees import LoadedTree, changed_tree_notes
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.claim import ReplaceOption, parse_claim
from quorate.cli.commands.migrate.offline_options import (
    ControllerSecurityOption,
    ControllerSetOption,
    ControllersOfOption,
    LostBrokerOption,
    SourceOption,
    controller_choices,
    is_jceks,
    old_release,
)
from quorate.cli.terminal.node_files import load_controller
from quorate.cli.terminal.options import AcceptOption
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.tree_command import tree_command
from quorate.controller.migration.broker_settings import settings_issues
from quorate.controller.migration.plan import Estimate, Plan, PlanOptions, Sample, planned
from quorate.controller.mixed.compared_settings import ComparedSettings, Texts
from quorate.disks.kafka_disks import log_dirs
from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.disks.kafka_disks.effective import UNREAD_CONFIG_SOURCES
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.connect_string import normalized
from quorate.metadata.findings import Category, Finding, Severity
from quorate.procedures.offline_migration import server_properties
from quorate.procedures.offline_migration.broker_rules import check_settings
from quorate.procedures.offline_migration.brokers_zookeeper import secrets_of
from quorate.procedures.offline_migration.controller_config import (
    ControllerChoices,
    OldBroker,
    check_stores,
    controller_settings,
)
from quorate.procedures.offline_migration.formats import ControllersOf, Target
from quorate.procedures.offline_migration.issue_text import issue_lines, issues_document, raise_blockers
from quorate.procedures.offline_migration.lost_brokers import check_absent, check_lost
from quorate.procedures.offline_migration.survey import Survey, forecast, survey
from quorate.server.config import files as config_files
from quorate.server.config import providers
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.issues import FindingCollector, in_order
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions

LenientOption = Annotated[
    list[Category] | None,
    typer.Option(
        "--lenient",
        metavar="CATEGORY",
        help="Skip unreadable entries of this kind (topics, acls, …) instead of refusing. Repeatable.",
    ),
]
_FilesOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--server-properties",
        metavar="FILE",
        help="A broker's configuration to check too. Repeatable.",
    ),
]
_ControllerFilesOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--controller-config",
        metavar="FILE",
        help="Without --to: a controller's configuration, to compare with the brokers' settings. Repeatable.",
    ),
]
_TargetOption = Annotated[
    Target | None, typer.Option("--to", help="Plan an offline migration of Kafka brokers to this release.")
]
_ControllersOption = Annotated[
    list[int] | None,
    typer.Option(
        "--controller",
        metavar="ID",
        help="A controller's id in the new quorum. No broker may have the same id.",
    ),
]


@tree_command
def plan(
    printer: Printer,
    loaded: LoadedTree,
    controllers: _ControllersOption = None,
    quorum_epoch: Annotated[
        int | None, typer.Option("--quorum-epoch", metavar="N", help="The quorum's epoch, if it is running.")
    ] = None,
    lenient: LenientOption = None,
    replace: ReplaceOption = None,
    target: _TargetOption = None,
    source: SourceOption = None,
    configs: _FilesOption = None,
    controllers_of: ControllersOfOption = ControllersOf.QUORATE,
    controller_security: ControllerSecurityOption = None,
    controller_set: ControllerSetOption = None,
    lost: LostBrokerOption = None,
    controller_configs: _ControllerFilesOption = None,
    accept: AcceptOption = None,
) -> None:
    """Shows what a migration would do, and what blocks it.

    Also estimates the duration. Only reads. Exit code 10 if there are blockers.
    """
    if target is not None:
        if lenient or replace or quorum_epoch is not None:
            raise WrongUsage("--lenient, --replace and --quorum-epoch do not apply with --to.")
        if controller_configs or accept:
            raise WrongUsage("With --to, use --controller-set in place of --controller-config and --accept.")
        choices = controller_choices(controller_security, controller_set)
        _plan_offline(
            printer,
            loaded,
            old_release("--from", source),
            target,
            controllers or (),
            configs or (),
            frozenset(lost or ()),
            controllers_of,
            choices,
        )
        return
    if source or lost or controller_security or controller_set or controllers_of is ControllersOf.KAFKA:
        raise WrongUsage("--from, --lost-broker and the options for the controller configurations need --to.")
    if configs and not controller_configs:
        raise WrongUsage("The files of --server-properties need --to, or --controller-config.")
    files = _LiveFiles.read(controller_configs or (), configs or ())
    options = PlanOptions(
        reading=ReadOptions(secrets=loaded.secrets, lenient=frozenset(lenient or ())),
        controller_ids=tuple(controllers or files.controllers),
        quorum_epoch=quorum_epoch,
        replaces=parse_claim(replace),
        is_live=loaded.seconds is not None,
        entropy=os.urandom,
    )
    _plan_live(printer, loaded, options, files, accept or ())


@attrs.frozen
class _LiveFiles:
    """The controller and broker configurations that are given for a live migration, by node id."""

    controllers: Mapping[int, ComparedSettings]
    brokers: Mapping[int, Texts] = attrs.field(repr=False)

    @classmethod
    def read(cls, controllers: Sequence[pathlib.Path], brokers: Sequence[pathlib.Path]) -> _LiveFiles:
        configs = map(load_controller, controllers)
        return cls(
            {config.node_id: ComparedSettings.of_config(config) for config in configs},
            dict(map(_broker_file, brokers)),
        )


def _broker_file(path: pathlib.Path) -> tuple[int, Texts]:
    raw = providers.resolved(config_files.read(path), os.environ)
    texts = {key: text.value.strip() for key, text in raw.texts.items()}
    broker_id = texts.get("broker.id") or texts.get("node.id", "")
    if not broker_id.isdecimal():
        raise WrongUsage(
            "This file has no broker.id.", where=str(path), remedy="add the broker's id to a copy"
        )
    return int(broker_id), texts


def _plan_live(
    printer: Printer, loaded: LoadedTree, options: PlanOptions, files: _LiveFiles, accepted: Sequence[str]
) -> None:
    with printer.progress("Planning"):
        started = time.perf_counter()
        reading = read(loaded.tree, options.reading)
        took = time.perf_counter() - started
        live_plan = planned(loaded.tree, reading, options)
    compared = settings_issues(reading, files.controllers, accepted, files.brokers)
    live_plan = attrs.evolve(live_plan, issues=in_order([*live_plan.issues, *compared]))
    estimate = live_plan.estimate(Sample(read_seconds=loaded.seconds, decode_seconds=took))
    document = {
        "source": loaded.source,
        "changed_while_read": list(loaded.changed_znodes),
        **live_plan.document(estimate),
    }
    printer.show(document, *changed_tree_notes(loaded), *_as_text(live_plan, estimate, loaded))
    raise_blockers(live_plan.issues)


def _plan_offline(
    printer: Printer,
    loaded: LoadedTree,
    source: Release | None,
    target: Target,
    controllers: Sequence[int],
    configs: Sequence[pathlib.Path],
    lost: frozenset[int],
    controllers_of: ControllersOf,
    choices: ControllerChoices,
) -> None:
    files = {str(config): _read_file(config) for config in configs}
    secrets = (
        *loaded.secrets,
        *(secret for config in configs for secret in secrets_of(config, printer.warn)),
    )
    with printer.progress("Planning"):
        surveyed = survey(loaded.tree, target, secrets, controllers, source=source)
    reading = surveyed.reading
    predicted = _predict_issues(surveyed, files, target, len(controllers), lost, controllers_of, choices)
    issues = in_order(
        [*(_with_brokers_zookeeper(issue, files, loaded.source) for issue in surveyed.issues), *predicted]
    )
    records = Counter(type(record).__name__ for record in reading.records())
    brokers = sorted({*reading.brokers, *reading.assigned} - lost)
    can_run = all(issue.severity is not Severity.BLOCKER for issue in issues)
    document = {
        "source": loaded.source,
        "changed_while_read": list(loaded.changed_znodes),
        "can_run": can_run,
        "cluster_id": reading.cluster_id,
        "target": target.value,
        "inspect": brokers,
        "records": dict(sorted(records.items())),
        **issues_document(issues),
    }
    next_steps = (
        "",
        "Next: stop the clients, then all brokers, and keep ZooKeeper running. Then, on each broker host:",
        "  quorate migrate offline inspect SERVER_PROPERTIES --out FILE",
    )
    printer.show(
        document,
        *changed_tree_notes(loaded),
        f"Cluster {reading.cluster_id or '(unknown)'}, from {loaded.source}, to Kafka {target}, offline",
        f"{plural(records['TopicRecord'], 'topic')}, {plural(records['PartitionRecord'], 'partition')}, "
        f"{plural(len(brokers), 'broker')}",
        "",
        *issue_lines(issues),
        *(next_steps if can_run else ()),
    )
    raise_blockers(issues)


def _with_brokers_zookeeper(issue: Finding, files: Mapping[str, Mapping[str, str]], source: str) -> Finding:
    """If the issue is that the tree has no cluster, suggests a broker's zookeeper.connect as its remedy."""
    if (issue.code, issue.path) == ("no-znode", paths.CLUSTER_ID):
        for path, settings in files.items():
            connect = normalized(settings.get("zookeeper.connect", ""))
            if connect not in ("", source):
                return attrs.evolve(
                    issue,
                    remedy=f"Use --zookeeper {shlex.quote(connect)}, which is the zookeeper.connect of {path}",
                )
    return issue


def _read_file(config: pathlib.Path) -> dict[str, str]:
    """Reads and validates a broker's configuration. It may be from another host, so its log directories are not
    read.
    """
    settings = log_dirs.read_settings(config)
    log_dirs.require_old_config(config, settings)
    log_dirs.configured_paths(config, settings)
    return settings


def _predict_issues(
    surveyed: Survey,
    files: Mapping[str, Mapping[str, str]],
    target: Target,
    controllers: int,
    lost: frozenset[int],
    controllers_of: ControllersOf,
    choices: ControllerChoices,
) -> list[Finding]:
    """Predicts the issues that `convert` and `prepare` will report."""
    old_configs = {
        path: surveyed.old_config(log_dirs.configured_id(file), file) for path, file in files.items()
    }
    issues = FindingCollector(frozenset(), forecast(surveyed, old_configs))
    check_absent(surveyed.reading, lost, issues)
    check_lost(surveyed.reading, lost, surveyed.reading.brokers, issues)
    for path, old in old_configs.items():
        check_settings(path, old, surveyed.reading, issues)
        issues.findings += server_properties.forecast(path, old, target)
    brokers = [OldBroker(where=path, config=old) for path, old in old_configs.items()]
    settings = controller_settings(
        brokers,
        target,
        controllers_of,
        choices,
        controllers or 3,
        issues,
        has_tokens=surveyed.has_tokens,
        has_acls=surveyed.has_acls,
    )
    if controllers_of is ControllersOf.QUORATE:
        check_stores(settings, choices, is_jceks, issues)
    if not files:
        message = "No broker configuration was checked: plugins and values can block the migration after the shutdown"
        issues.note(
            Category.BROKER_CONFIGS,
            "server.properties",
            "files-unchecked",
            message,
            "Add --server-properties FILE for each broker",
        )
    remedy = "Write such settings into each server.properties before `inspect`. Keep the JAAS file"
    issues.note(
        Category.BROKER_CONFIGS,
        "server.properties",
        "unseen",
        f"Not checked: {UNREAD_CONFIG_SOURCES}",
        remedy,
    )
    return issues.findings


def _as_text(live_plan: Plan, estimate: Estimate, loaded: LoadedTree) -> Iterator[str | Table]:
    yield (
        f"Cluster {live_plan.reading.cluster_id or '(unknown)'}, {plural(live_plan.znodes, 'znode')}, "
        f"from {loaded.source}"
    )
    yield ""
    yield f"The copy writes {plural(live_plan.total, 'record')} in {plural(live_plan.batches, 'batch', 'batches')}:"
    yield Table(("RECORD", "COUNT"), [(kind, f"{count:,}") for kind, count in live_plan.records.items()])
    yield ""
    yield from _sync(live_plan)
    yield _epochs(live_plan)
    yield _estimate_text(estimate)
    yield ""
    yield from issue_lines(live_plan.issues, limit=None)


def _sync(live_plan: Plan) -> Iterator[str]:
    writes = sum(live_plan.sync_writes.values())
    if not live_plan.can_run:
        yield "The writes to ZooKeeper can be counted once there are no blockers."
        return
    if not writes:
        yield "ZooKeeper then equals the log: nothing is written there."
        return
    kinds = ", ".join(f"{count:,} of {category.value}" for category, count in live_plan.sync_writes.items())
    yield f"Then {plural(writes, 'write')} to ZooKeeper make it equal to the log: {kinds}."
    if live_plan.sync_removes:
        yield f"They delete {plural(len(live_plan.sync_removes), 'znode')}, first {live_plan.sync_removes[0]}."


def _epochs(live_plan: Plan) -> str:
    quorum = "" if live_plan.quorum_epoch is None else f", the quorum's {live_plan.quorum_epoch}"
    return (
        f"The controller epoch is {live_plan.reading.controller_epoch}, the highest in a partition "
        f"{live_plan.reading.highest_controller_epoch}{quorum}: the claim will use epoch {live_plan.claimed_epoch}."
    )


def _estimate_text(estimate: Estimate) -> str:
    return (
        f"Metadata writes are blocked for about {estimate.copying:.1f} s (rollback: {estimate.rolling_back:.1f} s), "
        "on controllers as fast and as idle as this machine."
    )
