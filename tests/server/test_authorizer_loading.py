"""A Python authorizer in a node's configuration."""

import pytest

from quorate.controller.config import ControllerConfig
from quorate.server.authorizer_loading import load_custom_authorizer
from quorate.server.config.settings import InvalidSettings
from tests.controller.cluster_state import config
from tests.server.access import authorizers


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("no_such_module:Rules", "No module named 'no_such_module'"),
        ("de.example.Rules", "No module named 'de'.*Java classes cannot be loaded"),
        ("org.example:Rules", "No module named 'org"),
        ("builtins:object", "needs a method authorize"),
        (f"{authorizers.__name__}:Asynchronous", "not async"),
        (f"{authorizers.__name__}:ConfiguredAsynchronously", "configure must not be async"),
        (f"{authorizers.__name__}:Exiting", "SystemExit"),
    ],
)
def test_an_unusable_authorizer_prevents_the_start(name, why):
    with pytest.raises(InvalidSettings, match=why):
        load_custom_authorizer(config(authorizer_class=name))


@pytest.mark.parametrize("separator", [":", "."])
def test_an_authorizer_gets_its_own_keys_and_clients_cannot_describe_them(tmp_path, monkeypatch, separator):
    monkeypatch.setattr(authorizers.NoSecrets, "configs", {}, raising=False)
    file = tmp_path / "controller.properties"
    values = {
        "process.roles": "controller",
        "node.id": "1",
        "listeners": "CONTROLLER://127.0.0.1:9093",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
        "metadata.log.dir": str(tmp_path),
        "authorizer.class.name": f"{authorizers.__name__}{separator}NoSecrets",
        "authorizer.token": "${env:TOKEN}",
        "config.providers": "env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "allow.everyone.if.no.acl.found": "true",
    }
    file.write_text("".join(f"{key}={value}\n" for key, value in values.items()))
    loaded, warnings = ControllerConfig.load(file, {"TOKEN": "hunter2"})

    load_custom_authorizer(loaded)

    assert authorizers.NoSecrets.configs["authorizer.token"] == "hunter2"
    assert "hunter2" not in repr((loaded, loaded.static))
    assert [one.key for one in warnings] == ["allow.everyone.if.no.acl.found"]
