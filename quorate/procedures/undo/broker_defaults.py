"""Finds the brokers' defaults of topic configs, and what their restore risks for the inheriting topics (pure)."""

import functools
from collections import defaultdict
from collections.abc import Iterable, Mapping

from quorate.admin.client.config_losses import Values, inherited, topics_text
from quorate.admin.client.min_isr import MIN_ISR
from quorate.metadata.configs.codes import ConfigSource, Scope
from quorate.metadata.configs.keys import BROKER_KEYS, BROKER_KEYS_3_9, TOPIC_KEYS, TOPIC_KEYS_3_9
from quorate.metadata.configs.losses import LOSSES
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.patterns import Trait
from quorate.procedures.undo.topic_risks import topic_risks

RISKY_KEYS = (*LOSSES, MIN_ISR)
"""The topic configs that `topic_risks` looks at."""


@functools.cache
def topic_keys() -> Mapping[str, str]:
    """Maps each dynamic broker config that is the default of a topic config to that config."""
    return {
        synonym.name: key.name
        for topics, brokers in ((TOPIC_KEYS_3_9, BROKER_KEYS_3_9), (TOPIC_KEYS, BROKER_KEYS))
        for key in topics.values()
        for synonym in key.synonyms
        if synonym.name in brokers and brokers[synonym.name].scope is not Scope.READ_ONLY
    }


def changed_defaults(broker_keys: Iterable[str]) -> set[str]:
    """Returns the topic configs with a risk whose defaults are among these keys."""
    return {topic_keys()[key] for key in broker_keys if topic_keys().get(key) in RISKY_KEYS}


def default_risks(image: MetadataImage, name: str, values: Values, static: Mapping[str, Values]) -> list[str]:
    """Returns a sentence for each risk of replacing the dynamic configs of a broker, or with "", those of all brokers.

    The rules are those for a topic's own configs, with the dynamic defaults in their place.
    """
    cases: dict[object, tuple[Values, Values, Values]] = {}
    for broker in [name] if name else [*map(str, image.cluster.brokers)] or [""]:
        layers = {layer: image.configs.of(BROKER, layer) for layer in ("", broker)}
        case = _as_topic_configs(layers), _as_topic_configs(layers | {name: values}), static.get(broker, {})
        cases[tuple(tuple(configs.items()) for configs in case)] = case
    topics_by_risk: defaultdict[str, set[str]] = defaultdict(set)
    for own, topics in _topics_by_configs(image).items():
        for before, after, fallback in cases.values():
            now, then = {**before, **dict(own)}, {**after, **dict(own)}
            changed = [key for key in RISKY_KEYS if now.get(key) != then.get(key)]
            for risk in topic_risks(now, then, changed, [fallback]):
                topics_by_risk[risk].update(topics)
    risks = [f"{topics_text(topics)}: {risk}" for risk, topics in topics_by_risk.items()]
    table = image.topics.table
    changes_min_isr = values.get(MIN_ISR) != image.configs.of(BROKER, name).get(MIN_ISR)
    if changes_min_isr and table.count(Trait.HAS_ELR) and table.count(Trait.LEADERLESS):
        risks.append(
            f"a change of {MIN_ISR} clears the eligible leader replicas, which an offline partition may need"
        )
    return risks


def _as_topic_configs(layers: Mapping[str, Values]) -> Values:
    """Returns the topic configs that a broker's dynamic configs set. Its own come after those of all brokers."""
    merged = {key: text for layer in layers.values() for key, text in layer.items() if key in topic_keys()}
    return inherited({ConfigSource.DYNAMIC_BROKER: merged}, sorted(changed_defaults(merged)))


def _topics_by_configs(image: MetadataImage) -> Mapping[tuple[tuple[str, str], ...], list[str]]:
    groups: defaultdict[tuple[tuple[str, str], ...], list[str]] = defaultdict(list)
    for name in image.topics.names():
        own = image.configs.of(TOPIC, name)
        groups[tuple((key, own[key]) for key in RISKY_KEYS if key in own)].append(name)
    return groups
