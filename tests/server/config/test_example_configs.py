"""The files under configs/: each one loads and is short; reference.toml has every key with its default."""

import pathlib
import re

import attrs
import pytest

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.server.config.node import NodeConfig
from quorate.server.config.settings import settings_of
from tests import ROOT
from tools.pages.configuration import REFERENCE

CONFIGS = ROOT / "configs"
NODES: dict[str, type[NodeConfig]] = {
    "broker-1": BrokerConfig,
    "broker-2": BrokerConfig,
    "controller-1": ControllerConfig,
    "controller-2": ControllerConfig,
    "controller-3": ControllerConfig,
    "single-node": ControllerConfig,
}
DEFAULT = re.compile(r"^#([a-z][a-z.]* = (?!\"\"|\[\]).*)$", re.MULTILINE)
"""A commented key that has a default."""


def test_configs_has_exactly_the_expected_files() -> None:
    assert {file.stem for file in CONFIGS.glob("*.toml")} == {*NODES, "reference"}


@pytest.mark.parametrize("name", NODES)
def test_an_example_is_short_and_loads_without_a_warning(name: str) -> None:
    file = CONFIGS / f"{name}.toml"
    config, warnings = NODES[name].load(file, {})

    assert warnings == ()
    assert config.metadata_log_dir == pathlib.Path("data").absolute() / name
    assert len(file.read_text().splitlines()) <= 12


@pytest.mark.parametrize("name", ["broker-1", "controller-1"])
def test_the_defaults_of_the_reference_change_nothing(name: str, tmp_path: pathlib.Path) -> None:
    kind, file = NODES[name], CONFIGS / f"{name}.toml"
    own = {declared.key for _, declared in settings_of(kind)}
    written = {line.split(" = ")[0] for line in file.read_text().splitlines() if " = " in line}
    defaults = [
        line for line in DEFAULT.findall(REFERENCE.read_text()) if line.split(" = ")[0] in own - written
    ]
    spelled_out = tmp_path / file.name
    spelled_out.write_text("\n".join([file.read_text(), *defaults]))
    loaded, warnings = kind.load(spelled_out, {})

    assert len(defaults) > 25
    assert warnings == ()

    assert _without_texts(loaded) == _without_texts(kind.load(file, {})[0])


def _without_texts(config: NodeConfig) -> dict[str, object]:
    """All fields but what the file itself says."""
    return {
        field.name: getattr(config, field.name)
        for field in attrs.fields(type(config))
        if field.name != "static"
    }


def test_the_three_node_examples_have_distinct_ids_addresses_and_directories() -> None:
    controllers = [ControllerConfig.load(CONFIGS / f"controller-{n}.toml", {})[0] for n in (1, 2, 3)]
    brokers = [BrokerConfig.load(CONFIGS / f"broker-{n}.toml", {})[0] for n in (1, 2)]
    nodes: list[NodeConfig] = [*controllers, *brokers]
    own = [f"{listener.host}:{listener.port}" for node in nodes for listener in node.advertised_listeners]

    assert len({node.node_id for node in nodes}) == 5
    assert len(set(own)) == 5
    assert len({node.metadata_log_dir for node in nodes}) == 5
    for node in nodes:
        assert [str(server) for server in node.bootstrap_servers] == own[:3]
