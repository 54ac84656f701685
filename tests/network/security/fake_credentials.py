"""Users and a token for tests of authentication."""

from quorate.metadata.image.security import ScramCredential
from quorate.metadata.records.mechanism_names import SCRAM
from quorate.network.security.sasl_mechanisms import TokenCredential, scram_credential

CREDENTIALS = {
    number: scram_credential(number, "pencil", f"{name} and salt".encode(), 4096)
    for name, number in SCRAM.items()
}


class FakeCredentials:
    """alice has a PLAIN password and a SCRAM one; bob has a token that expires at 60,000."""

    def __init__(self) -> None:
        self.plain = {"alice": "secret"}
        self.scram = CREDENTIALS
        self.scram_user = "alice"
        self.token_expires_ms = 60_000

    def password_of(self, user: str) -> str | None:
        return self.plain.get(user)

    def credential_of(self, user: str, mechanism: int) -> ScramCredential | None:
        return self.scram[mechanism] if user == self.scram_user else None

    def token(self, token_id: str, mechanism: int) -> TokenCredential | None:
        if token_id != "token-1":
            return None
        return TokenCredential(
            owner="User:bob", expires_ms=self.token_expires_ms, credential=CREDENTIALS[mechanism]
        )

    def is_loaded(self) -> bool:
        return True
