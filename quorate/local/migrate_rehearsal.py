"""Rehearses a live ZooKeeper-to-KRaft migration and its rollback on a copy of the znode tree, with an in-process
controller (shell).

The controller is complete, with a directory, a port and the migration driver, and gets ordinary requests. Only
ZooKeeper is replaced by an embedded tree with the copied data. Nothing is written to the source.

    read ─▶ copy ─▶ dual write ─▶ a change ─▶ compare ─▶ rollback ─▶ compare with the original tree
"""

import contextlib
import itertools
import json
import os
import random
import time
import uuid
from collections.abc import AsyncIterator, Callable
from functools import cache, partial
from typing import Any, Final

import attrs
import trio

from quorate.admin.text.wording import plural
from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.controller.migration.plan import PlanOptions, plan
from quorate.controller.mixed.compared_settings import ACCEPTED, MIGRATED_KEYS
from quorate.local.cluster_files import ClusterFiles, ClusterSpec, lay_out
from quorate.local.rehearsal_changes import Changes, classify_changes
from quorate.local.scratch import scratch_directory
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest, BrokerRegistrationRequest, Feature
from quorate.metadata.protocol.migration import REPLACE, ROLL_BACK, RUN, STATUS, SteerMigrationRequest
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from quorate.metadata.records.features import LIGHTWEIGHT, METADATA_VERSION
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, open_client
from quorate.network.ports import HeldPorts
from quorate.server.logs import configure_logs
from quorate.zookeeper.embedded import EmbeddedServer
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from quorate.zookeeper.tree import all_znodes
from quorate.zookeeper.znodes import Tree

_TIMEOUT_MS: Final = 30_000
_POLL_INTERVAL_S: Final = 0.05
_QUOTA_USER: Final = "quorate-rehearsal"
"""The user whose quota is set and removed, so that something is written to both sides."""
_SESSION_MS: Final = 3_600_000
_ANY_LEVEL: Final = 1_000
_ANY_OFFSET: Final = 2**62


@attrs.frozen(kw_only=True)
class Step:
    """A step of the rehearsal, and its duration."""

    name: str
    seconds: float
    words: str

    @property
    def title(self) -> str:
        """The name in the text output; the JSON document keeps `name`."""
        return {"both sides": "dual write", "give back": "rollback"}.get(self.name, self.name)


@attrs.frozen(kw_only=True)
class Rehearsal:
    """The result of the rehearsal."""

    steps: tuple[Step, ...]
    status: dict[str, Any]
    """The driver's status at the end."""
    copied: dict[str, Any] | None
    blockers: tuple[dict[str, Any], ...]
    changes: Changes

    @property
    def succeeded(self) -> bool:
        return not self.blockers and not self.changes.unexplained and self.status["state"] == "ROLLED_BACK"

    def document(self) -> dict[str, Any]:
        return {
            "went_well": self.succeeded,
            "steps": [attrs.asdict(step) for step in self.steps],
            "copied": self.copied,
            "verified": self.status["verified"],
            "blockers": list(self.blockers),
            "changed_znodes": list(self.changes.unexplained),
            "removed_as_planned": list(self.changes.removed),
            "changed_states": list(self.changes.states),
            "ended_reassignments": list(self.changes.reassigned),
            "last_error": self.status["last_error"],
        }


