"""The commands of docs/ensemble.md, ensemble-recovery.md and lock-command.md run as printed.

Only directories and addresses are replaced. Each host is a directory with its own zoo.cfg.
"""

import contextlib
import pathlib
import re
import shutil
from collections.abc import Iterable, Iterator

import pytest

from tests import ROOT
from tests.deploy.terminal import Step, Terminal, steps_of
from tests.rigs.ports import free_port

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


class Hosts:
    """The hosts zk1 to zk4, of which the first three have the zoo.cfg and `myid` of the first start."""

    def __init__(self, directory: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self.homes = {host: directory / f"zk{host}" for host in (1, 2, 3, 4)}
        self._addresses = {
            f"zk{host}:{port}": f"127.0.0.1:{free_port()}" for host in self.homes for port in (2181, 2888)
        }
        self._terminals = {}
        for host, home in self.homes.items():
            home.mkdir()
            self._terminals[host] = Terminal("terminal", home, stack)
        for host in (1, 2, 3):
            self.configure(host, member_id=host)

    def configure(self, host: int, member_id: int) -> None:
        page = (ROOT / "docs/ensemble.md").read_text()
        config = "\n".join(re.findall(r"^    ([\w.]+=.*)$", page, re.MULTILINE))
        client_port = self._addresses[f"zk{host}:2181"].partition(":")[2]
        config = config.replace("=2181", f"={client_port}").replace(f"zk{member_id}:", f"zk{host}:")
        self.follow(host, [Step(f"echo '{config}\nclientPortAddress=127.0.0.1' > zoo.cfg", "")])
        write_id, _, _ = steps_of("ensemble.md", "First start")
        self.follow(host, [write_id.replace({"echo 1": f"echo {member_id}"})])

    def follow(self, host: int, steps: Iterable[Step]) -> None:
        names = {**self._addresses, "/var/lib/zookeeper": self.homes[host] / "data"}
        for step in steps:
            self._terminals[host].follow(step.replace(names))

    def start(self, *hosts: int) -> None:
        _, start, _ = steps_of("ensemble.md", "First start")
        for host in hosts:
            self._terminals[host].run(f"{start.command} >> member.log 2>&1 &")

    def stop(self, *hosts: int) -> None:
        for host in hosts:
            self._terminals[host].run("kill $! && wait $!")


def _repeated(step: Step) -> Step:
    return step._replace(command=f"until {step.command}; do :; done")


def _check_serves(hosts: Hosts, host: int) -> None:
    hosts.follow(host, [_repeated(Step(f"quorate zookeeper ls /locks --zookeeper zk{host}:2181", "backup"))])


def _wait_for_three_voters(hosts: Hosts) -> None:
    three_voters = (
        "quorate quorum status --bootstrap zk1:2888 | grep -cE '(leader|voter) +in sync' | grep -x 3"
    )
    hosts.follow(1, [*steps_of("ensemble.md", "3. Check the ensemble"), Step(three_voters, "")])


@pytest.fixture
def hosts(tmp_path: pathlib.Path) -> Iterator[Hosts]:
    """A running ensemble, after the steps of the first start."""
    with contextlib.ExitStack() as stack:
        hosts = Hosts(tmp_path, stack)
        hosts.start(1, 2, 3)
        _wait_for_three_voters(hosts)
        yield hosts


def _run_under_a_lock(hosts: Hosts) -> None:
    script = hosts.homes[1] / "backup.sh"
    script.write_text('#!/bin/sh\necho "$1 under $QUORATE_LOCK_ZNODE"\n')
    script.chmod(0o700)
    name_ensemble, lock = steps_of("lock-command.md", "Run the command")
    hosts.follow(1, [name_ensemble, lock._replace(shown="--full under /locks/backup/…")])


def _start_the_new_ensemble(hosts: Hosts) -> None:
    """Also checks that a write outlasts the disk of member 1, which has brought the tree."""
    (check,) = steps_of("ensemble-recovery.md", "Start the new ensemble")
    hosts.start(1, 2, 3)
    hosts.follow(1, [_repeated(check)])
    _check_serves(hosts, 1)

    hosts.follow(1, [Step("quorate zookeeper lock /acknowledged/lock --zookeeper zk1:2181 -- true", "")])
    hosts.stop(1)
    shutil.rmtree(hosts.homes[1] / "data")
    hosts.follow(3, [_repeated(Step("quorate zookeeper ls / --zookeeper zk3:2181", "acknowledged"))])
    _check_serves(hosts, 3)


def test_a_member_is_inspected_reset_replaced_and_removed(hosts: Hosts) -> None:
    _run_under_a_lock(hosts)
    ls, dump, verify = steps_of("ensemble.md", "Inspect a member's files")
    hosts.follow(1, [ls._replace(shown="locks"), dump._replace(shown="CREATE path=/locks/backup"), verify])

    (set_aside,) = steps_of("ensemble.md", "Reset a member")
    hosts.stop(3)
    hosts.follow(3, [set_aside])
    hosts.start(3)
    _check_serves(hosts, 3)
    _wait_for_three_voters(hosts)

    hosts.stop(3)
    hosts.configure(4, member_id=3)
    hosts.start(4)
    hosts.follow(4, [_repeated(Step("quorate quorum status --bootstrap zk1:2888 | grep '^3 *observer'", ""))])
    hosts.follow(4, steps_of("ensemble.md", "Replace a host"))
    _check_serves(hosts, 4)

    hosts.follow(1, steps_of("ensemble.md", "Remove a member"))


def test_an_ensemble_is_recovered_from_its_longest_log(hosts: Hosts) -> None:
    hosts.stop(2)
    shutil.copytree(hosts.homes[2] / "data", hosts.homes[1] / "copy-of-zk2")
    _run_under_a_lock(hosts)
    hosts.stop(3, 1)

    dry_run, recover, set_aside = steps_of("ensemble-recovery.md", "Recover an ensemble")
    hosts.follow(1, [dry_run, recover])
    for host in (2, 3):
        hosts.follow(host, [set_aside])

    _start_the_new_ensemble(hosts)


@pytest.mark.full
def test_an_ensemble_is_restored_from_a_backup(hosts: Hosts) -> None:
    _run_under_a_lock(hosts)
    hosts.follow(1, steps_of("ensemble-recovery.md", "Back up an ensemble"))
    hosts.stop(1, 2, 3)

    set_aside, restore = steps_of("ensemble-recovery.md", "Restore an ensemble")
    for host in (1, 2, 3):
        hosts.follow(host, [set_aside])
    hosts.follow(1, [restore])

    _start_the_new_ensemble(hosts)
