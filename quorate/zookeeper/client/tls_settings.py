"""Converts a ZooKeeper client's TLS options to the settings with which a node checks and reloads certificates."""

import pathlib

from quorate.network.security.settings import StoreKeys, StoreSource, TlsSettings
from quorate.network.security.tls import with_current_passwords
from quorate.zookeeper.interface import ConnectSettings


def tls_settings(settings: ConnectSettings) -> TlsSettings | None:
    """Returns the TLS part of the connection settings, or None if the client does not use TLS."""
    if not settings.tls:
        return None
    tls = TlsSettings(
        identity=_source("keystore", settings.cert_file, settings.key_password),
        trusted=_source("truststore", settings.ca_file, settings.ca_password),
        client_auth="required" if settings.cert_file else "none",
        check_host=settings.verify_host,
        as_zookeeper=True,
    )
    return tls if settings.read_passwords is None else with_current_passwords(tls, settings.read_passwords)


def _source(store: str, file: str | None, password: str | None) -> StoreSource | None:
    """Describes a store file, if one is set. ZooKeeper has one password for a store and its key, empty by default."""
    if not file:
        return None
    key = f"zookeeper.ssl.{store}.password"
    keys = StoreKeys(location=f"zookeeper.ssl.{store}.location", store_password=key, key_password=key)
    return StoreSource(
        path=pathlib.Path(file),
        store_password=password or "",
        key_password=password,
        keys=keys,
        as_zookeeper=True,
    )
