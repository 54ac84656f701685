"""Parses a ZooKeeper client's settings (Kafka's `zookeeper.` keys) from `config` or `--command-config FILE`.

The file may be a broker's own: all other keys are ignored. An unknown `zookeeper.` key gets a warning,
unless it asks for security.
"""

import os
from collections.abc import Callable, Iterable

import attrs

from quorate.server.config import providers as config_providers
from quorate.server.config.settings import (
    InvalidSettings,
    RawSettings,
    Reader,
    SettingProblem,
    closest_key,
)
from quorate.server.config.unused_keys import check_unknown
from quorate.zookeeper.client.connect_settings import (
    IGNORED,
    KEYS,
    SECRET,
    SET_ACL,
    authenticates,
    connect_settings,
)
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.kafka_acls import KafkaAcls

_PREFIXES = ("zookeeper.", "quorate.zookeeper.")
_CONNECTION_TIMEOUT = "zookeeper.connection.timeout.ms"
_TLS = "zookeeper.ssl.client.enable"
_NOT_USED = frozenset({"zookeeper.connect", "zookeeper.metadata.migration.enable"})
"""Keys that the command line replaces, or that apply only to brokers."""
_KNOWN_KEYS = KEYS | IGNORED | _NOT_USED
_UNSUPPORTED = frozenset(
    f"zookeeper.ssl.{name}" for name in ("cipher.suites", "crl.enable", "enabled.protocols", "ocsp.enable")
)
_SECURITY_KEYS = frozenset(
    {SET_ACL, *_UNSUPPORTED, *(key for key in KEYS if key.startswith("zookeeper.ssl."))}
)


def zookeeper_settings(
    hosts: str,
    unresolved_settings: RawSettings,
    default_timeout_ms: int,
    *,
    warn: Callable[[Iterable[str]], None],
) -> ConnectSettings:
    """Parses and validates ZooKeeper client settings. `default_timeout_ms` is the default connection timeout.

    Raises:
        InvalidSettings: lists all errors.
    """
    raw = config_providers.resolved(unresolved_settings, os.environ).cleaned(lambda key: key in KEYS - SECRET)
    warn(str(problem) for problem in config_providers.value_warnings(raw) if problem.key in KEYS)
    texts = {key: text.value.strip() for key, text in raw.texts.items()}
    reader = Reader(raw)
    problems: list[SettingProblem] = []

    def reject(key: str, why: str) -> None:
        if key == SET_ACL:
            return  # most commands create nothing, and a broker's own file may have credentials elsewhere
        if any(problem.key == key for problem in problems):
            return
        value = "[hidden]" if key in SECRET and key in texts else texts.get(key)
        problems.append(SettingProblem(origin=raw.file, key=key, value=value, why=why))

    for key in texts:
        if key in _UNSUPPORTED and key not in _KNOWN_KEYS:
            if texts[key].lower() not in ("", "false"):
                reject(key, "Quorate does not support this TLS setting; remove it")
        elif key.startswith(_PREFIXES) and key not in _KNOWN_KEYS:
            check_unknown(reader, key, _KNOWN_KEYS | _UNSUPPORTED, _SECURITY_KEYS, "ZooKeeper client")
    settings = connect_settings(hosts, texts, reject, reader.warn)
    config_providers.check_secrets(reader, texts.keys() & KEYS)
    if settings.digest and (settings.ca_file or settings.cert_file) and not texts.get(_TLS):
        reject(
            _TLS, "a TLS store is set, but the digest password would be sent unencrypted; set true or false"
        )
    if problems or reader.problems:
        raise InvalidSettings([*reader.problems, *problems])
    warn(str(problem) for problem in reader.warnings if problem not in raw.warnings)
    settings = attrs.evolve(
        settings, read_passwords=config_providers.store_password_reader(unresolved_settings, raw, os.environ)
    )
    if _CONNECTION_TIMEOUT in texts:
        return settings
    return attrs.evolve(settings, connect_timeout_ms=default_timeout_ms)


def require_credentials_for_acls(settings: ConnectSettings, unresolved_settings: RawSettings) -> None:
    """Raises `InvalidSettings` if new znodes are to be restricted to the client, but it has no credentials."""
    if settings.acl == KafkaAcls(set_acl=True) and not authenticates(settings):
        why = "it requires SASL credentials or a client certificate; add one, or remove this key"
        raise InvalidSettings(
            [SettingProblem(origin=unresolved_settings.file, key=SET_ACL, value="true", why=why)]
        )


def reject_foreign_keys(unresolved_settings: RawSettings) -> None:
    """Rejects non-ZooKeeper keys in settings written for this client, since they may have been meant to secure it.

    Raises:
        InvalidSettings: lists the keys that are not ZooKeeper's.
    """
    problems = []
    for key in unresolved_settings.texts:
        if not key.startswith(_PREFIXES):
            suggestion = closest_key(f"zookeeper.{key}", KEYS)
            advice = (
                "the keys begin with `zookeeper.`" if suggestion is None else f"did you mean {suggestion}?"
            )
            problems.append(
                SettingProblem(origin=unresolved_settings.file, key=key, why=f"it is unknown; {advice}")
            )
    if problems:
        raise InvalidSettings(problems)
