"""The credentials that a member presents to its peers, and those that it accepts from them (shell).

The passwords of ZooKeeper's DigestLoginModule are proved by SCRAM, so none crosses the wire. Members of every
release normalize them by SASLprep.
"""

import secrets
from collections.abc import Callable, Mapping, Set
from typing import Final

import attrs

from quorate.metadata.image.security import ScramCredential
from quorate.metadata.records.mechanism_names import GSSAPI, SCRAM_MECHANISMS, SCRAM_SHA_256
from quorate.network.security.client_authentication import (
    Account,
    AuthenticationAdvice,
    password_account,
)
from quorate.network.security.jaas import LoginEntry
from quorate.network.security.kerberos.library import ClientKey, ServerKey
from quorate.network.security.kerberos.quorum_port import KerberosServer, kerberos_account
from quorate.network.security.kerberos.renewal import SHORT_WAIT_S
from quorate.network.security.salted import normalized
from quorate.network.security.sasl_mechanisms import (
    ServerMechanism,
    TokenCredential,
    scram_credential,
    server_mechanism,
)
from quorate.network.security.settings import SaslClientSettings

ENABLE: Final = "quorum.auth.enableSasl"
LEARNER_REQUIRES: Final = "quorum.auth.learnerRequireSasl"
SERVER_REQUIRES: Final = "quorum.auth.serverRequireSasl"
SERVICE_PRINCIPAL: Final = "quorum.auth.kerberos.servicePrincipal"
_SCRAM: Final = SCRAM_MECHANISMS[SCRAM_SHA_256]
_ITERATIONS: Final = 4096
"""RFC 7677's minimum. A learner computes them on its event loop, for each connection."""
_RANDOM_BYTES: Final = 16
"""The size of a salt, and of a nonce."""


@attrs.frozen(kw_only=True)
class JaasSections:
    """The names of the two sections of the JAAS file, and the advice for failed authentication, which names them."""

    server: str = "QuorumServer"
    learner: str = "QuorumLearner"

    @property
    def password_advice(self) -> str:
        return (
            f"The username and the password in a member's JAAS section {self.learner} must be those of a "
            f"user_NAME in the section {self.server} of every member. Restart a member after changing that file"
        )

    @property
    def kerberos_advice(self) -> str:
        return (
            f"The principal in a member's JAAS section {self.learner} must have the host of a server line, "
            f"{SERVICE_PRINCIPAL} must give the principal in each peer's section {self.server}, "
            "the keytabs must have the current keys, and the KDC must be reachable"
        )

    def learner_advice(self, rejected: str) -> AuthenticationAdvice:
        return AuthenticationAdvice(
            closed=f"If it is running, it lacks {ENABLE}=true, which every member needs before any has "
            f"{LEARNER_REQUIRES}=true",
            unsupported=f"Give the JAAS sections {self.server} and {self.learner} of all members the same login module",
            rejected=rejected,
        )


@attrs.frozen(kw_only=True)
class Admission:
    """How a member authenticates its peers."""

    mechanism: str
    begin: Callable[[Set[str]], ServerMechanism]
    """Starts one SASL exchange. It takes the hosts of the server lines, in lower case."""
    advice: str
    """What the operator is told to do after authentication has failed."""


@attrs.frozen(kw_only=True)
class PeerSaslSettings:
    """The settings of a member with `quorum.auth.enableSasl`."""

    admission: Admission
    is_required: bool
    """Whether an unauthenticated connection is closed."""
    account: Account | None
    """The member's own credentials, or None if it connects to its peers without authenticating."""


class _Users:
    """The `Credentials` of the server's section. It keeps no password."""

    def __init__(self, passwords: Mapping[str, str]) -> None:
        self._credentials = {
            user: scram_credential(
                SCRAM_SHA_256, normalized(password), secrets.token_bytes(_RANDOM_BYTES), _ITERATIONS
            )
            for user, password in passwords.items()
        }

    def credential_of(self, user: str, mechanism: int) -> ScramCredential | None:
        return self._credentials.get(user)

    def password_of(self, user: str) -> str | None:
        return None

    def token(self, token_id: str, mechanism: int) -> TokenCredential | None:
        return None

    def is_loaded(self) -> bool:
        return True


def admission_by_password(passwords: Mapping[str, str], sections: JaasSections) -> Admission:
    users = _Users(passwords)

    def begin(_hosts: Set[str]) -> ServerMechanism:
        return server_mechanism(_SCRAM, users, lambda: secrets.token_hex(_RANDOM_BYTES))

    return Admission(mechanism=_SCRAM, begin=begin, advice=sections.password_advice)


def admission_by_kerberos(key: ServerKey, sections: JaasSections) -> Admission:
    def begin(hosts: Set[str]) -> ServerMechanism:
        return KerberosServer(key.new_context(), hosts)

    return Admission(mechanism=GSSAPI, begin=begin, advice=sections.kerberos_advice)


def account_by_password(entry: LoginEntry, sections: JaasSections) -> Account:
    options = {**entry.options, "password": normalized(entry.password or "")}
    settings = SaslClientSettings(mechanism=_SCRAM, login=attrs.evolve(entry, options=options))
    return password_account(settings, sections.learner_advice(sections.password_advice))


def account_by_kerberos(key: ClientKey, sections: JaasSections, threads: int) -> Account:
    return kerberos_account(key, sections.learner_advice(sections.kerberos_advice), SHORT_WAIT_S, threads)
