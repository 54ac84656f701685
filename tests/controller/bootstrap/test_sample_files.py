"""The sample configurations turn bootstrapping on, and can still be formatted by hand."""

from pathlib import Path

import pytest
import trio

from quorate.controller.bootstrap.startup import bootstrap_directory
from quorate.controller.config import ControllerConfig
from quorate.server.node_certificates import NodeCertificates
from tests.rigs.commands import call_main

CONFIGS = Path(__file__).parents[3] / "configs"
ID = "abcdefghijklmnopqrstuA"


@pytest.mark.parametrize(
    ("name", "option"),
    [
        ("single-node", "--standalone"),
        ("controller-1", "--standalone"),
        ("controller-2", "--no-initial-controllers"),
        ("controller-3", f"--initial-controllers=3@127.0.0.1:9095:{ID}"),
    ],
)
def test_a_directory_that_was_formatted_by_hand_starts_without_asking_peers(
    tmp_path, monkeypatch, name, option
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delattr("quorate.controller.bootstrap.startup.PeerQueries")  # the samples have fixed ports
    path = CONFIGS / f"{name}.toml"
    assert call_main("storage", "format", path, "--cluster-id", ID, option).code == 0
    config, _ = ControllerConfig.load(path, {})

    assert tuple(voter.address for voter in config.bootstrap_voters) == config.bootstrap_servers
    assert trio.run(bootstrap_directory, config, NodeCertificates(config), [], None, trio.Event())
