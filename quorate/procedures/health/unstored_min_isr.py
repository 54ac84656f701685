"""Finds a min.insync.replicas that only the brokers' own configurations have (pure).

The controller then assumes 1, and keeps no eligible leader replicas. Brokers do not tell it their value, so only a
client that asks them can notice.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from quorate.admin.client.min_isr import MIN_ISR, settings_in, values_by_broker
from quorate.admin.text.wording import node_names
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.protocol.configs import DescribeConfigsResponse
from quorate.network.failures import Failure

_CONSEQUENCE: Final = (
    "The controller assumes 1, so acks=all messages can be lost if the last in-sync replica crashes."
)
_WAIT: Final = (
    "make sure that every partition has a leader, and repeat this check. Store no value before that, because "
    "it clears the eligible leader replicas, which an offline partition needs"
)


class UnstoredMinIsr(NamedTuple):
    """The brokers' values in a cluster that has eligible leader replicas, and no cluster-wide value."""

    by_broker: Mapping[int, int]
    unknown: frozenset[int]
    """The brokers that have not reported theirs."""

    @classmethod
    def of(
        cls, responses: Mapping[int, DescribeConfigsResponse | Failure], brokers: frozenset[int]
    ) -> UnstoredMinIsr | None:
        """Returns the values of these brokers, or None if a value is stored. One that lags may not know that yet."""
        settings = {
            id: setting
            for id, response in responses.items()
            if not isinstance(response, Failure)
            for setting in settings_in(response).values()
        }
        if any(setting.source == ConfigSource.DYNAMIC_DEFAULT_BROKER for setting in settings.values()):
            return None
        return cls({id: settings[id].value for id in brokers & settings.keys()}, brokers.difference(settings))

    @property
    def is_problem(self) -> bool:
        return any(value > 1 for value in self.by_broker.values())

    @property
    def text(self) -> str:
        return f"The brokers' {MIN_ISR} is not stored for the cluster."

    @property
    def details(self) -> list[str]:
        unknown = [f"It is unknown at {node_names('broker', self.unknown)}."] if self.unknown else []
        return [f"It is {values_by_broker(self.by_broker)}.", *unknown, _CONSEQUENCE]

    def remedy(self, *, may_be_offline: bool) -> str:
        if may_be_offline:
            return _WAIT
        value, *others = set(self.by_broker.values())
        store = (
            f"run `quorate configs alter --broker-defaults --add-config {MIN_ISR}={'N' if others else value}`"
        )
        return f"choose the value N that all brokers will apply, and {store}" if others else store
