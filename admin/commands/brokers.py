"""`quorate brokers`: list, describe, drain, unregister."""

import contextlib
import pathlib
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.cli.make_command import OptionGroup, confirm
from quorate.admin.cli.options import YesOption, command_group
from quorate.admin.cli.output import announce
from quorate.admin.cli.reach import DryRunOption, show_reach
from quorate.admin.client import broker_wait, reach, running_brokers
from quorate.admin.client.partitions import read_partitions
from quorate.admin.client.results import ItemError, check_items, check_response, error_document
from quorate.admin.drain.plan import Move
from quorate.admin.drain.run import Brokers, Drain
from quorate.admin.drain.state import DrainState, StateFile, open_state, read_state
from quorate.admin.errors import Refused, TimedOut, WrongUsage
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.library.cluster.node_client import call_node
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import NeedsBroker, NoResponse
from quorate.metadata.network.connection import Failure
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest
from quorate.metadata.protocol.cluster import DescribeClusterBroker, DescribeClusterRequest, MetadataRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResource
from quorate.metadata.server.reported_quorums import DESCRIBE_QUORUM
from quorate.metadata.server.shared_ids import OBSERVED_REFUSED_BROKERS, OBSERVED_SHARED_IDS, read_observed

app = command_group("List, describe, drain and unregister brokers.")

_CONTROLLERS: Final = 2
"""DescribeCluster's endpoint type (KIP-919)."""

_PROBE_TIMEOUT_MS: Final = 2_000
"""Short: the list is also shown without an active controller."""

IdsOption = Annotated[
    list[str] | None,
    typer.Option("--id", "-i", metavar="ID", help="Broker id; comma-separated or repeated."),
]


@app.command("list")
@cluster_command
async def list_brokers(session: CommandSession) -> None:
    """Lists the registered brokers, including fenced ones."""
    brokers = await _registered(session)
    rows = [
        (one.broker_id, f"{one.host}:{one.port}", one.rack, _state(one), one.kind or None) for one in brokers
    ]
    fenced = sum(one.is_fenced for one in brokers)
    session.printer.show(
        {"brokers": [_document(one) for one in brokers]},
        Table(("BROKER", "ADDRESS", "RACK", "STATE", "KIND"), rows),
        f"{plural(len(brokers), 'broker')}, {fenced} fenced" if brokers else "No registered brokers.",
    )


@app.command("describe")
@cluster_command
async def describe_brokers(session: CommandSession, id: IdsOption = None) -> None:
    """Describes all or the given brokers, and their partitions."""
    wanted = parsing.broker_ids("--id", id) if id else None
    registered = {one.broker_id: one for one in await _registered(session)}
    found = await session.read(MetadataRequest(topics=None, allow_auto_topic_creation=False))
    partitions = [partition for topic in found.topics for partition in topic.partitions]
    leads = Counter(partition.leader_id for partition in partitions)
    holds = Counter(broker for partition in partitions for broker in partition.replica_nodes)
    problems = await _problems(session)
    shown = sorted(registered) if wanted is None else wanted
    documents: list[dict[str, Any]] = []
    rows, errors = [], []
    for broker_id in shown:
        broker = registered.get(broker_id)
        if broker is None:
            code = ErrorCode.broker_id_not_registered
            why = " ".join(problems.get(broker_id, ())) or None
            errors.append(ItemError(item=f"broker {broker_id}", code=code, message=why))
            documents.append({"id": broker_id, "error": error_document(code, why)})
            continue
        details = {
            "leads": leads[broker_id],
            "holds": holds[broker_id],
            "problems": problems.get(broker_id, []),
            "error": None,
        }
        documents.append({**_document(broker), **details})
        address = f"{broker.host}:{broker.port}"
        rows.append((broker_id, address, broker.rack, _state(broker), leads[broker_id], holds[broker_id]))
    session.printer.show(
        {"brokers": documents},
        Table(("BROKER", "ADDRESS", "RACK", "STATE", "LEADS", "HOLDS"), rows),
        *(
            text
            for id, texts in sorted(problems.items())
            if id in registered and id in shown
            for text in texts
        ),
    )
    check_items("described", errors, len(shown))


