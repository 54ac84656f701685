"""`quorate storage format`: formats a node's metadata directory; the options are those of kafka-storage."""

import random
from typing import Annotated, Any, Final

import typer

from quorate.admin.text import parsing, value_warnings
from quorate.admin.text.parsing import is_digits
from quorate.admin.text.scram_text import password_warnings, salt_and_hash, scram_text
from quorate.cli.commands.storage.kafka_broker import show_formatted_broker
from quorate.cli.container.earlier_data import (
    check_controller_volumes,
    has_kafka_data,
    is_taken_over,
    log_dirs,
)
from quorate.cli.terminal.initial_voter_options import (
    InitialControllersOption,
    initial_voters,
    warn_about_voters,
)
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.mistakes import AsTypedOption, refuse_mistakes
from quorate.cli.terminal.node_files import load_either
from quorate.cli.terminal.options import ConfigArgument
from quorate.cli.terminal.output import Printer, warn
from quorate.controller.bootstrap.release import (
    FORMAT_WITH_RELEASE,
    formatted_level,
    initial_voter_check,
    release_conflict,
)
from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.credentials import scram_record
from quorate.controller.mixed.scram_restriction import check_voter_authentication
from quorate.disks.kafka_disks.kafka_storage import format_kafka_broker
from quorate.disks.metadata_logs.identity import check_cluster_id, controller_endpoint
from quorate.metadata.command_errors import Refused, WrongUsage, option_value
from quorate.metadata.ids import NodeId, uuid_to_text
from quorate.metadata.path_checks import is_file
from quorate.metadata.printable import Lines
from quorate.metadata.records import UserScramCredentialRecord
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import (
    METADATA_VERSION,
    NEEDED_METADATA_VERSION,
    NEW_CLUSTER_METADATA_VERSION,
    SUPPORTED,
    default_features,
    describe_level,
    format_records,
    oldest_kafka_release,
    parse_metadata_version,
    release_name,
)
from quorate.raft.bootstrap.remedies import new_cluster_advice
from quorate.raft.log.directory import FormatPlan, Formatted, Quorum, format_directory
from quorate.raft.log.layout import META_PROPERTIES
from quorate.server.config.node import NodeConfig

ClusterIdOption = Annotated[
    str, typer.Option("--cluster-id", "-t", metavar="ID", help="Cluster id, the same for every node.")
]
StandaloneOption = Annotated[
    bool, typer.Option("--standalone", "-s", help="This controller is the only voter.")
]
NoInitialControllersOption = Annotated[
    bool,
    typer.Option(
        "--no-initial-controllers",
        "-N",
        help="Format without voters: for brokers, and for controllers that will join an existing quorum.",
    ),
]
ReleaseOption = Annotated[
    str | None,
    typer.Option(
        "--release-version",
        "-r",
        metavar="VERSION",
        help="The initial metadata.version, such as 21, 3.9 or 3.9-IV0. Name the release of the oldest broker. "
        "Default: quorate.bootstrap.release.version, which defaults to the newest.",
    ),
]
FeatureOption = Annotated[
    list[str] | None,
    typer.Option("--feature", "-f", metavar="NAME=LEVEL", help="A feature's level; may be repeated."),
]
AddScramOption = Annotated[
    list[str] | None,
    typer.Option(
        "--add-scram",
        "-S",
        metavar="MECHANISM=[…]",
        help="SCRAM credential of the new cluster: SCRAM-SHA-256=[name=alice,password=secret]; may be repeated. Use "
        "the same for all initial controllers.",
    ),
]
IgnoreFormattedOption = Annotated[
    bool,
    typer.Option(
        "--ignore-formatted", "-g", help="Succeed if the directory is already formatted for this node."
    ),
]

KafkaBrokerOption = Annotated[
    bool,
    typer.Option(
        "--kafka-broker",
        help="Format the log directories of the Apache Kafka broker that CONFIG describes.",
    ),
]

_MAY_STILL_CREATE: Final = (
    "this directory may create a new quorum, because it was formatted without --no-initial-controllers and has "
    "not joined one yet. To prevent that, add cluster.id to the configuration, and restart the controller if it runs"
)


