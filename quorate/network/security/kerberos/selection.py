"""Selects a client's credentials and a server's realm as Kafka does, and rejects ambiguous settings (shell).

If `[domain_realm]` maps a host that has a principal in the default realm, the settings are refused. Without a ticket,
the client looks up the full name of an IP address or of a short host name.
"""

import contextlib
import os
from collections.abc import Iterator

import attrs

from quorate.network.security.kerberos import library
from quorate.network.security.kerberos.sasl import KerberosError
from quorate.network.security.settings import KERBEROS_SERVICE, SaslClientSettings
from quorate.network.security.tls import TlsConfigError


def client_key(settings: SaslClientSettings) -> library.ClientKey:
    """Returns the keytab and the ticket cache that a client uses, with the same precedence as in Java.

    Raises KerberosError if the default keytab is unusable, or if the default cache has another user than Java's would.
    """
    entry = settings.login
    key = library.ClientKey(
        keytab=(entry.keytab or library.default_keytab()) if entry.uses_keytab else None,
        principal=entry.principal,
        cache=entry.options.get("ticketCache"),
        prefers_cache=entry.is_on("useTicketCache"),
        server_principal=settings.server_principal,
    )
    if entry.keytab is None and not key.prefers_cache:
        try:
            key.check()
        except KerberosError as error:
            raise KerberosError(
                f"{error}. Set keyTab, or useTicketCache=true for the tickets of kinit"
            ) from None
    elif key.cache is None and not (entry.keytab and key.principal) and "KRB5CCNAME" not in os.environ:
        user = library.cached_principal(None, key.principal)  # Java ignores default_ccache_name.
        in_kafka = library.cached_principal(f"/tmp/krb5cc_{os.getuid()}", key.principal)
        if user and in_kafka not in (None, user):
            raise KerberosError(
                f"the default cache has the tickets of {user}, but Kafka would use those of {in_kafka}. Set ticketCache"
            )
    return key


def kafka_realm(server_principal: str | None, host: str) -> str | None:
    """Returns the realm in which Kafka would look for a server. None if it is the default or the settings name one."""
    return library.mapped_realm(host) if (server_principal or "").endswith("/_HOST") else None


def server_name(key: library.ClientKey, host: str) -> str:
    """Returns HOST, or HOST@REALM for a host that [domain_realm] maps."""
    realm = kafka_realm(key.server_principal, host)
    return host if realm is None else f"{host}@{realm}"


def unambiguous_name(key: library.ClientKey, patience_s: float, host: str) -> str:
    """Returns `server_name`, after checking that the realm is unambiguous.

    Raises KerberosError if [domain_realm] maps the host to one realm, and the KDC also knows it in the default realm.
    """
    name, trial = server_name(key, host), attrs.evolve(key)
    if name == host:
        return name
    try:
        trial.new_context(host, patience_s).step(b"")
    except KerberosError:
        return name
    finally:
        trial.stop_renewing()
    raise _two_realms(key.server_principal, host)


def check_own_realm(server_principal: str | None, key: library.ServerKey) -> None:
    """Raises KerberosError if other nodes would look for this listener's principal in another realm than its own."""
    host = key.principal.rpartition("@")[0].partition("/")[2]
    if key.realm == library.default_realm() and kafka_realm(server_principal, host):
        raise _two_realms(server_principal, host)


def _two_realms(server_principal: str | None, host: str) -> KerberosError:
    return KerberosError(
        f"the default realm {library.default_realm()} has a principal for {host}, but Kafka would use "
        f"{host}@{library.mapped_realm(host)}, by [domain_realm]. "
        f"Choose one with {KERBEROS_SERVICE}={server_principal}@REALM"
    )


@contextlib.contextmanager
def as_config_error(purpose: str) -> Iterator[None]:
    try:
        yield
    except KerberosError as error:
        raise TlsConfigError(
            f"Cannot use Kerberos for {purpose}",
            why=str(error),
            remedy="check keyTab and principal in its JAAS entry, and /etc/krb5.conf or KRB5_CONFIG",
        ) from None
