"""Enabling eligible leader replicas says when it lowers min.insync.replicas."""

from typing import Any

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.cluster_state import config
from tests.controller.hosted_controller import HostedController
from tests.controller.stepped_controller import set_config

MIN_ISR = "min.insync.replicas"
ENABLE = UpdateFeaturesRequest(
    feature_updates=(
        FeatureUpdateKey(feature=METADATA_VERSION, max_version_level=25),
        FeatureUpdateKey(feature=ELR_VERSION, max_version_level=1),
    )
)


def cluster(
    in_file: str | None = None, dynamic: dict[str, str] | None = None, brokers: int = 2
) -> HostedController:
    node = HostedController(config(static={MIN_ISR: in_file} if in_file else {}))
    node.lead()
    node.start_brokers(*range(1, brokers + 1))
    for name, value in (dynamic or {}).items():
        request = set_config(name, MIN_ISR, value)
        request = attrs.evolve(request, resources=(attrs.evolve(request.resources[0], resource_type=4),))
        assert node.call(request).responses[0].error_code is ErrorCode.none
    return node


def enable(node: HostedController, **fields: Any) -> str:
    response = node.call(attrs.evolve(ENABLE, **fields))
    assert (response.error_code, response.min_isr_compared) == (ErrorCode.none, True)
    return str(response.warning)


@pytest.mark.parametrize(
    ("in_file", "dynamic", "said", "counted"),
    [
        ("2", {"1": "1", "2": "3"}, "is 2 for all topics that do not set it. It falls from 3 at broker 2. To", 1),
        (None, {"": "2", "1": "3", "2": "1"}, "It falls from 3 at broker 1. To", 1),
        (None, {"1": "3"}, f"--broker-defaults --add-config {MIN_ISR}=3`", 1),
        (None, {"1": "1"}, "It falls at broker 2 if that broker's configuration file has a higher value", 1),
        ("2", {}, "It falls at broker 1, 2 if that broker's configuration file has a higher value", 0),
    ],
)  # fmt: skip
def test_a_value_that_falls_or_may_fall_is_said_once(
    in_file: str | None, dynamic: dict[str, str], said: str, counted: int
) -> None:
    node = cluster(in_file, dynamic)
    warning = enable(node)
    assert said in warning
    assert node.call(ENABLE).warning == ""
    assert (node.warnings, node.controller.counters.min_isr_lowered) == ([warning], counted)


@pytest.mark.parametrize(("in_file", "dynamic"), [("2", {"1": "2", "2": "1"}), (None, {"": "2"})])
def test_a_value_that_stays_or_rises_is_not_mentioned(in_file: str | None, dynamic: dict[str, str]) -> None:
    node = cluster(in_file, dynamic)
    assert enable(node) == ""
    assert (node.warnings, node.controller.counters.min_isr_lowered) == ([], 0)


def test_a_dry_run_warns_only_its_client() -> None:
    node = cluster(dynamic={"1": "2"})
    assert "falls from 2" in enable(node, validate_only=True)
    assert (node.warnings, node.controller.counters.min_isr_lowered) == ([], 0)


def test_the_warning_names_ten_brokers() -> None:
    node = cluster(dynamic=dict.fromkeys(map(str, range(1, 16)), "2"), brokers=15)
    assert "from 2 at broker 10 and 5 more." in enable(node)
