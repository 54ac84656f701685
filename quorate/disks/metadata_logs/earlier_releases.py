"""The releases that `storage downgrade` can check a node for, and the settings that each rejects (pure)."""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.server.config.settings import OWN_PREFIX

_PREVIOUS_KEYS: Final = """
    accepted.differences audit.log.file authorizer.timeout.ms auto.format bootstrap.cluster.id
    bootstrap.release.version bootstrap.voters controlled.shutdown.grace.ms early.fencing.assume.no.proxy
    early.fencing.enable former.principal.spelling.enable free.space.floor.bytes lead.when.unfit log.format
    log.level max.connections max.frame.bytes max.in.flight.requests.per.connection max.parked.requests
    max.queued.requests max.records.per.operation max.unread.bytes metrics.jmx.exporter.config metrics.listener
    migration.max.deleted.percent sasl.jaas.file shutdown.timeout.ms slow.flush.ms ssl.keystore.alias
    stop.former.voters zookeeper.digest zookeeper.jute.maxbuffer zookeeper.sasl.keytab zookeeper.sasl.mechanism
    zookeeper.sasl.password zookeeper.sasl.principal zookeeper.sasl.server.principal zookeeper.sasl.username
"""


@attrs.frozen
class Release:
    """An earlier Quorate release that reads all files of the current one."""

    number: str
    commit: str
    own_keys: str
    """The `quorate.*` keys that it uses or ignores, without the prefix, separated by white space."""

    def rejects(self, key: str) -> bool:
        """Tells whether a node of this release refuses to start with a key that the current release accepts."""
        return key.startswith(OWN_PREFIX) and key.removeprefix(OWN_PREFIX) not in self.own_keys.split()


PREVIOUS: Final = Release("0.10.0", "e7f0b92", _PREVIOUS_KEYS)
RELEASES: Final[Mapping[str, Release]] = {PREVIOUS.number: PREVIOUS, PREVIOUS.commit: PREVIOUS}
