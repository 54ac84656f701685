"""The throttle rates of overlapping moves, in every order of their starts and ends."""

import itertools
import os
import re

import pytest
import trio

from quorate.metadata import system
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.configs.codes import ResourceType
from quorate.procedures.replicas.goals import Factor
from quorate.procedures.replicas.state import open_state
from quorate.procedures.replicas.throttle import RATES
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.rig import Killed, LaggingCluster


@pytest.fixture(autouse=True)
def without_waiting(monkeypatch, autojump_clock):
    monkeypatch.setattr(system, "fsync", lambda _: None)


class Command(LaggingCluster):
    """A move of the topic that its state file is named after. Other commands run between its requests."""

    started = None

    async def write(self, request):
        await trio.lowlevel.checkpoint()
        self.catch_up()
        response = await super().write(request)
        if self.started is not None and (self.state_file.name, 0) in self.moving():
            self.started.set()
        return response

    async def move(self, rate=None, *, cancel=False):
        self.ended = trio.Event()
        with trio.CancelScope() as self.scope:
            await self.reach(Factor(frozenset([self.state_file.name]), 2), throttle=rate, cancel=cancel)
        self.ended.set()

    async def start(self, nursery, rate):
        self.started = trio.Event()
        nursery.start_soon(self.move, rate)
        with trio.fail_after(60):
            await self.started.wait()

    async def interrupt(self):
        self.scope.cancel()
        await self.ended.wait()

    async def end(self, ending):
        if ending != "cancel":
            self._complete(self.state_file.name, 0)
        await (self.ended.wait() if ending == "complete" else self.move(cancel=ending == "cancel"))


def make(directory, rates, *, is_shared=True):
    """Broker 1 has a high and a medium standing rate. Broker 2 has only one cluster-wide default."""
    state = ClusterState()
    state.add_broker(1)
    state.add_broker(2)
    commands = {}

    def check_throttled(_request):
        for (topic, _), broker, key in itertools.product(cluster.moving(), "12", RATES):
            assert int(state.image.configs.of(ResourceType.BROKER, broker)[key]) <= rates[topic]

    for topic in rates:
        state.add_topic(topic, [1])
        path = directory / ("shared" if is_shared else topic) / topic
        path.parent.mkdir(exist_ok=True)
        commands[topic] = Command(
            state, path, polls_per_copy=10**9, allows_other_reassignments=True, after_request=check_throttled
        )
    cluster = commands["a"]
    cluster.set_config(ResourceType.BROKER, "1", RATES[0], "9000")
    cluster.set_config(ResourceType.BROKER, "1", RATES[1], "2500")
    cluster.set_config(ResourceType.BROKER, "", RATES[0], "8000")
    return cluster, commands


def orders(topics):
    """A topic's first occurrence starts its move, and the second ends it. The orders of three moves are a sample."""
    if len(topics) == 3:
        return ["abcabc", "cbacba", "bcaacb", "abacbc", "cacbab"]
    return sorted(set(itertools.permutations([*topics] * 2)))


async def play(commands, rates, order, ending):
    async with trio.open_nursery() as nursery:
        for index, topic in enumerate(order):
            if topic in order[:index]:
                await commands[topic].end(ending)
            else:
                await commands[topic].start(nursery, rates[topic])
                if ending != "complete":
                    await commands[topic].interrupt()


