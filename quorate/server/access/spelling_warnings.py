"""Warns of super users, ACLs, quotas and tokens that name a TLS client's principal as release 0.1.0 formatted it,
where that differs from Kafka's spelling (shell).

The new spelling is known only from the client's certificate, so each warning is logged at the first request that it
concerns.
"""

from typing import Final

import structlog

from quorate.metadata.acls.index import AclIndex
from quorate.metadata.acls.permissions import Resource
from quorate.metadata.acls.spellings import FORMER_SPELLING_KEY, RespelledPrincipal, all_spellings
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.tokens import (
    DescribeDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
)
from quorate.network.call import Call
from quorate.server.access.authorizer import Authorizer
from quorate.server.access.tokens import owns_or_renews

MAX_WARNINGS: Final = 1_000
_TOKEN_API_KEYS: Final = frozenset(
    kind.api_key
    for kind in (DescribeDelegationTokenRequest, ExpireDelegationTokenRequest, RenewDelegationTokenRequest)
)

_log = structlog.get_logger("authorizer")


class SpellingWarnings:
    """Logs one warning for each principal and kind of setting that uses the former spelling."""

    def __init__(self) -> None:
        self._warned: set[int] = set()
        """The warnings already logged. They are stored as hashes, because a principal can be long."""

    def check_request(
        self,
        principal: RespelledPrincipal,
        call: Call,
        authorizer: Authorizer | None,
        image: MetadataImage | None,
    ) -> None:
        if authorizer is not None and principal.former in authorizer.super_users:
            self._warn(principal, "super.users")
        user = ("user", principal.former.partition(":")[2])
        entities = ((user,), (("client-id", call.client_id or ""), user), (("client-id", None), user))
        if image is not None and any(map(image.quotas.of, entities)):
            self._warn(principal, "a quota")
        tokens = image.tokens.by_id.values() if image is not None and call.api_key in _TOKEN_API_KEYS else ()
        if any(owns_or_renews(principal.former, token) for token in tokens):
            self._warn(principal, "a delegation token")

    def check_acls(
        self, principal: RespelledPrincipal, host: str, acls: AclIndex, resource: Resource, name: str
    ) -> None:
        if acls.has_acl_for(principal.former, host, resource, name):
            self._warn(principal, "an ACL")

    def _warn(self, principal: RespelledPrincipal, setting: str) -> None:
        key = hash((all_spellings(principal), setting))
        if key not in self._warned and len(self._warned) < MAX_WARNINGS:
            self._warned.add(key)
            effect = (
                "it still matches"
                if principal.former_grants
                else f"it grants nothing without {FORMER_SPELLING_KEY}"
            )
            _log.warning(
                f"{setting} has the former spelling of a principal: {effect}; if it means this client, write Kafka's",
                former=principal.former,
                new=str(principal),
            )
