"""Times `acls check --consumer` for `benchmarks everyday --acls`, on one controller and three lightweight brokers.

Each topic has ten ACLs. One ACL in ten is instead on the topic `*`, each for another user, so the check must read it.
"""

import functools
import pathlib
import statistics
from typing import Final

import trio

from benchmarks.commands import measured
from quorate import testing
from quorate.admin.client.acls import describe_acls
from quorate.admin.client.results import check_response
from quorate.admin.client.session import open_session
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.permissions import Operation, Pattern, Permission, Resource
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.addresses import parse_servers
from quorate.server.access.authorizer import STANDARD_AUTHORIZER

_SETTINGS: Final = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
_PER_REQUEST: Final = 5_000
_WITHIN_S: Final = 300
_DENIED: Final = 10
"""The exit code. The user may read the topic, but not the group."""


def time_check(home: pathlib.Path, acls: int, times: int) -> dict[str, float]:
    """Returns the medians of the seconds and the peak memory, with this many ACLs in the cluster."""
    with testing.cluster(
        controllers=1,
        processes=True,
        controller_config=_SETTINGS,
        broker_config=_SETTINGS,
        directory=home / f"acls-{acls}",
    ) as cluster:
        trio.run(_add_acls, cluster.bootstrap_servers, acls)
        line = "acls check --principal User:user-1 --consumer --topic topic-0 --group billing --bootstrap "
        rounds = [measured(home, line + cluster.bootstrap_servers, _DENIED) for _ in range(times)]
    return {key: statistics.median(figures[key] for figures in rounds) for key in rounds[0]}


async def _add_acls(servers: str, count: int) -> None:
    """Returns when every broker has the last ACL."""
    with trio.fail_after(_WITHIN_S):
        async with open_session(parse_servers(servers.split(",")), reporter=CollectedWarnings()) as session:
            for start in range(0, count, _PER_REQUEST):
                creations = tuple(map(_acl, range(start, min(count, start + _PER_REQUEST))))
                for result in (await session.write(CreateAclsRequest(creations=creations))).results:
                    check_response("An ACL was not added.", result.error_code, result.error_message)
            last = [AclFilter(principal=_acl(count - 1).principal)]
            for broker in session.servers:
                send = functools.partial(session.client.call_at, broker, timeout_ms=session.timeout_ms)
                while not await describe_acls(send, last):  # noqa: ASYNC110  only a request can tell
                    await trio.sleep(0.1)


def _acl(number: int) -> AclCreation:
    return AclCreation(
        resource_type=Resource.TOPIC,
        resource_name=f"topic-{number // 10}" if number % 10 else "*",
        resource_pattern_type=Pattern.LITERAL,
        principal=f"User:user-{number}",
        host="*",
        operation=Operation.READ,
        permission_type=Permission.ALLOW,
    )
