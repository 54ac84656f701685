"""The settings that a fault run draws: legal, repeatable, and often at the edges."""

import random

import pytest

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.server.config.settings import InvalidSettings, RawSettings
from tests.e2e.faults.settings import KEYS, RETENTION_BYTES, RETENTION_MS, draw, draw_any, legal_range
from tests.server.config.minimal import BROKER, CONTROLLER

ROLES = {"one": "controller", "small": "controller", "four": "broker"}


def drawn(seed: int, deletes: bool = True):
    return draw(random.Random(seed), ROLES, on_small_disks={"small"}, deletes=deletes)


def warnings_of(role: str, values) -> tuple:
    kind, base = (BrokerConfig, BROKER) if role == "broker" else (ControllerConfig, CONTROLLER)
    return kind.from_raw(RawSettings.of(base | {key: str(value) for key, value in values.items()}))[1]


def test_a_seed_repeats_its_settings() -> None:
    assert drawn(7) == drawn(7) != drawn(8)


def test_nodes_accept_the_settings_of_a_run_without_a_warning() -> None:
    for seed in range(20):
        for name, values in drawn(seed).nodes.items():
            assert warnings_of(ROLES[name], values) == ()


@pytest.mark.parametrize("role", ["controller", "broker"])
def test_nodes_reject_values_just_beyond_the_drawn_ranges(role: str) -> None:
    ranges = {key.name: found for key in KEYS if (found := legal_range(role, key.name))}
    for side, step in ((0, -1), (1, 1)):
        warnings_of(role, {name: edges[side] for name, edges in ranges.items()})
        with pytest.raises(InvalidSettings) as refused:
            warnings_of(role, {name: edges[side] + step for name, edges in ranges.items()})
        assert {problem.key for problem in refused.value.problems} == ranges.keys()


def test_both_legal_edges_of_every_key_are_drawn() -> None:
    seen = set()
    for seed in range(200):
        run = drawn(seed)
        for name, role in ROLES.items():
            seen |= {*run.nodes[name].items(), *draw_any(random.Random(seed), role).items()}

    for key in KEYS:
        least, most = legal_range("controller", key.name) or legal_range("broker", key.name)
        assert {(key.name, least), (key.name, most)} <= seen


def test_retention_is_off_where_deleted_segments_cannot_be_archived() -> None:
    for values in drawn(1, deletes=False).nodes.values():
        assert values[RETENTION_BYTES] == values[RETENTION_MS] == -1
