"""Client settings from `--command-config FILE` (`command_config`), or the defaults."""

import pathlib
from typing import TYPE_CHECKING

import attrs

from quorate.admin.cli.output import warn
from quorate.admin.client.node_client import CLIENT_ID
from quorate.metadata.clock import wall_ms
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import ClientSecurity, Plaintext

if TYPE_CHECKING:
    from quorate.metadata.network.security.settings import ClientSettings as SecuritySettings


@attrs.frozen(kw_only=True)
class ClientSettings:
    """None: not set in the file."""

    servers: tuple[Address, ...] | None = None
    timeout_ms: int | None = None
    client_id: str = CLIENT_ID
    security: "SecuritySettings | None" = None

    def login(self) -> ClientSecurity:
        """Warns of a client certificate that has expired or is not yet valid.

        Raises:
            TlsConfigError: its certificates are unusable.
        """
        if self.security is None:
            return Plaintext()
        # Imports TLS and SCRAM only where they are used.
        from quorate.metadata.network.security.client_login import ClientLogin

        login = ClientLogin(self.security)
        if login.tls is not None and self.security.tls is not None and self.security.tls.identity is not None:
            warn(fault.why for fault in login.tls.faults(wall_ms() / 1000))
        return login


def load_client_settings(path: pathlib.Path | None) -> ClientSettings:
    """Reads the file, if there is one.

    Raises:
        InvalidSettings: lists all errors in the file.
    """
    if path is None:
        return ClientSettings()
    from quorate.admin.client.command_config import (
        read_command_config,  # imports all of Kafka's keys; needed only with a file
    )

    return read_command_config(path)
