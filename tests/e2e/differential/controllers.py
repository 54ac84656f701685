"""Starts a new controller of either kind for a history, restarts it, and moves its clock.

Ours runs in the history's event loop, whose clock can jump. Kafka's runs in a JVM that serves one history after the
other (SteppedController.java).
"""

import contextlib
import math
import pathlib
import random
import select
import subprocess
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Any, Final
from unittest import mock

import trio

from quorate.controller import main
from quorate.controller.engine import active, tasks
from quorate.controller.engine.limits import DEFAULT_LIMITS, EngineLimits
from quorate.controller.policies import ConfigsToAlter, PolicyViolation, TopicToCreate
from quorate.local.cluster_files import ClusterSpec, NodeFiles, lay_out
from quorate.local.in_process import NodeTask
from quorate.metadata.clock import now_ms
from quorate.metadata.records.features import METADATA_VERSIONS
from quorate.network.background import background_tasks
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.e2e.differential.plan import CONTROLLER_ID, TICK_MS, Plan
from tests.e2e.java.artifacts import QUICK_START, class_path
from tests.rigs.waiting import until

CLUSTER_ID: Final = "ZGlmZmVyZW50aWFsLXJ1bg"
FORBIDDEN: Final = "13"
PATIENCE_S: Final = 600
_POLICY_KEYS: Final = ("create.topic.policy.class.name", "alter.config.policy.class.name")
_SMALL_SLICES: Final = EngineLimits(partitions_per_slice=7)


class Policy:
    """Forbids one name of a topic, and one retention."""

    def validate(self, request: TopicToCreate | ConfigsToAlter) -> None:
        text = request.name if isinstance(request, TopicToCreate) else request.configs.get("retention.ms")
        if text == FORBIDDEN:
            raise PolicyViolation(f"{FORBIDDEN} is forbidden")


def _settings(plan: Plan, policy: str) -> dict[str, str]:
    return {**plan.settings, **dict.fromkeys(_POLICY_KEYS if plan.has_policies else (), policy)}


class OurController:
    def __init__(self, files: NodeFiles, nursery: trio.Nursery, limits: EngineLimits) -> None:
        self.port = files.port
        self._node, self._limits = NodeTask(files, nursery), limits
        self._engine: active.ActiveController | None = None

    async def start(self) -> None:
        self._engine = None
        with mock.patch.object(main, "ActiveController", self._new_engine):
            await self._node.start()
            await self.finish_work()

    async def stop(self) -> None:
        self._node.kill()
        await self._node.wait()

    def jumps_of_tick(self) -> tuple[int, ...]:
        return (TICK_MS,)

    async def jump(self, ms: int) -> None:
        """The event loop's clock has jumped already."""

    async def finish_work(self) -> None:
        """Waits for slices and periodic tasks, whose end no response shows."""
        await until(self._is_idle, "our controller does not come to rest", within_s=PATIENCE_S)

    async def publish(self, offset: int) -> None:
        """Every change takes effect before its response."""

    def _new_engine(self, **arguments: Any) -> active.ActiveController:
        self._engine = active.ActiveController(**arguments, limits=self._limits)
        return self._engine

    def _is_idle(self) -> bool:
        assert self._node.running, self._node.last_output()
        engine = self._engine
        if engine is None or engine.active_epoch is None:
            return False
        if CONTROLLER_ID not in engine.committed_image.cluster.controllers:
            return False
        is_committed = engine.committed_image.offset >= engine.newest_image.offset
        return is_committed and engine.next_deadline() > now_ms() + TICK_MS // 100


@contextlib.asynccontextmanager
async def our_controller(directory: pathlib.Path, plan: Plan) -> AsyncIterator[OurController]:
    spec = ClusterSpec(
        controllers=1,
        brokers=0,
        cluster_id=CLUSTER_ID,
        metadata_version=plan.level,
        controller_settings=_settings(plan, f"{__name__}.Policy"),
    )
    with (
        HeldPorts() as ports,
        mock.patch.object(
            active, "LATE_MS", math.inf
        ),  # else a tick would count as a pause, and end no session
        mock.patch.object(tasks, "SLICE_PAUSE_MS", 0),
    ):
        (files,) = lay_out(directory, ports, random.SystemRandom(), spec).controllers
        async with background_tasks() as nursery:
            controller = OurController(
                files, nursery, _SMALL_SLICES if plan.has_small_slices else DEFAULT_LIMITS
            )
            await controller.start()
            yield controller


class KafkaJvm:
    def __init__(self, process: subprocess.Popen[bytes], log: pathlib.Path) -> None:
        self._process, self._log = process, log

    async def run(self, *words: object) -> None:
        await trio.to_thread.run_sync(self._run, "\t".join(map(str, words)))

    def _run(self, command: str) -> None:
        self._process.stdin.write(f"{command}\n".encode())
        ready, _, _ = select.select([self._process.stdout], [], [], PATIENCE_S)
        if not ready or self._process.stdout.readline() != b"done\n":
            raise RuntimeError(f"Kafka's JVM failed at {command!r}:\n{self._log.read_text()[-3000:]}")


@contextlib.contextmanager
def kafka_jvm(release: str, log: pathlib.Path, flags: Sequence[str] = ()) -> Iterator[KafkaJvm]:
    source = pathlib.Path(__file__).with_name("SteppedController.java")
    flags = [*QUICK_START, "-Xmx768m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", *flags]
    command = ["java", *flags, "-cp", class_path(release), source]
    with (
        log.open("w") as errors,
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, bufsize=0
        ) as process,
    ):
        try:
            yield KafkaJvm(process, log)
            process.communicate(timeout=PATIENCE_S)  # JaCoCo writes its file only at a regular exit
        finally:
            process.kill()


class KafkaController:
    def __init__(self, jvm: KafkaJvm, config: pathlib.Path, port: int) -> None:
        self.port = port
        self._jvm, self._config = jvm, config

    async def start(self) -> None:
        await self._jvm.run("start", self._config)

    async def stop(self) -> None:
        await self._jvm.run("stop")

    def jumps_of_tick(self) -> tuple[int, ...]:
        """Kafka ends one session every 10 ms, and those of unregistered or stopped brokers may come first."""
        return (TICK_MS, 10, 10, 10)

    async def jump(self, ms: int) -> None:
        await self._jvm.run("jump", ms)

    async def finish_work(self) -> None:
        """Kafka responds to a write only when all earlier work is committed."""

    async def publish(self, offset: int) -> None:
        """Waits until ACLs, quotas and tokens up to this offset take effect, which may be after the response."""
        await self._jvm.run("publish", offset)


@contextlib.asynccontextmanager
async def kafka_controller(
    jvm: KafkaJvm, directory: pathlib.Path, plan: Plan
) -> AsyncIterator[KafkaController]:
    with HeldPorts() as ports:
        port = ports.reserve(random.SystemRandom())
        settings = _settings(plan, "SteppedController$Policy") | {
            "process.roles": "controller",
            "node.id": CONTROLLER_ID,
            "listeners": f"CONTROLLER://{LOOPBACK}:{port}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": f"{LOOPBACK}:{port}",
            "controller.quorum.append.linger.ms": 0,
            "log.dirs": directory,
        }
        config = directory.with_suffix(".properties")
        config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        level = METADATA_VERSIONS[plan.level].name
        await jvm.run("format", "-t", CLUSTER_ID, "-c", config, "--standalone", "--release-version", level)
        controller = KafkaController(jvm, config, port)
        await controller.start()
        yield controller
        await controller.stop()
