"""Secrets of each kind pass through running nodes at the level DEBUG, and reach no output and no log."""

import base64
import contextlib
import json
import logging
import subprocess

import pytest
from kazoo.security import make_digest_acl_credential

import quorate
from quorate.admin.text.config_text import properties_text
from quorate.cli.entry import main
from quorate.controller.config import ControllerConfig
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.server_process import start_command
from quorate.network.addresses import Address
from quorate.network.security.jaas import DIGEST
from tests.cli.command import dev_cluster
from tests.e2e.scraping import ask
from tests.ensemble.peer_logins import passwords, sasl_keys
from tests.rigs.commands import call_main
from tests.rigs.planted_secrets import assert_no_secret, secret
from tests.rigs.ports import free_port
from tests.rigs.secured import NODE_PASSWORD, PASSWORD, TOKEN_SECRET, jaas_config_entry, secured
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import ensemble

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule"


class Operator:
    """Runs commands against a cluster, and keeps what they print."""

    def __init__(self, ready, settings, folder, capsys):
        self.printed = {}
        self._ready = ready
        self._settings = settings
        self._file = folder / "client.properties"
        self._capsys = capsys

    def run(self, line, login=None, at="bootstrap") -> int:
        settings = self._settings | (login or {})
        self._file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        code = main(
            [
                *line.split(),
                "--bootstrap",
                self._ready[at],
                "--command-config",
                str(self._file),
                "--timeout=60",
            ]
        )
        self.printed[line] = self.printed.get(line, "") + "".join(self._capsys.readouterr())
        return code

    def succeed(self, line, at="bootstrap") -> None:
        assert self.run(line, at=at) == 0, self.printed[line]


def _scram(user, password, more=""):
    entry = f'{_SCRAM} required username="{user}" password="{password}" {more};'
    return {"sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": entry}


def _plant(operator):
    """Returns the new token. Its owner must learn it, so that one output is not searched."""
    alter = "configs alter --broker 101 --add-config"
    operator.succeed(f"users create --user bob --password {secret('scram')}")
    operator.succeed(f"{alter} plugin.password={secret('old')},of.a.plugin={secret('plugin')}")
    operator.succeed(f"{alter} plugin.password={secret('new')} --output json")
    assert operator.run(f"{alter} listener.name.other.ssl.key.password={secret('static')}") != 0
    assert operator.run(f"{alter} ssl.key.password={secret('without-listener')}") != 0
    assert operator.run(f"{alter} delegation.token.secret.key={secret('read-only')}") != 0
    assert operator.run(f"topics create --topic t --config of.a.plugin={secret('topic')}") != 0
    operator.succeed("tokens create --output json")
    return json.loads(operator.printed.pop("tokens create --output json"))["token"]


def _log_in(operator, token):
    by_token = _scram(token["id"], token["hmac"], 'tokenauth="true"')
    wait_until(lambda: operator.run("features describe", by_token) == 0, "the token is not accepted")
    assert operator.run("features describe", _scram("bob", secret("scram"))) == 0
    for wrong in (
        _scram("bob", secret("wrong")),
        _scram(token["id"], secret("wrong-hmac"), 'tokenauth="true"'),
        {"sasl.jaas.config": jaas_config_entry("alice", secret("wrong-plain"))},
        {"sasl.jaas.config": jaas_config_entry("alice", secret("malformed")).removesuffix('";')},
    ):
        assert operator.run("features describe", wrong) != 0


def _read(operator):
    for output in ("", " --output json"):
        operator.succeed(f"configs describe --broker 101 --all{output}")
        operator.succeed(f"users describe{output}")
        of_the_log = ("log tail --from 0", "image cat /", "history show", "history diff --at 1")
        for line in ("configs describe --broker 1 --all", *of_the_log):
            operator.succeed(line + output, at="bootstrap_controllers")


def _metrics(ports) -> str:
    pages = [ask(Address("127.0.0.1", port))[2] for port in ports]
    assert all("# TYPE" in page for page in pages)
    return "".join(pages)


def _observed(metrics_port) -> dict[str, str]:
    return {"quorate.log.level": "debug", "quorate.metrics.listener": f"127.0.0.1:{metrics_port}"}


