"""Holds the ACLs, SCRAM credentials and delegation tokens of the metadata image, and replays their records."""

import hmac
import uuid
from collections.abc import Iterable, Iterator
from typing import ClassVar, Final

import attrs
from immutables import Map

from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.index import AclIndex
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.image.patch import patched, regrouped
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import (
    AccessControlEntryRecord,
    DelegationTokenRecord,
    RemoveAccessControlEntryRecord,
    RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
)
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS

_ACLS_PER_CLIENT: Final = 4
"""An estimate for one resource: a client mostly has a few operations on it."""


@attrs.frozen
class AclsImage:
    """All ACLs, without duplicates."""

    EMPTY: ClassVar[AclsImage]

    by_id: Map[uuid.UUID, Acl] = attrs.field(repr=False)
    ids: Map[Acl, uuid.UUID] = attrs.field(repr=False, eq=False)
    index: AclIndex = attrs.field(repr=False, eq=False)
    """The same ACLs, indexed for authorization."""
    by_principal: Map[str, Map[uuid.UUID, Acl]] = attrs.field(repr=False, eq=False)

    def __len__(self) -> int:
        return len(self.by_id)

    def matching(self, acl_filter: AclFilter) -> list[Acl]:
        """Returns the ACLs that match a filter, in an order that differs between processes."""
        return [acl for acl in self._candidates(acl_filter)[1] if acl_filter.matches(acl)]

    def search_cost(self, acl_filter: AclFilter) -> int:
        """Estimates how many ACLs `matching` visits, without visiting them."""
        return self._candidates(acl_filter)[0]

    def _candidates(self, acl_filter: AclFilter) -> tuple[int, Iterable[Acl]]:
        """The ACLs of the filter's principal or those of its resource, whichever are fewer, and their number."""
        if (exact := acl_filter.exact()) is not None:
            return 1, [exact] if exact in self.ids else []
        principal, name = acl_filter.principal, acl_filter.resource_name
        acls = self.by_id if principal is None else self.by_principal.get(principal, Map())
        if name is not None:
            patterns = self.index.patterns_for(acl_filter.resource_type, acl_filter.pattern_type, name)
            count = _ACLS_PER_CLIENT * sum(self.index.client_count(*pattern) for pattern in patterns)
            if count < len(acls):
                indexed = (acl for pattern in patterns for acl in self.index.acls_of(*pattern))
                return count, filter(self.ids.__contains__, indexed)
        return len(acls), acls.values()


AclsImage.EMPTY = AclsImage(Map(), Map(), AclIndex.EMPTY, Map())


class AclsDelta:
    """Changes to ACLs. None marks a removed one."""

    __slots__ = ("_base", "_ids", "changed")

    def __init__(self, base: AclsImage) -> None:
        self._base = base
        self._ids: dict[Acl, uuid.UUID | None] = {}
        self.changed: dict[uuid.UUID, Acl | None] = {}

    def replay(self, record: AccessControlEntryRecord) -> None:
        acl = convert_acl(record, Acl)
        if record.operation < 0:
            raise ReplayError(f"{record} has a negative operation")
        if self._current(record.id) is not None:
            raise ReplayError(f"{record} creates a second ACL with that id")
        existing_id = self._ids[acl] if acl in self._ids else self._base.ids.get(acl)
        if existing_id is not None:
            raise ReplayError(f"{record} creates an ACL that already exists as {existing_id}")
        self.changed[record.id] = acl
        self._ids[acl] = record.id

    def replay_remove(self, record: RemoveAccessControlEntryRecord) -> None:
        acl = self._current(record.id)
        if acl is None:
            raise ReplayError(f"{record} removes an ACL that does not exist")
        self.changed[record.id] = None
        self._ids[acl] = None

    def _current(self, acl_id: uuid.UUID) -> Acl | None:
        return self.changed[acl_id] if acl_id in self.changed else self._base.by_id.get(acl_id)

    def apply(self) -> AclsImage:
        before = self._base.ids
        removed = [acl for acl, acl_id in self._ids.items() if acl_id is None and acl in before]
        added = [acl for acl, acl_id in self._ids.items() if acl_id is not None and acl not in before]
        left = [(old.principal, id, None) for id in self.changed if (old := self._base.by_id.get(id))]
        joined = [(acl.principal, id, acl) for id, acl in self.changed.items() if acl is not None]
        return AclsImage(
            patched(self._base.by_id, self.changed),
            patched(before, self._ids),
            self._base.index.changed(removed, added),
            regrouped(self._base.by_principal, [*left, *joined]),
        )


@attrs.frozen(kw_only=True)
class ScramCredential:
    """The SCRAM credential with which a server verifies a user's password."""

    salt: bytes = attrs.field(repr=False)
    stored_key: bytes = attrs.field(repr=False)
    server_key: bytes = attrs.field(repr=False)
    iterations: int


type UserAndMechanism = tuple[str, int]


