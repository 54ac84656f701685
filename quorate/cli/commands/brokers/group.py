"""Implements `quorate brokers list`, `describe` and `unregister`, and adds `demote`, `drain` and `wait` from their
own modules to the group.
"""

import contextlib
from collections import Counter
from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.client import early_fencing, impact_reading
from quorate.admin.client.authorized_operations import is_allowed_on_cluster
from quorate.admin.client.cluster_values import partitions_of
from quorate.admin.client.configs import node_configs_request
from quorate.admin.client.marks import read_marks
from quorate.admin.client.reader import ClusterReader, NoSource
from quorate.admin.client.reassignments import try_read_reassignments, with_move
from quorate.admin.client.results import ItemError, check_items, check_response, error_document
from quorate.admin.text import parsing
from quorate.admin.text.broker_state import broker_state
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.brokers import log_dirs
from quorate.cli.commands.brokers.demote import demote_brokers
from quorate.cli.commands.brokers.drain import drain_brokers
from quorate.cli.commands.brokers.wait import wait_for_broker
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.impact import DryRunOption, show_impact
from quorate.cli.terminal.options import command_group
from quorate.cluster.node_client import API_VERSIONS, call_node
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.image.guardrails import BROKER_KINDS
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest
from quorate.metadata.protocol.cluster import DescribeClusterBroker
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.connection import Failure
from quorate.procedures.replicas.disk_report import data_brokers, read_log_dirs
from quorate.procedures.replicas.disks import Disks, has_cordons, lift_cordon, uncordon_hint
from quorate.server.observations import DELAYED_SHUTDOWNS, EARLY_FENCING, REFUSED_BROKERS, SHARED_NODE_IDS
from quorate.server.reported_quorums import DESCRIBE_QUORUM

app = command_group("List, describe, demote, drain and unregister brokers.")

_PROBE_TIMEOUT_MS: Final = 2_000
"""The timeout of optional requests. It is short, because brokers are also described without an active controller."""

IdsOption = Annotated[
    list[str] | None,
    typer.Option("--id", "-i", metavar="ID", help="Broker id; comma-separated or repeated."),
]


@app.command("list")
@cluster_command
async def list_brokers(session: CommandSession) -> None:
    """Lists the registered brokers, including fenced ones."""
    reader = ClusterReader(session)
    registered = await _registered(session, reader)
    session.printer.warn(gap.text for gap in reader.gaps)
    brokers = registered.values()
    rows = [
        (
            broker.broker_id,
            f"{broker.host}:{broker.port}",
            broker.rack,
            broker_state(fenced=broker.is_fenced),
            broker.kind or None,
        )
        for broker in brokers
    ]
    fenced = sum(broker.is_fenced for broker in brokers)
    summary = f"{plural(len(brokers), 'broker')}, {fenced} fenced" if brokers else "No registered brokers."
    if reader.gaps:
        summary = f"{plural(len(brokers), 'unfenced broker')}; any fenced brokers are missing"
    session.printer.show(
        {"brokers": [_document(broker) for broker in brokers]},
        Table(("BROKER", "ADDRESS", "RACK", "STATE", "KIND"), rows),
        summary,
    )


@app.command("describe")
@cluster_command
async def describe_brokers(session: CommandSession, id: IdsOption = None) -> None:
    """Describes all or the given brokers, and their disks."""
    requested = parsing.broker_ids("--id", id) if id else None
    reader = ClusterReader(session)
    registered = await _registered(session, reader)
    shown = sorted(registered) if requested is None else requested
    disks = await _disks(session, reader, shown)
    cordoned = {id for id in disks if disks[id].is_cordoned}
    partitions = partitions_of(await reader.topics(may_lag=True)).values()
    session.printer.warn(gap.text for gap in reader.gaps)
    leads = Counter(partition.leader for partition in partitions)
    holds = Counter(broker for partition in partitions for broker in partition.replicas)
    observed = await _controller_reports(session)
    problems = _problems(observed)
    reported = EARLY_FENCING.read(observed)
    ongoing = (await try_read_reassignments(session) if reported else None) or {}
    fencing = early_fencing.states_by_broker(reported, (with_move(part, ongoing) for part in partitions))
    marks = await _marks(session, shown)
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
            "marks": marks[broker_id],
            "cordoned": broker_id in cordoned,
            "log_dirs": log_dirs.documents(disks.get(broker_id)),
            "early_fencing": fencing.get(broker_id),
            "problems": problems.get(broker_id, []),
            "error": None,
        }
        documents.append({**_document(broker), **details})
        address = f"{broker.host}:{broker.port}"
        state = broker_state(fenced=broker.is_fenced, cordoned=broker_id in cordoned)
        counts = leads[broker_id], holds[broker_id]
        rows.append((broker_id, address, broker.rack, state, *counts, fencing.get(broker_id)))
    session.printer.show(
        {"brokers": documents},
        Table(("BROKER", "ADDRESS", "RACK", "STATE", "LEADS", "HOLDS", "EARLY-FENCING"), rows),
        *_marks_text(marks),
        *early_fencing.explanations(map(fencing.get, shown)),
        *(text for id in sorted(registered.keys() & shown) for text in problems.get(id, ())),
        *log_dirs.parts(disks),
    )
    check_items("described", errors, len(shown))


app.command("demote")(demote_brokers)
app.command("drain")(drain_brokers)
app.command("wait")(wait_for_broker)


