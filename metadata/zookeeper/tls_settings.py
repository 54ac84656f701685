"""The TLS settings of a ZooKeeper client, in the form in which a node checks and renews certificates."""

import pathlib

from quorate.metadata.network.security.settings import Pem, TlsSettings
from quorate.metadata.zookeeper.interface import ConnectSettings


def tls_settings(settings: ConnectSettings) -> TlsSettings | None:
    """None: the client does not use TLS. As in kazoo, the system's authorities are trusted too."""
    if not settings.tls:
        return None
    keystore, truststore = settings.cert_file, settings.ca_file
    return TlsSettings(
        identity=Pem(path=pathlib.Path(keystore), password=settings.key_password) if keystore else None,
        trusted=Pem(path=pathlib.Path(truststore)) if truststore else None,
        client_auth="required" if keystore else "none",
        check_host=settings.verify_host,
        trusts_system=True,
    )
