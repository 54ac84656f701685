"""The commands of the README, of the tutorial, of the pages that explain, and of a production cluster, run as printed.

Only directories, addresses and ports are replaced. A step fails if a node ends only because its shutdown has timed out.
"""

import contextlib
import pathlib
import random
import re
import shlex
import shutil
import textwrap
from collections.abc import Iterator
from typing import Final

import pytest

from quorate.local.kafka_distribution import from_maven
from quorate.network.addresses import Address
from quorate.network.ports import HeldPorts
from tests import ROOT
from tests.deploy.site import WITHIN_S, wait_for_site
from tests.deploy.terminal import Step, Terminal, shows, steps_of
from tests.e2e.conftest import needs
from tests.e2e.scraping import ask
from tests.rigs.commands import call_main, quorate
from tests.rigs.sizes import FULL

_PROMPT: Final = re.compile(r"^    \$ (.*)\n((?:    (?!\$ ).*\n)*)", re.MULTILINE)
"""A command, and the output below it."""
_SHOWN: Final = re.compile(r"```text\n(.*?)```", re.DOTALL)
"""The output that docs/deploy.md shows below a command."""
_CLIENTS: Final = re.compile(r"clients +([\d.:]+)")
_CONFIGURED_PORTS: Final = ("9092", "9093", "9094", "9095", "9192", "2181")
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


class Clone:
    """A terminal in a directory with the sample configurations, which get free ports."""

    def __init__(self, directory: pathlib.Path, stack: contextlib.ExitStack) -> None:
        held = stack.enter_context(HeldPorts())
        self._ports = {port: str(held.reserve(random.Random())) for port in _CONFIGURED_PORTS}
        self._directory = directory
        shutil.copytree(ROOT / "configs", directory / "configs")
        for pattern in ("controller-*.toml", "broker-*.toml", "single-node.toml"):
            for config in (directory / "configs").rglob(pattern):
                config.write_text(self.with_free_ports(config.read_text()))
        self.terminal = Terminal("clone", directory, stack)

    def with_free_ports(self, text: str) -> str:
        return re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: self._ports.get(port[0], port[0]), text)

    def follow(self, step: Step) -> None:
        """Runs a step, and checks its exit code and output."""
        exit_code = int(step.command.partition("# exits with ")[2] or 0)
        self.terminal.run(self.with_free_ports(step.command), exit_code)
        assert shows(self.terminal.output, step.shown), (step, self.terminal.output)
        _check_no_timeout(self._directory, step.command)

    def call(self, command: str, bootstrap: str) -> str:
        """Runs a `quorate` command in this process, which saves its start, and returns all that it prints."""
        ran = call_main(
            *shlex.split(command, comments=True)[1:], "--bootstrap", self.with_free_ports(bootstrap)
        )
        return ran.out + ran.err


@pytest.fixture
def clone(tmp_path: pathlib.Path, stack: contextlib.ExitStack) -> Clone:
    return Clone(tmp_path, stack)


def _try_the_commands_for_kafka(clone: Clone, readme: str, directory: pathlib.Path) -> None:
    """Gives the README's cluster the commands that the README shows for a cluster of the reader's."""
    health, console = re.findall(r"^    (quorate .*) --bootstrap broker-1:9092$", readme, re.MULTILINE)
    wait_for_site(lambda: "The cluster is healthy." in clone.call(health, "127.0.0.1:9092"))
    with contextlib.ExitStack() as stack:
        terminal = Terminal("console", directory, stack)
        terminal.type(clone.with_free_ports(f"BROWSER=true {console} --bootstrap 127.0.0.1:9092; exit"))
        terminal.wait_for("http://127.0.0.1:…")


@pytest.mark.e2e
@pytest.mark.slow
def test_the_readme_runs_the_configs_creates_a_topic_migrates_and_cleans_up(
    clone: Clone, tmp_path: pathlib.Path
) -> None:
    readme = (ROOT / "README.md").read_text()
    steps = _PROMPT.findall(readme)

    for command, shown in steps:
        if command.startswith("quorate brokers list"):
            # A reader is slower than this test. Both brokers serve by then, and the first knows of the second.
            wait_for_site(lambda: (tmp_path / "data/brokers.log").read_text().count("] serving ") == 2)
            wait_for_site(
                lambda: "2 brokers, 0 fenced" in clone.call("quorate brokers list", "127.0.0.1:9092")
            )
        if command.startswith("BROKERS="):
            _try_the_commands_for_kafka(clone, readme, tmp_path)
            clone.terminal.run("jobs -r | wc -l")
            assert clone.terminal.output.split() == ["5"], "a node has exited"
        if command == "quorate migrate demo" and not FULL:
            # The demo starts dozens of nodes, and a shell cannot use the fork server.
            quorate(*command.split()[1:], cwd=tmp_path, within_s=3 * WITHIN_S).checked()
        else:
            clone.follow(Step(command, shown))

    assert "quorate migrate demo" in dict(steps)
    assert {path.name for path in tmp_path.iterdir()} == {
        "configs",
        "clone.screen",
        "console.screen",
        "quorate-migrate-demo.html",
    }


