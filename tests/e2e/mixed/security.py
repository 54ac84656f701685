"""The security files of typical Kafka installations, for the controller listener of a mixed cluster."""

import pathlib
import subprocess
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from tests.ensemble.kdc import Realm
from tests.rigs.secured import Certificates, Secured

_PASSWORD: Final = "store-secret"


def with_jks(directory: pathlib.Path) -> Secured:
    """Mutual TLS, with stores that Java's keytool has written."""
    certificates = Certificates(directory)
    pem = certificates.issue("node.pem", "localhost", "127.0.0.1", common_name="node").read_bytes()
    source, keystore, truststore = directory / "node.p12", directory / "node.jks", directory / "trust.jks"
    key, certificate = serialization.load_pem_private_key(pem, None), x509.load_pem_x509_certificate(pem)
    encryption = serialization.BestAvailableEncryption(_PASSWORD.encode())
    source.write_bytes(pkcs12.serialize_key_and_certificates(b"node", key, certificate, None, encryption))
    _keytool(keystore, "-importkeystore", "-srckeystore", source, "-srcstorepass", _PASSWORD)
    _keytool(truststore, "-importcert", "-file", certificates.authority)
    stores = {
        "ssl.keystore.location": str(keystore),
        "ssl.keystore.password": _PASSWORD,
        "ssl.key.password": _PASSWORD,
        "ssl.truststore.location": str(truststore),
        "ssl.truststore.password": _PASSWORD,
    }
    listener = {"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=([a-z]+),.*$/$1/"}
    return Secured(
        mode="mtls", node_settings=stores | listener, client_settings=stores | {"security.protocol": "SSL"}
    )


def _keytool(store: pathlib.Path, *args: str | pathlib.Path) -> None:
    options = ("-keystore", store, "-storetype", "JKS", "-storepass", _PASSWORD, "-noprompt")
    subprocess.run(["keytool", *args, *options], check=True, capture_output=True, timeout=300)


def with_kerberos(realm: Realm) -> Secured:
    """GSSAPI, with one keytab for all nodes. The default rule maps their principal to `node`."""
    return Secured(
        mode="kerberos",
        node_settings={
            "sasl.kerberos.service.name": "node",
            "listener.name.controller.gssapi.sasl.jaas.config": realm.jaas_entry("node/localhost"),
        },
        client_settings={
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "GSSAPI",
            "sasl.kerberos.service.name": "node",
            "sasl.jaas.config": realm.jaas_entry("admin"),
        },
    )
