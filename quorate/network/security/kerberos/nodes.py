"""Sets up SASL/GSSAPI for a controller or a broker: on its listeners, and for its connections to other nodes (shell).

Both functions read the keytab, so a node calls them before it serves. Neither waits for the KDC.
"""

import contextlib
import threading
from collections.abc import Iterable, Iterator, Sequence

import attrs
import structlog

from quorate.network.security.client_authentication import Account
from quorate.network.security.kerberos import library, quorum_port, selection
from quorate.network.security.kerberos.renewal import SHORT_WAIT_S
from quorate.network.security.kerberos.sasl import MECHANISM, KerberosError
from quorate.network.security.kerberos_names import KafkaNames
from quorate.network.security.sasl_server import Mechanisms
from quorate.network.security.settings import KerberosServerSettings, SaslClientSettings
from quorate.network.security.tls import TlsConfigError

_log = structlog.get_logger("kerberos")


def listener_mechanisms(listener: str, settings: KerberosServerSettings) -> Mechanisms:
    """Returns GSSAPI as a listener's mechanism. Raises TlsConfigError."""
    with _as_config_error(listener):
        key = library.ServerKey(settings.keytab or library.default_keytab(), settings.principal, _log.warning)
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
    key = attrs.evolve(selection.client_key(settings), warn=_log.warning)
    for warning in selection.cache_warnings(settings.login):
        _log.warning(warning, listener=listener)

    def prepare(servers: Iterable[str]) -> None:
        key.prepare(name for host in servers for name in selection.in_realms(key.server_principal, host))

    with _as_config_error(listener):
        # The default keytab may be missing: such an entry also works after a later kinit.
        attrs.evolve(key, keytab=settings.login.keytab).check()
        prepare(hosts)
    full_names = map(quorum_port.full_name, hosts)  # The thread does these DNS lookups.
    threading.Thread(target=prepare, args=(full_names,), name="quorate-kerberos", daemon=True).start()
    return quorum_port.kerberos_account(
        key,
        quorum_port.CLIENT_ADVICE,
        SHORT_WAIT_S,
        tries_full_name=True,
        is_retried=True,
        warn_of_realm=_log.warning,
    )


@contextlib.contextmanager
def _as_config_error(listener: str) -> Iterator[None]:
    try:
        yield
    except KerberosError as error:
        raise TlsConfigError(
            f"Cannot use Kerberos for the listener {listener}",
            why=str(error),
            remedy="check keyTab and principal in its JAAS entry, and /etc/krb5.conf or KRB5_CONFIG",
        ) from None
