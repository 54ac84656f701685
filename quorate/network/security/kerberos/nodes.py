"""Sets up SASL/GSSAPI for a controller or a broker: on its listeners, and for its connections to other nodes (shell).

Both functions read the keytab, so a node calls them before it serves. Neither needs the KDC.
"""

import threading
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

import attrs
import structlog

from quorate.network.security.client_authentication import Account
from quorate.network.security.kerberos import library, quorum_port, selection
from quorate.network.security.kerberos.renewal import SHORT_WAIT_S
from quorate.network.security.kerberos.sasl import MECHANISM
from quorate.network.security.kerberos_names import KafkaNames
from quorate.network.security.sasl_server import Mechanisms
from quorate.network.security.settings import KerberosServerSettings, SaslClientSettings

_START_WAIT_S: Final = 5.0
"""How long a start waits for the KDC, if [domain_realm] maps a server."""

_log = structlog.get_logger("kerberos")


def listener_mechanisms(
    listener: str, settings: KerberosServerSettings, peers: SaslClientSettings | None
) -> Mechanisms:
    """Returns the GSSAPI mechanism for a listener. Raises TlsConfigError if its keytab or realm is unusable.

    `peers` has the settings with which other nodes connect to this listener, if they do.
    """
    with selection.as_config_error(f"the listener {listener}"):
        key = library.ServerKey(settings.keytab or library.default_keytab(), settings.principal, _log.warning)
        selection.check_own_realm(None if peers is None else peers.server_principal, key)
        names = KafkaNames(library.default_realm(), settings.rules)
    folder = library.unwritable_replay_folder()

    def begin() -> quorum_port.KerberosServer:
        nonlocal folder
        if folder is not None:  # Only a serving node warns, because commands load its keys too.
            _log.warning("Kerberos cannot write its replay cache: set KRB5RCACHEDIR", folder=folder)
            folder = None
        return quorum_port.KerberosServer(key.new_context(), None, names)

    return {MECHANISM: begin}


def node_account(listener: str, settings: SaslClientSettings, hosts: Sequence[str]) -> Account:
    """Returns a node's account. It keeps tickets for `hosts`, so an election needs no KDC. Raises TlsConfigError."""

    def prepare(servers: Iterable[str]) -> None:
        key.prepare(selection.server_name(key, host) for host in servers)

    with selection.as_config_error(f"the listener {listener}"):
        key = attrs.evolve(selection.client_key(settings), warn=_log.warning)
        # With useTicketCache, the default keytab may be missing: such an entry also works after a later kinit.
        attrs.evolve(key, keytab=settings.login.keytab).check()
        # Check this only at the start, so that a principal that is created later cannot cut off a running node.
        for host in hosts:
            selection.unambiguous_name(key, _START_WAIT_S, host)
        prepare(hosts)
    full_names = map(quorum_port.full_name, hosts)  # The thread does these DNS lookups.
    threading.Thread(target=prepare, args=(full_names,), name="quorate-kerberos", daemon=True).start()
    return quorum_port.kerberos_account(
        key,
        quorum_port.CLIENT_ADVICE,
        SHORT_WAIT_S,
        tries_full_name=True,
        is_retried=True,
        server_name=partial(selection.server_name, key),
    )
