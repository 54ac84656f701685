"""controller_mutation_rate: the choice of a bucket, its refill and eviction, and requests over the quota."""

import cProfile
import pstats
import tracemalloc
from collections.abc import Mapping

import pytest

from quorate.controller.handlers.mutation_quota import (
    MAX_BUCKETS,
    RATE,
    MutationQuotas,
    PartitionBudget,
    quota_of,
)
from quorate.metadata.acls.spellings import RespelledPrincipal
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.settings import QuotasImage
from quorate.metadata.protocol.quotas import AlterClientQuotasRequest, AlteredEntry, EntityData, OpData
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicState,
)
from quorate.metadata.records import ClientQuotaRecord, QuotaEntity
from tests.controller.cluster_state import config
from tests.controller.stepped_controller import SteppedController

BURST_S = 11
"""controller.quota.window.num times controller.quota.window.size.seconds."""


def quotas(rates: Mapping[tuple[tuple[str, str | None], ...], float]) -> QuotasImage:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all([
        ClientQuotaRecord(
            entity=tuple(QuotaEntity(entity_type=kind, entity_name=name) for kind, name in entity),
            key=RATE,
            value=rate,
            remove=False,
        )
        for entity, rate in rates.items()
    ])  # fmt: skip
    return delta.apply(Provenance(offset=0, epoch=1, append_time_ms=0)).quotas


USER, CLIENT = ("user", "u"), ("client-id", "c")
ANY_USER, ANY_CLIENT = ("user", None), ("client-id", None)
ORDER = [
    ((USER, CLIENT), ("u", "c")),
    ((USER, ANY_CLIENT), ("u", "c")),
    ((USER,), ("u", "")),
    ((ANY_USER, CLIENT), ("u", "c")),
    ((ANY_USER, ANY_CLIENT), ("u", "c")),
    ((ANY_USER,), ("u", "")),
    ((CLIENT,), ("", "c")),
    ((ANY_CLIENT,), ("", "c")),
]


@pytest.mark.parametrize("first", range(len(ORDER)))
def test_most_specific_quota_applies(first: int) -> None:
    rates = {entity: float(number + 1) for number, (entity, _) in enumerate(ORDER) if number >= first}

    assert quota_of(quotas(rates), "u", "c") == (ORDER[first][1], first + 1)


def test_quota_in_the_former_spelling_does_not_lift_the_default() -> None:
    found = quotas({(USER,): 100, (("user", None),): 1})

    budget = MutationQuotas(config()).budget(
        found, RespelledPrincipal("User:new", "User:u"), "c", 0, strict=True
    )

    assert budget.rate == 1


def test_quotas_of_other_users_and_clients_do_not_apply() -> None:
    found = quotas({(("user", "v"),): 1.0, (("client-id", "d"),): 1.0})

    assert quota_of(found, "u", "c") is None
    assert quota_of(found, "", "") is None


ONE = quotas({(USER,): 10.0})


def allowed(buckets: MutationQuotas, now_ms: int, *, strict: bool = True) -> PartitionBudget:
    return buckets.budget(ONE, "User:u", "c", now_ms, strict=strict)


def take(buckets: MutationQuotas, permits: int, now_ms: int, *, strict: bool = True) -> PartitionBudget:
    budget = allowed(buckets, now_ms, strict=strict)
    budget.take(permits)
    buckets.store(budget)
    return budget


def test_strict_quota_allows_one_overdraft_and_then_rejects() -> None:
    buckets = MutationQuotas(config())
    assert take(buckets, BURST_S * 10, 1_000).throttle_ms == 0
    assert take(buckets, 90, 1_000).throttle_ms == 0  # it was empty, and not in debt

    late = allowed(buckets, 1_000)
    with pytest.raises(RequestRejected) as rejection:
        late.take(1)
    assert rejection.value.code is ErrorCode.throttling_quota_exceeded
    assert late.throttle_ms == 9_000

    waited = allowed(buckets, 6_000)
    with pytest.raises(RequestRejected):
        waited.take(1)
    assert waited.throttle_ms == 4_000
    assert take(buckets, 1, 10_000).throttle_ms == 0


