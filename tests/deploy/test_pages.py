"""The commands of the README, of docs/getting-started.md, and of a production cluster, run as printed.

Only directories, addresses and ports are replaced. A step fails if a node ends only because its shutdown has timed out.
"""

import contextlib
import pathlib
import random
import re
import shutil
from collections.abc import Iterator
from typing import Final

import pytest

from quorate.local.kafka_distribution import from_maven
from quorate.network.addresses import Address
from quorate.network.ports import HeldPorts
from tests import ROOT
from tests.deploy.site import WITHIN_S, wait_for_site
from tests.deploy.terminal import Terminal, shows
from tests.e2e.conftest import needs
from tests.e2e.scraping import ask
from tests.rigs.commands import quorate
from tests.rigs.sizes import FULL

_PROMPT: Final = re.compile(r"^    \$ (.*)\n((?:    (?!\$ ).*\n)*)", re.MULTILINE)
"""A command, and the output below it."""
_SHOWN: Final = re.compile(r"```text\n(.*?)```", re.DOTALL)
"""The output that docs/deploy.md shows below a command."""
_CLIENTS: Final = re.compile(r"clients +([\d.:]+)")
_CONFIGURED_PORTS: Final = ("9092", "9093", "9094", "9095", "9192")
_NETWORK: Final = "127.0.46."


@pytest.fixture
def stack() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


def _kafka_class_path() -> str:
    """Downloads Kafka beforehand, because a first download may outlast a terminal's waits."""
    for program in ("java", "mvn", "kcat"):
        needs(program)
    return from_maven("4.4.0")


def _check_no_timeout(directory: pathlib.Path, command: str) -> None:
    logs = [path for path in directory.glob("*/*.log") if "shutdown timed out" in path.read_text()]
    assert not logs, f"`{command}` ends through a timeout"


@pytest.mark.e2e
@pytest.mark.slow
def test_the_readme_runs_the_configs_creates_a_topic_migrates_and_cleans_up(
    tmp_path: pathlib.Path, stack: contextlib.ExitStack
) -> None:
    held = stack.enter_context(HeldPorts())
    free_ports = {port: str(held.reserve(random.Random())) for port in _CONFIGURED_PORTS}

    def with_free_ports(text: str) -> str:
        return re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: free_ports[port[0]], text)

    shutil.copytree(ROOT / "configs", tmp_path / "configs")
    for pattern in ("controller-*.toml", "broker-*.toml"):
        for config in (tmp_path / "configs").glob(pattern):
            config.write_text(with_free_ports(config.read_text()))
    terminal = Terminal("clone", tmp_path, stack)
    steps = _PROMPT.findall((ROOT / "README.md").read_text())

    for command, shown in steps:
        if command.startswith("kill $BROKERS"):
            terminal.run("jobs -r | wc -l")
            assert terminal.output.split() == ["5"], "a node has exited"
            # Only a broker that serves needs the controllers to shut down, and a reader is slower than this test.
            wait_for_site(lambda: (tmp_path / "data/brokers.log").read_text().count("] serving ") == 2)
        if command == "quorate migrate demo" and not FULL:
            # The demo starts dozens of nodes, and a shell cannot use the fork server.
            output = quorate(*command.split()[1:], cwd=tmp_path, within_s=3 * WITHIN_S).checked().output
        else:
            terminal.run(with_free_ports(command))
            output = terminal.output
        assert shows(output, shown), command
        _check_no_timeout(tmp_path, command)

    assert "quorate migrate demo" in dict(steps)
    assert {path.name for path in tmp_path.iterdir()} == {
        "configs",
        "clone.screen",
        "quorate-migrate-demo.html",
    }


@pytest.mark.e2e
@pytest.mark.slow
def test_getting_started_leads_to_a_topic_a_failover_and_a_message(
    tmp_path: pathlib.Path, stack: contextlib.ExitStack
) -> None:
    for program in ("java", "mvn", "kcat", "pgrep"):
        needs(program)
    page = (ROOT / "docs/getting-started.md").read_text().replace("/tmp/", f"{tmp_path}/")
    from_maven(*re.findall(r"--version (\S+)", page))  # a first download may outlast the waits below
    (start, banner), *steps = _PROMPT.findall(page)
    first_stack = stack.enter_context(contextlib.ExitStack())
    first, second = Terminal("first", tmp_path, first_stack), Terminal("second", tmp_path, stack)

    first.type(f"{start}; exit")
    first.wait_for(banner)
    printed, real = _CLIENTS.findall(banner + first.output)
    outputs = []
    for command, shown in steps:
        second.run(command.replace(printed, real), int(command.partition("# exits with ")[2] or 0))
        if command.endswith("&"):
            second.wait_for(shown)
        assert shows(second.output, shown), command
        if _CLIENTS.search(shown):
            printed, real = _CLIENTS.findall(shown + second.output)
        outputs += second.output.split()

    assert {"orders", "unreachable", "hello"} <= set(outputs)
    assert list(tmp_path.rglob(".kafka_cleanshutdown")), "Kafka's broker was killed after a timeout"
    first_stack.close()
    _check_no_timeout(tmp_path, start)

    again = Terminal("again", tmp_path, stack)
    again.type(f"{start}; exit")
    again.wait_for(banner)
    second.run("quorate topics create --topic later --replication-factor 2")