@app.command("unregister")
@cluster_command
async def unregister_broker(
    session: CommandSession,
    id: Annotated[int, typer.Option("--id", "-i", metavar="ID", min=0, help="The broker's id.")],
    dry_run: DryRunOption = False,
) -> None:
    """Lifts a broker's cordon, and removes its registration.

    Stop the broker first. A Kafka broker that still runs stays out of the cluster until you restart it, and a
    lightweight broker registers again at once.
    """
    with contextlib.suppress(NoSource):  # reading the impact fails too, and says so
        if id in await ClusterReader(session).unfenced_addresses():
            session.printer.warn(
                [
                    (
                        f"broker {id} is running. A Kafka broker stays out of the cluster until you restart it. "
                        "A lightweight broker registers again: stop it, then repeat this command"
                    )
                ]
            )
    await show_impact(session, partial(impact_reading.unregistration_impact, session, id), dry_run=dry_run)
    # The cordon would outlive the registration, and could then not be lifted until the id is used again.
    if await has_cordons(session) and await is_allowed_on_cluster(session.read, Operation.ALTER):
        why = await lift_cordon(session, id, validate_only=dry_run)
        if why is not None:
            risk = f"If it has one, the next broker with this id starts cordoned. {uncordon_hint(id)}"
            session.printer.warn([f"could not lift the cordon of broker {id}: {why.rstrip('.')}. {risk}"])
    if dry_run:
        return
    response = await session.write(UnregisterBrokerRequest(broker_id=id))
    document = {"id": id, "error": error_document(response.error_code, response.error_message)}
    ok = response.error_code is ErrorCode.none
    session.printer.show({"brokers": [document]}, *([f"Broker {id} is no longer registered."] if ok else []))
    check_response(f"Broker {id} was not unregistered.", response.error_code, response.error_message)


async def _registered(session: CommandSession, reader: ClusterReader) -> Mapping[int, DescribeClusterBroker]:
    """Returns the brokers, with the fenced ones unless the reader notes a gap."""
    brokers = await reader.brokers()
    if brokers.has_fenced or not await _has_quorum(session):
        return brokers.by_id
    quorum = None
    with contextlib.suppress(ExplainedError):  # the principal may lack DESCRIBE on the cluster
        quorum = await reader.quorum()
    return (await reader.with_fenced_brokers(quorum)).by_id


async def _has_quorum(session: CommandSession) -> bool:
    """Returns False in ZooKeeper mode, which has neither fenced brokers nor a metadata log."""
    versions = await session.read(API_VERSIONS)
    return any(api.api_key == DESCRIBE_QUORUM.api_key for api in versions.api_keys)


async def _disks(session: CommandSession, reader: ClusterReader, ids: list[int]) -> dict[int, Disks]:
    """Returns what these brokers report within the probe timeout. Lightweight brokers are left out."""
    probe_session = attrs.evolve(session, timeout_ms=min(session.timeout_ms, _PROBE_TIMEOUT_MS))
    return await read_log_dirs(probe_session, await data_brokers(probe_session, reader, ids))


async def _controller_reports(session: CommandSession) -> dict[str, str | None]:
    """Returns the active controller's observations, by config key; empty if it does not respond."""
    try:
        quorum = await session.client.call_controller(
            DESCRIBE_QUORUM, min(session.timeout_ms, _PROBE_TIMEOUT_MS)
        )
    except NoResponse, RequestRejected:
        return {}
    leader = quorum.topics[0].partitions[0].leader_id if quorum.topics else None
    listeners = [node.listeners[0] for node in quorum.nodes if node.node_id == leader and node.listeners]
    if not listeners:
        return {}  # there is no quorum in ZooKeeper mode
    keys = (SHARED_NODE_IDS.key, REFUSED_BROKERS.key, DELAYED_SHUTDOWNS.key, EARLY_FENCING.key)
    address = Address(listeners[0].host, listeners[0].port)
    response = await call_node(address, node_configs_request(str(leader), *keys), session.request_options)
    configs = () if isinstance(response, Failure) else response.results[0].configs
    return {config.name: config.value for config in configs}


def _problems(observed: dict[str, str | None]) -> dict[int, list[str]]:
    """Returns the active controller's reports of duplicate ids, rejected brokers and delayed shutdowns, by node id."""
    problems: dict[int, list[str]] = {}
    for observation in (SHARED_NODE_IDS, REFUSED_BROKERS, DELAYED_SHUTDOWNS):
        for node_id, text in observation.read(observed).items():
            problems.setdefault(node_id, []).append(text)
    return problems


async def _marks(session: CommandSession, ids: list[int]) -> dict[int, list[str]]:
    """Returns the names of each broker's marks. Any node can tell them, also without an active controller."""
    marks = await read_marks(lambda request: session.client.call_any(request, session.timeout_ms), ids)
    return {id: [kind.value for kind in BROKER_KINDS if str(id) in marks.subjects(kind)] for id in ids}


def _marks_text(marks: dict[int, list[str]]) -> list[str]:
    return [f"Broker {id} is marked {' and '.join(names)}." for id, names in marks.items() if names]


def _document(broker: DescribeClusterBroker) -> dict[str, Any]:
    return {
        "id": broker.broker_id,
        "host": broker.host,
        "port": broker.port,
        "rack": broker.rack,
        "fenced": broker.is_fenced,
        "kind": broker.kind or None,
    }