@offline_command
def format_storage(
    printer: Printer,
    config: ConfigArgument,
    cluster_id: ClusterIdOption,
    standalone: StandaloneOption = False,
    initial_controllers: InitialControllersOption = None,
    no_initial_controllers: NoInitialControllersOption = False,
    release_version: ReleaseOption = None,
    feature: FeatureOption = None,
    add_scram: AddScramOption = None,
    as_typed: AsTypedOption = False,
    ignore_formatted: IgnoreFormattedOption = False,
    kafka_broker: KafkaBrokerOption = False,
) -> None:
    """Formats a metadata directory for its first start.

    The directory is the metadata.log.dir of CONFIG. After a crash it can be formatted again.

    With controller.quorum.voters, a new cluster needs no option: the first start asks the listed voters, and they
    create a quorum if all of them are empty. For a lost disk add --no-initial-controllers, which never creates one.

    Never format a voter whose disk was lost with --initial-controllers again. It would get its old directory id and
    vote without its old votes and log: committed records could be lost. Format it with --no-initial-controllers: it
    then starts as an observer. Then use `quorate quorum replace-controller`.
    """
    check_cluster_id(cluster_id, printer.warn)
    if kafka_broker:
        _reject_quorum_options(
            standalone, initial_controllers, no_initial_controllers, release_version, feature, add_scram
        )
        rng = random.SystemRandom()
        broker = format_kafka_broker(config, cluster_id, ignore_formatted=ignore_formatted, rng=rng)
        show_formatted_broker(printer, broker, cluster_id)
        return
    node = load_either(config)
    _check_same_cluster(node, cluster_id)
    metadata_version, others = _features(node, release_version, feature)
    plan = FormatPlan(
        directory=node.metadata_log_dir,
        cluster_id=cluster_id,
        node_id=node.node_id,
        listener=node.controller_listener_names[0],
        is_controller=isinstance(node, ControllerConfig),
        quorum=_quorum(node, standalone, initial_controllers, no_initial_controllers),
        endpoint=controller_endpoint(node),
        initial=initial_voters(initial_controllers),
        first_records=(*format_records(metadata_version, dict(others)), *_credentials(add_scram, as_typed)),
        ignore_formatted=ignore_formatted,
        static_voters=_static_voters(node),
        may_create_quorum=not no_initial_controllers and _may_be_new_cluster(node),
    )
    _check_initial_voter(printer, node, plan)
    formatted = format_directory(plan, random.SystemRandom())
    _warn_of_quorum(printer, node, plan, formatted, only_joins=no_initial_controllers)
    _warn_of_other_release(printer, node, formatted)
    text = _formatted_text(node, plan, {METADATA_VERSION: metadata_version, **dict(others)}, formatted)
    printer.show(_document(node, plan, formatted, metadata_version), text)


def _warn_of_quorum(
    printer: Printer, node: NodeConfig, plan: FormatPlan, formatted: Formatted, *, only_joins: bool
) -> None:
    if not formatted.already:
        warn_about_voters(plan.initial, node)
    elif only_joins and formatted.meta.may_create_quorum:
        printer.warn([_MAY_STILL_CREATE])


def _warn_of_other_release(printer: Printer, node: NodeConfig, formatted: Formatted) -> None:
    """Warns if the controller would wait because of its release. That is no error, because its quorum may exist."""
    if not isinstance(node, ControllerConfig) or node.bootstrap_release is None:
        return
    if formatted.meta.may_create_quorum:
        conflict = release_conflict(node, formatted_level(node))
    else:
        conflict = check.conflict if (check := initial_voter_check(node)) else None
    if conflict:
        advice = new_cluster_advice(FORMAT_WITH_RELEASE)
        printer.warn([f"controller {node.node_id} {conflict}, so it creates no quorum: {advice}"])


def _document(
    node: NodeConfig, plan: FormatPlan, formatted: Formatted, metadata_version: int
) -> dict[str, Any]:
    return {
        "directory": str(plan.directory),
        "role": node.ROLE,
        "node_id": formatted.meta.node_id,
        "cluster_id": formatted.meta.cluster_id,
        "directory_id": uuid_to_text(formatted.meta.directory_id),
        "metadata_version": metadata_version if plan.is_controller else None,
        "already_formatted": formatted.already,
    }


def _static_voters(node: NodeConfig) -> tuple[NodeId, ...]:
    return tuple(voter.id for voter in node.static_voters) if isinstance(node, ControllerConfig) else ()


def _may_be_new_cluster(node: NodeConfig) -> bool:
    """Tells whether static voters are listed, and no cluster.id or take-over shows that their quorum exists."""
    return (
        bool(_static_voters(node)) and node.cluster_id is None and not any(map(is_taken_over, log_dirs(node)))
    )


