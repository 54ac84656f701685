"""Generates the certificates, passwords, and node and client settings of a local cluster with TLS, SASL and ACLs.
The files are in its folder `security/`, which only the owner can read.

    ca.pem                  the authority that clients trust
    node.pem                certificate and key of all nodes
    passwords.properties    the generated passwords
    USER.properties         for --command-config, of quorate and of Kafka's tools
    USER.librdkafka.conf    for kcat -F and confluent-kafka

Users authenticate with SCRAM. Nodes use PLAIN, because they must authenticate before they can read the log, which
holds the SCRAM credentials.
librdkafka uses PLAIN too: the SCRAM exchange of old releases, such as the 2.0 in Debian 12's kcat, is rejected.
"""

import pathlib
import secrets
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.admin.text.config_text import properties_text
from quorate.metadata.records import UserScramCredentialRecord
from quorate.server.config.files import read_properties
lazy from quorate.admin.text.scram_text import salt_and_hash, scram_text
lazy from quorate.controller.handlers.credentials import scram_record
lazy from quorate.local.certificates import issue

FOLDER: Final = "security"
PROTOCOL: Final = "SASL_SSL"
"""The security protocol, which is also the name of the brokers' listener."""
MECHANISM: Final = "SCRAM-SHA-256"
ADMIN: Final = "admin"
"""A super user."""
APP: Final = "app"
"""A user who may do only what ACLs allow."""
_NODE: Final = "node"
_PLAIN_MODULE: Final = "org.apache.kafka.common.security.plain.PlainLoginModule"
_SCRAM_MODULE: Final = "org.apache.kafka.common.security.scram.ScramLoginModule"


@attrs.frozen
class SecurityFiles:
    """The certificates and passwords of a secure local cluster, and the settings that use them."""

    directory: pathlib.Path

    @property
    def authority(self) -> pathlib.Path:
        return self.directory / "ca.pem"

    @property
    def passwords(self) -> pathlib.Path:
        return self.directory / "passwords.properties"

    def command_config(self, user: str) -> pathlib.Path:
        return self.directory / f"{user}.properties"

    def librdkafka_config(self, user: str) -> pathlib.Path:
        return self.directory / f"{user}.librdkafka.conf"

    def password(self, user: str) -> str:
        return read_properties(self.passwords)[user].value

    def create(self) -> list[UserScramCredentialRecord]:
        """Writes certificates and passwords. Returns the credentials that the controllers are formatted with."""
        self.directory.mkdir(mode=0o700)
        authority, node = issue()
        self.authority.write_text(authority)
        write_private(self.directory / "node.pem", node)
        passwords = {user: secrets.token_hex(16) for user in (_NODE, ADMIN, APP)}
        write_private(self.passwords, properties_text(passwords))
        records = []
        for user in (ADMIN, APP):
            text = scram_text("--secure", f"{MECHANISM}=[password={passwords[user]}]")
            salt, salted = salt_and_hash(text)
            records.append(
                scram_record(
                    user, text.mechanism, salt=salt, salted_password=salted, iterations=text.iterations
                )
            )
        return records

    def write_client_files(self, bootstrap: str) -> None:
        """Writes each user's client settings. This runs at each start, because the brokers may have changed."""
        servers = {"bootstrap.servers": bootstrap}
        for user in (ADMIN, APP):
            write_private(self.command_config(user), properties_text(servers | self._java_settings(user)))
            write_private(
                self.librdkafka_config(user), _librdkafka_text(servers | self.librdkafka_settings(user))
            )

    def librdkafka_settings(self, user: str) -> dict[str, str]:
        return {
            "security.protocol": PROTOCOL,
            "ssl.ca.location": str(self.authority),
            "sasl.mechanism": "PLAIN",
            "sasl.username": user,
            "sasl.password": self.password(user),
        }

    def node_settings(self) -> dict[str, str]:
        """Returns the security settings of controllers and brokers, including Kafka's. They contain passwords."""
        users = " ".join(f'user_{user}="{self.password(user)}"' for user in (_NODE, ADMIN, APP))
        jaas_config = (
            f'{_PLAIN_MODULE} required username="{_NODE}" password="{self.password(_NODE)}" {users};'
        )
        return {
            "listener.security.protocol.map": f"CONTROLLER:{PROTOCOL},{PROTOCOL}:{PROTOCOL}",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self.directory / "node.pem"),
            **self._truststore(),
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": jaas_config,
            "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas_config,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:{_NODE};User:{ADMIN}",
        }

    def kafka_broker_settings(self, address: str) -> dict[str, str]:
        """Returns the security settings of a Kafka broker, including those for inter-broker connections."""
        return self.node_settings() | {
            "listeners": f"{PROTOCOL}://{address}",
            "inter.broker.listener.name": PROTOCOL,
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": f"{_SCRAM_MODULE} required;",
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": f"{_SCRAM_MODULE} required;",
        }

    def _java_settings(self, user: str) -> dict[str, str]:
        return {
            "security.protocol": PROTOCOL,
            **self._truststore(),
            "sasl.mechanism": MECHANISM,
            "sasl.jaas.config": f'{_SCRAM_MODULE} required username="{user}" password="{self.password(user)}";',
        }

    def _truststore(self) -> dict[str, str]:
        return {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.authority)}


def write_private(path: pathlib.Path, text: str) -> None:
    """Writes a file that only its owner can read."""
    path.touch(mode=0o600)
    path.write_text(text, encoding="utf-8")


def _librdkafka_text(settings: Mapping[str, str]) -> str:
    """Formats settings as a librdkafka configuration file, which has no escapes."""
    return "".join(f"{key}={value}\n" for key, value in settings.items())