async def rehearse_migration(
    tree: Tree,
    *,
    secret: str | None,
    replaces: uuid.UUID | None = None,
    report: Callable[[str], None],
    within_s: float,
) -> Rehearsal:
    """Migrates a copy of a tree and rolls it back, and calls `report` after every step.

    `replaces` has the meaning of `run --replace`.

    Raises:
        Refused: timeout.
    """
    with scratch_directory("quorate-rehearsal-") as directory, HeldPorts() as ports:
        settings = {
            "zookeeper.metadata.migration.enable": "true",
            "zookeeper.connect": "embedded",
            "broker.session.timeout.ms": str(_SESSION_MS),
            ACCEPTED: ",".join(
                (*MIGRATED_KEYS, *TOPIC_KEYS)
            ),  # the rehearsal does not check the operator's controller configuration
        }
        if secret is not None:
            settings["password.encoder.secret"] = secret
        live = _live_brokers(tree)
        spec = ClusterSpec(
            controllers=1,
            brokers=0,
            controller_settings=settings,
            cluster_id=_cluster_id(tree),
            first_controller_id=next(free for free in itertools.count(1) if free not in live),
        )
        files = lay_out(directory, ports, random.SystemRandom(), spec)
        server = EmbeddedServer(tree)
        result: list[Rehearsal] = []
        async with _controller(files, server), _client(files) as client:
            with trio.move_on_after(within_s) as limit:
                result.append(
                    await _RehearsalRun(tree, files.cluster_id, server, client, report).run(replaces)
                )
        if limit.cancelled_caught or not result:
            raise Refused(
                "The rehearsal timed out.",
                why=f"it took more than {within_s:g} s",
                remedy="raise the timeout with --within",
            )
        return result[0]


class _RehearsalRun:
    """Runs and times the steps of one rehearsal: copy, dual write, rollback and comparison."""

    def __init__(
        self,
        tree: Tree,
        cluster_id: str,
        server: EmbeddedServer,
        client: ClusterClient,
        report: Callable[[str], None],
    ) -> None:
        self._tree = tree
        self._cluster_id = cluster_id
        self._live = _live_brokers(tree)
        self._server = server
        self._client = client
        self._report = report
        self._steps: list[Step] = []

    async def run(self, replaces: uuid.UUID | None) -> Rehearsal:
        began = time.monotonic()
        await self._register_brokers()
        await (self._steer(RUN) if replaces is None else self._steer(REPLACE, replaces))
        status = await self._wait_for_status(
            lambda current: (
                current["state"] == "DUAL_WRITE"
                or (bool(current["blockers"]) and current["log"]["order"] == "WAIT")
            )
        )
        copied, blockers = status["copied"], tuple(status["blockers"])
        if blockers:
            self._record_step("copy", began, f"{plural(len(blockers), 'blocker')}; nothing was copied")
            return Rehearsal(
                steps=tuple(self._steps), status=status, copied=None, blockers=blockers, changes=Changes()
            )
        self._record_step(
            "copy", began, f"{plural(copied['records'], 'record')}, up to offset {copied['offset']}"
        )
        began = time.monotonic()
        await self._set_quota(1024.0)
        await self._set_quota(None)
        await self._wait_for_status(lambda current: current["zookeeper"]["lag_records"] == 0)
        self._record_step("both sides", began, "a quota was set and removed, also in ZooKeeper")
        began = time.monotonic()
        await self._steer(ROLL_BACK)
        status = await self._wait_for_status(lambda current: current["state"] == "ROLLED_BACK")
        self._record_step("give back", began, "ZooKeeper was equal to the log, and was released")
        began, changes = time.monotonic(), self._changes()
        self._record_step("compare", began, _summarize(changes))
        return Rehearsal(steps=tuple(self._steps), status=status, copied=copied, blockers=(), changes=changes)

    async def _register_brokers(self) -> None:
        """Registers the tree's live brokers, since unregistered brokers lose their leaderships."""
        features = (
            Feature(name=METADATA_VERSION, min_supported_version=1, max_supported_version=_ANY_LEVEL),
            Feature(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1),
        )
        for broker_id in self._live:
            directory = uuid.uuid4()
            request = BrokerRegistrationRequest(
                broker_id=broker_id,
                cluster_id=self._cluster_id,
                incarnation_id=uuid.uuid4(),
                features=features,
                log_dirs=(directory,),
                is_migrating_zk_broker=True,
            )
            registered = await self._client.call_controller(request, _TIMEOUT_MS)
            if registered.error_code is not ErrorCode.none:
                raise Refused(
                    f"Broker {broker_id} of the tree cannot be registered.",
                    why=registered.error_code.name.upper(),
                )
            heartbeat = BrokerHeartbeatRequest(
                broker_id=broker_id, broker_epoch=registered.broker_epoch, current_metadata_offset=_ANY_OFFSET
            )
            await self._client.call_controller(heartbeat, _TIMEOUT_MS)

    def _record_step(self, name: str, began: float, summary: str) -> None:
        step = Step(name=name, seconds=round(time.monotonic() - began, 2), words=summary)
        self._steps.append(step)
        self._report(f"{step.title}: {step.words} ({step.seconds} s)")

    async def _steer(self, step: str, attempt: uuid.UUID = ZERO_UUID) -> dict[str, Any]:
        response = await self._client.call_controller(
            SteerMigrationRequest(step=step, forced=True, attempt=attempt), _TIMEOUT_MS
        )
        if response.error_code is not ErrorCode.none:
            raise Refused("The rehearsal's own controller rejected a step.", why=response.error_message)
        status: dict[str, Any] = json.loads(response.status)
        return status

    async def _wait_for_status(self, is_reached: Callable[[dict[str, Any]], bool]) -> dict[str, Any]:
        while not is_reached(status := await self._steer(STATUS)):  # noqa: ASYNC110  a remote state
            await trio.sleep(_POLL_INTERVAL_S)
        return status

    async def _set_quota(self, value: float | None) -> None:
        op = OpData(key="producer_byte_rate", value=value or 0.0, remove=value is None)
        entity = EntityData(entity_type="user", entity_name=_QUOTA_USER)
        request = AlterClientQuotasRequest(entries=(AlteredEntry(entity=(entity,), ops=(op,)),))
        response = await self._client.call_controller(request, _TIMEOUT_MS)
        [entry] = response.entries
        if entry.error_code is not ErrorCode.none:
            raise Refused("A quota could not be set on the copy.", why=entry.error_message)

    def _changes(self) -> Changes:
        after = {node.path: node.data for node in all_znodes(self._server.state.tree)}
        before = {path: node.data for path, node in self._tree.items()}
        planned = cache(partial(plan, self._tree, PlanOptions(reading=ReadOptions(), entropy=os.urandom)))
        return classify_changes(before, after, lambda path: planned().removes(path))