def test_non_strict_quota_allows_overdrafts_and_returns_a_throttle_time() -> None:
    buckets = MutationQuotas(config())
    take(buckets, BURST_S * 10, 0, strict=False)

    assert take(buckets, 80, 0, strict=False).throttle_ms == 8_000
    assert take(buckets, 90, 0, strict=False).throttle_ms == 17_000
    assert take(buckets, 1, 17_000, strict=False).throttle_ms == 100


@pytest.mark.parametrize("rate", [5e-324, 1e-9])
def test_throttle_time_is_capped_at_int32_for_tiny_rates(rate: float) -> None:
    node = limited(rate)
    response = node.call(creating("a", "b", partitions=1000), principal="User:alice", api_version=5)

    assert response.throttle_time_ms == 2**31 - 1


def test_bucket_never_fills_beyond_the_burst() -> None:
    buckets = MutationQuotas(config(quota_window_num=3, quota_window_size_ms=2_000))
    take(buckets, 0, 0)
    budget = allowed(buckets, 10**9)

    assert budget.bucket.permits == 3 * 2 * 10
    assert allowed(buckets, 10**9).bucket == budget.bucket


def test_full_buckets_are_dropped_at_the_bucket_limit() -> None:
    every = quotas({(ANY_USER, ANY_CLIENT): 10.0})
    buckets = MutationQuotas(config())
    for number in range(MAX_BUCKETS + 50):
        budget = buckets.budget(every, "User:u", f"c{number}", 0, strict=True)
        budget.take(BURST_S * 10 + 5)
        buckets.store(budget)
    assert len(buckets) == MAX_BUCKETS

    later = buckets.budget(every, "User:u", "c", BURST_S * 1_000 + 500, strict=True)
    later.take(1)
    buckets.store(later)
    assert len(buckets) == 1


EVERY_CLIENT = quotas({(ANY_CLIENT,): 10.0})


def spend(buckets: MutationQuotas, client_id: str, permits: int, now_ms: int = 0) -> None:
    budget = buckets.budget(EVERY_CLIENT, "User:u", client_id, now_ms, strict=False)
    budget.take(permits)
    buckets.store(budget)


def test_bucket_memory_does_not_grow_with_the_length_of_client_ids() -> None:
    buckets = MutationQuotas(config())
    tracemalloc.start()
    try:
        for number in range(200):
            spend(buckets, f"{'x' * 32_000}{number}", 1)
        held, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert len(buckets) == 200
    assert held < 200 * 1_000


def test_eviction_does_not_visit_every_bucket() -> None:
    buckets = MutationQuotas(config())
    for number in range(MAX_BUCKETS):
        spend(buckets, f"old{number}", 1)

    with cProfile.Profile() as profile:
        for number in range(10):
            spend(buckets, f"new{number}", 1)

    assert len(buckets) == MAX_BUCKETS
    assert pstats.Stats(profile).total_calls < MAX_BUCKETS


def test_many_new_clients_do_not_evict_the_debt_of_an_old_one() -> None:
    buckets = MutationQuotas(config())
    spend(buckets, "debtor", 1)
    spend(buckets, "debtor", 1_000)

    for number in range(MAX_BUCKETS + 1):
        spend(buckets, f"c{number}", 2, now_ms=1)

    with pytest.raises(RequestRejected):
        buckets.budget(EVERY_CLIENT, "User:u", "debtor", 1, strict=True).take(1)


# --- requests


def limited(rate: float = 1.0, user: str | None = "alice") -> SteppedController:
    node = SteppedController(config=config(broker_session_timeout_ms=10**9)).lead()
    node.broker(1)
    entity = (EntityData(entity_type="user", entity_name=user),)
    op = OpData(key=RATE, value=rate)
    node.call(AlterClientQuotasRequest(entries=(AlteredEntry(entity=entity, ops=(op,)),)))
    return node