def _deploy_section(title: str) -> str:
    return (ROOT / "docs/deploy.md").read_text().split(f"\n## {title}\n")[1].partition("\n## ")[0]


@pytest.fixture
def workstation(tmp_path: pathlib.Path, stack: contextlib.ExitStack) -> Terminal:
    """The administrator's terminal after the steps for three hosts in docs/deploy.md."""
    needs("openssl")
    ports = stack.enter_context(HeldPorts())
    port, metrics_port = (ports.reserve(random.Random()) for _ in range(2))
    page = _deploy_section("Three hosts with TLS")
    page = page.replace("10.0.0.", _NETWORK).replace(":9093", f":{port}").replace(":9464", f":{metrics_port}")
    name, certify, _as_root, start, check = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    (without_root,) = re.findall(r"`(N=1; .*?)`", page)
    workstation = Terminal("workstation", tmp_path, stack)

    workstation.run(f"set -e\n{name}{certify}")
    hosts = {number: Terminal(f"host-{number}", tmp_path, stack) for number in (1, 2, 3)}
    for number, host in hosts.items():
        host.run(
            f"set -e; mkdir {number}; cp cluster.env ca.pem controller-{number}.pem {number}; cd {number}"
        )
        host.type(f"{without_root.replace('N=1', f'N={number}')}\n{start}")
    for host in hosts.values():
        host.wait_for("listening")
    probes = [Address(f"{_NETWORK}{number}", metrics_port) for number in hosts]
    wait_for_site(lambda: all(ask(probe, path="/readyz")[0] == 200 for probe in probes))
    workstation.run(check)

    (healthy,) = _SHOWN.findall(page)
    assert shows(workstation.output, healthy)
    assert re.findall(r"in sync +(\S+)", workstation.output) == [f"{probe.host}:{port}" for probe in probes]
    return workstation


@pytest.mark.e2e
@pytest.mark.slow
def test_three_hosts_form_a_quorum_that_requires_a_certificate(workstation: Terminal) -> None:
    workstation.run("grep -v keystore admin.properties > anonymous.properties")
    workstation.run("! quorate quorum status --command-config anonymous.properties")
    assert "requires a client certificate" in workstation.output


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.full
def test_a_production_broker_applies_the_dynamic_defaults_and_stores_a_message(
    workstation: Terminal, tmp_path: pathlib.Path, stack: contextlib.ExitStack
) -> None:
    port = stack.enter_context(HeldPorts()).reserve(random.Random())
    page = _deploy_section("Add Kafka brokers")
    page = page.replace("10.0.0.", _NETWORK).replace(":9092", f":{port}")
    page = page.replace("/etc/kafka", f"{tmp_path}/etc").replace("/var/lib/kafka", f"{tmp_path}/kafka")
    write, describe, start, check = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    started, in_sync = _SHOWN.findall(page)
    admin = "--command-config admin.properties --timeout 60"
    # Kafka rejects this thread count unless the broker's file has it too.
    workstation.run(f"quorate configs alter --broker-defaults --add-config num.io.threads=2 {admin}")

    workstation.run(write)
    workstation.run(describe)
    cluster_id = workstation.output.split()[-1]
    for key, value in re.findall(r"(\S+) +(\S+) +DYNAMIC_DEFAULT", workstation.output):
        workstation.run(f"echo {key}={value} >> server.properties")
    workstation.run("mkdir etc; cp server.properties ca.pem broker-$ID.pem etc")
    host = Terminal("broker", tmp_path, stack)
    java = f"java -Xmx512m -XX:TieredStopAtLevel=1 -cp {_kafka_class_path()} -Dlog4j2.level=INFO kafka.Kafka"
    host.type(start.replace("CLUSTER_ID", cluster_id).replace("kafka-server-start.sh", java) + "exit")
    host.wait_for(started)
    workstation.run(check)
    assert shows(workstation.output, in_sync)

    workstation.run(f"quorate quorum status {admin}; quorate topics create --topic greetings {admin}")
    kcat = f"kcat -b $HOST:{port} -t greetings -X security.protocol=ssl -X ssl.ca.location=ca.pem"
    kcat += " -X ssl.certificate.location=admin.pem -X ssl.key.location=admin.pem"
    kcat += " -X ssl.endpoint.identification.algorithm=none"  # with older OpenSSL, it matches only DNS names
    workstation.run(f"echo hello | {kcat} -P; {kcat} -C -c 1")
    assert "hello" in workstation.output.split()


@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        ("Cluster bkZpOG9IIZzmLv5aQ5IizQ:   controller 1 leads.", True),
        ("Cluster …\n… unhealthy", True),
        ("… healthy", False),
        ("Cluster leads.", False),
        ("unhealthy … Cluster", False),
    ],
)
def test_output_may_differ_from_a_page_only_in_ids_numbers_and_omissions(shown: str, expected: bool) -> None:
    assert shows("Cluster wTICz5pHI0_kuv-sipPjfA: controller 23 leads.\nunhealthy\n", shown) is expected
