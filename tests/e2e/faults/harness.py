"""Runs a cluster of real processes under faults, from its first write to the verdict.

Clients record their histories while the nemesis injects faults. Then all faults are healed, and every node must serve.
Finally the nodes are stopped and their disks are checked (`verdict`).
"""

import functools
import os
import pathlib
import random
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from typing import Final

import attrs
import trio

from quorate.cli.demos.failover_parts import replicated_to
from quorate.local.cluster import Cluster
from quorate.local.cluster_files import ClusterFiles, ClusterSpec, NodeFiles, lay_out
from quorate.local.proxy import Network, Party
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.records.batch import RecordBatch
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.sim.images import ClientChanges
from tests.e2e.disks import MEBIBYTE, FaultyFsync, Impossible, SmallDisks
from tests.e2e.faults import settings, verdict
from tests.e2e.faults.archive import Archive, Gap, whole_log
from tests.e2e.faults.clients import Client, LongWriter, Pace, Record
from tests.e2e.faults.disk_faults import FSYNC_FAULTS
from tests.e2e.faults.kafka_broker import KafkaBroker
from tests.e2e.faults.kinds import FAULTS, possible
from tests.e2e.faults.nemesis import Deed, Disks, Durations, Nemesis, Stuck
from tests.e2e.faults.network_faults import NETWORK_FAULTS
from tests.e2e.faults.nodes import PipedNode
from tests.e2e.faults.parties import party_of
from tests.e2e.faults.settings import Drawn
from tests.rigs.firewall import (
    SILENT_FAULTS,
)
from tests.rigs.secured import Secured, secured

HEALED_WITHIN_S: Final = 90.0
_FLOOR_BYTES: Final = 8 * MEBIBYTE
_SMALL_DISK_MIB: Final = 256
_SNAPSHOT_AFTER_BYTES: Final = 256 * 1024
"""Frequent snapshots, for runs without drawn settings."""
_FETCH_TIMEOUT_MS: Final = 2_000
_SLOW_CLOCK: Final = 3
"""A multiple of the fetch timeout: a leader without fetches resigns only after 1.5 of them."""
_OPEN_FILES: Final = 256
"""The limit for a script with idle connections and without drawn settings."""
AFTERWARDS: Final = 40
"""The number of writes that must be acknowledged after healing."""

Say = Callable[[str], None]


@attrs.frozen(kw_only=True)
class Plan:
    """The parameters of a run."""

    controllers: int = 3
    brokers: int = 2
    clients: int = 8
    seed: int = 1
    seconds: float = 60.0
    """How long faults are drawn."""
    kinds: tuple[str, ...] = tuple(FAULTS)
    script: tuple[str, ...] = ()
    """A fixed list of faults instead of random ones. Network faults run beside the others."""
    draws_settings: bool = True
    """False: the defaults, with frequent snapshots."""
    small_disks: bool = True
    security: str = "plaintext"
    """One of `secured.MODES`."""
    slow_clock: bool = True
    """The last controller's clock runs slow. It keeps leading after it was replaced, so only the read index keeps its
    reads from being stale.
    """
    holding: Durations = attrs.field(factory=Durations)
    pace: Pace = attrs.field(factory=Pace)

    def rng(self, purpose: str) -> random.Random:
        """One for each purpose, so that a port in use or a slow node changes nothing else that the seed draws."""
        return random.Random(f"{self.seed} {purpose}")


@attrs.define
class Finding:
    """The result of a run. It passed if there are no problems."""

    plan: Plan
    drawn: Drawn
    record: Record
    nemesis: Nemesis
    kafka_broker: KafkaBroker
    problems: list[str] = attrs.field(factory=list)
    impossible: list[str] = attrs.field(factory=list)
    """The faults that this machine cannot inject, with reasons."""
    checked_operations: int = 0
    acknowledged_under_fault: int = 0
    log: Sequence[RecordBatch] = ()
    changes: ClientChanges = attrs.field(factory=ClientChanges)
    """The changes in the final log."""
    images: Sequence[verdict.Image] = ()
    """The images that were compared with the log."""


@attrs.frozen(kw_only=True)
class _PreparedCluster:
    """A cluster that is ready to start."""

    files: ClusterFiles
    drawn: Drawn
    behind: Mapping[NodeFiles, int]
    """The ports of the controllers behind their proxies."""
    kafka_port: int
    fsync: FaultyFsync | None
    on_small: Sequence[NodeFiles]
    archive: Archive