def _check_initial_voter(printer: Printer, node: NodeConfig, plan: FormatPlan) -> None:
    if isinstance(node, ControllerConfig) and (plan.quorum is not Quorum.NONE or plan.may_create_quorum):
        check_voter_authentication(node)
        check_controller_volumes(node, printer.warn)
    if plan.may_create_quorum and not is_file(plan.directory / META_PROPERTIES):
        _check_no_kafka_data(node)


def _check_no_kafka_data(node: NodeConfig) -> None:
    """Catches an operator who sets a new metadata.log.dir and formats it, instead of taking over."""
    if directory := next(filter(has_kafka_data, log_dirs(node)), None):
        raise Refused(
            "log.dirs has the data of an Apache Kafka node.",
            where=str(directory),
            why=f"in {node.metadata_log_dir} the controller would start empty",
            remedy="to keep the cluster, run `quorate storage take-over`.\n"
            "To replace a lost disk, add --no-initial-controllers",
        )


def _check_same_cluster(node: NodeConfig, cluster_id: str) -> None:
    if node.cluster_id not in (None, cluster_id):
        raise WrongUsage(
            "Invalid --cluster-id.",
            why=f"the configuration has cluster.id={node.cluster_id}, and --cluster-id is {cluster_id}",
            remedy="correct one of them; the file may omit cluster.id",
        )


def _reject_quorum_options(*values: object) -> None:
    if any(values):
        raise WrongUsage(
            "--kafka-broker excludes the quorum's options.",
            why="a broker's directories hold only its identity; voters, features and users are in the metadata log",
            remedy="omit all but --cluster-id and --ignore-formatted",
        )


def _formatted_text(node: NodeConfig, plan: FormatPlan, levels: dict[str, int], formatted: Formatted) -> str:
    subject = f"{node.metadata_log_dir} for {node.ROLE} {node.node_id}"
    if formatted.already:
        lines = [f"{subject} is already formatted; nothing was changed."]
        own_id = formatted.meta.directory_id
        if any(voter.id == node.node_id and voter.directory_id != own_id for voter in plan.initial):
            lines.append(
                f"It keeps its directory id {uuid_to_text(own_id)}, although --initial-controllers has another."
            )
        return Lines.of(*lines)
    if not plan.is_controller:
        return f"Formatted {subject}."
    created = (
        f"Formatted {subject} with metadata.version {describe_level(levels[METADATA_VERSION])}.",
        *_brokers_lines(levels),
    )
    if plan.may_create_quorum:
        return Lines.of(
            *created,
            "The first start creates a quorum with these levels if all listed voters run and",
            "are empty. If they have a quorum, it joins that one, with its levels.",
        )
    if plan.static_voters:
        cause = "" if node.cluster_id is None else " The configuration has cluster.id."
        for_new_cluster = (
            "Only if the cluster has never run: remove cluster.id from the configuration, delete",
            "everything in this directory, and format it again without --no-initial-controllers.",
        )
        return Lines.of(
            f"Formatted {subject}, to replace a lost disk.{cause}",
            "It joins the static quorum or the dynamic one that the listed voters have.",
            "It votes only after it has caught up with a leader, so it cannot start a new cluster.",
            "If this voter's Kafka directory still exists, use `quorate storage take-over` instead.",
            *(() if node.cluster_id is None else for_new_cluster),
        )
    if plan.quorum is Quorum.NONE:
        return f"Formatted {subject}. It gets its feature levels and users from the quorum that it joins."
    return Lines.of(*created)


def _brokers_lines(levels: dict[str, int]) -> list[str]:
    """Says which Kafka brokers can join a new quorum with these levels."""
    release = oldest_kafka_release({**levels, KRAFT_VERSION: 1})
    oldest = release_name(SUPPORTED[METADATA_VERSION].lowest)
    lines = [f"Only brokers of Kafka {release} or newer can join."]
    if release != oldest:
        lines += [
            "For older ones, empty the directory before its first start, and format it with",
            f"their release, as in --release-version {oldest}. The levels cannot be lowered later.",
        ]
    return lines


