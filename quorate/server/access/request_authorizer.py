"""Authorizes the requests of one server (shell: it logs denials).

A server calls `authorize` first for each call. That rejects a client which lacks the cluster permission that the
API requires (`Access`). Handlers later check individual topics, groups and configs through `permits`. Each denial
is logged, up to a limit for each request.

With a custom authorizer (`hook`), the call first waits for its decisions, and both checks use those instead of the
ACLs.

If the metadata is not loaded or the custom authorizer fails, the request gets a retriable error. Clients treat a
denial as final, and Kafka brokers exit after one.
"""

from collections.abc import Callable, Hashable
from typing import Final

import structlog

from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permits, Resource, permit_everything
from quorate.metadata.acls.spellings import all_spellings
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.acls import CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.table import APIS, Access
from quorate.network.call import Call
from quorate.server.access.actions import COLLECTORS_BY_REQUEST
from quorate.server.access.authorizer import Authorizer
from quorate.server.access.hook import AuthorizerHook

_OPERATIONS: Final = {
    Access.CLUSTER_ACTION: Operation.CLUSTER_ACTION,
    Access.DESCRIBE: Operation.DESCRIBE,
    Access.ALTER: Operation.ALTER,
    Access.DESCRIBE_CONFIGS: Operation.DESCRIBE_CONFIGS,
    Access.ALTER_CONFIGS: Operation.ALTER_CONFIGS,
}
_ACL_API_KEYS: Final = frozenset(
    kind.api_key for kind in (CreateAclsRequest, DescribeAclsRequest, DeleteAclsRequest)
)

MAX_DENIALS_LOGGED: Final = 20
"""The limit on logged denials per request, which may name a million topics."""

_MAX_UNDECIDED_LOGGED: Final = 100
"""How many principals are logged for sending requests before the metadata was loaded."""
_NOT_LOADED: Final = "this node has not loaded the metadata yet, so it serves only super users"

_log = structlog.get_logger("authorizer")


class RequestAuthorizer:
    """Applies an `Authorizer` to calls; without one, everything except the ACL APIs is allowed."""

    def __init__(
        self,
        authorizer: Authorizer | None,
        image: Callable[[], MetadataImage | None],
        *,
        at_controller: bool,
        hook: AuthorizerHook | None = None,
        on_denied: Callable[[Call], None] = lambda _: None,
    ) -> None:
        """Creates the authorizer. `image` returns the image with the current ACLs, or None until it is loaded.

        `on_denied` receives each call that lacks its cluster permission.
        """
        self._hook = hook
        self._on_denied = on_denied
        self._authorizer = authorizer
        self._image = image
        self._undecided_logged: set[str] = set()
        self._at_brokers = {key: _OPERATIONS.get(api.access) for key, api in APIS.items()}
        self._required = (
            {key: _OPERATIONS.get(api.access_at_controllers) for key, api in APIS.items()}
            if at_controller
            else self._at_brokers
        )

    @property
    def authorizes(self) -> bool:
        """Whether an authorizer is configured."""
        return self._authorizer is not None

    def authorize(self, call: Call, resume: Callable[[Call], None]) -> bool:
        """Whether the call may proceed now. If not, it has been rejected, or it waits for the hook.

        `resume` gets the call after that wait, and must authorize it again.
        """
        if self._authorizer is None:
            if call.api_key not in _ACL_API_KEYS:
                return True
            call.reject(
                ErrorCode.security_disabled,
                "No Authorizer is configured, so ACLs would protect nothing. Set authorizer.class.name on all nodes.",
            )
            return False
        required = self._required if call.zk_mode_broker is None else self._at_brokers
        operation = required[call.api_key]
        if call.verdicts is None and not self._authorizer.is_super_user(call.principal):
            if self._image() is None and self._needs_metadata(call, operation):
                self._reject_until_loaded(call)
                return False
            if self._hook is not None and self._hook.start_authorization(
                call, operation, self._image, resume
            ):
                return False
        if operation is None or self.permits(call)(operation, Resource.CLUSTER, CLUSTER_NAME):
            return True
        self._on_denied(call)
        call.reject(
            ErrorCode.cluster_authorization_failed,
            f"{APIS[call.api_key].name} needs {operation.name} on the cluster, which {call.principal} does not have.",
        )
        return False

    def _needs_metadata(self, call: Call, operation: Operation | None) -> bool:
        """Whether the call cannot be authorized until the metadata is loaded.

        A custom authorizer needs no ACLs, but it is asked about the topics and tokens in the image.
        """
        if isinstance(call.request, MetadataRequest) and call.request.topics == ():
            # Clients look for the active controller in this way, which needs no permission.
            return call.request.include_cluster_authorized_operations
        if type(call.request) in COLLECTORS_BY_REQUEST:
            return True
        return operation is not None and self._hook is None

    def _reject_until_loaded(self, call: Call) -> None:
        """Rejects the call with a retriable error, and logs each principal once.

        If the principal is a controller's, the metadata may never be loaded.
        """
        logged = self._undecided_logged
        if call.principal not in logged and len(logged) < _MAX_UNDECIDED_LOGGED:
            logged.add(call.principal)
            _log.info(
                _NOT_LOADED, principal=call.principal, host=call.client_host, api=APIS[call.api_key].name
            )
        call.reject_as_retriable(_NOT_LOADED)

    def permits(self, call: Call) -> Permits:
        """The caller's permissions. Each check uses the ACLs that are current at that time."""
        if self._authorizer is None:
            return permit_everything
        return _Permissions(self._authorizer, self._image, call)

    def cache_key(self, call: Call) -> Hashable:
        """What a cached response depends on besides the image: the client, and whether the ACLs are loaded."""
        if self._authorizer is None:
            return None
        return all_spellings(call.principal), call.client_host, self._image() is not None