@attrs.frozen(kw_only=True)
class DrainOptions(OptionGroup):
    """The options of `brokers drain` that say where and how fast replicas move."""

    to: Annotated[
        str | None,
        typer.Option(
            "--to", metavar="ID,ID", help="Brokers that get the replicas. Default: all that are running."
        ),
    ] = None
    throttle: Annotated[
        int | None,
        typer.Option(
            "--throttle",
            metavar="BYTES",
            min=1,
            max=2**63 - 1,
            help="Bytes per second that each broker may copy.",
        ),
    ] = None
    batch_size: Annotated[
        int, typer.Option("--batch-size", metavar="N", min=1, max=500, help="Partitions that move at a time.")
    ] = 50
    disable_rack_aware: Annotated[
        bool, typer.Option("--disable-rack-aware", help="Ignore the brokers' racks.")
    ] = False
    additional: Annotated[
        bool, typer.Option("--additional", help="Go on even if other partitions are being reassigned.")
    ] = False
    allow_rejected_configs: Annotated[
        bool,
        typer.Option(
            "--allow-rejected-configs",
            help="Give replicas even to a broker that has rejected its dynamic configs.",
        ),
    ] = False


@app.command("drain")
@cluster_command
async def drain_brokers(
    session: CommandSession,
    id: Annotated[
        list[str],
        typer.Option("--id", "-i", metavar="ID", help="Broker to empty; comma-separated or repeated."),
    ],
    options: DrainOptions,
    state_file: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--state-file",
            metavar="FILE",
            help="Keeps what an interrupted drain has to undo. Default: drain-ID.json.",
        ),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the plan, and change nothing.")] = False,
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel an interrupted drain, and remove its throttle.")
    ] = False,
    yes: YesOption = False,
) -> None:
    """Moves all replicas off brokers. Repeat it to resume an interrupted drain."""
    drained = sorted(set(parsing.broker_ids("--id", id)))
    if not drained:
        raise WrongUsage("Invalid --id.", why="it is empty", remedy="give broker ids, such as 101,102")
    if dry_run and cancel:
        raise WrongUsage("--dry-run and --cancel exclude each other.")
    path = state_file or pathlib.Path(f"drain-{'-'.join(map(str, drained))}.json")
    drain = _drain(session, options)
    cluster_id = await session.cluster_id()
    if dry_run:
        state = read_state(path, cluster_id, drained)
        _choose(state, options)
        moves = [*state.batch, *await _first_plan(drain, state)]
        session.printer.show(_drain_document("planned", state, moves), *_plan_text(state, moves))
        return
    with open_state(path, cluster_id, drained) as file, _explaining_resumption(file):
        if cancel:
            await _cancel_drain(session, drain, file)
            return
        _choose(file.state, options)
        planned = None
        if not file.state.has_changes:
            planned = await _first_plan(drain, file.state)
            if planned and not yes:
                confirm(_plan_text(file.state, planned), "Move these replicas?")
        moves = await drain.run(file, planned)
    session.printer.show(
        _drain_document("drained", file.state, moves),
        f"Moved {plural(len(moves), 'partition')}. No replica is left on broker {_ids(drained)}.",
    )


def _drain(session: CommandSession, options: DrainOptions) -> Drain:
    async def list_registered() -> Brokers:
        return {broker.broker_id: broker for broker in await _registered(session, warns=False)}

    return Drain(
        session=session,
        batch_size=options.batch_size,
        is_rack_aware=not options.disable_rack_aware,
        allows_other_reassignments=options.additional,
        list_brokers=list_registered,
        check_receivers=partial(_check_receivers, session, is_allowed=options.allow_rejected_configs),
        report=announce,
    )


def _choose(state: DrainState, options: DrainOptions) -> None:
    """Applies --to and --throttle. Without them, a resumed drain keeps what it had."""
    if options.throttle is not None:
        state.throttle = options.throttle
    if options.to is not None:
        state.receivers = sorted(set(parsing.broker_ids("--to", [options.to])))
        if {*state.receivers} & {*state.brokers}:
            raise WrongUsage("Invalid --to.", why="it names a broker that is to be drained")


