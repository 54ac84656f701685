"""Finds out whether a list of all topics is complete. A node silently omits those that the principal may not describe.

It does report a denial for a topic that is requested by name, whether or not that exists. The decision for a name
depends only on the ACLs that match it. So it is enough to try one name that only a wildcard matches, one for each
prefix, and each literal name that the list lacks.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Final

import attrs

from quorate.admin.client.cluster_values import Fact, Gap, TopicPattern
from quorate.admin.client.partitions import topics_request
from quorate.admin.client.topic_batches import in_parts
from quorate.metadata.acls.permissions import ANY, Pattern, Resource
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.topic_names import ILLEGAL_CHARACTER, is_topic_name

type Send = Callable[[Any], Awaitable[Any]]
"""Sends a request to the node that lists the topics. Another one may have other ACLs or super users."""

_UNUSED: Final = "~quorate-unused"
"""No topic has a tilde, so no longer prefix matches a name that continues with this."""
_TOPIC_ACLS: Final = DescribeAclsRequest(
    resource_type_filter=Resource.TOPIC, pattern_type_filter=ANY, operation=ANY, permission_type=ANY
)
_ANY_TOPIC: Final = (TopicPattern("", is_prefix=True),)
_DENIED_BY_DEFAULT: Final = Gap(
    Fact.PARTITIONS, "this principal may not describe all topics, so the others are left out", _ANY_TOPIC
)
UNKNOWN_ACLS: Final = Gap(
    Fact.PARTITIONS,
    "this principal lacks DESCRIBE on the cluster, so it cannot tell whether ACLs hide topics",
    _ANY_TOPIC,
)


@attrs.define
class HiddenTopicSearch:
    """Is started before the topics are listed, so that it need not remember their names."""

    _send: Send
    _gap: Gap | None = None
    _literals: set[str] = attrs.Factory(set)
    _prefixes: set[str] = attrs.Factory(set)

    @classmethod
    async def start(cls, send: Send, *, is_restricted: bool) -> HiddenTopicSearch:
        """Reads the ACLs of topics. A principal that `is_restricted` sends nothing, since a denial would be logged."""
        if is_restricted:
            return cls(send, UNKNOWN_ACLS)
        search = cls(send)
        if await search._denied([_UNUSED]):
            return cls(send, _DENIED_BY_DEFAULT)
        try:
            response = await send(_TOPIC_ACLS)
        except RequestRejected as error:
            if error.code is not ErrorCode.unsupported_version:
                raise
            return search
        if response.error_code not in (ErrorCode.none, ErrorCode.security_disabled):
            text = f"the ACLs could not be listed ({response.error_code.name.upper()}), and may hide topics"
            is_denied = response.error_code is ErrorCode.cluster_authorization_failed
            return cls(send, UNKNOWN_ACLS if is_denied else Gap(Fact.PARTITIONS, text, _ANY_TOPIC))
        for resource in response.resources:
            name = resource.resource_name
            if resource.pattern_type == Pattern.PREFIXED and not ILLEGAL_CHARACTER.search(name):
                search._prefixes.add(name)
            elif is_topic_name(name):
                search._literals.add(name)
        return search

    def note_listed(self, names: Iterable[str]) -> None:
        if self._literals:
            self._literals.difference_update(names)

    async def finish(self) -> Gap | None:
        """Returns the gap, or None if the principal may describe every topic that can exist."""
        patterns = {name: TopicPattern(name) for name in self._literals}
        patterns |= {prefix + _UNUSED: TopicPattern(prefix, is_prefix=True) for prefix in self._prefixes}
        denied = await self._denied(sorted(patterns))
        return Gap.of_acls(patterns[name] for name in denied) if denied else self._gap

    async def _denied(self, names: Sequence[str]) -> list[str]:
        return [
            topic.name or ""
            for part in in_parts(names)
            for topic in (await self._send(topics_request(part))).topics
            if topic.error_code is ErrorCode.topic_authorization_failed
        ]
