"""The permission that each API of the request table requires, at a broker and at a controller."""

from collections.abc import Iterable
from functools import cache
from typing import Any

import pytest
from hypothesis import given, settings
from structlog.testing import capture_logs

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permission, Resource, permit_everything
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.protocol.envelope import EnvelopeRequest
from quorate.metadata.protocol.error_responses import retriable_code
from quorate.metadata.protocol.table import APIS, Access, has_error
from quorate.server.access.authorizer import Authorizer
from quorate.server.access.request_authorizer import RequestAuthorizer
from tests.metadata.protocol.messages import values
from tests.network.security.rights import ALICE, Right, acl_records, on_cluster
from tests.server.access.recorded_call import RecordedCall

NODE = "User:node"
AUTHORIZER = Authorizer(super_users=frozenset({NODE}))
ROLES = [pytest.param(True, id="controller"), pytest.param(False, id="broker")]
APIS_OF_TABLE = [pytest.param(api, id=api.name) for api in APIS.values()]
ON_CLUSTER = [
    Operation.CREATE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.CLUSTER_ACTION,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
]
ALSO_BY = {Operation.DESCRIBE: {Operation.ALTER}, Operation.DESCRIBE_CONFIGS: {Operation.ALTER_CONFIGS}}


def asked(api: Any, principal: str = ALICE) -> RecordedCall:
    """Some request of the newest version."""
    return RecordedCall(_some_request(api.key), api.last, principal)


@cache
def _some_request(key: int) -> Any:
    api = APIS[key]
    found: list[Any] = []

    @settings(max_examples=1, database=None, derandomize=True)
    @given(values(api, api.last, is_request=True))
    def draw(value: Any) -> None:
        found.append(value)

    draw()
    return found[0]


def image(rights: Iterable[Right], permission: Permission = Permission.ALLOW) -> MetadataImage:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(list(acl_records(rights, permission=permission)))
    return delta.apply(Provenance(offset=0, epoch=1, append_time_ms=0))


def request_authorizer(
    *rights: Right, at_controller: bool, authorizer: Authorizer | None = AUTHORIZER, loaded: bool = True
) -> RequestAuthorizer:
    published = image(rights) if loaded else None
    return RequestAuthorizer(authorizer, lambda: published, at_controller=at_controller)


def demanded(api: Any, at_controller: bool) -> Operation | None:
    access = api.access_at_controllers if at_controller else api.access
    return None if access in (Access.NOTHING, Access.PER_RESOURCE) else Operation[access.name]


@pytest.mark.parametrize("at_controller", ROLES)
@pytest.mark.parametrize("api", APIS_OF_TABLE)
def test_each_api_is_allowed_only_by_its_required_operation(api: Any, at_controller: bool) -> None:
    needed = demanded(api, at_controller)
    lets_in = {needed} | ALSO_BY.get(needed, set()) if needed else set(ON_CLUSTER)

    for operation in ON_CLUSTER:
        one = asked(api)
        admitted = request_authorizer(on_cluster(operation), at_controller=at_controller).authorize(
            one.call, pytest.fail
        )
        assert admitted == (operation in lets_in), operation.name
        assert len(one.frames) == (0 if admitted else 1)


@pytest.mark.parametrize("at_controller", ROLES)
@pytest.mark.parametrize("api", APIS_OF_TABLE)
def test_an_unauthorized_request_is_denied_and_one_line_is_logged(api: Any, at_controller: bool) -> None:
    needed = demanded(api, at_controller)
    one = asked(api, "User:ANONYMOUS")
    with capture_logs() as lines:
        admitted = request_authorizer(at_controller=at_controller).authorize(one.call, pytest.fail)

    assert admitted == (needed is None)
    if needed is None:
        assert (one.frames, lines) == ([], [])
        return
    (line,) = lines
    assert (line["event"], line["principal"], line["host"]) == ("denied", "User:ANONYMOUS", "10.0.0.7")
    assert (line["operation"], line["resource"], line["api"]) == (
        needed.name,
        "CLUSTER:kafka-cluster",
        api.name,
    )
    names_nothing = not has_error(one.answer, ErrorCode.cluster_authorization_failed)
    assert not names_nothing or _has_no_code_of_its_own(one.answer), one.answer


def _has_no_code_of_its_own(answer: Any) -> bool:
    """Responses that have error codes only in their items, of which the request had none."""
    return not hasattr(answer, "error_code")


