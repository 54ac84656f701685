"""Finds the reasons not to restore a topic's configs without being told to (pure)."""

from collections.abc import Collection, Iterator, Sequence

from quorate.admin.client.config_losses import Values, losses, removal_losses
from quorate.admin.client.min_isr import MIN_ISR
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import is_sensitive
from quorate.metadata.configs.losses import LOSSES, TIERED, UNCLEAN_ELECTION, keeps_messages, known_value


def topic_risks(
    current: Values, earlier: Values, changed: Collection[str], defaults: Sequence[Values]
) -> Iterator[str]:
    """Yields a sentence for each risk of replacing a topic's own configs.

    `defaults` has what a topic inherits on each broker today. It is empty for a broker that did not tell.
    """
    for key in changed:
        if is_sensitive(ResourceType.TOPIC, key):
            yield f"the effect of {key} is unknown"
    for inherited in defaults or [{}]:
        before, after = {**inherited, **current}, {**inherited, **earlier}
        doubtful = [
            key
            for key in changed
            # Tiered storage can discard messages in both directions: it applies the retention under any policy.
            if key == TIERED or (key in LOSSES and not keeps_messages(key, before.get(key), after.get(key)))
        ]
        if any(known_value(key, values.get(key)) is None for key in LOSSES for values in (before, after)):
            yield from (_unknown(key, "discard messages", inherited) for key in doubtful)
        elif doubtful:
            yield from losses(before, after)
        if UNCLEAN_ELECTION in changed:
            yield from removal_losses(current, earlier, inherited)
        if MIN_ISR in changed:
            old, new = known_value(MIN_ISR, before.get(MIN_ISR)), known_value(MIN_ISR, after.get(MIN_ISR))
            if old is None or new is None:
                yield _unknown(MIN_ISR, "lower it", inherited)
            elif int(new) < int(old):
                yield f"{MIN_ISR} falls from {old} to {new}, so fewer replicas confirm a write"


def _unknown(key: str, effect: str, inherited: Values) -> str:
    cause = "a value is invalid" if inherited else "not every broker has described its defaults"
    return f"restoring {key} may {effect}, and {cause}"