async def under_fault(directory: pathlib.Path, plan: Plan, say: Say) -> Finding:
    """Runs the plan in an empty directory, which keeps the evidence for `Finding.problems`."""
    rng = plan.rng("layout")
    impossible: list[str] = []
    small = SmallDisks(_SMALL_DISK_MIB)
    try:
        with HeldPorts() as ports, _environment():
            needs_library = plan.draws_settings or not FSYNC_FAULTS.keys().isdisjoint(
                plan.script or plan.kinds
            )
            fsync = _faulty_fsync(directory, impossible) if needs_library else None
            os.environ.update({} if fsync is None else fsync.environment)
            guard = secured(plan.security, directory / "certificates")
            files = lay_out(directory / "cluster", ports, rng, _wanted(plan, guard))
            behind = {node: ports.reserve(rng) for node in files.controllers}
            for node, port in behind.items():
                listen_behind_a_proxy(node, port)
            on_small = _on_small_disks(files, plan, small, impossible)
            site = _PreparedCluster(
                files=files,
                drawn=_configure(files, plan, on_small, deletes=fsync is not None),
                behind=behind,
                kafka_port=ports.reserve(rng),
                fsync=fsync,
                on_small=on_small,
                archive=_archive(directory, fsync),
            )
            for line in site.drawn.lines():
                say(line)
            finding = await _run(site, plan, say)
    finally:
        small.unmount(keep=True)
    finding.impossible = impossible
    return finding


def _wanted(plan: Plan, guard: Secured) -> ClusterSpec:
    both = {"quorate.log.format": "json"}
    controllers = both | {
        "quorate.free.space.floor.bytes": str(_FLOOR_BYTES),
        settings.SNAPSHOT_BYTES: str(_SNAPSHOT_AFTER_BYTES),
        settings.RETENTION_BYTES: "-1",
    }
    # A broker that cannot register in time exits by design, and faults may last longer than the default.
    brokers = both | {"initial.broker.registration.timeout.ms": str(2**31 - 1)}
    return guard.wanted(
        controllers=plan.controllers,
        brokers=plan.brokers,
        controller_settings=controllers,
        broker_settings=brokers,
    )


def _configure(files: ClusterFiles, plan: Plan, on_small: Sequence[NodeFiles], *, deletes: bool) -> Drawn:
    """Draws the settings, and writes them into the nodes' files."""
    drawn = Drawn(open_files=_OPEN_FILES if "idle-connections" in (plan.script or plan.kinds) else None)
    if plan.draws_settings:
        roles, small = {node.name: node.role for node in files.nodes}, {node.name for node in on_small}
        drawn = settings.draw(plan.rng("settings"), roles, on_small_disks=small, deletes=deletes)
    if plan.slow_clock:
        last = files.controllers[-1].name
        own = dict(drawn.nodes.get(last, {}))
        own[settings.FETCH_TIMEOUT_MS] = _SLOW_CLOCK * own.get(settings.FETCH_TIMEOUT_MS, _FETCH_TIMEOUT_MS)
        drawn = attrs.evolve(drawn, nodes={**drawn.nodes, last: own})
    for node in files.nodes:
        settings.configure(node, drawn.nodes.get(node.name, {}))
    return drawn


def listen_behind_a_proxy(node: NodeFiles, port: int) -> None:
    """Makes the node listen on this port and advertise its proxy's."""
    listeners = {"listeners": f"{LOOPBACK}:{port}", "advertised.listeners": node.address}
    settings.configure(node, {key: f"CONTROLLER://{address}" for key, address in listeners.items()})


def _archive(directory: pathlib.Path, fsync: FaultyFsync | None) -> Archive:
    if fsync is not None:
        return Archive(fsync.keep_deleted_segments())
    (directory / "deleted").mkdir()
    return Archive(directory / "deleted")


def _faulty_fsync(directory: pathlib.Path, impossible: list[str]) -> FaultyFsync | None:
    try:
        return FaultyFsync.build(directory)
    except Impossible as reason:
        impossible.append(f"faults of fsync and snapshots, and retention: {reason}")
        return None


