"""Connection settings for an ensemble, from Kafka's configs such as `zookeeper.ssl.client.enable` (pure).

Stores are JKS, PKCS12 or PEM files. Credentials that Kafka takes from a JAAS file have their own configs here:
`quorate.zookeeper.digest`, and `quorate.zookeeper.sasl.` with `mechanism`, `username` and `password`. The
mechanism GSSAPI is Kerberos, and has `keytab`, `principal` and `server.principal` instead.
"""

from collections.abc import Callable, Mapping
from typing import Final

from quorate.metadata.configs.zookeeper_keys import (
    DIGEST,
    KERBEROS_OPTIONS,
    KEYS,
    PASSWORD_OPTIONS,
    SASL_OPTIONS,
    SASL_PREFIX,
    SECRET,
    SET_ACL,
    TIMEOUTS,
)
from quorate.network.security.kerberos.sasl import MECHANISM as KERBEROS
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.kafka_acls import KafkaAcls

__all__ = [
    "DIGEST",
    "IGNORED",
    "KEYS",
    "SECRET",
    "SET_ACL",
    "ReportProblem",
    "authenticates",
    "connect_settings",
]

_REVOCATION: Final = ("zookeeper.ssl.crl.enable", "zookeeper.ssl.ocsp.enable")
IGNORED: Final = frozenset({
    "zookeeper.clientCnxnSocket",
    "zookeeper.max.in.flight.requests",
    "zookeeper.ssl.keystore.type",
    "zookeeper.ssl.truststore.type",
})  # fmt: skip
"""Keys that are accepted but have no effect here. A store's type is detected from its file."""

ReportProblem = Callable[[str, str], None]
"""A callback that takes a key and the reason why its value is invalid."""


def connect_settings(
    hosts: str, texts: Mapping[str, str], report: ReportProblem, warn: ReportProblem | None = None
) -> ConnectSettings:
    """Reads `KEYS`, ignores others. Invalid values are passed to `report`, and replaced by defaults.

    `warn` gets the keys that another key leaves without effect.
    """
    timeouts = [_timeout(texts, key, report) for key in TIMEOUTS]
    session_ms = timeouts[0] or ConnectSettings(hosts=hosts).session_timeout_ms
    digest = texts.get(DIGEST)
    if digest is not None and ":" not in digest:
        report(DIGEST, "it must have the form NAME:PASSWORD")
    settings = ConnectSettings(
        hosts=hosts,
        session_timeout_ms=session_ms,
        connect_timeout_ms=timeouts[1] or session_ms,
        digest=digest,
        sasl=_sasl(texts, report),
        tls=_flag(texts, "zookeeper.ssl.client.enable", report),
        ca_file=texts.get("zookeeper.ssl.truststore.location"),
        ca_password=texts.get("zookeeper.ssl.truststore.password"),
        cert_file=texts.get("zookeeper.ssl.keystore.location"),
        key_password=texts.get("zookeeper.ssl.keystore.password"),
        verify_host=texts.get("zookeeper.ssl.endpoint.identification.algorithm", "HTTPS") != "",
        acl=KafkaAcls(set_acl=_flag(texts, SET_ACL, report)),
    )
    if hosts and settings.acl == KafkaAcls(set_acl=True) and not authenticates(settings):
        report(
            SET_ACL,
            f"it requires authentication to ZooKeeper: add {DIGEST}, {SASL_PREFIX}username and .password, "
            "or a certificate (zookeeper.ssl.keystore.location)",
        )
    for key in _REVOCATION if hosts and settings.tls else ():
        if texts.get(key, "").lower() == "true":
            report(key, "revocation is not checked, so a revoked server would be accepted; remove this key")
    if hosts and warn is not None:
        _warn_of_unused_stores(settings, texts, warn)
        _warn_of_unused_password(texts, warn)
    return settings


def _warn_of_unused_stores(settings: ConnectSettings, texts: Mapping[str, str], warn: ReportProblem) -> None:
    for store, consequence in (
        ("keystore", "no certificate is presented"),
        ("truststore", "the system's authorities are trusted"),
    ):
        location, password = f"zookeeper.ssl.{store}.location", f"zookeeper.ssl.{store}.password"
        if texts.get(location) and not settings.tls:
            warn(
                location, "it has no effect: zookeeper.ssl.client.enable is not true, so nothing is encrypted"
            )
        elif texts.get(password) and not texts.get(location) and settings.tls:
            warn(password, f"it has no effect: {location} is not set, so {consequence}")


def _warn_of_unused_password(texts: Mapping[str, str], warn: ReportProblem) -> None:
    if texts.get(SASL_PREFIX + "mechanism") != KERBEROS:
        return
    for name in PASSWORD_OPTIONS:
        if SASL_PREFIX + name in texts:
            warn(SASL_PREFIX + name, "it has no effect: Kerberos uses a keytab, or the tickets of kinit")


def authenticates(settings: ConnectSettings) -> bool:
    """Whether the client has credentials or a certificate."""
    by_certificate = settings.tls and settings.cert_file is not None
    return by_certificate or settings.digest is not None or settings.sasl is not None


def _timeout(texts: Mapping[str, str], key: str, report: ReportProblem) -> int | None:
    text = texts.get(key)
    if text is None:
        return None
    if not text.isdecimal() or not 0 < int(text) < 2**31:
        report(key, "it must be a positive number of milliseconds")
        return None
    return int(text)


def _flag(texts: Mapping[str, str], key: str, report: ReportProblem) -> bool:
    text = texts.get(key, "false").lower()
    if text not in ("true", "false"):
        report(key, "it must be true or false")
    return text == "true"


def _sasl(texts: Mapping[str, str], report: ReportProblem) -> Mapping[str, str] | None:
    options = {name: texts[SASL_PREFIX + name] for name in SASL_OPTIONS if SASL_PREFIX + name in texts}
    if not options:
        return None
    if options.get("mechanism") == KERBEROS:
        if options.get("keytab") and not options.get("principal"):
            report(SASL_PREFIX + "principal", "authentication with a keytab requires it")
        return {name: options[name] for name in ("mechanism", *KERBEROS_OPTIONS) if options.get(name)}
    if not options.keys().isdisjoint(KERBEROS_OPTIONS):
        report(SASL_PREFIX + "mechanism", f"it must be {KERBEROS} for a keytab or a principal")
        return None
    for name in PASSWORD_OPTIONS:
        if name not in options:
            report(SASL_PREFIX + name, "SASL authentication requires it")
    return {"mechanism": "DIGEST-MD5", "service": "zookeeper", **options}
