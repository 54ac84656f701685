"""Real brokers drop both followers although the leader is not at fault. `-s` prints the stalls of each side."""

import contextlib
import os
import re
import signal
import sys

import pytest
import trio

from benchmarks.__main__ import parse
from benchmarks.controllers.options import chosen_sides
from benchmarks.controllers.quorums import VOTERS
from benchmarks.mixed.report import say
from benchmarks.stall.cluster import REPLICA_LAG, SECOND_SHUTDOWN, UNREACHABLE, WITHIN_S, open_cluster
from benchmarks.stall.options import _with_dynamic_voters
from benchmarks.stall.producers import DEFAULT_CLIENTS
from benchmarks.stall.rounds import Workload
from quorate.admin.clusters.kafka_distribution import from_maven
from quorate.admin.clusters.proxy import Rule
from tests.e2e.conftest import needs

LAG_MS = 3_000
"""Shorter than the session timeout. Otherwise followers that hang or die are fenced before their leader drops them."""
FAULT_S = 15


async def pause(pids, seconds):
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        await trio.sleep(seconds)
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@contextlib.asynccontextmanager
async def hung(cluster):
    await pause([broker.pid for broker in cluster.brokers[1:]], FAULT_S)
    yield


@contextlib.asynccontextmanager
async def killed(cluster):
    for broker in cluster.brokers[1:]:
        broker.kill()
    await trio.sleep(FAULT_S)
    for broker in cluster.brokers[1:]:
        await broker.wait()
        await broker.start()
    yield


@contextlib.asynccontextmanager
async def slow(cluster):
    delay_s = 2 * LAG_MS / 1000
    cluster.disturb_fetches(cluster.brokers[1:], cluster.brokers, Rule(delay_s=(delay_s, delay_s)))
    await trio.sleep(2 * FAULT_S)
    cluster.replication.heal()
    yield


@contextlib.asynccontextmanager
async def overloaded(cluster):
    """All servers get the CPU for only a small part of the time."""
    for _ in range(5):
        await pause([*(broker.pid for broker in cluster.brokers), *cluster.quorum.pids().values()], 4)
        await trio.sleep(0.5)
    yield


def controller_logs(directory):
    return "".join(log.read_text() for log in directory.glob("controller-*/server.log"))


def replacements(directory):
    return sum(map(int, re.findall(r"was replaced as the leader of (\d+)", controller_logs(directory))))


async def until_a_delayed_shutdown_is_described(cluster):
    await cluster.set_guardrail_for(SECOND_SHUTDOWN)
    for broker in cluster.brokers[1:]:
        broker.terminate()
    command = [
        sys.executable,
        "-m",
        "quorate",
        "brokers",
        "describe",
        "--bootstrap",
        cluster.brokers[0].files.address,
    ]
    output = ""
    with trio.fail_after(WITHIN_S):
        while "would fall below min.insync.replicas=2, and waits for broker" not in output:
            output = (await trio.run_process(command, capture_stdout=True)).stdout.decode()
    say(output)


@pytest.mark.full
@pytest.mark.parametrize("side", ["quorate", "kafka"])
async def test_no_false_alarm_loses_a_message_or_elects_a_dead_follower(tmp_path, side):
    needs("java")
    needs("mvn")
    arguments = parse(["stall", "--sides", side])
    controllers = _with_dynamic_voters(chosen_sides(arguments)[side])
    lag = {REPLICA_LAG: str(LAG_MS)}
    async with open_cluster(controllers, tmp_path, from_maven(arguments.kafka), {}, lag) as (
        cluster,
        nursery,
    ):
        await cluster.relay_replication(nursery)
        await cluster.start(6)
        workload = Workload(side, cluster, nursery, 6)
        await workload.add_producers(DEFAULT_CLIENTS[1:])
        await workload.restore()
        await cluster.set_guardrail_for(UNREACHABLE)
        for fault in (hung, killed, slow, overloaded):
            if replacements(tmp_path):  # a new controller has no record of recent replacements
                await cluster.quorum.kill(VOTERS)
                await cluster.quorum.start(VOTERS)
                await trio.sleep(FAULT_S)
            await workload.restore()
            before = replacements(tmp_path)
            stalls = await workload.stalls_during(fault(cluster))
            say(
                f"{side}, {fault.__name__}: {replacements(tmp_path) - before} leaders replaced, stalls {stalls}"
            )
            await workload.check_messages()
            if side == "quorate" and fault in (hung, killed):
                assert "but is not replaced as its leader" in controller_logs(tmp_path)
                assert "Broker 101 was replaced" not in controller_logs(tmp_path)
        if side == "quorate":
            await workload.restore()
            await until_a_delayed_shutdown_is_described(cluster)