def _on_small_disks(
    files: ClusterFiles, plan: Plan, small: SmallDisks, impossible: list[str]
) -> tuple[NodeFiles, ...]:
    """Puts a minority of the controllers on small disks. The others keep the real disk, which really flushes."""
    if not plan.small_disks:
        return ()
    chosen = files.controllers[: (len(files.controllers) - 1) // 2]
    try:
        for node in chosen:
            small.put(node)
    except Impossible as reason:
        impossible.append(f"full disks: {reason}")
        return ()
    return chosen


@contextmanager
def _environment() -> Iterator[None]:
    """Sets environment variables for the nodes that start within the block."""
    before = dict(os.environ)
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


@asynccontextmanager
async def _running(site: _PreparedCluster, network: Network) -> AsyncIterator[Cluster[PipedNode]]:
    """The proxies, the nodes and the readers of their logs."""

    def make_node(files: NodeFiles) -> PipedNode:
        return PipedNode(files, port=site.behind.get(files, files.port), open_files=site.drawn.open_files)

    cluster = Cluster(site.files, make_node)
    async with trio.open_nursery() as helpers:
        for node, port in site.behind.items():
            await helpers.start(network.serve, Party(node.name), node.port, port)
        for node in cluster.nodes.values():
            helpers.start_soon(node.collect)
        try:
            await cluster.start()
            yield cluster
        finally:
            cluster.kill_all()
            with trio.CancelScope(shield=True):
                await cluster.stop()
        helpers.cancel_scope.cancel()


async def _run(site: _PreparedCluster, plan: Plan, say: Say) -> Finding:
    files, network, record = site.files, Network(plan.rng("network"), party_of), Record(plan.rng("topics"))
    kafka_broker = KafkaBroker(
        files.cluster_id,
        _addresses(files.controllers),
        port=site.kafka_port,
        rng=plan.rng("Kafka broker"),
        security=files.client_security(),
    )
    async with _running(site, network) as cluster, trio.open_nursery() as background:
        disks = Disks(
            fsync=site.fsync,
            small=tuple(cluster.node(node.id) for node in site.on_small),
            floor_bytes=_FLOOR_BYTES,
            archive=site.archive,
        )
        nemesis = Nemesis(
            cluster, network, disks, record, holding=plan.holding, rng=plan.rng("victims"), say=say
        )
        finding = Finding(plan, site.drawn, record, nemesis, kafka_broker)
        try:
            await cluster.ready(within_s=HEALED_WITHIN_S)
            say("all nodes serve")
            background.start_soon(kafka_broker.run)
            await _ask_under_fault(cluster, finding, say)
            await _judge(cluster, finding, say)
        except* (TimedOut, Refused, Stuck) as errors:
            finding.problems.append(f"the cluster does not serve: {_first(errors)}")
        background.cancel_scope.cancel()
    finding.problems += record.problems + nemesis.problems + kafka_broker.problems + verdict.traces(files)
    return finding


def _first(error: BaseException) -> str:
    if isinstance(error, BaseExceptionGroup):
        return _first(error.exceptions[0])
    return error.text() if isinstance(error, TimedOut | Refused) else str(error)


def _addresses(nodes: Sequence[NodeFiles]) -> dict[int, Address]:
    return {int(node.id): Address(LOOPBACK, node.port) for node in nodes}


def _clients(files: ClusterFiles, finding: Finding) -> list[Client]:
    plan, known = finding.plan, (finding.record, _addresses(files.controllers), _addresses(files.brokers))
    options = {"pace": plan.pace, "security": files.client_security()}
    numbers, last = range(1, plan.clients + 1), plan.clients + 1
    return [
        *(Client(number, *known, rng=plan.rng(f"client {number}"), **options) for number in numbers),
        LongWriter(last, *known, wanted=finding.drawn.long_topics, rng=plan.rng("long values"), **options),
    ]


async def _ask_under_fault(cluster: Cluster[PipedNode], finding: Finding, say: Say) -> None:
    """Runs the clients and the nemesis, and waits until the cluster is quiet."""
    plan, record, nemesis = finding.plan, finding.record, finding.nemesis
    clients = _clients(cluster.files, finding)
    async with trio.open_nursery() as background:
        background.start_soon(nemesis.watch)
        background.start_soon(_progress, finding, say)
        async with trio.open_nursery() as asking:
            for client in clients:
                asking.start_soon(client.run)
            await _inject_faults(nemesis, plan)
            finding.acknowledged_under_fault = len(record.acknowledged_s)
            if not plan.script and not finding.acknowledged_under_fault:
                finding.problems.append("no write was acknowledged until the faults ended")
            say("healing everything")
            await nemesis.heal()
            await cluster.ready(within_s=HEALED_WITHIN_S)
            say("all nodes serve again")
            if not await record.acknowledges(AFTERWARDS, HEALED_WITHIN_S):
                raise Stuck(f"{AFTERWARDS} more writes were not acknowledged within {HEALED_WITHIN_S:g} s")
            for client in clients:
                client.stopping = True
        say("all clients have their last answers")
        await _read_at_rest(clients[0], record)
        background.cancel_scope.cancel()


async def _inject_faults(nemesis: Nemesis, plan: Plan) -> None:
    """Injects the scripted or random faults: of processes and disks, and concurrently of the network."""
    kinds = possible(plan.script or plan.kinds, nemesis)
    if not plan.script:
        kinds += [kind for kind in kinds if kind in SILENT_FAULTS] * 2  # or a run would have too few to time
    until_s = trio.current_time() + plan.seconds
    async with trio.open_nursery() as loops:
        for on_network in (False, True):
            deeds = [FAULTS[kind] for kind in kinds if (kind in NETWORK_FAULTS) == on_network]
            if on_network:
                deeds = [functools.partial(_in_network_turn, deed) for deed in deeds]
            schedule = plan.rng("network faults" if on_network else "other faults")
            if plan.script:
                loops.start_soon(nemesis.play, deeds, schedule)
            elif deeds:
                loops.start_soon(nemesis.run, deeds, until_s, schedule)


async def _in_network_turn(deed: Deed, nemesis: Nemesis, hold_s: float) -> None:
    async with nemesis.network_turn:
        await deed(nemesis, hold_s)


async def _progress(finding: Finding, say: Say) -> None:
    record = finding.record
    while True:
        await trio.sleep(30)
        say(
            f"{time.monotonic() - record.began_s:.0f} s: {len(record.history.operations)} operations, "
            f"{len(record.acknowledged_s)} writes acknowledged, {len(finding.nemesis.faults)} faults"
        )


@contextmanager
def _in_time(what: str) -> Iterator[None]:
    with trio.move_on_after(HEALED_WITHIN_S) as waiting:
        yield
    if waiting.cancelled_caught:
        raise Stuck(f"{what} took more than {HEALED_WITHIN_S:g} s")


async def _read_at_rest(client: Client, record: Record) -> None:
    """Reads every topic once more at the active controller, after the last write."""
    with _in_time("reading at the active controller"):
        async with trio.open_nursery() as nursery:
            while not await client.final_reads(record.current_topics(), nursery):  # noqa: ASYNC110
                await trio.sleep(0.1)
            nursery.cancel_scope.cancel()


# --- the verdict


async def _judge(cluster: Cluster[PipedNode], finding: Finding, say: Say) -> None:
    nodes = list(cluster.nodes.values())
    await cluster.ready(within_s=HEALED_WITHIN_S)
    end = await replicated_to(cluster.files, [node.files.id for node in nodes], within_s=HEALED_WITHIN_S)
    with _in_time("the Kafka broker's catching up"):
        await finding.kafka_broker.catch_up(end)
    await cluster.ready(within_s=HEALED_WITHIN_S)
    await cluster.stop()
    say(f"all nodes are stopped; checking {len(finding.record.history.operations)} operations")
    images = [verdict.Image("the Kafka broker", *noted) for noted in finding.kafka_broker.digests]
    try:
        finding.problems += await trio.to_thread.run_sync(_check, cluster.files, finding, end, images)
    except (Gap, InvariantViolated) as error:
        finding.problems.append(f"the log is wrong: {error}")


def _check(files: ClusterFiles, finding: Finding, end: int, images: list[verdict.Image]) -> list[str]:
    record, changes = finding.record, finding.changes
    log = finding.log = whole_log(finding.nemesis.disks.archive.copies(files.nodes))
    problems: list[str] = []
    for node in files.nodes:
        wrong, image = verdict.judge_disk(node, log, end)
        problems, images = problems + wrong, images + image
    finding.images = images
    for offset, one in verdict.data_records(log):
        changes.on_record(one, offset)
    finding.checked_operations = len(record.history.operations)
    problems += verdict.judge_images(log, images) + verdict.judge_long_values(record, changes, log)
    return problems + verdict.judge_history(record, changes)
