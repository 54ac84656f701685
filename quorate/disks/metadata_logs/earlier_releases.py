"""The releases that `storage downgrade` can check a node for, and the settings that each rejects (pure)."""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.server.config.settings import OWN_PREFIX

_KEYS_OF_0_7: Final = """
    accepted.differences audit.log.file authorizer.timeout.ms auto.format bootstrap.cluster.id bootstrap.voters
    controlled.shutdown.grace.ms early.fencing.enable former.principal.spelling.enable free.space.floor.bytes
    lead.when.unfit log.format log.level max.connections max.frame.bytes max.in.flight.requests.per.connection
    max.parked.requests max.queued.requests max.records.per.operation max.unread.bytes metrics.listener
    migration.max.deleted.percent sasl.jaas.file shutdown.timeout.ms slow.flush.ms stop.former.voters
    zookeeper.digest zookeeper.jute.maxbuffer zookeeper.sasl.keytab zookeeper.sasl.mechanism
    zookeeper.sasl.password zookeeper.sasl.principal zookeeper.sasl.server.principal zookeeper.sasl.username
"""


@attrs.frozen
class Release:
    """An earlier Quorate release that reads all files of the current one."""

    number: str
    commit: str
    own_keys: str
    """Its `quorate.*` keys, without the prefix, separated by white space."""

    def rejects(self, key: str) -> bool:
        """Tells whether a node of this release refuses to start with a key that the current release accepts."""
        return key.startswith(OWN_PREFIX) and key.removeprefix(OWN_PREFIX) not in self.own_keys.split()


PREVIOUS: Final = Release(
    "0.8.0", "ea72297", f"{_KEYS_OF_0_7} metrics.jmx.exporter.config ssl.keystore.alias"
)
RELEASES: Final[Mapping[str, Release]] = {
    name: release
    for release in (Release("0.7.0", "9e7bcc3", _KEYS_OF_0_7), PREVIOUS)
    for name in (release.number, release.commit)
}
