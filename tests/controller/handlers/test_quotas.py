"""AlterClientQuotas: valid entities and quotas, their records, and rejections."""

import math
from typing import Any

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.quotas import AlteredEntry, EntityData, OpData
from tests.controller.cluster_state import ClusterState
from tests.controller.handlers.quota_requests import alter, entity, entry


def quotas_of(cluster: ClusterState, *key: tuple[str, str | None]) -> dict[str, float]:
    return dict(cluster.image.quotas.of(tuple(sorted(key, key=lambda part: part[0]))))


@pytest.fixture
def cluster() -> ClusterState:
    return ClusterState()


@pytest.mark.parametrize(
    "who",
    [
        entity(user="alice"),
        entity(user=None),
        entity(client_id="app"),
        entity(user="alice", client_id=None),
        entity(client_id="app", user="alice"),
    ],
)
def test_quotas_are_set_changed_and_removed(cluster: ClusterState, who: tuple[EntityData, ...]) -> None:
    key = [(part.entity_type, part.entity_name) for part in who]

    assert alter(cluster, entry(who, producer_byte_rate=1000.0, request_percentage=12.5)) == [ErrorCode.none]
    assert quotas_of(cluster, *key) == {"producer_byte_rate": 1000.0, "request_percentage": 12.5}

    alter(cluster, entry(who, producer_byte_rate=None, controller_mutation_rate=0.5))
    assert quotas_of(cluster, *key) == {"request_percentage": 12.5, "controller_mutation_rate": 0.5}


def test_connection_creation_rate_is_set_for_ip_addresses(cluster: ClusterState) -> None:
    assert alter(cluster, entry(entity(ip="10.0.0.1"), connection_creation_rate=5.0)) == [ErrorCode.none]
    assert alter(cluster, entry(entity(ip="::1"), connection_creation_rate=5.0)) == [ErrorCode.none]
    assert quotas_of(cluster, ("ip", "10.0.0.1")) == {"connection_creation_rate": 5.0}


def test_unchanged_quota_writes_no_record(cluster: ClusterState) -> None:
    alter(cluster, entry(entity(user="alice"), producer_byte_rate=1000.0))
    before = cluster.next_offset

    codes = alter(cluster, entry(entity(user="alice"), producer_byte_rate=1000.0, consumer_byte_rate=None))

    assert (codes, cluster.next_offset) == ([ErrorCode.none], before)


def test_rejected_entity_does_not_block_the_others(cluster: ClusterState) -> None:
    codes = alter(
        cluster,
        entry(entity(user="alice"), producer_byte_rate=-1.0, consumer_byte_rate=1.0),
        entry(entity(user="bob"), producer_byte_rate=1.0),
    )

    assert codes == [ErrorCode.invalid_request, ErrorCode.none]
    assert not quotas_of(cluster, ("user", "alice"))
    assert quotas_of(cluster, ("user", "bob"))


def test_alter_client_quotas_with_validate_only_writes_nothing(cluster: ClusterState) -> None:
    assert alter(cluster, entry(entity(user="a"), producer_byte_rate=1.0), validate_only=True) == [
        ErrorCode.none
    ]
    assert not quotas_of(cluster, ("user", "a"))


@pytest.mark.parametrize(
    "wrong",
    [
        entry(()),
        entry(entity(group="g"), producer_byte_rate=1.0),
        entry(entity(ip="10.0.0.1", user="a"), producer_byte_rate=1.0),
        entry((*entity(user="a"), *entity(user="b")), producer_byte_rate=1.0),
        entry(entity(user=""), producer_byte_rate=1.0),
        entry(entity(ip="no.such.address"), connection_creation_rate=1.0),
        entry(entity(ip="10.0.0.1"), producer_byte_rate=1.0),
        entry(entity(user="a"), connection_creation_rate=1.0),
        entry(entity(user="a"), bytes_per_day=1.0),
        *[
            entry(entity(user="a"), producer_byte_rate=value)
            for value in (0.0, -1.0, 1.5, math.nan, math.inf, 1e300)
        ],
        entry(entity(user="a"), request_percentage=math.nan),
        entry(entity(ip="10.0.0.1"), connection_creation_rate=2.0**31),
        AlteredEntry(entity=entity(user="a"), ops=(OpData(key="producer_byte_rate", value=1.0),) * 2),
    ],
)
def test_alter_client_quotas_rejects_invalid_entities_keys_and_values(
    cluster: ClusterState, wrong: Any
) -> None:
    before = cluster.next_offset

    assert alter(cluster, wrong) == [ErrorCode.invalid_request]
    assert cluster.next_offset == before


def test_removing_a_key_that_the_entity_cannot_have_changes_nothing(cluster: ClusterState) -> None:
    before = cluster.next_offset

    assert alter(cluster, entry(entity(user="a"), bytes_per_day=None, connection_creation_rate=None)) == [
        ErrorCode.none
    ]
    assert cluster.next_offset == before


def test_duplicate_entity_is_rejected_in_any_order_of_its_parts(cluster: ClusterState) -> None:
    codes = alter(
        cluster,
        entry(entity(user="a", client_id="c"), producer_byte_rate=1.0),
        entry(entity(client_id="c", user="a"), producer_byte_rate=2.0),
        entry(entity(user="a"), producer_byte_rate=3.0),
    )

    assert codes == [ErrorCode.invalid_request, ErrorCode.invalid_request, ErrorCode.none]
