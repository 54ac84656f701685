"""The report of a secured cluster has none of the planted secrets, in any encoding, with and without a leader."""

import base64
import json
import zipfile

import pytest
import trio

from quorate.admin.text.config_text import properties_text
from quorate.cli.commands.cluster.bug_report import command
from quorate.cli.terminal.command import credentials_from
from quorate.controller.config import ControllerConfig
from quorate.disks.metadata_logs.offline_log import LogFiles
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.kafka.kraft import kraft_cluster
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import call_main
from tests.rigs.nodes import Kind
from tests.rigs.planted_secrets import assert_no_secret, secret
from tests.rigs.secured import NODE_PASSWORD, PASSWORD, TOKEN_SECRET, USER, jaas_config_entry, secured
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_STATIC = {
    "of.a.plugin": secret("static-plugin"),
    "sasl.oauthbearer.token.endpoint.url": f"https://me:{secret('url')}@localhost/token",
    "sasl.kerberos.kinit.cmd": f"/bin/login {secret('command')}",
}


class _SecuredCluster(Cluster):
    """Quorate's controllers and lightweight broker 101, with SASL over TLS."""

    def __init__(self, directory, controllers):
        self.guard = secured("sasl_ssl", directory / "security")
        own = {name: secret(name) for name, key in ControllerConfig.own_keys().items() if key.sensitive}
        layout = Layout(
            controller_kind=Kind.QUORATE,
            controllers=controllers,
            lightweight_ids=(101,),
            settings={**self.guard.node_settings, **_STATIC},
            controller_settings=own | {"broker.session.timeout.ms": "120000"},
        )
        super().__init__(directory, layout)

    def login(self, name="admin", jaas=None):
        """Writes client settings, in which a line break has turned a password into a key."""
        settings = dict(self.guard.client_settings) | ({"sasl.jaas.config": jaas} if jaas else {})
        file = self.directory / f"{name}.properties"
        file.write_text(f"{properties_text(settings)}{secret('stray-line')}\n")
        return ["--command-config", file]

    def credentials_at(self, node):
        return credentials_from(self.login()[1])


def _plant(options, *more_configs):
    """Stores secrets of each kind, and returns those that the cluster has made up."""
    call_main("users", "create", "--user", "bob", "--password", secret("scram"), *options).checked()
    call_main("topics", "create", "orders", "--config", "retention.ms=123456789", *options).checked()
    for pairs in (
        f"plugin.password={secret('old')},dynamic.plugin={secret('plugin')}",
        f"plugin.password={secret('new')}",
        f"plugin.sasl.jaas.config=[{jaas_config_entry('bob', secret('jaas'))}]",
        *more_configs,
    ):
        call_main(
            "configs", "alter", "--broker", 101, "--as-typed", "--add-config", pairs, *options
        ).checked()
    token = call_main("tokens", "create", "--json", *options).checked().json()["token"]
    return [token["id"], token["hmac"], base64.b64decode(token["hmac"])]


def _report(file, options, secrets, exit_code=0):
    """Returns the state of each part and the archive's texts, after searching these for the secrets."""
    ran = call_main("cluster", "report", file, *options).noted_in(file.parent).checked(exit_code)
    with zipfile.ZipFile(file) as archive:
        texts = {name: archive.read(name).decode() for name in archive.namelist()}
    for name, text in (texts | {"stdout": ran.out}).items():
        assert_no_secret(text, f"{name} has a secret", *secrets)
    index = json.loads(texts["report.json"])
    states = {part["name"]: part["state"] for part in index["parts"]}
    assert index["complete"] == (set(states.values()) == {"complete"})
    return states, texts


def _start_and_plant(cluster):
    """Returns the secrets, including the salts and keys that the log has."""
    trio.run(cluster.start)
    made_up = _plant(["--bootstrap", cluster.nodes[101].place.advertised, *cluster.login(), "--timeout=60"])
    stored = [
        getattr(record, field.name)
        for batch in LogFiles.at(cluster.voters[0].files.data).batches(0)
        for record in batch.records()
        for field in record.secret_fields()
    ]
    return [*made_up, *stored, PASSWORD, NODE_PASSWORD, TOKEN_SECRET]


