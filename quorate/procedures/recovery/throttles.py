"""Finds the replication throttles that can slow a recovery down (pure).

Kafka throttles only replicas outside the ISR. A recovery shrinks ISRs, so a throttle then applies to healthy followers.
"""

from collections.abc import Iterator

from quorate.controller.wording import listed
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind


def throttle_remarks(image: MetadataImage) -> Iterator[RecoveryRisk]:
    for broker, rates in _throttled_brokers(image).items():
        yield RecoveryRisk(RemarkKind.THROTTLE, f"broker {broker}", ", ".join(rates))


def throttle_warnings(image: MetadataImage) -> Iterator[str]:
    if brokers := list(_throttled_brokers(image)):
        yield (
            f"Replication is throttled in the configs of broker {listed(brokers)}. That also slows followers that "
            "rejoin an ISR. If they lag, raise the *.replication.throttled.rate configs with `quorate configs alter`."
        )


def _throttled_brokers(image: MetadataImage) -> dict[str, list[str]]:
    """Returns the rates of each broker as KEY=VALUE."""
    brokers = {}
    for (kind, name), configs in image.configs.resources():
        keys = sorted(key for key in configs if key.endswith(".replication.throttled.rate"))
        if kind == ResourceType.BROKER and keys:
            brokers[name or "defaults"] = [f"{key}={configs[key]}" for key in keys]
    return dict(sorted(brokers.items()))
