"""CreateAcls and DeleteAcls (KIP-140, KIP-290): each entry of a request is validated by itself.

An entry is INVALID_REQUEST if its type of resource, pattern, operation or permission is unknown, if its host is empty
or an invalid network (`10.0.0.0/99`), or if it denies something to a host name, which would have no effect. The others
are carried out.

The request's authorization has already checked that an authorizer is configured.
"""

from collections.abc import Container, Mapping
from typing import Final
from uuid import UUID

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult, TooLarge
from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.filters import AclFilter, check_filter, check_new_acl, check_new_host
from quorate.metadata.acls.hosts import unmatched_host_warnings
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import random_uuid
from quorate.metadata.image.security import AclsImage
from quorate.metadata.image.writer import acl_record
from quorate.metadata.protocol.acls import (
    AclCreationResult,
    CreateAclsRequest,
    CreateAclsResponse,
    DeleteAclsFilterResult,
    DeleteAclsMatchingAcl,
    DeleteAclsRequest,
    DeleteAclsResponse,
)
from quorate.metadata.records import AnyDataRecord, RemoveAccessControlEntryRecord

MAX_COMPARISONS: Final = 10_000_000
MAX_LISTED: Final = 100_000
"""Both limits apply to all filters of a request together, because other writes wait for it. A request with only one
filter is exempt."""
_ACLS_PER_CLIENT: Final = 4
"""An estimate for one resource: a client mostly has a few operations on it."""
_NETWORKS_SINCE: Final = 32
"""The metadata.version since which ACLs for networks can be created (KIP-1276); existing ones apply at any version."""


def create_acls(context: Context, request: CreateAclsRequest) -> ControllerResult[CreateAclsResponse]:
    """Adds ACLs. A duplicate, also within the request, is a success without a record, whatever its host is."""
    created: dict[Acl, UUID] = {}
    used_ids: set[UUID] = set()
    results = []
    for creation in request.creations:
        acl = convert_acl(creation, Acl)
        try:
            check_new_acl(acl)
            exists = acl in created or acl in context.image.acls.ids
            if not exists:
                check_new_host(acl, networks=context.metadata_version >= _NETWORKS_SINCE)
        except RequestRejected as rejection:
            results.append(AclCreationResult(error_code=rejection.code, error_message=rejection.message))
            continue
        if not exists:
            created[acl] = _fresh_id(context, used_ids)
            used_ids.add(created[acl])
        results.append(AclCreationResult())
    records = [acl_record(acl_id, acl) for acl, acl_id in created.items()]
    context.check_record_limit(records, 0, "this creation of ACLs")
    warning = next(unmatched_host_warnings(created), None)
    return ControllerResult(records, CreateAclsResponse(results=tuple(results)), warning=warning)


def delete_acls(context: Context, request: DeleteAclsRequest) -> ControllerResult[DeleteAclsResponse]:
    """Removes every ACL that matches a filter; each filter's result has all its matches, overlaps included.

    Raises:
        RequestRejected: INVALID_REQUEST, if they exceed the limit of one request.
    """
    deleted_ids: dict[UUID, None] = {}
    compared = listed = 0
    results = []
    for requested in request.filters:
        acl_filter = convert_acl(requested, AclFilter)
        try:
            check_filter(acl_filter)
        except RequestRejected as rejection:
            results.append(DeleteAclsFilterResult(error_code=rejection.code, error_message=rejection.message))
            continue
        candidates = _candidates(context.image.acls, acl_filter)
        matches = [(acl_id, acl) for acl_id, acl in candidates.items() if acl_filter.matches(acl)]
        compared, listed = compared + len(candidates), listed + len(matches)
        if results and (compared > MAX_COMPARISONS or listed > MAX_LISTED):
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"The filters are compared with more than {MAX_COMPARISONS} ACLs, or match more than {MAX_LISTED} "
                "in total. Nothing was changed. Split the request.",
            )
        deleted_ids.update((acl_id, None) for acl_id, _ in matches)
        try:
            context.check_record_limit((), len(deleted_ids), "this deletion of ACLs")
        except TooLarge as rejection:
            raise RequestRejected(ErrorCode.invalid_request, rejection.message) from None  # Kafka's code here
        results.append(
            DeleteAclsFilterResult(
                matching_acls=tuple(convert_acl(acl, DeleteAclsMatchingAcl) for _, acl in matches)
            )
        )
    records: list[AnyDataRecord] = [RemoveAccessControlEntryRecord(id=acl_id) for acl_id in deleted_ids]
    return ControllerResult(records, DeleteAclsResponse(filter_results=tuple(results)))


def deletion_cost(acls: AclsImage, request: DeleteAclsRequest) -> int:
    """Estimates how many ACLs `delete_acls` visits, without visiting them."""
    cost = 0
    for requested in request.filters:
        acl_filter = convert_acl(requested, AclFilter)
        patterns = acl_filter.exact_patterns()
        if acl_filter.exact() is not None:
            cost += 1
        elif patterns is None:
            cost += len(acls)
        else:
            cost += _ACLS_PER_CLIENT * sum(acls.index.client_count(*pattern) for pattern in patterns)
    return cost


def _candidates(acls: AclsImage, acl_filter: AclFilter) -> Mapping[UUID, Acl]:
    """The ACLs that may match. Tools mostly delete single ACLs or those of one resource, and both are looked up."""
    exact = acl_filter.exact()
    if exact is not None:
        return {acls.ids[exact]: exact} if exact in acls.ids else {}
    patterns = acl_filter.exact_patterns()
    if patterns is None:
        return acls.by_id
    indexed = [acl for pattern in patterns for acl in acls.index.acls_of(*pattern)]
    by_id = {acls.ids[acl]: acl for acl in indexed if acl in acls.ids}
    return dict(sorted(by_id.items()))  # the order of the index differs between processes


def _fresh_id(context: Context, taken: Container[UUID]) -> UUID:
    while True:
        acl_id = random_uuid(context.rng)
        if acl_id not in taken and acl_id not in context.image.acls.by_id:
            return acl_id
