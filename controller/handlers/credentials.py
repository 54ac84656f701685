"""AlterUserScramCredentials (KIP-554). The log has the keys that verify a password, not the client's salted
password."""

import hashlib
import hmac
from collections.abc import Mapping
from typing import Final

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult, reject
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from quorate.metadata.records import AnyDataRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS, SCRAM_SHA_256, SCRAM_SHA_512

_HASHES: Final[Mapping[int, str]] = {SCRAM_SHA_256: "sha256", SCRAM_SHA_512: "sha512"}
MIN_ITERATIONS: Final = 4096
MAX_ITERATIONS: Final = 16384

type _Change = ScramCredentialDeletion | ScramCredentialUpsertion


def alter_user_scram_credentials(
    context: Context, request: AlterUserScramCredentialsRequest
) -> ControllerResult[AlterUserScramCredentialsResponse]:
    """Sets and deletes SCRAM credentials. Each user gets one result, and an error leaves all of that user's
    credentials unchanged.

    As in Kafka, a request can change a user only once, whatever the mechanism.
    """
    changes: tuple[_Change, ...] = (*request.deletions, *request.upsertions)
    rejected: dict[str, RequestRejected] = {}
    records: dict[str, AnyDataRecord] = {}
    for change in changes:
        if change.name in rejected:
            continue
        try:
            if records.pop(change.name, None) is not None:
                reject(
                    ErrorCode.duplicate_resource,
                    f"User {change.name!r} is altered twice in this request: send a request for each mechanism.",
                )
            _check(change)
            records[change.name] = _record(context, change)
        except RequestRejected as rejection:
            rejected[change.name] = rejection
    written = list(records.values())
    context.check_record_limit(written, 0, "this change of credentials")
    results = tuple(
        AlterUserScramCredentialsResult(
            user=user, error_code=rejected[user].code, error_message=rejected[user].message
        )
        if user in rejected
        else AlterUserScramCredentialsResult(user=user)
        for user in dict.fromkeys(change.name for change in changes)
    )
    return ControllerResult(written, AlterUserScramCredentialsResponse(results=results))


def _check(change: _Change) -> None:
    if not change.name:
        reject(ErrorCode.unacceptable_credential, "Username must not be empty.")
    if change.mechanism not in SCRAM_MECHANISMS:
        supported = ", ".join(f"{number} {name}" for number, name in SCRAM_MECHANISMS.items())
        reject(
            ErrorCode.unsupported_sasl_mechanism,
            f"Unknown SCRAM mechanism {change.mechanism}. The supported mechanisms are {supported}.",
        )
    if isinstance(change, ScramCredentialDeletion):
        return
    if not MIN_ITERATIONS <= change.iterations <= MAX_ITERATIONS:
        quantity = "few" if change.iterations < MIN_ITERATIONS else "many"
        reject(
            ErrorCode.unacceptable_credential,
            f"Too {quantity} iterations, {change.iterations}: {MIN_ITERATIONS} to {MAX_ITERATIONS} are accepted.",
        )
    if not change.salt or not change.salted_password:
        reject(
            ErrorCode.unacceptable_credential,
            f"{_describe_credential(change)} needs a salt and a salted password.",
        )


def _record(context: Context, change: _Change) -> AnyDataRecord:
    if isinstance(change, ScramCredentialUpsertion):
        return scram_record(
            change.name,
            change.mechanism,
            salt=change.salt,
            salted_password=change.salted_password,
            iterations=change.iterations,
        )
    if context.image.credentials.of(change.name, change.mechanism) is None:
        reject(
            ErrorCode.resource_not_found,
            f"{_describe_credential(change)} does not exist, and so cannot be deleted.",
        )
    return RemoveUserScramCredentialRecord(name=change.name, mechanism=change.mechanism)


def scram_record(
    user: str, mechanism: int, *, salt: bytes, salted_password: bytes, iterations: int
) -> UserScramCredentialRecord:
    """Derives the keys that verify a password. They neither reveal it nor suffice to authenticate (RFC 5802, 3)."""
    algorithm = _HASHES[mechanism]
    client_key = hmac.digest(salted_password, b"Client Key", algorithm)
    return UserScramCredentialRecord(
        name=user,
        mechanism=mechanism,
        salt=salt,
        stored_key=hashlib.new(algorithm, client_key).digest(),
        server_key=hmac.digest(salted_password, b"Server Key", algorithm),
        iterations=iterations,
    )


def _describe_credential(change: _Change) -> str:
    return f"The {SCRAM_MECHANISMS[change.mechanism]} credential of user {change.name!r}"
