"""What the guest runs still fits the manual and kafka.yaml. These tests need no guest."""

from pathlib import Path

import pytest
import yaml

from quorate.broker.config import BrokerConfig
from tests.deploy.files import DEPLOY
from tests.machine.engine import pages
from tests.machine.engine.docker import IMAGE

HERE = Path(__file__).parent
SERVICES = yaml.safe_load((DEPLOY / "compose/kafka.yaml").read_text())["services"]


def test_the_manual_has_the_commands_that_the_guest_runs() -> None:
    steps = pages.kafka_steps()

    assert IMAGE in steps[0]
    assert all("-f kafka.yaml" in step for step in (*steps[1:], pages.storage_info()))
    assert IMAGE in pages.standalone_start()
    assert "-f configs/deploy/compose/ensemble.yaml" in pages.ensemble_start()


def test_the_step_that_recreates_the_controllers_leaves_the_brokers_running() -> None:
    """Without their names, Compose 2.26 also stops the brokers, at a time when no controller runs."""
    controllers = [name for name, service in SERVICES.items() if service["image"] == IMAGE]

    assert pages.kafka_steps()[-1].partition(" up -d ")[2].split() == controllers


def test_the_override_configures_each_broker_from_its_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    brokers = [name for name, service in SERVICES.items() if service["image"].startswith("apache/kafka")]
    assert list(yaml.safe_load((HERE / "lightweight.yaml").read_text())["services"]) == brokers

    for broker in brokers:
        variables = {name: str(value) for name, value in SERVICES[broker]["environment"].items()}
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        config, warnings = BrokerConfig.load(HERE / "broker.toml", variables)

        assert (config.node_id, list(warnings)) == (int(variables["KAFKA_NODE_ID"]), [])
