"""The procedures of docs/recovery.md on a real cluster, typed as printed, with the output that the page shows.

Only paths and addresses are replaced. All nodes share one host, so `cp` takes the place of `rsync`.
"""

import contextlib
import re
import shutil

import pytest
import trio

from tests.deploy.terminal import Terminal, steps_of
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.kafka.kraft import kraft_cluster
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


class Operator:
    """Has a terminal in a directory with the controllers' configuration files."""

    def __init__(self, cluster, heading, stack):
        self._cluster = cluster
        home = cluster.directory / "host1"
        home.mkdir()
        self.terminal = Terminal("operator", home, stack)
        self._names = {"host1:9093": cluster.voters[0].place.advertised}
        self._names |= {f"controller-{voter.id}.properties": voter.files.config for voter in cluster.voters}
        self.steps = steps_of("recovery.md", heading)

    def follow(self, *steps):
        for step in steps:
            self.terminal.follow(step.replace(self._names))

    def on_each_broker(self, step):
        for number, broker in enumerate(self._cluster.brokers, 1):
            names = {
                "rsync -a --delete broker1:/var/lib/kafka": f"mkdir broker-{number}; cp -a {broker.files.data}",
                "/etc/kafka/server.properties": broker.files.config,
                "broker-1": f"broker-{number}",
            }
            self.follow(step.replace(names))

    def start_controllers(self, start, join, start_other):
        self.follow(start)
        for name in ("controller-2", "controller-3"):
            self.follow(*(step.replace({"controller-2": name}) for step in (join, start_other)))


def _cluster(directory, **fields):
    return kraft_cluster(directory, VERSIONS[-1], controller_kind=Kind.QUORATE, controllers=3, **fields)


def _lose(voters):
    for voter in voters:
        trio.run(voter.crash)
        shutil.rmtree(voter.files.data)


def _write_orders(cluster, operator):
    operator.terminal.run(
        f"quorate topics create --topic orders --partitions 3 --replication-factor 3 --bootstrap {cluster.bootstrap}"
    )
    produce(cluster.bootstrap, "orders", ["before"])


def _check_orders(cluster):
    produce(cluster.bootstrap, "orders", ["after"])
    assert sorted(everything(cluster.bootstrap, "orders", 3)) == ["after", "before"]


@pytest.mark.full
def test_all_controllers_are_recovered_while_the_brokers_serve(tmp_path):
    with _cluster(tmp_path, brokers=3) as cluster, contextlib.ExitStack() as stack:
        operator = Operator(cluster, "Recover while the brokers serve", stack)
        copy, recover, *starts, check, backup = operator.steps
        _write_orders(cluster, operator)
        _lose(cluster.voters)

        operator.on_each_broker(copy)
        operator.follow(recover)
        operator.start_controllers(*starts)
        operator.follow(check, backup)

        _check_orders(cluster)


@pytest.mark.full
def test_all_controllers_are_recovered_with_stopped_brokers(tmp_path):
    with _cluster(tmp_path, brokers=3, apart=True) as cluster, contextlib.ExitStack() as stack:
        operator = Operator(cluster, "Recover with stopped brokers", stack)
        inspect, copy, recover, set_aside, *starts, alter, check, backup = operator.steps
        operator.terminal.run(
            f"quorate snapshot save metadata.backup --bootstrap {cluster.bootstrap_controllers}"
        )
        _write_orders(cluster, operator)
        _lose(cluster.voters)
        trio.run(cluster.crash_all)

        operator.on_each_broker(inspect)
        operator.on_each_broker(copy)
        operator.follow(recover)
        epoch = re.findall(r"--epoch (\d+)", operator.terminal.output)[0]
        operator.on_each_broker(set_aside.replace({"EPOCH": epoch}))
        operator.start_controllers(*starts)
        operator.follow(alter)
        for broker in cluster.brokers:
            trio.run(broker.start)
        operator.follow(check, backup)

        _check_orders(cluster)


def test_a_voter_that_lost_its_disk_is_replaced(tmp_path):
    with _cluster(tmp_path, brokers=0, apart=True) as cluster, contextlib.ExitStack() as stack:
        operator = Operator(cluster, "A voter that lost its disk", stack)
        print_id, format_disk, start, status, replace, watch = operator.steps
        lost = cluster.nodes[3]
        _lose([lost])

        operator.follow(print_id)
        assert cluster.cluster_id in operator.terminal.output
        operator.follow(format_disk.replace({"ID": cluster.cluster_id}), start)
        repeated = f"until {status.command} 2>&1 | grep '^3 .*observer.*in sync'; do :; done"
        operator.follow(status._replace(command=repeated), replace, watch)