class _Permissions:
    """The permissions of one caller; implements `Permits`."""

    __slots__ = ("_api_key", "_authorizer", "_denials", "_host", "_image", "_principal", "_verdicts")

    def __init__(self, authorizer: Authorizer, image: Callable[[], MetadataImage | None], call: Call) -> None:
        self._authorizer = authorizer
        self._image = image
        self._principal = call.principal
        self._host = call.client_host
        self._api_key = call.api_key
        self._verdicts = call.verdicts
        self._denials = 0

    def __call__(
        self, operation: Operation, resource: Resource, name: str, *, log_if_denied: bool = True
    ) -> bool:
        if self._principal in self._authorizer.super_users:  # other nodes, all the time
            return True
        if self._verdicts is not None:
            allowed = self._verdicts.allows(operation, resource, name)
            if not allowed and log_if_denied and self._count_denial():
                self._log_denial(operation, resource, name, "the authorizer has not allowed it")
            return allowed
        image = self._image()
        decision = self._authorizer.decide(image, self._principal, self._host, operation, resource, name)
        if image is None and not decision.allowed:
            # In ZooKeeper mode a controller drops its image when it resigns, possibly in the middle of a read.
            raise RequestRejected(ErrorCode.request_timed_out, _NOT_LOADED)
        if not decision.allowed and log_if_denied and self._count_denial():
            self._log_denial(operation, resource, name, _denial_reason(decision.forbidden_by))
        return decision.allowed

    def _count_denial(self) -> bool:
        """Counts a denial, and returns whether it should be logged."""
        self._denials += 1
        if self._denials == MAX_DENIALS_LOGGED + 1:
            _log.info(
                "further denials of this request are not logged", principal=self._principal, host=self._host
            )
        return self._denials <= MAX_DENIALS_LOGGED

    def _log_denial(self, operation: Operation, resource: Resource, name: str, why: str) -> None:
        _log.info(
            "denied",
            principal=self._principal,
            host=self._host,
            operation=operation.name,
            resource=f"{resource.name}:{name}",
            api=APIS[self._api_key].name,
            because=why,
        )


def _denial_reason(acl: object) -> str:
    return "no ACL allows it" if acl is None else f"{acl}"
