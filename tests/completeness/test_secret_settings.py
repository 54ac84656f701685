"""No error or warning about a node's file quotes a secret setting, whatever mistake its line has."""

import pytest

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.metadata.configs.keys import BROKER_KEYS
from quorate.server.config.settings import InvalidSettings, settings_of
from quorate.zookeeper.client.connect_settings import SECRET as OF_ZOOKEEPER
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from quorate.zookeeper_mode.node import load_zookeeper_node
from tests.rigs.planted_secrets import assert_no_secret, secret

_PROVIDER = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
MISTAKES = {
    "other-role.properties": "KEY=VALUE",
    "misspelt.properties": "KEYs=VALUE",
    "quoted.properties": 'KEY="VALUE" # a comment',
    "twice.properties": "KEY=VALUE\nKEY=VALUE",
    "option.properties": "--override KEY=VALUE",
    "provider.properties": f"config.providers=env\nconfig.providers.env.class={_PROVIDER}\nKEY=VALUE ${{env:NONE}}",
    "twice.toml": 'KEY = "VALUE"\n"KEY" = "VALUE"',
    "nested.toml": 'KEY = [["VALUE"]]',
    "unquoted.toml": "KEY = VALUE",
}


def _secret_keys() -> list[str]:
    keys = list(BROKER_KEYS.by_name.values())
    for config_class in (ControllerConfig, BrokerConfig, ZooKeeperBrokerConfig):
        keys += [declared.definition for _, declared in settings_of(config_class)]
    return sorted({key.name for key in keys if key.sensitive}.union(OF_ZOOKEEPER))


@pytest.mark.parametrize("file", MISTAKES)
def test_the_error_for_a_mistake_does_not_quote_a_secret(tmp_path, file):
    path = tmp_path / file
    for key in _secret_keys():
        path.write_text(MISTAKES[file].replace("KEY", key).replace("VALUE", secret("setting")))
        for load in (ControllerConfig.load, BrokerConfig.load, load_zookeeper_node):
            with pytest.raises(InvalidSettings) as raised:
                load(path, {})

            assert_no_secret(str(raised.value), "see server/config/")
