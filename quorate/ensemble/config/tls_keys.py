"""Reads the keys for TLS, and loads the certificates that they name (shell).

The secure client port and the quorum port have the same keys, with the prefixes `ssl.` and `ssl.quorum.`.
"""

import os
import re
from functools import partial
from typing import Final

import attrs

from quorate.ensemble.config.key_reader import KeyReader, read_named_file
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.config.values import parse_list
from quorate.ensemble.settings import LISTENER
from quorate.metadata.clock import wall_ms
from quorate.network.security.file_names import parse_path
from quorate.network.security.settings import StoreKeys, StoreSource, TlsSettings, TlsUse
from quorate.network.security.tls_contexts import TlsContexts

_CLIENT_LISTENER: Final = "ZOOKEEPER"
"""The name of the clients' listener in messages and metrics."""
_CLIENT_AUTH: Final = {"need": "required", "want": "requested", "none": "none"}
"""Translates ZooKeeper's values of clientAuth into Kafka's, which `TlsSettings` uses."""
_TLS_VERSIONS: Final = ("TLSv1.2", "TLSv1.3")
_TLS_KEYS: Final = (
    r"(key|trust)Store\.(location|password|passwordPath|type)|clientAuth|enabledProtocols"
    r"|hostnameVerification|clientHostnameVerification|allowReverseDnsLookup"
)
"""Matches the keys of either port, without their prefix."""


def read_client_tls(keys: KeyReader, *, is_offered: bool) -> TlsSettings | None:
    """Returns the settings of TLS for clients, or None if no port offers it."""
    if not is_offered:
        _ignore_all(keys, "ssl.", needs="secureClientPort")
        return None
    return _read_settings(keys, "ssl.", needs="secureClientPort")


def read_peer_tls(keys: KeyReader) -> TlsSettings | None:
    """Returns the settings of the connections between members, or None if these are plain."""
    if not keys.read_switch("sslQuorum"):
        _ignore_all(keys, "ssl.quorum.", needs="sslQuorum")
        return None
    settings = _read_settings(keys, "ssl.quorum.", needs="sslQuorum")
    check_host = keys.read_switch("ssl.quorum.hostnameVerification", default=True)
    check_caller = keys.read_switch("ssl.quorum.clientHostnameVerification", default=True)
    reverse_dns = keys.read_switch("ssl.quorum.allowReverseDnsLookup", default=True)
    if settings.client_auth != "required":
        keys.problem("ssl.quorum.clientAuth", "It must be need: whoever reaches the quorum port is trusted.")
    # Turning off hostnameVerification turns off the check in both directions.
    return attrs.evolve(
        settings, check_host=check_host, check_caller=check_host and check_caller, reverse_dns=reverse_dns
    )


def load_certificates(
    keys: KeyReader, config: MemberConfig, client_tls: TlsSettings | None, peer_tls: TlsSettings | None
) -> MemberConfig:
    """Returns the configuration with its certificates, and warns of those that others may reject.

    Raises:
        TlsConfigError: a keystore or a truststore is unusable.
    """
    certificates = {}
    if client_tls is not None:
        certificates[_CLIENT_LISTENER] = TlsContexts(client_tls, TlsUse(name=_CLIENT_LISTENER, serves=True))
        config = attrs.evolve(config, client_tls=certificates[_CLIENT_LISTENER].server)
    if peer_tls is not None and not config.is_standalone:
        host = None if config.has_wildcard_host else config.address(config.member_id).host
        use = TlsUse(name=LISTENER, serves=True, connects=True, host=host)
        certificates[LISTENER] = TlsContexts(peer_tls, use)
    for listener, contexts in certificates.items():
        key = "ssl.keyStore.location" if listener == _CLIENT_LISTENER else "ssl.quorum.keyStore.location"
        for fault in contexts.faults(wall_ms() / 1000):
            keys.warn(key, f"connections may fail with this certificate: {fault.why}")
    return attrs.evolve(config, certificates=certificates)


def _ignore_all(keys: KeyReader, prefix: str, *, needs: str) -> None:
    """Warns of each key of a port that does not use TLS. `needs` is the key that would turn it on."""
    for key in keys.matching(rf"{re.escape(prefix)}({_TLS_KEYS})"):
        keys.ignore(key, f"{needs} is not set")


def _read_settings(keys: KeyReader, prefix: str, *, needs: str) -> TlsSettings:
    """Reads the keys that both ports have. `needs` is the key that has turned on TLS."""
    identity = _read_store(keys, f"{prefix}keyStore")
    trusted = _read_store(keys, f"{prefix}trustStore")
    client_auth = _CLIENT_AUTH.get(keys.read(f"{prefix}clientAuth", str.lower, "need"))
    if client_auth is None:
        keys.problem(f"{prefix}clientAuth", "It must be need, want or none.")
        client_auth = "required"
    if identity is None:
        why = f"It is missing: {needs} needs a certificate with its key. Set it to a PKCS12 or PEM file."
        keys.problem(f"{prefix}keyStore.location", why)
    if trusted is None and client_auth != "none":
        why = "It is missing: certificates are verified against its authorities. Set it to a PKCS12 or PEM file."
        keys.problem(f"{prefix}trustStore.location", why)
    wanted_versions = keys.read(f"{prefix}enabledProtocols", parse_list, _TLS_VERSIONS)
    versions = tuple(version for version in _TLS_VERSIONS if version in wanted_versions)
    if not versions:
        keys.problem(f"{prefix}enabledProtocols", f"It must have one or both of {', '.join(_TLS_VERSIONS)}.")
    return TlsSettings(
        identity=identity,
        trusted=trusted,
        client_auth=client_auth,
        versions=versions,
        check_host=True,
        check_caller=False,
        reverse_dns=True,
        as_zookeeper=True,
    )


def _read_store(keys: KeyReader, store: str) -> StoreSource | None:
    """Reads the keys of one keystore or truststore, or returns None if it has no location.

    The file's content decides its format, so the key `type` is only checked. One password opens both the store and
    its private key, as in ZooKeeper.
    """
    location_key = f"{store}.location"
    password_key = f"{store}.password"
    password_file_key = f"{store}.passwordPath"
    path = keys.read(location_key, parse_path, None)
    written_password = keys.read(password_key, str, None)
    password = keys.read(password_file_key, _first_line, default=written_password)
    if keys.is_given(password_file_key) and keys.is_given(password_key):
        keys.ignore(password_key, f"{password_file_key} is set too")
    if keys.read(f"{store}.type", str.upper, "PEM") not in ("PEM", "PKCS12", "JKS"):
        keys.problem(f"{store}.type", "It must be JKS, PEM or PKCS12.")
    if path is None:
        return None
    password_file = keys.read_text(password_file_key)
    if password_file:
        password_key = password_file_key
    can_reread = os.path.isfile(password_file)  # A pipe can be read only once.
    return StoreSource(
        path=path.absolute(),
        store_password=password or "",
        key_password=password,
        reread=partial(_with_current_password, password_file) if can_reread else None,
        keys=StoreKeys(location=location_key, store_password=password_key, key_password=password_key),
        as_zookeeper=True,
    )


def _with_current_password(password_file: str, source: StoreSource) -> StoreSource:
    password = _first_line(password_file)
    return attrs.evolve(source, store_password=password, key_password=password)


def _first_line(value: str) -> str:
    """Returns the first line of the file that the value names."""
    lines = read_named_file(value).splitlines()
    return lines[0] if lines else ""
