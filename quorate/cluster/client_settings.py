"""Parses `--command-config FILE`, which is a Kafka client configuration.

The same file can be given to Kafka's own tools, and to producers and consumers, so their other keys are known and
ignored. Unknown keys get a warning. Unsupported security settings are errors.
"""

import os
import pathlib
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import attrs

from quorate.cluster.access import ClientSettings
from quorate.cluster.node_client import CLIENT_ID
from quorate.metadata.configs.codes import ConfigType, ResourceType
from quorate.metadata.configs.keys import ConfigKey, is_sensitive
from quorate.metadata.reporting import Warn, ignore
from quorate.network.addresses import SecurityProtocol, parse_servers
from quorate.network.security import jaas
from quorate.network.security.oauth_settings import LOGIN_HANDLERS, TOKEN_URL
from quorate.network.security.settings import KEY_ALIAS, REFUSED, client_settings, uses
from quorate.network.security.settings import USED as SECURITY_KEYS
from quorate.network.security.settings import ClientSettings as SecuritySettings
from quorate.network.sides import Side
from quorate.server.config import jaas_file
from quorate.server.config import providers as config_providers
from quorate.server.config.files import read
from quorate.server.config.settings import RawSettings, Reader, Setting, at_least
from quorate.server.config.unused_keys import check_unknown, check_unsupported, security_keys
lazy from quorate.network.security.tls import with_current_passwords

_MAX_TIMEOUT_MS: Final = 3_600_000


def _bounded(timeout_ms: int) -> int:
    return min(timeout_ms, _MAX_TIMEOUT_MS)


def _field(key: str, type: ConfigType, **more: Any) -> Setting:
    return Setting(key=key, own=ConfigKey(name=key, type=type, default=None), **more)


_FIELDS: Final = {
    setting.key: setting
    for setting in (
        _field("bootstrap.servers", ConfigType.LIST, convert=parse_servers),
        _field("bootstrap.controllers", ConfigType.LIST, convert=parse_servers),
        _field("default.api.timeout.ms", ConfigType.INT, narrowed=at_least(1), unit="ms", convert=_bounded),
        _field("client.id", ConfigType.STRING),
    )
}
_USED: Final = frozenset({*_FIELDS, "sasl.mechanism", "security.protocol", jaas.FILE_KEY, KEY_ALIAS})
_IGNORED: Final = frozenset({
    # of all clients
    "auto.include.jmx.reporter", "client.dns.lookup", "connections.max.idle.ms", "enable.metrics.push",
    "metadata.max.age.ms", "metadata.recovery.rebootstrap.trigger.ms", "metadata.recovery.strategy",
    "metric.reporters", "metrics.num.samples", "metrics.recording.level", "metrics.sample.window.ms",
    "receive.buffer.bytes", "reconnect.backoff.max.ms", "reconnect.backoff.ms", "request.timeout.ms", "retries",
    "retry.backoff.max.ms", "retry.backoff.ms", "security.providers", "send.buffer.bytes",
    "socket.connection.setup.timeout.max.ms", "socket.connection.setup.timeout.ms",
    # of producers
    "acks", "batch.size", "buffer.memory", "compression.gzip.level", "compression.lz4.level", "compression.type",
    "compression.zstd.level", "delivery.timeout.ms", "enable.idempotence", "key.serializer", "linger.ms",
    "max.block.ms", "max.in.flight.requests.per.connection", "max.request.size", "metadata.max.idle.ms",
    "partitioner.adaptive.partitioning.enable", "partitioner.availability.timeout.ms", "partitioner.class",
    "partitioner.ignore.keys", "transaction.timeout.ms", "transaction.two.phase.commit.enable", "transactional.id",
    "value.serializer",
    # of consumers
    "allow.auto.create.topics", "auto.commit.interval.ms", "auto.offset.reset", "check.crcs", "client.rack",
    "enable.auto.commit", "exclude.internal.topics", "fetch.max.bytes", "fetch.max.wait.ms", "fetch.min.bytes",
    "group.id", "group.instance.id", "group.protocol", "group.remote.assignor", "heartbeat.interval.ms",
    "interceptor.classes", "isolation.level", "key.deserializer", "max.partition.fetch.bytes",
    "max.poll.interval.ms", "max.poll.records", "partition.assignment.strategy", "session.timeout.ms",
    "share.acknowledgement.mode", "share.acquire.mode", "value.deserializer",
    # of Java's TLS
    "ssl.keymanager.algorithm", "ssl.provider", "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
})  # fmt: skip
"""Keys of Kafka's clients that have no effect here: each command has one deadline."""

_KNOWN_KEYS: Final = _USED | _IGNORED | SECURITY_KEYS | REFUSED.keys()
_KNOWN_PREFIXES: Final = ("config.providers", "sasl.oauthbearer.", "sasl.kerberos.", "sasl.login.")
_SERVER_ONLY_KEYS: Final = frozenset({"principal.builder.class", "sasl.server.callback.handler.class"})