def _summarize(changes: Changes) -> str:
    failed = changes.unexplained
    summary = f"{plural(len(failed), 'znode')} changed" if failed else "all znodes are unchanged"
    if changes.removed:
        summary += f", except {plural(len(changes.removed), 'znode')} deleted as announced by `plan`"
    if changes.states:
        summary += (
            f"; {plural(len(changes.states), 'partition')} changed because brokers left or rejoined the ISR"
        )
    if changes.reassigned:
        summary += f"; {plural(len(changes.reassigned), 'reassignment')} ended"
    return summary


def _live_brokers(tree: Tree) -> list[int]:
    return sorted(
        int(name)
        for path in tree
        if path.startswith(f"{paths.BROKER_IDS}/") and (name := paths.name(path)).isdecimal()
    )


def _cluster_id(tree: Tree) -> str | None:
    node = tree.get(paths.CLUSTER_ID)
    try:
        return None if node is None else str(json.loads(node.data or b"")["id"])
    except ValueError, KeyError, TypeError:
        return None


@contextlib.asynccontextmanager
async def _session(server: EmbeddedServer) -> AsyncIterator[ZooKeeper]:
    session = server.connect()
    try:
        yield session
    finally:
        session.close()


@contextlib.asynccontextmanager
async def _controller(files: ClusterFiles, server: EmbeddedServer) -> AsyncIterator[None]:
    """Runs the rehearsal's single-voter quorum against the embedded ZooKeeper tree."""
    config, _ = ControllerConfig.load(files.controllers[0].config, {})
    stop = trio.Event()
    with (files.directory / "rehearsal.log").open("a", buffering=1) as log:
        configure_logs(config, log)
        async with trio.open_nursery() as nursery:
            await nursery.start(
                partial(run_controller, config, stop=stop, zookeeper=partial(_session, server))
            )
            yield
            stop.set()


@contextlib.asynccontextmanager
async def _client(files: ClusterFiles) -> AsyncIterator[ClusterClient]:
    servers = tuple(Address("127.0.0.1", node.port) for node in files.controllers)
    async with open_client(servers, client_id="quorate-rehearsal") as client:
        yield client
