"""Enforces the rules for min.insync.replicas that eligible leader replicas need (KIP-966): builds the config
records that precede enabling the feature, warns if they lower the value, and checks later config changes.

The value determines which replicas are eligible, so every controller must use the same one: there is a
cluster-level value, and no per-broker value. A list of eligible replicas is cleared when the value changes. For
example, a replica that left an ISR of two has every committed write while writes need two replicas, but not once
they need only one.

The cluster-level value overrides the brokers' static configuration. If there is none yet, UpdateFeatures takes it from
the controller's configuration file, which may lower the effective value. A new cluster may have the feature without it.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.result import reject
from quorate.controller.wording import listed
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.patterns import Trait
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.records import AnyDataRecord, ClearElrRecord, ConfigRecord, FeatureLevelRecord
from quorate.metadata.records.features import ELR_VERSION

CLUSTER: Final = ""
"""The BROKER resource with the configs of all brokers."""
NO_MIN_ISR: Final = f"eligible leader replicas are enabled, and no cluster-wide {MIN_ISR} is stored"
NO_MIN_ISR_RISK: Final = (
    "a Kafka controller would assume its own value, and could elect a replica that lacks messages"
)
STORE_MIN_ISR: Final = (
    f"run `quorate configs alter --broker-defaults --add-config {MIN_ISR}=N`, with the brokers' value as N"
)


class MinIsrDecrease(NamedTuple):
    """Describes whether enabling eligible leader replicas lowers min.insync.replicas."""

    warning: str | None
    counts: bool
    """True if the value is lowered, or if Kafka's default replaces unknown values."""


NO_DECREASE: Final = MinIsrDecrease(None, counts=False)


def enablement_records(image: MetadataImage, config: ControllerConfig) -> Iterator[ConfigRecord]:
    """The records before the feature is enabled: one value for the cluster, none for single brokers."""
    if MIN_ISR not in image.configs.of(ResourceType.BROKER, CLUSTER):
        yield _min_isr(CLUSTER, str(parse_min_isr(config.static.get(MIN_ISR))))
    for name in image.configs.names(ResourceType.BROKER):
        if name != CLUSTER and MIN_ISR in image.configs.of(ResourceType.BROKER, name):
            yield _min_isr(name, None)


def min_isr_decrease(context: Context) -> MinIsrDecrease:
    """Finds the brokers whose min.insync.replicas `enablement_records` would lower.

    The controller cannot see their configuration files, so a broker without a dynamic value is reported as unknown.
    """
    image = context.image
    cluster_value = image.configs.of(ResourceType.BROKER, CLUSTER).get(MIN_ISR)
    after = parse_min_isr(cluster_value or context.config.static.get(MIN_ISR))
    before: dict[str, int | None] = {}
    if cluster_value is None:
        before = dict.fromkeys(map(str, sorted(image.cluster.brokers)))
    for name in image.configs.names(ResourceType.BROKER):
        if name != CLUSTER and MIN_ISR in (values := image.configs.of(ResourceType.BROKER, name)):
            before[name] = parse_min_isr(values[MIN_ISR])
    higher = {name: value for name, value in before.items() if value is not None and value > after}
    unknown = [name for name, value in before.items() if value is None]
    if not higher and not unknown:
        return NO_DECREASE
    sentences = [f"With eligible leader replicas, {MIN_ISR} is {after} for all topics that do not set it."]
    if higher:
        decreases = [f"from {value} at broker {name}" for name, value in higher.items()]
        sentences.append(f"It falls {listed(decreases)}.")
    if unknown:
        sentences.append(
            f"It falls at broker {listed(unknown)} if that broker's configuration file has a higher value."
        )
    sentences.append(
        f"To keep a value, run `quorate configs alter --broker-defaults --add-config "
        f"{MIN_ISR}={max(higher.values(), default='N')}`."
    )
    return MinIsrDecrease(" ".join(sentences), counts=bool(higher) or MIN_ISR not in context.config.static)


def is_enabled_by(records: Iterable[AnyDataRecord]) -> bool:
    """Whether the records enable the feature."""
    return any(
        isinstance(record, FeatureLevelRecord) and record.name == ELR_VERSION and record.feature_level > 0
        for record in records
    )


def lacks_min_isr(image: MetadataImage) -> bool:
    """Whether the feature is enabled without a cluster-wide value, as in a new cluster. Kafka has no such state."""
    return image.features.level(ELR_VERSION) > 0 and MIN_ISR not in image.configs.of(
        ResourceType.BROKER, CLUSTER
    )


def check_config(context: Context, type_: int, name: str, changes: Mapping[str, str | None]) -> None:
    """Checks that a change of configs keeps one value for the whole cluster.

    Raises:
        RequestRejected: INVALID_CONFIG.
    """
    if MIN_ISR not in changes or type_ != ResourceType.BROKER or not context.keeps_eligible_leaders:
        return
    if name != CLUSTER:
        reject(
            ErrorCode.invalid_config,
            f"Broker-level {MIN_ISR} cannot be altered while ELR is enabled. Set it for topics, or for all brokers.",
        )
    if changes[MIN_ISR] is None:
        reject(
            ErrorCode.invalid_config,
            f"Cluster-level {MIN_ISR} cannot be removed while ELR is enabled. Set it to another value.",
        )


def clear_records(context: Context, record: ConfigRecord) -> Iterator[ClearElrRecord]:
    """Clears the eligible replicas for a record that changes min.insync.replicas. They outlast the disabled feature."""
    if context.keeps_eligible_leaders or context.image.topics.table.count(Trait.HAS_ELR):
        is_topic = record.resource_type == ResourceType.TOPIC
        yield ClearElrRecord(
            version=context.version_of(ClearElrRecord), topic_name=record.resource_name if is_topic else ""
        )


def _min_isr(name: str, value: str | None) -> ConfigRecord:
    return ConfigRecord(resource_type=int(ResourceType.BROKER), resource_name=name, name=MIN_ISR, value=value)