@pytest.mark.e2e
@pytest.mark.slow
def test_two_of_three_empty_controllers_wait_and_the_third_completes_the_quorum(
    clone: Clone, tmp_path: pathlib.Path
) -> None:
    *starts, status, start_third, watch, cluster_id, clean_up = steps_of(
        "bootstrapping.md", "How a quorum is bootstrapped"
    )

    for step in starts:
        clone.follow(step)
    wait_for_site(lambda: shows(clone.call(status.command, "127.0.0.1:9093"), status.shown))
    for step in (status, start_third, watch, cluster_id):
        clone.follow(step)

    identity = (tmp_path / "data/controller-3/meta.properties").read_text()
    assert f"cluster.id={clone.terminal.output.split()[-1]}" in identity
    clone.follow(clean_up)


@pytest.mark.e2e
@pytest.mark.slow
def test_a_topic_becomes_records_and_a_new_broker_loads_a_snapshot(
    clone: Clone, tmp_path: pathlib.Path
) -> None:
    def has_snapshot() -> bool:
        return any(int(path.name[:20]) > 0 for path in tmp_path.glob("data/single-node/0*.checkpoint"))

    for step in steps_of("lightweight-brokers.md", "Watch it happen"):
        if "configs/broker-2.toml" in step.command:
            wait_for_site(has_snapshot)
        clone.follow(step)

    assert not (tmp_path / "data").exists()


@pytest.mark.e2e
@pytest.mark.slow
def test_a_broker_in_zookeeper_mode_starts_without_a_format(clone: Clone) -> None:
    make_directory, start_server, start_broker, create, *clean_up = steps_of(
        "lightweight-brokers.md", "ZooKeeper mode"
    )
    # The page uses the default port, which may be taken here.
    start_server = start_server.replace({"--directory": "--listen 127.0.0.1:2181 --directory"})

    for step in (make_directory, start_server, start_broker, create, *clean_up):
        clone.follow(step)


@pytest.mark.e2e
@pytest.mark.slow
def test_an_older_cluster_gets_eligible_leader_replicas_and_keeps_the_brokers_value(
    clone: Clone, tmp_path: pathlib.Path
) -> None:
    for name, setting in (
        ("single-node", 'quorate.bootstrap.release.version = "3.9"'),
        ("broker-1", "min.insync.replicas = 2"),
    ):
        with (tmp_path / f"configs/{name}.toml").open("a") as config:
            print(setting, file=config)
    clone.terminal.run("quorate controller start configs/single-node.toml 2> controller.log &")
    clone.terminal.run("quorate broker start configs/broker-1.toml 2> broker.log &")
    wait_for_site(lambda: "1 broker, 0 fenced" in clone.call("quorate brokers list", "127.0.0.1:9092"))

    def follow(heading: str) -> None:
        for command, shown in steps_of("min-insync-replicas.md", heading):
            output = clone.call(command, "127.0.0.1:9092")
            assert shows(output, shown), output

    follow("Turn eligible leader replicas on")
    clone.call("quorate configs alter --broker-defaults --add-config min.insync.replicas=1", "127.0.0.1:9092")
    follow("Check and store the value")
    clone.terminal.run("kill $!; wait $!")


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.full
@pytest.mark.parametrize("key", ["quorate.bootstrap.voters", "controller.quorum.voters"])
def test_a_controller_that_starts_at_a_new_address_stays_a_voter(
    key: str, clone: Clone, tmp_path: pathlib.Path
) -> None:
    ok_to_stop, watch, status = steps_of("nodes.md", "Give a controller a new host name")
    old = clone.with_free_ports("127.0.0.1:9095")
    new = old.replace("127.0.0.1", f"{_NETWORK}3")
    start = "quorate controller start {0} 2>> controllers.log &"
    for config in sorted(tmp_path.glob("configs/controller-*.toml")):
        if key == "controller.quorum.voters":
            text = re.sub(r"controller.quorum.bootstrap.servers.*", "", config.read_text())
            config.write_text(text.replace("quorate.bootstrap.voters", key))
            clone.terminal.run(f"quorate storage format {config} --cluster-id MkU3OEVBNTcwNTJENDM2Qg")
        clone.terminal.run(start.format(config))
    clone.follow(Step("export QUORATE_BOOTSTRAP=127.0.0.1:9093", ""))
    clone.follow(watch)

    clone.follow(ok_to_stop)
    clone.terminal.run("kill $!; wait $!")
    config.write_text(config.read_text().replace(old, new))
    clone.terminal.run(start.format(config))
    clone.follow(watch)
    clone.follow(status)

    assert re.findall(r"^3 .* in sync +(\S+)", clone.terminal.output, re.MULTILINE) == [new]


def test_the_page_on_kafka_versions_shows_the_levels_of_a_release() -> None:
    ((command, shown),) = steps_of("kafka-versions.md", "Supported Kafka versions")

    output = call_main(*command.split()[1:]).checked().out

    assert output.startswith(textwrap.dedent(shown).partition("…")[0])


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