def test_no_output_and_no_log_has_a_secret(tmp_path, capsys, caplog):
    caplog.set_level(logging.DEBUG)
    guard = secured("sasl_ssl", tmp_path / "files")
    ports = [free_port(), free_port()]
    patient = {"broker.session.timeout.ms": "120000"}
    own_secrets = {name: secret(name) for name, key in ControllerConfig.own_keys().items() if key.sensitive}
    audited = {"quorate.audit.log.file": str(tmp_path / "audit.log")}
    spec = guard.wanted(
        controllers=1,
        brokers=1,
        controller_settings=patient | _observed(ports[0]) | audited | own_secrets,
        broker_settings=patient | _observed(ports[1]),
    )

    with dev_cluster(tmp_path / "c", spec, in_process=False) as ready:
        operator = Operator(ready, guard.client_settings, tmp_path, capsys)
        token = _plant(operator)
        _log_in(operator, token)
        _read(operator)
        with quorate.Feed(ready["bootstrap_controllers"], config=guard.client_settings, timeout=60) as feed:
            configs = dict(next(iter(feed)).view.configs)
        operator.succeed(f"tokens renew --hmac {token['hmac']}")
        operator.succeed(f"tokens expire --hmac {token['hmac']}")
        operator.printed["/metrics"] = _metrics(ports)

    logs = {path.name: path.read_text() for path in (tmp_path / "audit.log", *tmp_path.glob("c/*.log"))}
    assert "delete_token" in logs["audit.log"]
    assert "SCRAM-SHA-512" in logs["broker-101.log"]
    stored = [
        getattr(record, field.name)
        for batch in LogFiles.at(tmp_path / "c" / "controller-1").batches(0)
        for record in batch.records()
        for field in record.secret_fields()
    ]
    assert token["id"] in stored
    others = [*stored, base64.b64decode(token["hmac"]), PASSWORD, NODE_PASSWORD, TOKEN_SECRET]
    for name, text in {**operator.printed, **logs, "the feed": repr(configs), "logging": caplog.text}.items():
        assert_no_secret(text, f"{name} shows a secret", *others)


def _zookeeper_login(password) -> dict[str, str]:
    return {
        "quorate.zookeeper.sasl.username": "kafka",
        "quorate.zookeeper.sasl.password": password,
        "quorate.zookeeper.digest": f"super:{secret('digest')}",
    }


@contextlib.contextmanager
def _zookeeper_broker(folder, settings):
    """Runs broker 101 in ZooKeeper mode, and yields its address."""
    address = f"127.0.0.1:{free_port()}"
    own = {
        "broker.id": "101",
        "listeners": f"PLAINTEXT://{address}",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "password.encoder.secret": secret("encoder"),
    }
    file = folder / "broker.properties"
    file.write_text(properties_text(settings | own | _zookeeper_login(secret("sasl"))))
    log = folder / "broker.log"
    with (
        log.open("w") as output,
        subprocess.Popen(
            start_command("broker", file), stdin=subprocess.PIPE, stdout=output, stderr=output
        ) as process,
    ):
        try:
            wait_until(lambda: f"PLAINTEXT://{address}" in log.read_text(), log.read_text)
            yield address
        finally:
            process.terminate()


def test_an_ensemble_and_a_broker_in_zookeeper_mode_show_no_secret(tmp_path, capsys):
    """A member's log has only one level."""
    guard = secured("sasl_ssl", tmp_path / "files")
    ports = {id: free_port() for id in (1, 2, 3, 101)}
    jaas = f'{passwords(secret("peer"))}Server {{ {DIGEST} required user_kafka="{secret("sasl")}"; }};'
    super_digest = make_digest_acl_credential("super", secret("digest"))
    keys = sasl_keys(tmp_path, jaas) | {
        "DigestAuthenticationProvider.superDigest": super_digest,
        "metricsProvider.httpHost": "127.0.0.1",
    }
    wrong = tmp_path / "wrong.properties"
    wrong.write_text(properties_text(_zookeeper_login(secret("wrong-sasl"))))

    with ensemble(tmp_path, settings=lambda id: keys | {"metricsProvider.httpPort": ports[id]}) as members:
        follower = next(member for member in members if member.mode() == "follower")
        settings = guard.node_settings | _observed(ports[101]) | {"zookeeper.connect": follower.address}
        with _zookeeper_broker(tmp_path, settings) as address:
            operator = Operator({"bootstrap": address}, guard.client_settings, tmp_path, capsys)
            token = _plant(operator)
            _log_in(operator, token)
            operator.succeed("configs describe --broker 101 --all")
            shown = {word: follower.ask(word) for word in ("conf", "cons", "dump", "envi", "mntr", "wchp")}
            operator.succeed(f"tokens expire --hmac {token['hmac']}")
            refused = call_main(
                "zookeeper", "ls", "/", "--zookeeper", follower.address, "--command-config", wrong
            )
            shown |= {"a refused login": refused.checked(1).output, "/metrics": _metrics(ports.values())}

    logs = {path: path.read_text() for path in (tmp_path / "broker.log", *(one.log for one in members))}
    assert "SCRAM-SHA-512" in logs[tmp_path / "broker.log"]
    others = [
        token["id"],
        base64.b64decode(token["hmac"]),
        super_digest,
        PASSWORD,
        NODE_PASSWORD,
        TOKEN_SECRET,
    ]
    for name, text in (operator.printed | shown | logs).items():
        assert_no_secret(text, f"{name} shows a secret", *others)
