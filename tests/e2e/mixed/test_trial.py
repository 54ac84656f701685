"""The trial of docs/mixed-quorum.md and its way back, typed into a shell as the page prints them.

Only paths and addresses are replaced. The test does by itself what the page says in words, such as stopping a service.
"""

import contextlib
import pathlib
import re
import shutil
import sys
from typing import Final

import pytest
import trio

from tests.deploy.terminal import Step, Terminal, shows, steps_of
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import Cell
from tests.e2e.mixed.journey import MOVE_ATTEMPTS, Journey, journey_in
from tests.rigs.nodes import Kind, Node

pytestmark = pytest.mark.e2e

_PAGE: Final = "mixed-quorum.md"
_GUARDRAIL: Final = "max.topic.partitions"
_WITHOUT_CLIENT_SETTINGS: Final = ("export", "quorate storage", "quorate controller start")


class Reader:
    """An operator on the host of controller 3, with the files that the page asks for."""

    def __init__(self, journey: Journey, stack: contextlib.ExitStack, *, uses_saved_commands: bool) -> None:
        self._journey, self._cluster = journey, journey.cluster
        self._kafka = self._cluster.nodes[3]
        self._host = self._kafka.files.home
        self._terminal = Terminal("host", self._host, stack)
        self._uses_saved_commands = uses_saved_commands
        self._saved: list[str] = []
        self._names: dict[str, object] = {
            "/etc/kafka/controller.properties": self._kafka.files.config,
            "/data/kafka": self._kafka.files.data,
            "NAME": _GUARDRAIL,
        }
        for voter in self._cluster.voters:
            self._names[f"controller-{voter.id}:9093"] = voter.place.advertised
            if voter is not self._kafka:
                shutil.copy(voter.files.config, self._host / f"controller-{voter.id}.properties")
        shutil.copy(self._cluster.client_config, self._host / "admin.properties")

    async def take_over(self) -> Node:
        (export,) = self._steps("Before you start")
        status, backup, check, take_over, start, watch, move = self._steps("Take over the controller")
        await manual.wait_until_healthy(self._cluster)
        await self._follow(export, status, backup, check)
        self._saved = re.findall(r"^  (quorate .*)$", self._terminal.output, re.MULTILINE)
        await self._kafka.stop()
        await self._follow(self._with_own_paths(take_over))
        # The controllers share their truststore, which therefore cannot be compared.
        assert not re.search(r"warning: (?!The CAs and issuers)", self._terminal.output)
        ours = await self._start_controller(self._with_own_paths(start))
        await self._follow(watch)
        await self._move_leader(move, Kind.QUORATE)
        return ours

    async def go_back(self, ours: Node) -> None:
        move, dry_run, hand_back, watch, list_guardrails, remove = self._steps("Go back to Kafka")
        await self._move_leader(move, Kind.KAFKA)
        await self._follow(dry_run)
        await ours.stop()
        await self._follow(self._with_own_paths(hand_back))
        self._cluster.nodes[3] = self._kafka
        await self._kafka.start()
        await self._follow(watch, list_guardrails)
        assert _GUARDRAIL in self._terminal.output
        await self._follow(remove, list_guardrails)
        assert _GUARDRAIL not in self._terminal.output

    def _steps(self, heading: str) -> list[Step]:
        return [self._with_login(step.replace(self._names)) for step in steps_of(_PAGE, heading)]

    def _with_login(self, step: Step) -> Step:
        if not self._cluster.login_options or step.command.startswith(_WITHOUT_CLIENT_SETTINGS):
            return step
        return Step(f"{step.command} --command-config admin.properties", step.shown)

    def _with_own_paths(self, step: Step) -> Step:
        """Returns the command that `check-controller` printed in place of the page's, if this reader uses those."""
        (saved,) = [command for command in self._saved if command.split()[:3] == step.command.split()[:3]]
        return Step(saved, step.shown) if self._uses_saved_commands else step

    async def _follow(self, *steps: Step) -> None:
        for step in steps:
            await trio.to_thread.run_sync(self._terminal.follow, step)

    async def _start_controller(self, step: Step) -> Node:
        """Runs the command in the foreground of another shell, as a node that the judge knows."""
        ours = self._cluster.new_node(Kind.QUORATE, self._kafka.place)
        ours.files.data.symlink_to(f"{self._kafka.files.data}-quorate-3")
        ours.command = ["bash", "-c", f"cd {self._host}; PATH={sys.prefix}/bin:$PATH; exec {step.command}"]
        self._cluster.nodes[3] = ours
        await ours.start()
        return ours

    async def _move_leader(self, step: Step, kind: Kind) -> None:
        """Repeats the command until a controller of this kind leads. On a busy machine, another one can win."""
        for _ in range(MOVE_ATTEMPTS):
            if (await self._cluster.leader()).kind is kind:
                return
            await self._follow(Step(f"{step.command} || echo lost", ""))
            assert shows(self._terminal.output, step.shown) or self._terminal.output.endswith("lost\n")
        raise AssertionError(self._terminal.output)


@pytest.mark.parametrize(
    ("cell", "uses_saved_commands"),
    [
        pytest.param(Cell(is_secured=True), False, id="4.4-sasl-ssl", marks=pytest.mark.slow),
        pytest.param(Cell(is_secured=True, brokers=2), True, id="4.4-sasl-ssl-saved", marks=pytest.mark.full),
        pytest.param(
            Cell(version="3.9.2", is_static=True, brokers=2), False, id="3.9-static", marks=pytest.mark.full
        ),
    ],
)
async def test_the_trial_and_its_way_back_run_as_printed_and_lose_no_write(
    tmp_path: pathlib.Path, cell: Cell, uses_saved_commands: bool
) -> None:
    async with journey_in(tmp_path, cell) as journey:
        cluster = journey.cluster
        with contextlib.ExitStack() as stack:
            reader = Reader(journey, stack, uses_saved_commands=uses_saved_commands)

            ours = await reader.take_over()
            await journey.check("Quorate leads")
            if cell.brokers:
                assert "no-proof" in await cluster.quorate("brokers", "describe", *manual.reach(cluster))
            await cluster.quorate("guardrails", "set", f"{_GUARDRAIL}=1000", *manual.reach(cluster))

            await reader.go_back(ours)
            await journey.check("Kafka is back")
