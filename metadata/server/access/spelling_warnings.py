"""Warns of super users, ACLs and quotas that name a client in the spelling of release 0.1.0 (shell: it logs).

Only the client's certificate tells the new spelling, so a warning comes with the first request that they apply to.
"""

from typing import Final

import structlog

from quorate.metadata.acls.index import AclIndex
from quorate.metadata.acls.permissions import Resource
from quorate.metadata.acls.spellings import RespelledPrincipal, spellings
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.server.access.authorizer import Authorizer

MAX_WARNINGS: Final = 1_000

_log = structlog.get_logger("authorizer")


class SpellingWarnings:
    """One warning for each principal and kind of setting."""

    def __init__(self) -> None:
        self._warned: set[int] = set()
        """Hashes, because a principal can be long."""

    def check_request(
        self,
        principal: RespelledPrincipal,
        client_id: str | None,
        authorizer: Authorizer | None,
        image: MetadataImage | None,
    ) -> None:
        if authorizer is not None and principal.former in authorizer.super_users:
            self._warn(principal, "super.users")
        user = ("user", principal.former.partition(":")[2])
        entities = ((user,), (("client-id", client_id or ""), user), (("client-id", None), user))
        if image is not None and any(map(image.quotas.of, entities)):
            self._warn(principal, "a quota")

    def check_acls(
        self, principal: RespelledPrincipal, host: str, acls: AclIndex, resource: Resource, name: str
    ) -> None:
        if acls.has_acl_for(principal.former, host, resource, name):
            self._warn(principal, "an ACL")

    def _warn(self, principal: RespelledPrincipal, setting: str) -> None:
        key = hash((spellings(principal), setting))
        if key not in self._warned and len(self._warned) < MAX_WARNINGS:
            self._warned.add(key)
            _log.warning(
                f"{setting} has the former spelling of a principal: it still matches; write Kafka's instead",
                former=principal.former,
                new=str(principal),
            )
