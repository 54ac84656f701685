"""Tells which config keys no restore brings back, and why (pure).

The plan, the list of what still differs and the web console all take their reasons from here.
"""

import enum
from typing import Final

from quorate.admin.client.min_isr import MIN_ISR
from quorate.metadata.configs.keys import GUARDRAIL_PREFIX
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.features import ELR_VERSION
from quorate.procedures.replicas.throttle import FOLLOWER_REPLICAS, LEADER_REPLICAS, RATES
from quorate.procedures.undo.broker_defaults import topic_keys

THROTTLES: Final = (LEADER_REPLICAS, FOLLOWER_REPLICAS)


class Exclusion(enum.StrEnum):
    """A reason why no restore changes a key."""

    THROTTLE = "a replication throttle belongs to a move of replicas, whose command removes it at the end"
    ELIGIBLE_LEADERS = f"eligible leader replicas need one {MIN_ISR} for all brokers, and forbid this change"
    GUARDRAIL = "a restore changes no guardrail. Use `quorate guardrails`"
    NOT_A_DEFAULT = (
        "a restore changes only the broker configs that are defaults of topic configs. "
        "Use `quorate configs alter`"
    )
    OTHER_RESOURCE = "a restore changes only the configs of topics and brokers. Use `quorate configs alter`"


def exclusion(
    image: MetadataImage, resource: tuple[int, str], key: str, value: str | None
) -> Exclusion | None:
    """Returns why no restore gives a key this earlier value, or None. `image` is the current metadata."""
    kind, name = resource
    if kind == TOPIC:
        return Exclusion.THROTTLE if key in THROTTLES else None
    if kind != BROKER:
        return Exclusion.OTHER_RESOURCE
    if key in RATES:
        return Exclusion.THROTTLE
    if key == MIN_ISR and image.features.level(ELR_VERSION) > 0 and (name or value is None):
        return Exclusion.ELIGIBLE_LEADERS
    if key.startswith(GUARDRAIL_PREFIX) and not name:
        return Exclusion.GUARDRAIL
    return None if key in topic_keys() else Exclusion.NOT_A_DEFAULT
