"""Docker runs kafka.yaml with lightweight brokers, by the steps of the manual, and their containers are killed.

The number of early fences is reported, not required: it depends on a race between the controller's probe and the
engine, which removes the container's address.
"""

import json
import re
from datetime import datetime

import pytest

from tests.machine.engine import pages
from tests.machine.engine.docker import COMPOSE_FILES, IMAGE, Docker

pytestmark = pytest.mark.full

KILLS = 20
CONTROLLERS = [f"quorate-kafka-controller-{number}-1" for number in (1, 2, 3)]
BROKERS = {100 + number: f"quorate-kafka-broker-{number}-1" for number in (1, 2, 3)}
QUALIFIED = (
    'quorate_controller_early_fencing_brokers{state="available"} 3',
    "quorate_controller_under_replicated_partitions 0",
)
"""Together they mean what `available` does in `brokers describe`, which would take as long as a broker's start."""


def follow(docker: Docker, step: str) -> str:
    with_override = step.replace("-f kafka.yaml", "-f kafka.yaml -f lightweight.yaml")
    return docker.check(f"cd {COMPOSE_FILES} && export IMAGE={IMAGE} && {with_override}")


def create_cluster(docker: Docker) -> None:
    *first_steps, end_of_bootstrapping = pages.kafka_steps()
    for step in first_steps:
        follow(docker, step)
    broker_starts = f"docker container inspect -f '{{{{.State.StartedAt}}}}' {' '.join(BROKERS.values())}"
    started = docker.check(broker_starts)
    follow(docker, end_of_bootstrapping)
    assert docker.check(broker_starts) == started, "the brokers were stopped while no controller ran"

    docker.until_ready(*CONTROLLERS, *BROKERS.values())
    docker.until_healthy(*CONTROLLERS)
    for controller in CONTROLLERS:
        assert "BOOTSTRAP_QUORUM=false" in docker.inspect(controller)["Config"]["Env"]
    cluster_id = follow(docker, "cut -d= -f2 .env")
    assert len(cluster_id) == 22
    assert cluster_id in follow(docker, pages.storage_info())


class Leader:
    """The active controller, which must stay so."""

    def __init__(self, docker: Docker) -> None:
        self._docker = docker
        (leader_id,) = docker.metrics(docker.metrics_url(CONTROLLERS[0]), "quorate_quorum_leader_id")
        self.container = f"quorate-kafka-controller-{leader_id}-1"
        self._url = docker.metrics_url(self.container)

    def until_metrics(self, *lines: str) -> None:
        patterns = " ".join(f"-e '{line}' -e '{line}.0'" for line in lines)
        self._docker.until(f"[ $(curl -sf -m 10 {self._url}/metrics | grep -cxF {patterns}) = {len(lines)} ]")

    def fences(self) -> list[int]:
        """The numbers of early fences, of expired sessions, and of false fences."""
        counters = ("early_fences", "sessions_expired", "false_early_fences")
        return self._docker.metrics(self._url, *(f"quorate_controller_{name}_total" for name in counters))

    def is_fenced_early(self, broker_id: int, command: str) -> bool:
        """Waits until all brokers qualify for early fencing, runs the command, and waits for the broker's fence."""
        self.until_metrics(*QUALIFIED)
        early, expired, _ = self.fences()
        self._docker.check(command)
        self.until_metrics(f'quorate_controller_broker_state{{broker="{broker_id}",state="fenced"}} 1')
        after = self.fences()
        assert after in ([early + 1, expired, 0], [early, expired + 1, 0])
        return after[0] > early


def check_through_the_published_port(docker: Docker, leader: Leader) -> None:
    leader.until_metrics(*QUALIFIED)
    describe = f"docker run --rm --network host --no-healthcheck {IMAGE} topics describe -o json"
    (topic,) = json.loads(docker.check(f"{describe} --bootstrap 127.0.0.1:19092 2> /dev/null"))["topics"]
    assert topic["name"] == "orders"
    assert [sorted(partition["isr"]) for partition in topic["partitions"]] == [list(BROKERS)]


def kill_brokers(docker: Docker, leader: Leader, kills: int) -> str:
    """Kills the brokers in turn, and describes the result."""
    early = 0
    for kill in range(kills):
        broker_id, container = list(BROKERS.items())[kill % len(BROKERS)]
        early += leader.is_fenced_early(broker_id, f"docker kill {container}")
        docker.check(f"docker start {container}")
    log = docker.check(f"docker logs {leader.container} 2>&1 | grep -E 'fence.* early' || true")
    delays = [int(delay) for delay in re.findall(r"early: its connections closed (\d+) ms ago", log)]
    assert len(delays) == early, log
    obstacles = sorted(set(re.findall(r"is not fenced early: ([^=\n]*)", log)))
    return (
        f"`docker kill` of a broker: {early} of {kills} were fenced early, and the others by their session timeout. "
        f"Milliseconds of the guest from the closed connections to the fence: {delays}. Obstacles: {obstacles}."
    )


def kill_without_an_address(docker: Docker, leader: Leader) -> None:
    """The control: a broker whose address is gone first must not count as fenced early."""
    container = BROKERS[101]
    kill = f"docker network disconnect quorate-kafka_default {container} && docker kill {container}"
    assert not leader.is_fenced_early(101, kill)


def stop_cluster(docker: Docker) -> None:
    """Compose stops the running brokers before the controllers, and all exit with 0."""
    follow(docker, "docker compose -f kafka.yaml stop")
    brokers = [docker.inspect(BROKERS[broker_id])["State"] for broker_id in (102, 103)]
    controllers = [docker.inspect(controller)["State"] for controller in CONTROLLERS]
    assert [state["ExitCode"] for state in (*brokers, *controllers)] == [0] * 5
    last_broker = max(datetime.fromisoformat(state["FinishedAt"]) for state in brokers)
    assert last_broker < min(datetime.fromisoformat(state["FinishedAt"]) for state in controllers)


def test_the_kafka_file_creates_a_cluster_that_fences_killed_brokers(docker, summary) -> None:
    create_cluster(docker)
    leader = Leader(docker)
    check_through_the_published_port(docker, leader)
    summary("kafka.yaml with lightweight brokers: the manual's steps created a cluster with a topic.")

    summary(kill_brokers(docker, leader, KILLS))
    kill_without_an_address(docker, leader)
    summary("A broker that lost its address before the kill was fenced by its session timeout.")

    stop_cluster(docker)
    summary("`docker compose stop` stopped the brokers before the controllers, all with exit code 0.")