@pytest.mark.parametrize("at_controller", ROLES)
@pytest.mark.parametrize("api", APIS_OF_TABLE)
@pytest.mark.parametrize("loaded", [True, False])
def test_super_users_are_authorized_before_the_metadata_is_loaded(
    api: Any, at_controller: bool, loaded: bool
) -> None:
    one = asked(api, NODE)

    assert request_authorizer(at_controller=at_controller, loaded=loaded).authorize(one.call, pytest.fail)
    assert one.frames == []


@pytest.mark.parametrize("at_controller", ROLES)
@pytest.mark.parametrize("api", APIS_OF_TABLE)
def test_other_users_are_told_to_retry_before_the_metadata_is_loaded(api: Any, at_controller: bool) -> None:
    lenient = Authorizer(super_users=frozenset({NODE}), allow_if_no_acl=True)
    here = request_authorizer(at_controller=at_controller, authorizer=lenient, loaded=False)
    one = asked(api)

    if here.authorize(one.call, pytest.fail):
        assert demanded(api, at_controller) is None
    elif not one.is_abandoned and api.name != "FindCoordinator":  # the drawn one has no key to carry a code
        assert has_error(one.answer, retriable_code(one.call.request)) or _has_no_code_of_its_own(one.answer)
    with pytest.raises(RequestRejected, match="has not loaded"):
        here.permits(one.call)(Operation.DESCRIBE, Resource.TOPIC, "t")


@pytest.mark.parametrize(
    ("name", "code"),
    [
        ("Fetch", ErrorCode.broker_not_available),
        ("FetchSnapshot", ErrorCode.broker_not_available),
        ("Envelope", ErrorCode.not_controller),
        ("BrokerHeartbeat", ErrorCode.request_timed_out),
    ],
)
def test_a_broker_gets_a_code_that_it_retries_before_the_metadata_is_loaded(
    name: str, code: ErrorCode
) -> None:
    one = asked(next(api for api in APIS.values() if api.name == name))

    assert not request_authorizer(at_controller=True, loaded=False).authorize(one.call, pytest.fail)
    assert one.answer.error_code is code


@pytest.mark.parametrize("api", APIS_OF_TABLE)
def test_without_an_authorizer_only_the_acl_apis_are_rejected(api: Any) -> None:
    one = asked(api)
    here = request_authorizer(at_controller=True, authorizer=None)

    if "Acls" in api.name:
        assert not here.authorize(one.call, pytest.fail)
        assert has_error(one.answer, ErrorCode.security_disabled) or _has_no_code_of_its_own(one.answer)
    else:
        assert here.authorize(one.call, pytest.fail)
        assert here.permits(one.call) is permit_everything


def test_a_deny_acl_wins_and_is_named_in_the_log() -> None:
    denying = image([on_cluster(Operation.CLUSTER_ACTION)], Permission.DENY)
    lenient = Authorizer(allow_if_no_acl=True)
    one = asked(APIS[EnvelopeRequest.api_key])
    with capture_logs() as lines:
        assert not RequestAuthorizer(lenient, lambda: denying, at_controller=True).authorize(
            one.call, pytest.fail
        )

    assert one.answer.error_code is ErrorCode.cluster_authorization_failed
    assert "permission_type=2" in lines[0]["because"]


def test_a_denial_that_only_filters_a_list_is_not_logged() -> None:
    one = asked(APIS[ApiVersionsRequest.api_key])
    permits = request_authorizer(at_controller=True).permits(one.call)
    with capture_logs() as lines:
        assert not permits(Operation.DESCRIBE, Resource.TOPIC, "t", log_if_denied=False)
        assert lines == []
        assert not permits(Operation.DESCRIBE, Resource.TOPIC, "t")
    assert len(lines) == 1


def test_permissions_follow_the_image_while_a_request_waits() -> None:
    now = [image([])]
    permits = RequestAuthorizer(AUTHORIZER, lambda: now[0], at_controller=True).permits(
        asked(APIS[ApiVersionsRequest.api_key]).call
    )
    assert not permits(Operation.ALTER, Resource.CLUSTER, CLUSTER_NAME)

    now[0] = image([on_cluster(Operation.ALTER)])
    assert permits(Operation.ALTER, Resource.CLUSTER, CLUSTER_NAME)
