"""AlterUserScramCredentials: the stored keys, and rejections."""

import base64
import hashlib
from typing import Any

import pytest

from quorate.controller.handlers.credentials import alter_user_scram_credentials
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.credentials import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from quorate.metadata.records.mechanism_names import SCRAM_SHA_256, SCRAM_SHA_512
from tests.controller.cluster_state import ClusterState

SALT = b"W22ZaJ0SNY7soEsUEjb6gQ"


def upsert(user: str, mechanism: int = SCRAM_SHA_256, **changes: Any) -> ScramCredentialUpsertion:
    size = {SCRAM_SHA_256: 32}.get(mechanism, 64)
    values = {"iterations": 4096, "salt": SALT, "salted_password": b"p" * size} | changes
    return ScramCredentialUpsertion(name=user, mechanism=mechanism, **values)


def delete(user: str, mechanism: int = SCRAM_SHA_256) -> ScramCredentialDeletion:
    return ScramCredentialDeletion(name=user, mechanism=mechanism)


def alter(
    cluster: ClusterState, *changes: ScramCredentialDeletion | ScramCredentialUpsertion
) -> dict[str, ErrorCode]:
    request = AlterUserScramCredentialsRequest(
        deletions=tuple(c for c in changes if isinstance(c, ScramCredentialDeletion)),
        upsertions=tuple(c for c in changes if isinstance(c, ScramCredentialUpsertion)),
    )
    results = cluster.run(alter_user_scram_credentials, request).results
    assert len({result.user for result in results}) == len(results)
    return {result.user: result.error_code for result in results}


@pytest.fixture
def cluster() -> ClusterState:
    return ClusterState()


def test_stored_keys_match_the_example_of_rfc_7677(cluster: ClusterState) -> None:
    """Its example: user `user`, password `pencil`."""
    salt = base64.b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
    salted = hashlib.pbkdf2_hmac("sha256", b"pencil", salt, 4096)

    assert alter(cluster, upsert("user", salt=salt, salted_password=salted)) == {"user": ErrorCode.none}

    kept = cluster.image.credentials.of("user", SCRAM_SHA_256)
    assert kept is not None
    assert base64.b64encode(kept.stored_key) == b"WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY="
    assert base64.b64encode(kept.server_key) == b"wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
    assert (kept.salt, kept.iterations) == (salt, 4096)
    assert salted not in repr(cluster.records).encode()


def test_a_user_has_a_credential_for_each_mechanism(cluster: ClusterState) -> None:
    assert alter(cluster, upsert("a")) == {"a": ErrorCode.none}
    assert alter(cluster, upsert("a", SCRAM_SHA_512)) == {"a": ErrorCode.none}
    assert set(cluster.image.credentials.mechanisms_of("a")) == {SCRAM_SHA_256, SCRAM_SHA_512}

    assert alter(cluster, delete("a")) == {"a": ErrorCode.none}
    assert set(cluster.image.credentials.mechanisms_of("a")) == {SCRAM_SHA_512}


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (upsert(""), ErrorCode.unacceptable_credential),
        (upsert("a", 0), ErrorCode.unsupported_sasl_mechanism),
        (upsert("a", 3), ErrorCode.unsupported_sasl_mechanism),
        (delete("a", 3), ErrorCode.unsupported_sasl_mechanism),
        (upsert("a", iterations=4095), ErrorCode.unacceptable_credential),
        (upsert("a", iterations=16385), ErrorCode.unacceptable_credential),
        (upsert("a", iterations=-1), ErrorCode.unacceptable_credential),
        (upsert("a", salt=b""), ErrorCode.unacceptable_credential),
        (upsert("a", salted_password=b""), ErrorCode.unacceptable_credential),
        (delete("a"), ErrorCode.resource_not_found),
    ],
)
def test_invalid_credential_changes_are_rejected_without_a_record(
    cluster: ClusterState, change: Any, code: ErrorCode
) -> None:
    before = cluster.next_offset

    assert alter(cluster, change) == {change.name: code}
    assert cluster.next_offset == before


def test_duplicate_user_is_rejected_and_other_users_are_changed(cluster: ClusterState) -> None:
    codes = alter(cluster, upsert("a"), upsert("a"), upsert("a"), upsert("b"))

    assert codes == {"a": ErrorCode.duplicate_resource, "b": ErrorCode.none}
    assert cluster.image.credentials.users() == ["b"]


def test_duplicate_user_is_rejected_even_with_different_mechanisms(cluster: ClusterState) -> None:
    """kafka-configs sends this request when given both mechanisms. Kafka's controllers reject it too."""
    assert alter(cluster, upsert("a"), upsert("a", SCRAM_SHA_512)) == {"a": ErrorCode.duplicate_resource}
    assert cluster.image.credentials.users() == []


def test_error_of_the_first_change_is_reported_before_the_duplicate(
    cluster: ClusterState,
) -> None:
    assert alter(cluster, delete("a"), upsert("a")) == {"a": ErrorCode.resource_not_found}


def test_minimum_and_maximum_iterations_are_accepted(cluster: ClusterState) -> None:
    assert alter(cluster, upsert("a", iterations=4096), upsert("b", iterations=16384)) == {
        "a": ErrorCode.none,
        "b": ErrorCode.none,
    }


def test_salted_password_of_any_length_is_accepted_as_in_kafka(cluster: ClusterState) -> None:
    assert alter(cluster, upsert("a", salted_password=b"short")) == {"a": ErrorCode.none}