async def _first_plan(drain: Drain, state: DrainState) -> list[Move]:
    """Refuses an id that the cluster does not know, because a typing error must not look like an empty broker."""
    unknown = {*state.brokers} - (await drain.list_brokers()).keys()
    if unknown and not state.has_changes:
        partitions = await read_partitions(drain.session)
        unknown -= {broker for partition in partitions.values() for broker in partition.replica_nodes}
        if unknown:
            raise Refused(
                f"Broker {_ids(sorted(unknown))} is not listed by the cluster, and holds no replica.",
                remedy="check the id with `quorate brokers list`",
            )
    return await drain.plan(state)


async def _check_receivers(session: CommandSession, receivers: Collection[int], *, is_allowed: bool) -> None:
    found = await running_brokers.check_brokers(session, receivers)
    session.printer.warn(found.unasked)
    if found.rejections and not is_allowed:
        raise Refused(
            "A broker with another retention can delete messages on all replicas.",
            why="\n".join(found.rejections),
            remedy=f"{running_brokers.REMEDY}; or leave it out of --to; or add --allow-rejected-configs",
        )
    session.printer.warn(found.rejections)


async def _cancel_drain(session: CommandSession, drain: Drain, file: StateFile) -> None:
    if not file.state.has_changes:
        raise Refused(
            "There is no interrupted drain to cancel.",
            where=str(file.path.absolute()),
            why="this state file does not exist",
            remedy="run the command in the directory where the drain ran, or add its --state-file",
        )
    moves = await drain.cancel(file)
    session.printer.show(
        _drain_document("cancelled", file.state, moves),
        f"Cancelled {plural(len(moves), 'reassignment')}. No throttle of the drain is left.",
    )


@contextlib.contextmanager
def _explaining_resumption(file: StateFile) -> Iterator[None]:
    """Says what is left if the block ends early, whether by an error or by Ctrl-C."""
    try:
        yield
    finally:
        if file.state.has_changes:
            announce(
                f"The drain is not finished: {plural(len(file.state.batch), 'partition')} may still be moving, and "
                "any throttle stays. Repeat the command to resume it, or add --cancel. "
                f"Both need {file.path.absolute()}."
            )


def _plan_text(state: DrainState, moves: Sequence[Move]) -> list[str | Table]:
    rows = [(f"{move.topic}-{move.partition}", _ids(move.before), _ids(move.after)) for move in moves]
    gains = Counter(broker for move in moves for broker in move.receivers)
    speed = (
        "without a throttle"
        if state.throttle is None
        else f"at {state.throttle:,} bytes per second and broker"
    )
    return [
        Table(("PARTITION", "REPLICAS", "NEW REPLICAS"), rows),
        *(f"Broker {broker} gets {plural(count, 'replica')}." for broker, count in sorted(gains.items())),
        f"{plural(len(moves), 'partition')} to move, {speed}.",
    ]


def _drain_document(outcome: str, state: DrainState, moves: Sequence[Move]) -> dict[str, Any]:
    partitions = [
        {
            "topic": move.topic,
            "partition": move.partition,
            "previous": [*move.before],
            "replicas": [*move.after],
        }
        for move in moves
    ]
    return {"brokers": state.brokers, "state": outcome, "throttle": state.throttle, "partitions": partitions}


def _ids(brokers: Sequence[int]) -> str:
    return ",".join(map(str, brokers))


@app.command("wait")
@cluster_command
async def wait_for_broker(
    session: CommandSession,
    id: Annotated[int, typer.Option("--id", "-i", metavar="ID", min=0, help="The restarted broker's id.")],
    stable: Annotated[
        int,
        typer.Option("--stable", metavar="SECONDS", min=0, max=3600, help="How long all must stay in sync."),
    ] = 5,
) -> None:
    """Waits for a restarted broker. The next one may then stop.

    The brokers must respond, and all replicas of the cluster must be in sync. It gives up after --timeout, or else
    after an hour, with exit code 3.
    """
    wait_s = session.given_timeout_s or broker_wait.DEFAULT_WAIT_S
    look = partial(broker_wait.look_at, session, id)
    seen = await broker_wait.wait_until_stable(look, announce, wait_s=wait_s, stable_s=stable)
    warnings = await broker_wait.lasting_risks(session, seen)
    session.printer.warn(warnings)
    document = {"id": id, "ready": not seen.obstacles, "obstacles": [*seen.obstacles], "warnings": warnings}
    if seen.obstacles:
        session.printer.show(document)
        raise TimedOut(
            f"After {wait_s:g} s, the next broker must not stop yet.",
            why="\n".join(seen.obstacles),
            remedy="start or drain the brokers that are down, and repeat the command. "
            "If a running broker does not respond, use --bootstrap and --command-config of a broker's listener",
        )
    held = sum(id in partition.isr_nodes for partition in seen.partitions.values())
    session.printer.show(
        document, f"Broker {id} has {plural(held, 'replica')} in sync. The next broker may stop."
    )


