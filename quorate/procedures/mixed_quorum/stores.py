"""Reads the trusted CAs and the certificate issuer from a controller's truststores and keystores, including JCEKS
files, so that the TLS settings of Kafka and Quorate controllers can be compared. Also checks its Kerberos principals.
"""

import hashlib
import os
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.text.wording import node_names
from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import (
    AUTHORITIES,
    ISSUER,
    ComparedSettings,
    Texts,
    file_texts,
    in_effect,
)
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.network.security.certificates import Certificate, parse_certificates
from quorate.network.security.jks import JavaStore
from quorate.network.security.kerberos.quorum_port import full_name
from quorate.network.security.settings import TlsSettings, listener_prefix, with_stores
from quorate.network.security.store_formats import UnusableStore, is_jceks, is_jks
from quorate.network.security.tls import Store, TlsConfigError, Truststore, read_stores
from quorate.network.security.values import SecurityValues

_KEY_DIGITS: Final = 16


def settings_with_stores(node_id: int, texts: Texts, *, is_kafka: bool) -> ComparedSettings:
    """Returns a controller's settings, including its trusted CAs and certificate issuer. These stay unknown if a
    store cannot be read on this host.
    """
    settings = ComparedSettings.of(node_id, texts, is_kafka=is_kafka)
    listeners = {}
    for name, listener in settings.listeners.items():
        tls = _stores(name, texts, is_kafka=is_kafka)
        values = dict(listener.values)
        if AUTHORITIES in values:
            trusted = _certificates(TlsSettings(trusted=tls.trusted))
            values[AUTHORITIES] = "\n".join(sorted(set(map(_authority, trusted)))) or None
        if ISSUER in values:
            identity = tls.identity and attrs.evolve(tls.identity, alias=None) if is_kafka else tls.identity
            chain = _certificates(TlsSettings(identity=identity))
            values[ISSUER] = f"issued by {chain[-1].issuer}" if chain else None
        listeners[name] = attrs.evolve(listener, values=values)
    return attrs.evolve(settings, listeners=listeners)


def unread_stores(config: ControllerConfig, kafka: Mapping[int, Texts]) -> Iterator[Incompatibility]:
    """Reports the stores of other Kafka controllers whose paths lead to this controller's own files."""
    own = _compared_paths(file_texts(config), is_kafka=False)
    own |= _compared_paths(kafka.get(config.node_id, {}), is_kafka=True)
    shared = {id: own & _compared_paths(texts, is_kafka=True) for id, texts in kafka.items()}
    if ids := sorted(id for id, paths in shared.items() if paths and id != config.node_id):
        paths = sorted({path for id in ids for path in shared[id]})
        yield Incompatibility(
            "own-stores",
            VoterSeverity.UNKNOWN,
            f"The CAs and issuers in {', '.join(paths)} on Kafka {node_names('controller', ids)} are unknown.",
            why="the hosts use the same paths, as is usual, so only this host's files could be read",
            remedy="go on if all controllers have the same CAs. If you are unsure, run `keytool -list -v` on each host",
        )


def _compared_paths(texts: Texts, *, is_kafka: bool) -> set[str]:
    paths = set()
    for name, listener in ComparedSettings.of(-1, texts, is_kafka=is_kafka).listeners.items():
        tls = _stores(name, texts, is_kafka=is_kafka)
        for key, store in ((AUTHORITIES, tls.trusted), (ISSUER, tls.identity)):
            if key in listener.values and store is not None and store.path is not None:
                paths.add(os.path.abspath(store.path))
    return paths


def _stores(listener: str, texts: Texts, *, is_kafka: bool) -> TlsSettings:
    # A hidden value must still override the same key without a prefix.
    visible = {key: text or "" for key, text in in_effect(texts, is_kafka=is_kafka).items()}
    return with_stores(
        TlsSettings(), SecurityValues(visible, lambda _key, _why: None, listener_prefix(listener))
    )


def kerberos_findings(config: ControllerConfig) -> Iterator[Incompatibility]:
    """Warns of a listener whose principal is not the one for which other nodes get their tickets.

    A trial fetch cannot show that. It only warns, because the DNS and the KDC may have aliases.
    """
    client = config.controller_security.sasl
    for endpoint in config.advertised_listeners:
        sasl = config.listener_security[endpoint.name].sasl
        if sasl is None or sasl.kerberos is None:
            continue
        service, _, host = sasl.kerberos.principal.partition("@")[0].partition("/")
        expected = service
        if endpoint.name == config.controller_listener_names[0] and client and client.server_principal:
            expected = client.server_principal.partition("/")[0]
        has_host = host in ("_HOST", endpoint.host.lower()) or host == full_name(endpoint.host)
        if service != expected or not has_host:
            yield Incompatibility(
                "kerberos-principal",
                VoterSeverity.WARNING,
                f"The listener {endpoint.name} has the Kerberos principal {sasl.kerberos.principal}.",
                why=f"other nodes get their tickets for {expected}/{endpoint.host}, which it may not accept",
                remedy="put the principal and the keytab of this host into its JAAS entry",
            )


def _authority(certificate: Certificate) -> str:
    """Identifies a certificate authority by its name and key, which stay the same when its certificate is renewed."""
    digest = hashlib.sha256(certificate.public_key).hexdigest()
    return f"{' '.join(certificate.subject.split())} (key {digest[:_KEY_DIGITS]})"


def _certificates(one_store: TlsSettings) -> list[Certificate]:
    """Returns the certificates of a keystore or truststore, or an empty list unless all can be read."""
    try:
        stores = read_stores(one_store)
        store = stores.truststore or stores.keystore
        if store is None:
            return []
        parsed = parse_certificates(_pem(store))
    except TlsConfigError, UnusableStore, ValueError:
        return []
    readable = [certificate for certificate in parsed if certificate is not None]
    return readable if len(readable) == len(parsed) else []


def _pem(store: Store) -> bytes:
    """Returns a store's certificates. Those of JKS and JCEKS need no password, which may be hidden."""
    if is_jks(store.content) or is_jceks(store.content):
        return JavaStore(store.content, store.source).certificates(of_key=not isinstance(store, Truststore))
    return store.pem
