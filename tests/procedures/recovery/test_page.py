"""The commands of docs/recovery.md, run as printed, with real controllers. Only paths and addresses are replaced.

The brokers are generated disks, so the check ends by waiting for them. tests/e2e/disasters has Kafka's own brokers.
"""

import contextlib
import re

import attrs
import pytest

from quorate.metadata.ids import Endpoint
from quorate.metadata.records import RegisterBrokerRecord, VotersRecord
from quorate.procedures.backups.backup import write_backup
from tests import ROOT
from tests.deploy.terminal import Terminal
from tests.procedures.offline_migration.hosts import CLUSTER
from tests.raft.log.building import voters
from tests.rigs.ports import free_port


def commands_of(heading):
    section = (ROOT / "docs/recovery.md").read_text().split(f"## {heading}\n")[1].partition("\n#")[0]
    return re.findall(r"^    (\S.*)", section, re.MULTILINE)


def lose_two_controllers(site):
    """Leaves their files, a backup and the brokers' disks. Returns the first controller's address."""
    ports = {3001: free_port(), 3002: free_port()}
    servers = [f"127.0.0.1:{port}" for port in ports.values()]
    for number, address in enumerate(servers, 1):
        (site.root / f"controller-{number}.toml").write_text(
            f'process.roles = "controller"\nnode.id = {3000 + number}\nlisteners = "CONTROLLER://{address}"\n'
            f'controller.listener.names = "CONTROLLER"\ncontroller.quorum.bootstrap.servers = "{",".join(servers)}"\n'
            f'metadata.log.dir = "{site.root}/data-{number}"\n'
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


def test_the_recovery_without_a_stop_takes_seven_commands_for_three_controllers(site, monkeypatch):
    _copy, recover, start, *for_each_other, check = commands_of("Recover while the brokers serve")
    address = lose_two_controllers(site)
    for broker in (1, 2, 3):
        site.keep_log(broker)
    monkeypatch.chdir(site.root)
    done = site.run(*recover.split()[1:], "--yes")
    printed = [one for step in done["next_steps"] for one in step["commands"]]

    assert done["running_brokers"] == [1, 2, 3]
    assert printed == [start.removesuffix(" &"), check.replace("host1:9093", address)]
    assert len([recover, start, *for_each_other, *for_each_other, check]) == 7


@pytest.mark.e2e
@pytest.mark.slow
def test_the_steps_with_stopped_brokers_lead_to_a_quorum_that_waits_only_for_them(site, monkeypatch):
    address = lose_two_controllers(site)
    inspect, recover, set_aside, alter, check = (
        one.replace("host1:9093", address).replace(" --wait", "")
        for one in commands_of("Recover with stopped brokers")
    )
    start, join, start_other = commands_of("Recover while the brokers serve")[2:5]
    files = {one: site.broker_config(one).rename(site.root / f"server-{one}") for one in (1, 2, 3)}
    monkeypatch.chdir(site.root)

    def on_each_broker(command):
        for broker, file in files.items():
            own = command.replace("broker-1", f"broker-{broker}").replace(
                "/etc/kafka/server.properties", str(file)
            )
            site.run(*own.split()[1:])

    with contextlib.ExitStack() as stack:
        terminal = Terminal("host", site.root, stack)
        on_each_broker(inspect)
        terminal.run(f"{recover} --yes")
        on_each_broker(set_aside.replace("EPOCH", re.findall(r"--epoch (\d+)", terminal.output)[0]))
        terminal.run(f"{start}\nuntil {alter}; do :; done")
        terminal.run(check, exit_code=10)
        assert "1 of 2 voters" in terminal.output
        assert "warning: Old voter 3002" in terminal.output
        terminal.run(join)
        terminal.run(f"{start_other}\nwhile {check} 2>&1 | tee said | grep '1 of 2 voters'; do :; done")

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
        for command in commands_of("Rehearse a recovery"):
            second.run(command.replace("/tmp/rehearsal", directory))

        assert "orders" in second.output
