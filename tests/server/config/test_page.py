"""docs/configuration.md says what the settings declare."""

import re

import pytest

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.server.config.node import NodeConfig
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from tools.pages.configuration import OF_KAFKAS_KEYS, PAGE, REFERENCE, declared, page


@pytest.mark.parametrize("config", [ControllerConfig, BrokerConfig, ZooKeeperBrokerConfig])
def test_every_key_that_a_node_reads_is_in_both_references(config: type[NodeConfig]) -> None:
    rows = set(re.findall(r"^\| `([^`]+)` \|", PAGE.read_text(), re.MULTILINE))
    listed = set(re.findall(r"`([^`]+)`", PAGE.read_text().partition("## Defaults of topics and groups")[2]))
    in_toml = set(re.findall(r"^#(\S+) = ", REFERENCE.read_text(), re.MULTILINE))

    assert config.used_keys() - rows - listed == set(), "run python -m tools.pages configuration"
    assert config.used_keys() - in_toml == set(), "run python -m tools.pages configuration"


def test_a_key_is_listed_for_every_role_that_reads_it() -> None:
    roles = {key: role for key, (_, role) in declared().items()}

    assert roles["zookeeper.set.acl"] == "controller, ZooKeeper"
    assert (roles["process.roles"], roles["broker.rack"]) == ("all", "broker")
    assert declared()["process.roles"][0].definition.required


def test_a_key_that_we_define_has_its_description_only_in_its_declaration() -> None:
    ours = {key: setting.own for key, (setting, _) in declared().items() if setting.own}

    assert ours.keys() & OF_KAFKAS_KEYS.keys() == set(), "remove it from tools/pages/configuration.py"
    assert [key for key, own in ours.items() if not own.documentation.endswith(".")] == []


def test_a_key_that_is_named_like_a_secret_is_declared_as_one() -> None:
    for key, (setting, _) in declared().items():
        if re.search(r"(password|passphrase|secret|token|credentials?|key)$", key):
            assert setting.definition.sensitive, f"{key} would be printed: give it ConfigType.PASSWORD"


def test_every_description_belongs_to_an_existing_key() -> None:
    text = page()

    assert [key for key in OF_KAFKAS_KEYS if f"| `{key}` | " not in text] == []
    assert declared().keys() >= {"node.id", "quorate.log.level"}
