"""The quota controller_mutation_rate: how many partitions a client may create and delete (KIP-599).

Each client has a token bucket with one token per partition. It fills at the client's rate, up to a limit in seconds of
that rate. An operation takes its tokens while the bucket is not negative, and may make it negative. For API versions
with THROTTLING_QUOTA_EXCEEDED the quota is strict: a negative bucket rejects the request. For older versions the
request is carried out, and the response has a throttle time.

Buckets are not in the log: a new active controller starts with full ones, as Kafka's does.
"""

import hashlib
import heapq
import math
from typing import Final

import attrs

from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.result import reject
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.settings import QuotaKey, QuotasImage

RATE: Final = "controller_mutation_rate"
MAX_BUCKETS: Final = 10_000
"""Clients choose their client ids freely. A bucket takes about 400 bytes."""
_MAX_THROTTLE_MS: Final = 2**31 - 1
_USER: Final = "user"
_CLIENT: Final = "client-id"

type BucketKey = tuple[str, str]
"""(user, client id) of a bucket; "" for all users or all client ids."""


@attrs.frozen
class Bucket:
    """A token bucket's balance at a point in time. A negative balance is a debt."""

    permits: float
    at_ms: int

    def filled(self, rate: float, capacity: float, now_ms: int) -> Bucket:
        gained = rate * max(0, now_ms - self.at_ms) / 1000
        return Bucket(min(capacity, self.permits + gained), now_ms)


@attrs.define
class PartitionBudget:
    """The quota of one request. `strict`: it is rejected while the bucket is negative."""

    rate: float = math.inf
    """Tokens per second; infinite without a quota."""
    bucket: Bucket = Bucket(math.inf, 0)
    strict: bool = True
    owner: bytes | None = None
    """Identifies the bucket in `MutationQuotas`."""
    throttle_ms: int = 0
    """How long the client should wait: until its bucket is at 0."""

    def take(self, permits: int) -> None:
        """Takes tokens from the bucket. Raises `RequestRejected` with THROTTLING_QUOTA_EXCEEDED if the quota is
        strict and in debt.
        """
        if self.bucket.permits == math.inf:  # the client has no quota
            return
        if self.strict and self.bucket.permits < 0:
            self.throttle_ms = self._debt_ms()
            reject(
                ErrorCode.throttling_quota_exceeded,
                f"The throttling quota has been exceeded: {RATE} is {self.rate:g}. Try again in {self.throttle_ms} ms.",
            )
        self.bucket = Bucket(self.bucket.permits - permits, self.bucket.at_ms)
        if not self.strict and self.bucket.permits < 0:
            self.throttle_ms = self._debt_ms()

    def _debt_ms(self) -> int:
        """The time until the bucket is at 0, limited to the int32 of the response."""
        return math.floor(min(-self.bucket.permits / self.rate * 1000 + 0.5, _MAX_THROTTLE_MS))


class MutationQuotas:
    """The buckets of all clients, by a digest of their key: a client id or user name can have 32 KiB."""

    def __init__(self, config: ControllerConfig) -> None:
        self._window_s = config.quota_window_num * config.quota_window_size_ms / 1000
        self._buckets: dict[bytes, tuple[Bucket, float]] = {}
        """Each bucket, and the time when it is full again."""
        self._by_full_ms: list[tuple[float, bytes]] = []
        """A heap with one entry for each bucket. An entry's time is corrected when it reaches the top."""

    def budget(
        self, quotas: QuotasImage, principal: str, client_id: str | None, now_ms: int, *, strict: bool
    ) -> PartitionBudget:
        """This client's budget for a request."""
        quota = quota_of(quotas, principal.partition(":")[2], client_id or "")
        if quota is None:
            return PartitionBudget()
        key, rate = quota
        owner = hashlib.blake2b(repr(key).encode(), digest_size=16).digest()
        capacity = rate * self._window_s
        stored = self._buckets.get(owner)
        bucket = Bucket(capacity, now_ms) if stored is None else stored[0].filled(rate, capacity, now_ms)
        return PartitionBudget(rate, bucket, strict, owner)

    def store(self, budget: PartitionBudget) -> None:
        """Stores the bucket after the request."""
        if budget.owner is None:
            return
        bucket = budget.bucket
        full_ms = bucket.at_ms + (self._window_s - bucket.permits / budget.rate) * 1000
        if budget.owner not in self._buckets:
            if len(self._buckets) >= MAX_BUCKETS:
                self._evict(bucket.at_ms)
            heapq.heappush(self._by_full_ms, (full_ms, budget.owner))
        self._buckets[budget.owner] = bucket, full_ms

    def __len__(self) -> int:
        return len(self._buckets)

    def _evict(self, now_ms: int) -> None:
        """Drops the full buckets, which are like new ones; without any, the bucket that would be full first."""
        heap = self._by_full_ms
        while heap and (len(heap) >= MAX_BUCKETS or heap[0][0] <= now_ms):
            listed_ms, owner = heapq.heappop(heap)
            _, full_ms = self._buckets[owner]
            if full_ms > listed_ms:
                heapq.heappush(heap, (full_ms, owner))
            else:
                del self._buckets[owner]


def quota_of(quotas: QuotasImage, user: str, client_id: str) -> tuple[BucketKey, float] | None:
    """Returns the most specific quota that applies (KIP-546's order), and the key of its bucket."""
    pair_key, user_key, client_key = (user, client_id), (user, ""), ("", client_id)
    lookups: tuple[tuple[QuotaKey, BucketKey], ...] = (
        (((_CLIENT, client_id), (_USER, user)), pair_key),
        (((_CLIENT, None), (_USER, user)), pair_key),
        (((_USER, user),), user_key),
        (((_CLIENT, client_id), (_USER, None)), pair_key),
        (((_CLIENT, None), (_USER, None)), pair_key),
        (((_USER, None),), user_key),
        (((_CLIENT, client_id),), client_key),
        (((_CLIENT, None),), client_key),
    )
    for entity, key in lookups:
        rate = quotas.of(entity).get(RATE)
        if rate is not None:
            return key, rate
    return None
