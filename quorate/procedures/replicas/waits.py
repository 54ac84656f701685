"""Says what a running reassignment waits for: a broker, a leader, or bytes to copy (pure)."""

from collections.abc import Callable, Collection

import attrs

from quorate.admin.client.cluster_values import Partition
from quorate.admin.text.broker_state import FENCED, NOT_REGISTERED
from quorate.admin.text.wording import node_names, plural
from quorate.procedures.replicas.progress import duration_text
lazy from quorate.admin.client.logged_values import logged_partition
lazy from quorate.metadata.image.image import MetadataImage
lazy from quorate.metadata.image.partition import PartitionRegistration


@attrs.frozen(kw_only=True)
class Wait:
    """What a reassignment waits for. `text` completes the sentence "It waits for". Unknown numbers are None."""

    text: str
    is_stuck: bool = False
    bytes_left: int | None = None
    is_throttled: bool = False
    throttle: int | None = None


def obstacle(move: Partition, why_stopped: Callable[[int], str | None]) -> Wait | None:
    """Returns what blocks a move, or None. `why_stopped` says why a broker does not serve, or returns None."""
    reasons = [] if move.has_leader else ["a partition leader"]
    for broker in (move.leader, *move.awaited):
        if broker >= 0 and (why := why_stopped(broker)):
            reasons.append(f"broker {broker} ({why})")
        elif broker in move.offline:
            reasons.append(f"broker {broker} (offline log directory)")
    return Wait(text=" and ".join(reasons), is_stuck=True) if reasons else None


def copying(move: Partition, lags: Collection[int] | None, rates: Collection[int | None]) -> Wait:
    """Describes a move that is copying data.

    `lags` has the bytes that each awaited broker lacks. `rates` has the throttles that apply, with None for a rate that
    the broker hides, as Kafka 3.9 does.
    """
    if not move.awaited:
        return Wait(text="the controller to complete it")
    text = f"{node_names('broker', move.awaited)} to "
    text += f"copy {plural(sum(lags), 'byte')}" if lags and any(lags) else "catch up"
    throttle = min((rate for rate in rates if rate is not None), default=None)
    if rates:
        text += ", throttled" if throttle is None else f", throttled to {plural(throttle, 'byte')}/s"
    if throttle and lags and any(lags):
        text += f" ({duration_text(max(lags) / throttle)} at that rate)"
    return Wait(
        text=text, bytes_left=sum(lags) if lags else None, is_throttled=bool(rates), throttle=throttle
    )


def logged_wait(image: MetadataImage, partition: PartitionRegistration) -> Wait:
    """Returns what a move waits for, as far as the metadata log shows it without asking any broker."""

    def why_stopped(id: int) -> str | None:
        broker = image.cluster.broker(id)
        return NOT_REGISTERED if broker is None else FENCED if broker.fenced else None

    move = logged_partition(image, "", 0, partition)
    return obstacle(move, why_stopped) or copying(move, None, ())