def creating(*names: str, partitions: int = 1, validate_only: bool = False) -> CreateTopicsRequest:
    return CreateTopicsRequest(
        topics=tuple(
            CreatableTopic(name=name, num_partitions=partitions, replication_factor=1) for name in names
        ),
        validate_only=validate_only,
    )


def codes(items: object) -> list[ErrorCode]:
    return [item.error_code for item in items]  # type: ignore[attr-defined]


EXCEEDED = ErrorCode.throttling_quota_exceeded


def test_topics_beyond_the_quota_are_rejected_individually() -> None:
    node = limited()

    response = node.call(creating("a", "b", "c", partitions=BURST_S), principal="User:alice")

    assert codes(response.topics) == [ErrorCode.none, ErrorCode.none, EXCEEDED]
    assert response.throttle_time_ms == BURST_S * 1_000
    assert node.controller.newest_image.topics.names() == ["a", "b"]
    assert codes(node.call(creating("d"), principal="User:bob").topics) == [ErrorCode.none]

    node.pass_time(BURST_S * 1_000)
    response = node.call(creating("c"), principal="User:alice")
    assert (codes(response.topics), response.throttle_time_ms) == ([ErrorCode.none], 0)


def test_create_topics_below_version_6_is_throttled_instead_of_rejected() -> None:
    node = limited()

    response = node.call(creating("a", "b", "c", partitions=BURST_S), principal="User:alice", api_version=5)

    assert codes(response.topics) == [ErrorCode.none] * 3
    assert response.throttle_time_ms == 2 * BURST_S * 1_000


def test_partitions_that_cannot_be_placed_use_the_quota_too() -> None:
    node = limited()
    node.call(creating("a", partitions=BURST_S), principal="User:alice")
    nowhere = (CreatePartitionsAssignment(broker_ids=(999,)),)
    topic = CreatePartitionsTopic(name="a", count=BURST_S + 1, assignments=nowhere)
    grow = CreatePartitionsRequest(topics=(topic,), timeout_ms=1_000)

    first, second = (node.call(grow, principal="User:alice", api_version=3) for _ in range(2))

    assert codes(first.results + second.results) == [ErrorCode.invalid_replica_assignment, EXCEEDED]


def test_create_partitions_and_delete_topics_use_the_quota() -> None:
    node = limited()
    node.call(creating("a", "b", partitions=BURST_S), principal="User:root")
    node.call(creating("c", partitions=BURST_S + 1), principal="User:alice")
    grow = CreatePartitionsRequest(
        topics=(CreatePartitionsTopic(name="a", count=BURST_S + 1),), timeout_ms=1_000
    )
    delete = DeleteTopicsRequest(topics=(DeleteTopicState(name="b"),), timeout_ms=1_000)

    assert codes(node.call(grow, principal="User:alice", api_version=3).results) == [EXCEEDED]
    rejected = node.call(delete, principal="User:alice", api_version=5)
    assert codes(rejected.responses) == [EXCEEDED]
    assert rejected.throttle_time_ms > 0
    old = node.call(grow, principal="User:alice", api_version=2)
    assert codes(old.results) == [ErrorCode.none]
    assert old.throttle_time_ms == 2_000
    old = node.call(delete, principal="User:alice", api_version=4)
    assert codes(old.responses) == [ErrorCode.none]
    assert old.throttle_time_ms == (2 + BURST_S) * 1_000


def test_topic_rejected_for_another_reason_uses_no_quota() -> None:
    node = limited()
    node.call(creating("a", partitions=BURST_S), principal="User:alice")

    node.call(creating("a", "?", partitions=50), principal="User:alice")

    response = node.call(creating("b"), principal="User:alice")
    assert codes(response.topics) == [ErrorCode.none]


def test_a_new_leader_begins_with_full_buckets() -> None:
    node = limited()
    node.call(creating("a", partitions=BURST_S + 1), principal="User:alice")
    assert codes(node.call(creating("b"), principal="User:alice").topics) == [EXCEEDED]
    node.lose_leadership(epoch=2)

    node.lead(epoch=3)

    assert codes(node.call(creating("b"), principal="User:alice").topics) == [ErrorCode.none]