PAIRS = [
    *itertools.product(
        [{"a": 900, "b": rate} for rate in (900, 2000, 3000)], ["complete", "resume", "cancel"]
    )
]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("rates", "ending"), [*PAIRS, ({"a": 900, "b": 2000, "c": 3000}, "complete")])
async def test_moves_in_one_directory_restore_the_original_rates(tmp_path, rates, ending):
    for order in orders(rates):
        cluster, commands = make(tmp_path, rates)
        before = cluster.configs()
        await play(commands, rates, order, ending)
        assert cluster.configs() == before, order
        assert not [*cluster.state_file.parent.iterdir()]
        assert not any("configs alter" in str(command.warnings) for command in commands.values())


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("rates", "ending"), PAIRS)
async def test_moves_on_different_machines_print_the_command_that_restores_the_rates(tmp_path, rates, ending):
    for order in orders(rates):
        cluster, commands = make(tmp_path, rates, is_shared=False)
        before = cluster.configs()
        await play(commands, rates, order, ending)
        assert cluster.configs()[ResourceType.BROKER, "1"].keys() == {*RATES}
        for broker, options in re.findall(r"--broker (\d)(.*?)`", str(commands[order[0]].warnings)):
            for key, value in re.findall(r"-config ([a-z.]+)=?(\d*)", options):
                cluster.set_config(ResourceType.BROKER, broker, key, value or None)
        assert cluster.configs() == before, order


async def test_moves_that_start_and_end_simultaneously_take_turns(tmp_path):
    rates = {"a": 900, "b": 2000, "c": 3000}
    cluster, commands = make(tmp_path, rates)
    before = cluster.configs()
    async with trio.open_nursery() as nursery:
        for topic in rates:
            nursery.start_soon(play, commands, rates, topic, "cancel")
    async with trio.open_nursery() as nursery:
        for command in commands.values():
            nursery.start_soon(command.end, "cancel")
    assert cluster.configs() == before


@pytest.mark.sampled(1)
@pytest.mark.parametrize("order", ["ab", "ba"])
async def test_the_second_move_may_be_killed_after_any_request(tmp_path, order):
    rates = {"a": 2000, "b": 900}
    for requests in itertools.count(1):
        cluster, commands = make(tmp_path, rates)
        before = cluster.configs()
        await play(commands, rates, "a", "cancel")
        second = commands["b"]
        second.before_request = lambda _, second=second: (
            ("b", 0) in second.moving() and second._complete("b", 0)
        )
        second.kill_after(requests)
        try:
            await second.move(rates["b"])
        except Killed:
            for topic in order:
                await commands[topic].end("cancel")
            assert cluster.configs() == before, requests
        else:
            assert cluster.configs()[ResourceType.BROKER, "2"] == dict.fromkeys(RATES, "2000")
            break


async def test_the_wait_for_a_suspended_move_is_bounded(tmp_path):
    cluster, _ = make(tmp_path, {"a": 900})
    cluster.timeout_ms = 100
    with open_state(cluster.state_file.with_name("b"), "cluster", Factor(frozenset("b"), 2)) as file:
        async with file.lock_directory(1):
            with pytest.raises(TimedOut, match="locked"):
                await cluster.move(900)


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ('"broker": 1', '"broker": "1"', r"rates\[0\].broker"),
        ('["900"]', "[900]", "values"),
        ('["900"]', "[]", "at least one rate"),
        ('"9000"', '"9,000"', "not a rate"),
        ("false", '"false"', "has_ended"),
        ('"has_ended"', '"rates": [], "has_ended"', "twice"),
    ],
)
async def test_a_damaged_state_file_is_refused_until_it_is_repaired(tmp_path, old, new, reason):
    cluster, commands = make(tmp_path, {"a": 900})
    before = cluster.configs()
    await play(commands, {"a": 900}, "a", "cancel")
    text = cluster.state_file.read_text()
    cluster.state_file.write_text(text.replace(old, new))
    with pytest.raises(Refused, match=reason):
        await cluster.end("cancel")
    cluster.state_file.write_text(text, encoding="utf-16")
    await cluster.end("cancel")
    assert cluster.configs() == before


async def test_other_operators_can_read_a_state_file_if_the_umask_allows_it(tmp_path):
    cluster, commands = make(tmp_path, {"a": 900})
    usual = os.umask(0o022)
    try:
        await play(commands, {"a": 900}, "a", "cancel")
    finally:
        os.umask(usual)
    assert cluster.state_file.stat().st_mode & 0o777 == 0o644