def load_client_settings(path: pathlib.Path | None, warn: Warn = ignore) -> ClientSettings:
    """Reads the file. Without one, it returns the defaults.

    Raises:
        InvalidSettings: lists all errors in the file.
    """
    if path is None:
        return ClientSettings()
    return client_settings_from(read(path), warn)


def examine(
    raw: RawSettings, warnings: list[str], jvm_environment: Mapping[str, str]
) -> tuple[Reader, SecuritySettings]:
    """Validates client settings whose placeholders are resolved, without raising.

    The returned reader holds the problems. Warnings about TLS and SASL are appended to `warnings`.
    """
    reader = Reader(raw)
    for key in _FIELDS.keys() & raw.texts.keys():
        reader.read(_FIELDS[key])

    def warn(key: str, why: str) -> None:
        warnings.append(
            f"{raw.texts[key].origin if key in raw.texts else raw.file}: {raw.key_prefix}{key}: {why}"
        )

    security = client_settings(
        {key: text.value.strip() for key, text in raw.texts.items()},
        lambda key, why: reader.problem(key, why, hide=_may_be_secret(key)),
        warn,
        partial(jaas_file.read_entry, environment=jvm_environment),
        reader.login_entries,
        raw.key_prefix,
    )
    jaas_file.check_flags(reader, jvm_environment)
    for key in raw.texts:
        if (
            security.sasl is None
            or security.sasl.oauth
            or key != f"{security.sasl.mechanism.lower()}.sasl.jaas.config"
        ):
            _check_unused(reader, key, security.protocol)
    reader.unused |= dict.fromkeys(_IGNORED & raw.texts.keys(), "it has no effect on a command")
    return reader, security


def client_settings_from(
    unresolved_settings: RawSettings, warn: Warn, *, reads_jvm_flags: bool = True
) -> ClientSettings:
    """Parses and validates client settings. JVM flags are those in variables such as KAFKA_OPTS.

    Raises:
        InvalidSettings: lists all errors.
    """
    raw = config_providers.resolved(unresolved_settings, os.environ).cleaned(_forbids_quotes)
    security_warnings: list[str] = []
    reader, security = examine(raw, security_warnings, os.environ if reads_jvm_flags else {})
    in_use = [key for key in raw.texts if key not in reader.unused and uses(security.protocol, key)]
    config_providers.check_secrets(reader, in_use)
    reader.check()
    warn(str(warning) for warning in reader.warnings if warning.key not in _KNOWN_KEYS - REFUSED.keys())
    warn(security_warnings)
    warn(
        str(warning)
        for warning in config_providers.value_warnings(raw)
        if warning.key in _USED | SECURITY_KEYS
    )
    read_passwords = config_providers.store_password_reader(unresolved_settings, raw, os.environ)
    if security.tls is not None and read_passwords is not None:
        security = attrs.evolve(security, tls=with_current_passwords(security.tls, read_passwords))
    return ClientSettings(
        servers=reader.values.get("bootstrap.servers") or reader.values.get("bootstrap.controllers") or None,
        timeout_ms=reader.values.get("default.api.timeout.ms"),
        client_id=reader.values.get("client.id") or CLIENT_ID,
        security=security,
    )


def is_public(key: str) -> bool:
    """Tells whether a listing may show a key's value. An unknown key may hold a secret."""
    is_provider = key == "config.providers" or (
        key.startswith(config_providers.PREFIX) and key.endswith(".class")
    )
    return is_provider or (key in _KNOWN_KEYS and not _may_be_secret(key))


def _check_unused(reader: Reader, key: str, protocol: SecurityProtocol) -> None:
    if key == "sasl.login.callback.handler.class" and reader.raw.texts[key].value.strip() in LOGIN_HANDLERS:
        return
    first, _, rest = key.partition(".")
    if key in REFUSED:
        check_unsupported(reader, key, () if key in _SERVER_ONLY_KEYS else (protocol,))
    elif f"{first}s" in Side and rest in _KNOWN_KEYS:
        side = Side(f"{first}s")
        reader.warn_unused(
            key, f"it has no effect; write {side}.{rest} in a profile, or {rest} in the file of {side.option}"
        )
    elif key not in _KNOWN_KEYS and not key.startswith(_KNOWN_PREFIXES):
        protective = security_keys([protocol]) | {"security.protocol", "sasl.mechanism"}
        check_unknown(reader, key, _KNOWN_KEYS, protective, "client")


def _forbids_quotes(key: str) -> bool:
    """Whether ` #` or quotation marks in a key's value must be a mistake; in passwords they may be intended."""
    if key == "client.id" or key.startswith("sasl.kerberos."):
        return False
    return key in _USED or (key in SECURITY_KEYS and not _may_be_secret(key))


def _may_be_secret(key: str) -> bool:
    """Returns whether a key's value may be a password, which error messages must hide."""
    return key == TOKEN_URL or (
        key != "sasl.mechanism"
        and (key.startswith(("sasl.", "ssl.")) or key.endswith(".sasl.jaas.config"))
        and is_sensitive(ResourceType.BROKER, key)
    )
