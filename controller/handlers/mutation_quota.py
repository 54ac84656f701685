"""The quota controller_mutation_rate: how many partitions a client may create and delete (KIP-599).

Each client has a token bucket with one token per partition. It fills at the client's rate, up to a limit in seconds of
that rate. An operation takes its tokens while the bucket is not negative, and may make it negative. For API versions
with THROTTLING_QUOTA_EXCEEDED the quota is strict: a negative bucket rejects the request. For older versions the
request is carried out, and the response has a throttle time.

Buckets are not in the log: a new active controller starts with full ones, as Kafka's does.
"""

import math
from typing import Final, TypeAlias

import attrs

from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.result import reject
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.settings import QuotaKey, QuotasImage

RATE: Final = "controller_mutation_rate"
MOST_BUCKETS: Final = 10_000
"""Beyond it full buckets are dropped, which are like new ones. Clients choose their client ids freely."""
_LONGEST_MS: Final = 2**31 - 1
_USER: Final = "user"
_CLIENT: Final = "client-id"

BucketKey: TypeAlias = tuple[str, str]
"""(user, client id) of a bucket; "" for all users or all client ids."""


@attrs.frozen
class Bucket:
    """Tokens at a time; below 0 is a debt."""

    permits: float
    at_ms: int

    def filled(self, rate: float, most: float, now_ms: int) -> "Bucket":
        gained = rate * max(0, now_ms - self.at_ms) / 1000
        return Bucket(min(most, self.permits + gained), now_ms)


@attrs.define
class PartitionBudget:
    """The quota of one request. `strict`: it is rejected while the bucket is negative."""

    rate: float = math.inf
    """Tokens per second; infinite without a quota."""
    bucket: Bucket = Bucket(math.inf, 0)
    strict: bool = True
    owner: BucketKey | None = None
    throttle_ms: int = 0
    """How long the client should wait: until its bucket is at 0."""

    def take(self, permits: int) -> None:
        """
        Raises:
            RequestRejected: THROTTLING_QUOTA_EXCEEDED.
        """
        if self.strict and self.bucket.permits < 0:
            self.throttle_ms = self._debt_ms()
            reject(
                ErrorCode.throttling_quota_exceeded,
                f"The throttling quota has been exceeded: {RATE} is {self.rate:g}. Try again in {self.throttle_ms} ms.",
            )
        self.bucket = attrs.evolve(self.bucket, permits=self.bucket.permits - permits)
        if not self.strict and self.bucket.permits < 0:
            self.throttle_ms = self._debt_ms()

    def _debt_ms(self) -> int:
        """The time until the bucket is at 0, limited to the int32 of the response."""
        return math.floor(min(-self.bucket.permits / self.rate * 1000 + 0.5, _LONGEST_MS))


class MutationQuotas:
    """The buckets of all clients; they are not in the log."""

    def __init__(self, config: ControllerConfig) -> None:
        self._seconds = config.quota_window_num * config.quota_window_size_ms / 1000
        self._buckets: dict[BucketKey, Bucket] = {}
        self._rates: dict[BucketKey, float] = {}

    def budget(
        self, quotas: QuotasImage, principal: str, client_id: str | None, now_ms: int, *, strict: bool
    ) -> PartitionBudget:
        """This client's budget for a request."""
        _, _, user = principal.partition(":")
        found = quota_of(quotas, user, client_id or "")
        if found is None:
            return PartitionBudget()
        key, rate = found
        most = rate * self._seconds
        bucket = self._buckets.get(key, Bucket(most, now_ms)).filled(rate, most, now_ms)
        return PartitionBudget(rate, bucket, strict, key)

    def store(self, budget: PartitionBudget) -> None:
        """Stores the bucket after the request."""
        if budget.owner is None:
            return
        self._buckets[budget.owner] = budget.bucket
        self._rates[budget.owner] = budget.rate
        if len(self._buckets) > MOST_BUCKETS:
            self._sweep(budget.bucket.at_ms)

    def __len__(self) -> int:
        return len(self._buckets)

    def _sweep(self, now_ms: int) -> None:
        for key, bucket in list(self._buckets.items()):
            rate = self._rates[key]
            most = rate * self._seconds
            if bucket.filled(rate, most, now_ms).permits >= most:
                self._drop(key)
        for key in sorted(self._buckets, key=lambda one: self._buckets[one].at_ms)[:-MOST_BUCKETS]:
            self._drop(key)

    def _drop(self, key: BucketKey) -> None:
        del self._buckets[key], self._rates[key]


def quota_of(quotas: QuotasImage, user: str, client_id: str) -> tuple[BucketKey, float] | None:
    """The most specific quota that applies (KIP-546's order), and the key of its bucket."""
    both, of_user, of_client = (user, client_id), (user, ""), ("", client_id)
    places: tuple[tuple[QuotaKey, BucketKey], ...] = (
        (((_CLIENT, client_id), (_USER, user)), both),
        (((_CLIENT, None), (_USER, user)), both),
        (((_USER, user),), of_user),
        (((_CLIENT, client_id), (_USER, None)), both),
        (((_CLIENT, None), (_USER, None)), both),
        (((_USER, None),), of_user),
        (((_CLIENT, client_id),), of_client),
        (((_CLIENT, None),), of_client),
    )
    for entity, key in places:
        rate = quotas.of(entity).get(RATE)
        if rate is not None:
            return key, rate
    return None