def _quorum(node: NodeConfig, standalone: bool, initial: str | None, none: bool) -> Quorum:
    selected = [
        quorum
        for quorum, is_given in (
            (Quorum.STANDALONE, standalone),
            (Quorum.INITIAL_CONTROLLERS, initial is not None),
            (Quorum.NONE, none),
        )
        if is_given
    ]
    if len(selected) > 1:
        raise WrongUsage(
            f"{' and '.join(quorum.value for quorum in selected)} exclude each other.",
            remedy="give one of them",
        )
    if _static_voters(node):
        if standalone or initial is not None:
            raise WrongUsage(
                f"{selected[0].value} and controller.quorum.voters exclude each other.",
                why="both name the initial voters",
                remedy="for a new cluster, omit the option. For a lost disk, give --no-initial-controllers",
            )
        return Quorum.NONE
    if selected:
        return selected[0]
    if isinstance(node, ControllerConfig):
        raise WrongUsage(
            "No initial voters given.",
            why="a controller needs one of three options",
            remedy="if the cluster has run before: --no-initial-controllers to join its quorum, or, if that is lost,\n"
            "see docs/recovery.md. Only if it has never run: --standalone for a single voter, or\n"
            "--initial-controllers with the same list on each of the initial voters",
        )
    return Quorum.NONE


def _features(
    node: NodeConfig, release: str | None, texts: list[str] | None
) -> tuple[int, list[tuple[str, int]]]:
    """Returns the initial metadata.version, and the levels of the other features."""
    levels = parsing.one_pair_each("--feature", texts or ())
    if release is not None and METADATA_VERSION in levels:
        raise WrongUsage(
            "--release-version and --feature metadata.version exclude each other.", remedy="give one of them"
        )
    default = (
        node.first_metadata_version if isinstance(node, ControllerConfig) else NEW_CLUSTER_METADATA_VERSION
    )
    version_text = release or levels.pop(METADATA_VERSION, str(default))
    with option_value("metadata.version"):
        metadata_version = parse_metadata_version(version_text)
    _check_offered(METADATA_VERSION, metadata_version)
    others = []
    for name, text in levels.items():
        if name not in SUPPORTED or not is_digits(text):
            feature_names = ", ".join(sorted(SUPPORTED))
            why = f"{name}={text}: the features are {feature_names}, and a level is a number"
            raise WrongUsage("Invalid --feature.", why=why)
        _check_offered(name, int(text))
        others.append((name, int(text)))
    if (KRAFT_VERSION, 0) in others:
        raise WrongUsage(
            "kraft.version 0 cannot be formatted.",
            why="Quorate joins static quorums, but creates only dynamic ones, which have kraft.version 1",
            remedy="omit it",
        )
    wanted_levels = {**default_features(metadata_version), **dict(others)}
    for name, level in wanted_levels.items():
        _check_dependencies(name, level, metadata_version)
    return metadata_version, [(name, level) for name, level in wanted_levels.items() if name != KRAFT_VERSION]


def _credentials(texts: list[str] | None, as_typed: bool) -> list[UserScramCredentialRecord]:
    """The initial SCRAM credentials. Brokers may be formatted with the same command line; they ignore these."""
    records: dict[tuple[str, int], UserScramCredentialRecord] = {}
    for text in texts or ():
        credential = scram_text("--add-scram", text)
        if not credential.name:
            raise WrongUsage("Invalid --add-scram.", why="the user's name is missing", remedy="add name=")
        if (credential.name, credential.mechanism) in records:
            raise WrongUsage("Invalid --add-scram.", why=f"user {credential.name} is given twice")
        warn(password_warnings(credential))
        salt, salted = salt_and_hash(credential)
        records[credential.name, credential.mechanism] = scram_record(
            credential.name,
            credential.mechanism,
            salt=salt,
            salted_password=salted,
            iterations=credential.iterations,
        )
    refuse_mistakes(
        "Nothing was formatted, because a name in --add-scram is probably not the user's.",
        (mistake for name, _ in records for mistake in value_warnings.for_user("the name", name)),
        as_typed=as_typed,
    )
    return list(records.values())


def _check_dependencies(name: str, level: int, metadata_version: int) -> None:
    for since, needed in NEEDED_METADATA_VERSION.get(name, ()):
        if level >= since and metadata_version < needed:
            raise WrongUsage(
                f"{name} {level} cannot be formatted.",
                why=f"it requires metadata.version {describe_level(needed)} or newer, not "
                f"{describe_level(metadata_version)}",
                remedy=f"give --feature {METADATA_VERSION}={needed}",
            )


def _check_offered(name: str, level: int) -> None:
    offered = SUPPORTED[name]
    if level not in offered:
        raise WrongUsage(
            f"{name} {level} is not supported.",
            why=f"the supported levels are {offered.lowest} to {offered.highest}",
        )
