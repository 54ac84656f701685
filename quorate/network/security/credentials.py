"""Looks up the credentials against which a listener verifies SASL clients: PLAIN passwords from its configuration,
and SCRAM credentials and delegation tokens from the cluster metadata (pure).

They are looked up in the node's current image: a credential is valid once it is committed and published there, and
invalid once its removal is.
"""

import base64
import hashlib
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Final

import attrs

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.security import ScramCredential, token_hmac
from quorate.network.security.sasl_mechanisms import TokenCredential, scram_credential

_TOKEN_ITERATIONS: Final = 4096


@attrs.frozen(kw_only=True)
class CredentialStore:
    """Looks up passwords, SCRAM credentials and delegation tokens. Implements `sasl_mechanisms.Credentials`."""

    plain_users: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    image: Callable[[], MetadataImage] = attrs.field(repr=False)
    wall_ms: Callable[[], int] = attrs.field(repr=False)
    is_loaded: Callable[[], bool] = attrs.field(default=lambda: True, repr=False)
    token_secret: str | None = attrs.field(default=None, repr=False)
    """The key of the HMAC of delegation tokens, equal on all nodes; None: tokens are not accepted."""

    def password_of(self, user: str) -> str | None:
        return self.plain_users.get(user)

    def credential_of(self, user: str, mechanism: int) -> ScramCredential | None:
        return self.image().credentials.of(user, mechanism)

    def token(self, token_id: str, mechanism: int) -> TokenCredential | None:
        token = self.image().tokens.by_id.get(token_id)
        if token is None or self.token_secret is None or token.expiration_timestamp <= self.wall_ms():
            return None
        password = token_password(token_id, self.token_secret)
        return TokenCredential(
            owner=token.owner,
            expires_ms=token.expiration_timestamp,
            credential=_token_credential(mechanism, token_id, password),
        )


def token_password(token_id: str, secret: str) -> str:
    """The credential that a token's owner authenticates with."""
    return base64.b64encode(token_hmac(token_id, secret)).decode()


@lru_cache(maxsize=1024)
def _token_credential(mechanism: int, token_id: str, password: str) -> ScramCredential:
    """Derives a token's SCRAM credential, which takes milliseconds.

    The salt can be deterministic, because the password is random.
    """
    salt = hashlib.sha256(f"{mechanism}:{token_id}".encode()).digest()
    return scram_credential(mechanism, password, salt, _TOKEN_ITERATIONS)
