"""The releases that `storage downgrade` can check a node for, and the settings that each rejects (pure)."""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.configs.keys import base_name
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
    refused_keys: tuple[str, ...] = ()
    """The Kafka keys that stop it unless they are empty, with or without a listener's prefix."""

    def rejects(self, key: str, *, is_empty: bool = False) -> bool:
        """Tells whether a node of this release refuses to start with a key that the current release accepts."""
        if base_name(key) in self.refused_keys:
            return not is_empty
        return key.startswith(OWN_PREFIX) and key.removeprefix(OWN_PREFIX) not in self.own_keys.split()


PREVIOUS: Final = Release("0.9.0", "c2a6581", _PREVIOUS_KEYS, ("ssl.cipher.suites",))
RELEASES: Final[Mapping[str, Release]] = {PREVIOUS.number: PREVIOUS, PREVIOUS.commit: PREVIOUS}
