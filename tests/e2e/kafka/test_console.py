"""The console on Kafka brokers, under Kafka's controllers and Quorate's."""

import random
import shlex

import pytest
import trio

from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.java.jvm import Jvm
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.browser import served_command
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import quorate
from tests.rigs.console import ConsoleClient
from tests.rigs.nodes import Kind, Node
from tests.rigs.secured import Certificates, jaas_config_entry
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

_SECURE = "listener.name.secure."
_BROKERS = {
    "log.retention.hours": "72",
    # A throttle acts only between two fetches.
    "replica.fetch.max.bytes": "20000",
    "replica.fetch.response.max.bytes": "20000",
    "replication.quota.window.num": "2",
}


class WithSecureListener(Cluster):
    """The brokers have a second listener, with a keystore and a JAAS entry."""

    def __init__(self, directory, layout, host):
        super().__init__(directory, layout, host)
        self._keystore = Certificates(directory / "certificates").issue("broker.pem", "localhost").read_text()

    def secrets(self, password):
        """The certificate stays, because Kafka rejects one with another subject."""
        chain, begin, key = self._keystore.partition("-----BEGIN PRI")
        return {
            f"{_SECURE}ssl.keystore.certificate.chain": " ".join(chain.split()),
            f"{_SECURE}ssl.keystore.key": " ".join((begin + key).split()),
            f"{_SECURE}plain.sasl.jaas.config": jaas_config_entry("admin", password),
        }

    def settings(self, node: Node):
        settings = super().settings(node)
        if node.kind is Kind.BROKER:
            settings["listeners"] += f",SECURE://127.0.0.1:{self.new_port()}"
            settings["listener.security.protocol.map"] += ",SECURE:SASL_SSL"
            settings |= {"sasl.enabled.mechanisms": "PLAIN", f"{_SECURE}ssl.keystore.type": "PEM"}
            settings |= self.secrets("static")
        return settings


@pytest.fixture(
    scope="module",
    params=[(Kind.KAFKA, VERSIONS[-1]), (Kind.KAFKA, VERSIONS[0]), (Kind.QUORATE, VERSIONS[-1])],
    ids=lambda param: f"{param[0].value}-{param[1]}",
)
def cluster(request, tmp_path_factory):
    needs("java")
    kind, version = request.param
    layout = Layout(version=version, controller_kind=kind, controllers=1, brokers=2, broker_settings=_BROKERS)
    with (
        Jvm(version, ["-Xmx1g"]) as host,
        WithSecureListener(tmp_path_factory.mktemp("cluster"), layout, host) as cluster,
    ):
        trio.run(cluster.start)
        yield cluster


@pytest.fixture(scope="module")
def console(cluster):
    with served_command(
        "console", "--allow-changes", "--timeout=90", "--bootstrap", cluster.bootstrap
    ) as served:
        yield ConsoleClient(served)


def run(cluster, *words):
    return quorate(*words, "--bootstrap", cluster.bootstrap, "--timeout=90").checked()


def create(cluster, console, topic):
    run(cluster, "topics", "create", "--topic", topic, "--replica-assignment", "101")
    wait_until(lambda: console.get("topic", topic=topic).get("id"), "the topic is shown")


def test_a_change_is_made_shown_and_undone_as_the_console_says(cluster, console):
    create(cluster, console, "orders")
    # This is below Kafka's default, but above the one in the brokers' files.
    console.apply(action="config", topic="orders", key="retention.ms", value=100 * 3_600_000)

    def judged_change():
        changes = [
            step["changes"][0] for step in console.get("history", topic="orders", kind="config")["steps"]
        ]
        return next(
            (one for one in changes if "and needs --accept-risks" in "".join(one["restore_notes"])), None
        )

    change, status = (
        wait_until(judged_change, "the console knows the brokers' defaults"),
        console.get("status"),
    )
    assert (status["kafka"], status["error"]) == (cluster.layout.controller_kind is Kind.KAFKA, None)
    assert console.get("quorum")["leader"] == status["quorum"]["leader_id"] == 1
    risk = "retention.ms falls from 360000000 to 259200000"
    assert risk in change["restore_notes"][0]
    words = shlex.split(f"{change['restore']} {status['cluster_options']} --yes")[1:]
    assert risk in " ".join(quorate(*words).checked(1).out.split())
    quorate(*words, "--accept-risks").checked()
    wait_until(
        lambda: all(row["source"] != "this topic" for row in console.get("topic", topic="orders")["configs"]),
        "the topic inherits its retention again",
    )


def test_a_move_shows_the_data_that_it_waits_for(cluster, console, tmp_path):
    create(cluster, console, "archive")
    rng = random.Random(1)
    values = [rng.randbytes(500).hex() for _ in range(1_000)]
    produce(cluster.bootstrap, "archive", values, {"batch.size": 10_000})
    file = tmp_path / "move.json"
    file.write_text('{"version": 1, "partitions": [{"topic": "archive", "partition": 0, "replicas": [102]}]}')
    execute = ("partitions", "reassign", "execute", "--reassignment-json-file", str(file))
    run(cluster, *execute, "--throttle=10")

    def measured_wait():
        wait = console.get("status")["probed"].get("waits", {}).get("archive-0")
        return wait if wait and "copy" in wait["text"] else None

    wait = wait_until(measured_wait, "the console measures the move")
    assert wait["text"].startswith("broker 102 to copy ")
    assert "throttled to 10 bytes/s" in wait["text"]
    assert not wait["is_stuck"]
    assert console.get("topic", topic="archive")["rows"][0]["adding"] == "102"

    run(cluster, *execute, "--additional", "--throttle=50000000")
    wait_until(lambda: console.get("topic", topic="archive")["rows"][0]["replicas"] == "102", "the move ends")
    wait_until(lambda: not console.get("status")["probed"].get("waits"), "no wait is left")
    assert sorted(everything(cluster.bootstrap, "archive", 1)) == sorted(values)


def test_no_response_has_a_dynamic_keystore_or_jaas_entry(cluster, console, tmp_path):
    hidden = []
    for password in ("hunter2-first", "hunter2-second"):
        secrets = cluster.secrets(password)
        file = tmp_path / "secrets.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in secrets.items()))
        run(cluster, "configs", "alter", "--broker=101", "--add-config-file", str(file))
        hidden += [
            password,
            *(word for value in secrets.values() for word in value.split() if len(word) == 64),
        ]

    def changes():
        steps = console.get("history", broker=101, kind="config")["steps"]
        return [step for step in steps if "jaas" in str(step)]

    wait_until(lambda: len(changes()) == 2, "both changes are shown")
    assert len(hidden) > 6
    for route in ("history?", "compare?", "overview?", "broker?broker=101", "table?view=configs"):
        assert all(key in console.text(f"api/{route}") for key in secrets), route
    for route in (
        "history?",
        "compare?",
        "overview?",
        "broker?broker=101",
        "table?view=configs",
        "keys?broker=101",
        "status",
    ):
        text = console.text(f"api/{route}")
        assert not [secret for secret in hidden if secret in text], route
    assert console.get("table", view="configs", q="hunter2")["rows"] == []