@attrs.frozen
class CredentialsImage:
    """Every SCRAM credential."""

    EMPTY: ClassVar[CredentialsImage]

    by_user: Map[UserAndMechanism, ScramCredential] = attrs.field(repr=False)
    """The credentials by user name and mechanism."""

    def of(self, user: str, mechanism: int) -> ScramCredential | None:
        return self.by_user.get((user, mechanism))

    def mechanisms_of(self, user: str) -> dict[int, ScramCredential]:
        """Returns the credentials of one user, by mechanism."""
        candidates = ((mechanism, self.by_user.get((user, mechanism))) for mechanism in SCRAM_MECHANISMS)
        return {mechanism: credential for mechanism, credential in candidates if credential is not None}

    def users(self) -> list[str]:
        """Returns every user that has a credential, sorted."""
        return sorted({user for user, _ in self.by_user})


CredentialsImage.EMPTY = CredentialsImage(Map())


class CredentialsDelta:
    """Changes to SCRAM credentials. None marks a removed one."""

    __slots__ = ("_base", "changed")

    def __init__(self, base: CredentialsImage) -> None:
        self._base = base
        self.changed: dict[UserAndMechanism, ScramCredential | None] = {}

    def replay(self, record: UserScramCredentialRecord) -> None:
        if record.mechanism not in SCRAM_MECHANISMS:
            raise ReplayError(f"{record} has an unknown mechanism")
        self.changed[record.name, record.mechanism] = ScramCredential(
            salt=record.salt,
            stored_key=record.stored_key,
            server_key=record.server_key,
            iterations=record.iterations,
        )

    def replay_remove(self, record: RemoveUserScramCredentialRecord) -> None:
        key = (record.name, record.mechanism)
        existing = self.changed[key] if key in self.changed else self._base.by_user.get(key)
        if existing is None:
            raise ReplayError(f"{record} removes a credential that does not exist")
        self.changed[key] = None

    def apply(self) -> CredentialsImage:
        return CredentialsImage(patched(self._base.by_user, self.changed))


@attrs.frozen(kw_only=True)
class DelegationToken:
    """A delegation token. Its timestamps are wall-clock milliseconds."""

    owner: str
    requester: str
    renewers: tuple[str, ...]
    issue_timestamp: int
    max_timestamp: int
    expiration_timestamp: int


def token_hmac(token_id: str, secret: str) -> bytes:
    """Returns the HMAC of a delegation token, which the log does not contain (KIP-48)."""
    return hmac.new(secret.encode(), token_id.encode(), "sha512").digest()


@attrs.frozen
class TokensImage:
    """Every delegation token."""

    EMPTY: ClassVar[TokensImage]

    by_id: Map[str, DelegationToken] = attrs.field(repr=False)
    hmac_indexes: dict[str, Map[bytes, str]] = attrs.field(factory=dict, repr=False, eq=False)
    """A cache of token ids by secret and HMAC, which later images inherit.

    The log lacks the secret, so the first lookup builds the index.
    """

    def id_of(self, given_hmac: bytes, secret: str) -> str | None:
        """Returns the id of the token that has this HMAC."""
        if not self.by_id:  # `EMPTY` is shared, and must not collect secrets
            return None
        if secret not in self.hmac_indexes:
            self.hmac_indexes[secret] = Map(
                {token_hmac(token_id, secret): token_id for token_id in self.by_id}
            )
        return self.hmac_indexes[secret].get(given_hmac)

    def sorted(self) -> Iterator[tuple[str, DelegationToken]]:
        """Yields each token's id and the token, sorted by id."""
        return ((token_id, self.by_id[token_id]) for token_id in sorted(self.by_id))


TokensImage.EMPTY = TokensImage(Map())


class TokensDelta:
    """Changes to delegation tokens. None marks a removed one."""

    __slots__ = ("_base", "changed")

    def __init__(self, base: TokensImage) -> None:
        self._base = base
        self.changed: dict[str, DelegationToken | None] = {}

    def replay(self, record: DelegationTokenRecord) -> None:
        self.changed[record.token_id] = DelegationToken(
            owner=record.owner,
            requester=record.requester,
            renewers=record.renewers,
            issue_timestamp=record.issue_timestamp,
            max_timestamp=record.max_timestamp,
            expiration_timestamp=record.expiration_timestamp,
        )

    def replay_remove(self, record: RemoveDelegationTokenRecord) -> None:
        # Kafka lets a token be removed twice: expiry and an operator may both remove it.
        self.changed[record.token_id] = None

    def apply(self) -> TokensImage:
        inherited = self._base.hmac_indexes.copy()  # a worker thread may be adding one
        indexes = {secret: patched(index, self._changed_hmacs(secret)) for secret, index in inherited.items()}
        return TokensImage(patched(self._base.by_id, self.changed), indexes)

    def _changed_hmacs(self, secret: str) -> dict[bytes, str | None]:
        return {
            token_hmac(token_id, secret): None if token is None else token_id
            for token_id, token in self.changed.items()
        }