def _check_has_the_planted_keys(texts):
    assert "plugin.password" in texts["history.json"]
    assert "bob" in texts["history.json"]
    assert "dynamic.plugin" in texts["configs-broker-101.json"]
    assert "sasl.kerberos.kinit.cmd" in texts["configs-controller-1.json"]
    assert "123456789" in texts["configs-topics.json"]


def test_the_report_of_a_secured_cluster_is_complete_and_has_no_secret(tmp_path):
    with _SecuredCluster(tmp_path, controllers=1) as cluster:
        secrets = _start_and_plant(cluster)
        options = ["--bootstrap", cluster.bootstrap_controllers, *cluster.login(), "--timeout=60"]
        states, texts = _report(tmp_path / "report.zip", options, secrets)

    assert set(states.values()) == {"complete"}
    _check_has_the_planted_keys(texts)
    nodes = json.loads(texts["report.json"])["versions"]["nodes"]
    assert [(node["id"], node["kind"]) for node in nodes] == [(1, "quorate"), (101, "quorate")]


@pytest.mark.full
def test_the_reports_at_a_broker_have_no_secret_whoever_asks(tmp_path):
    with _SecuredCluster(tmp_path, controllers=3) as cluster:
        secrets = _start_and_plant(cluster)
        at_broker = ["--bootstrap", cluster.nodes[101].place.advertised, "--timeout=30"]
        states, texts = _report(tmp_path / "leader.zip", [*at_broker, *cluster.login()], secrets)
        _check_has_the_planted_keys(texts)

        states, texts = _report(
            tmp_path / "denied.zip", [*at_broker, *cluster.login(USER, jaas_config_entry(USER))], secrets
        )
        assert (states["features"], states["history"]) == ("complete", "missing")
        assert states["cluster-health"] != "complete"
        assert json.loads(texts["cluster-health.json"])
        wrong = cluster.login("wrong", jaas_config_entry(USER, secret("wrong")))
        _report(tmp_path / "refused.zip", [*at_broker, *wrong], secrets, exit_code=1)


@pytest.mark.full
def test_the_report_without_a_leader_has_no_secret(tmp_path, monkeypatch):
    monkeypatch.setattr(command, "_MIN_LIMIT_S", 600)  # on a busy machine, the commands start slowly
    with _SecuredCluster(tmp_path, controllers=3) as cluster:
        secrets = _start_and_plant(cluster)
        trio.run(cluster.nodes[2].crash)
        trio.run(cluster.nodes[3].pause)
        options = ["--bootstrap", cluster.bootstrap_controllers, *cluster.login(), "--timeout=5"]
        status = ["quorum", "status", "--json", *options]
        wait_until(lambda: call_main(*status).json()["leader_id"] is None, "the leader resigns")
        states, texts = _report(tmp_path / "no-leader.zip", options, secrets)

    assert json.loads(texts["quorum-status.json"])["leader_id"] is None
    assert "sasl.kerberos.kinit.cmd" in texts["configs-controller-1.json"]
    assert states["configs-controller-2"] == states["configs-controller-3"] == "missing"
    assert states["configs-broker-101"] != "missing"


@pytest.mark.full
def test_the_report_of_kafkas_controllers_has_no_secret(tmp_path):
    with kraft_cluster(tmp_path, VERSIONS[-1], logins=True, settings=_STATIC) as kraft:
        at_broker = ["--bootstrap", kraft.bootstrap, *kraft.login(), "--timeout=30"]
        password = f"listener.name.other.ssl.key.password={secret('key')}"
        secrets = [
            *_plant(at_broker, password, f"quorate.plugin.key={secret('own-prefix')}"),
            'password=\\"test\\"',
        ]
        states, texts = _report(tmp_path / "broker.zip", at_broker, secrets)
        at_controller = ["--bootstrap", kraft.bootstrap_controllers, *kraft.login(), "--timeout=30"]
        at_controller_states, _ = _report(tmp_path / "controller.zip", at_controller, secrets)

    assert set(states.values()) == {"complete"}
    _check_has_the_planted_keys(texts)
    assert "listener.name.other.ssl.key.password" in texts["history.json"]
    assert at_controller_states == states
    nodes = json.loads(texts["report.json"])["versions"]["nodes"]
    assert {node["release"] for node in nodes} == {VERSIONS[-1].rpartition(".")[0]}
