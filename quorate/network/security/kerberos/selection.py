"""Selects a client's credentials and a server's realm from Kafka's settings, and says where Kafka differs (shell)."""

import os
from collections.abc import Iterator

from quorate.network.security.jaas import LoginEntry
from quorate.network.security.kerberos import library
from quorate.network.security.settings import KERBEROS_SERVICE, SaslClientSettings


def client_key(settings: SaslClientSettings) -> library.ClientKey:
    """Returns the sources of tickets in Java's order. An entry that names no keytab always tries the cache."""
    entry = settings.login
    return library.ClientKey(
        keytab=(entry.keytab or library.default_keytab()) if entry.uses_keytab else None,
        principal=entry.principal,
        cache=entry.options.get("ticketCache"),
        prefers_cache=entry.is_on("useTicketCache") or entry.keytab is None,
        server_principal=settings.server_principal,
    )


def cache_warnings(entry: LoginEntry) -> Iterator[str]:
    """Warns if the default ticket cache is used, and Kafka would use another one or none."""
    if "ticketCache" in entry.options or (entry.keytab and entry.principal):
        return
    user = library.cached_principal(None, entry.principal)
    if not entry.is_on("useTicketCache") and (user or not entry.uses_keytab):
        yield (
            f"Quorate uses the tickets of kinit ({user or 'none now'}), but Kafka would "
            f"{'use only the default keytab' if entry.uses_keytab else 'have no credentials'}. "
            "Add useTicketCache=true to the JAAS entry, or useKeyTab=true and keyTab"
        )
    elif user and "KRB5CCNAME" not in os.environ:  # Java ignores default_ccache_name.
        in_kafka = library.cached_principal(f"/tmp/krb5cc_{os.getuid()}", entry.principal)
        if in_kafka not in (None, user):
            yield f"Quorate uses the tickets of {user}, but Kafka would use those of {in_kafka}. Set ticketCache"


def kafka_realm(server_principal: str | None, host: str) -> str | None:
    """Returns the server's realm under Kafka, unless it is the default realm or the settings name one."""
    return library.mapped_realm(host) if (server_principal or "").endswith("/_HOST") else None


def in_realms(server_principal: str | None, host: str) -> list[str]:
    """Returns the names under which to try a server. The default realm is first, so that an upgrade changes nothing."""
    realm = kafka_realm(server_principal, host)
    return [host] if realm is None else [host, f"{host}@{realm}"]


def realm_warnings(server_principal: str | None, host: str) -> Iterator[str]:
    if (realm := kafka_realm(server_principal, host)) is not None:
        yield (
            f"Quorate prefers the default realm {library.default_realm()} for {host}, but Kafka would use {realm}, "
            f"by [domain_realm]. Choose one with {KERBEROS_SERVICE}={server_principal}@REALM"
        )
