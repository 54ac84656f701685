"""The response to DescribeUserScramCredentials (pure; KIP-554): mechanisms and iterations, never a key."""

from collections import Counter

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.credentials import (
    CredentialInfo,
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
)


def user_scram_credentials_response(
    image: MetadataImage, request: DescribeUserScramCredentialsRequest
) -> DescribeUserScramCredentialsResponse:
    """One result for each requested user, or for all users if the request names none."""
    if not request.users:
        return DescribeUserScramCredentialsResponse(
            results=tuple(_result(image, user) for user in image.credentials.users())
        )
    counts = Counter(user.name for user in request.users)
    return DescribeUserScramCredentialsResponse(
        results=tuple(
            _result(image, user)
            if count == 1
            else DescribeUserScramCredentialsResult(
                user=user,
                error_code=ErrorCode.duplicate_resource,
                error_message=f"Cannot describe SCRAM credentials for the same user twice in one request: {user}",
            )
            for user, count in counts.items()
        )
    )


def _result(image: MetadataImage, user: str) -> DescribeUserScramCredentialsResult:
    by_mechanism = image.credentials.mechanisms_of(user)
    if not by_mechanism:
        return DescribeUserScramCredentialsResult(
            user=user,
            error_code=ErrorCode.resource_not_found,
            error_message=f"Attempt to describe a user credential that does not exist: {user}",
        )
    return DescribeUserScramCredentialsResult(
        user=user,
        credential_infos=tuple(
            CredentialInfo(mechanism=mechanism, iterations=by_mechanism[mechanism].iterations)
            for mechanism in sorted(by_mechanism)
        ),
    )