@app.command("unregister")
@cluster_command
async def unregister_broker(
    session: CommandSession,
    id: Annotated[int, typer.Option("--id", "-i", metavar="ID", min=0, help="The broker's id.")],
    dry_run: DryRunOption = False,
) -> None:
    """Removes a broker's registration. Stop the broker first: a running broker registers again."""
    with contextlib.suppress(NeedsBroker):
        unfenced = await session.read(DescribeClusterRequest())  # every release supports this
        session.printer.warn(
            f"broker {id} is running and will register again: stop it, then repeat this command"
            for one in unfenced.brokers
            if one.broker_id == id
        )
    await show_reach(session, partial(reach.of_unregistration, session, id), dry_run=dry_run)
    if dry_run:
        return
    response = await session.write(UnregisterBrokerRequest(broker_id=id))
    document = {"id": id, "error": error_document(response.error_code, response.error_message)}
    ok = response.error_code is ErrorCode.none
    session.printer.show({"brokers": [document]}, *([f"Broker {id} is no longer registered."] if ok else []))
    check_response(f"Broker {id} was not unregistered.", response.error_code, response.error_message)


async def _registered(session: CommandSession, *, warns: bool = True) -> Sequence[DescribeClusterBroker]:
    """A controller lists itself as a broker for clients that ask for brokers; here it is left out. It is recognized by
    id and address: a broker may have the id of a present or past controller."""
    response, with_fenced = await session.brokers()
    if warns and not with_fenced:
        session.printer.warn(
            ["this release does not list fenced brokers; `quorate image cat /cluster/brokers` has them"]
        )
    check_response("Could not list the brokers.", response.error_code, response.error_message)
    controllers = await session.read(DescribeClusterRequest(endpoint_type=_CONTROLLERS))
    # None from a broker, which rejects this request.
    others = {(one.broker_id, one.host, one.port) for one in controllers.brokers}
    brokers = [one for one in response.brokers if (one.broker_id, one.host, one.port) not in others]
    return sorted(brokers, key=lambda one: one.broker_id)


async def _problems(session: CommandSession) -> dict[int, list[str]]:
    """The active controller's report of ids that two processes use, by id; empty if it does not respond."""
    try:
        quorum = await session.client.call_controller(
            DESCRIBE_QUORUM, min(session.timeout_ms, _PROBE_TIMEOUT_MS)
        )
    except (NoResponse, RequestRejected):
        return {}
    leader = quorum.topics[0].partitions[0].leader_id if quorum.topics else None
    where = [one.listeners[0] for one in quorum.nodes if one.node_id == leader and one.listeners]
    if not where:
        return {}  # there is no quorum in ZooKeeper mode
    keys = (OBSERVED_SHARED_IDS, OBSERVED_REFUSED_BROKERS)
    resource = DescribeConfigsResource(
        resource_type=ResourceType.BROKER, resource_name=str(leader), configuration_keys=keys
    )
    address = Address(where[0].host, where[0].port)
    response = await call_node(
        address, DescribeConfigsRequest(resources=(resource,)), session.request_options
    )
    found: dict[int, list[str]] = {}
    for config in () if isinstance(response, Failure) else response.results[0].configs:
        for node_id, text in read_observed(config.value).items():
            found.setdefault(node_id, []).append(text)
    return found


def _document(broker: DescribeClusterBroker) -> dict[str, Any]:
    return {
        "id": broker.broker_id,
        "host": broker.host,
        "port": broker.port,
        "rack": broker.rack,
        "fenced": broker.is_fenced,
        "kind": broker.kind or None,
    }


def _state(broker: DescribeClusterBroker) -> str:
    return "fenced" if broker.is_fenced else "unfenced"
