"""The commands of docs/recovery.md, run as printed, with real controllers. Only paths and addresses are replaced.

The brokers are generated disks, so the check ends by waiting for them.
tests/e2e/kafka/test_recovery_page.py has Kafka brokers.
"""

import contextlib
import re

import attrs
import pytest

from quorate.metadata.ids import Endpoint
from quorate.metadata.records import RegisterBrokerRecord, VotersRecord
from quorate.procedures.backups.backup import write_backup
from tests.deploy.terminal import Terminal, steps_of
from tests.procedures.offline_migration.hosts import CLUSTER
from tests.raft.log.building import voters
from tests.rigs.ports import free_port


def lose_two_controllers(site):
    """Leaves their files, a backup and the brokers' disks. Returns the first controller's address."""
    ports = {3001: free_port(), 3002: free_port()}
    servers = [f"127.0.0.1:{port}" for port in ports.values()]
    for number, address in enumerate(servers, 1):
        (site.root / f"controller-{number}.properties").write_text(
            f"process.roles=controller\nnode.id={3000 + number}\nlisteners=CONTROLLER://{address}\n"
            f"controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={','.join(servers)}\n"
            f"metadata.log.dir={site.root}/data-{number}\n"
        )
    for record in [one for one in site.cluster.records if isinstance(one, RegisterBrokerRecord)]:
        stopped = attrs.evolve(record.end_points[0], host="127.0.0.1", port=free_port())
        site.cluster.replay([attrs.evolve(record, end_points=(stopped,))])
    site.cluster.add_topic("orders", [1])
    site.store(1, "orders-0")
    old = [
        attrs.evolve(one, endpoints=(Endpoint("CONTROLLER", "127.0.0.1", ports[one.voter_id]),))
        for one in voters(*ports).voters
    ]
    write_backup(site.root / "metadata.backup", CLUSTER, site.cluster.image, VotersRecord(voters=tuple(old)))
    return servers[0]


@pytest.mark.e2e
def test_the_report_with_serving_brokers_and_its_next_steps_are_those_of_the_page(site):
    _copy, recover, start, _join, _start_other, check, _backup = steps_of(
        "recovery.md", "Recover while the brokers serve"
    )
    address = lose_two_controllers(site)
    for broker in (1, 2, 3):
        site.keep_log(broker)

    with contextlib.ExitStack() as stack:
        terminal = Terminal("host", site.root, stack)
        terminal.follow(recover)

    assert re.findall(r"^ +(quorate .*)", terminal.output, re.MULTILINE) == [
        start.command.removesuffix(" &"),
        check.command.replace("host1:9093", address),
    ]


@pytest.mark.e2e
@pytest.mark.slow
def test_the_steps_with_stopped_brokers_lead_to_a_quorum_that_waits_only_for_them(site):
    address = lose_two_controllers(site)
    inspect, _copy, recover, set_aside, start, join, start_other, alter, verify, backup = (
        step.replace({"host1:9093": address, " --wait": ""})
        for step in steps_of("recovery.md", "Recover with stopped brokers")
    )
    check = verify.command
    files = {one: site.broker_config(one).rename(site.root / f"server-{one}") for one in (1, 2, 3)}

    def on_each_broker(step):
        for broker, file in files.items():
            terminal.follow(
                step.replace({"broker-1": f"broker-{broker}", "/etc/kafka/server.properties": file})
            )

    with contextlib.ExitStack() as stack:
        terminal = Terminal("host", site.root, stack)
        on_each_broker(inspect)
        terminal.follow(recover)
        on_each_broker(set_aside.replace({"EPOCH": re.findall(r"--epoch (\d+)", terminal.output)[0]}))
        terminal.run(f"{start.command}\nuntil {alter.command}; do :; done")
        terminal.run(check, exit_code=10)
        assert "1 of 2 voters" in terminal.output
        assert "warning: Old voter 3002" in terminal.output
        terminal.follow(join)
        terminal.run(
            f"{start_other.command}\nwhile {check} 2>&1 | tee said | grep '1 of 2 voters'; do :; done"
        )
        terminal.follow(backup)

    said = (site.root / "said").read_text()
    assert "Broker 1, 2, 3 does not serve" in said
    assert "Old voter" not in said


@pytest.mark.e2e
@pytest.mark.full
def test_the_rehearsal_recovers_a_dev_cluster_with_its_topic(tmp_path):
    directory = str(tmp_path / "rehearsal")
    with contextlib.ExitStack() as stack:
        second = Terminal("second", tmp_path, stack)
        first = Terminal("first", tmp_path, stack)  # closed first, because its brokers need the controllers
        first.type(f"quorate dev --dir {directory}; exit")
        first.wait_for("Ctrl-C stops it.")
        second.run(re.findall(r"export .*", first.output)[0])
        for step in steps_of("recovery.md", "Rehearse a recovery"):
            second.follow(step.replace({"/tmp/rehearsal": directory}))

        assert "orders" in second.output
