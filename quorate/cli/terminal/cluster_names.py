"""Reads topic names and broker ids for shell completion: quickly and silently, or not at all."""

import contextlib
import io
import os
import pathlib
import re
import threading
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import trio

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.partitions import ALL_TOPICS
from quorate.admin.client.session import Session, open_session
from quorate.cli.terminal import connection
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import RequestRejected
from quorate.metadata.path_checks import is_file
from quorate.metadata.protocol.configs import ListConfigResourcesRequest
from quorate.metadata.reporting import CollectedWarnings, ignore
from quorate.network.sides import Side

TIMEOUT_S: Final = 2.0
_SAFE_NAME: Final = re.compile(r"[A-Za-z0-9._-]{1,249}")
"""A legal topic name. Some shells evaluate completions, so no other text from a server may reach them."""

_Query = Callable[[Session], Awaitable[list[str]]]


def look_up(query: _Query, given: Mapping[str, str]) -> list[str]:
    """Runs a query on the cluster of these options. Returns no names after any error, or after `TIMEOUT_S`.

    Its thread can be abandoned, whereas trio cannot cancel the reading of a file or the decoding of a response.
    """
    names: list[str] = []
    # The shell passes the words as they were typed.
    values = {name: os.path.expanduser(os.path.expandvars(text)) for name, text in given.items()}

    def run() -> None:
        with contextlib.suppress(Exception):
            names.extend(trio.run(_query_cluster, query, values))

    thread = threading.Thread(target=run, daemon=True)
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        thread.start()
        thread.join(TIMEOUT_S)
    return list(filter(_SAFE_NAME.fullmatch, names))


async def topics(session: Session) -> list[str]:
    """Prefers ListConfigResources, which lists no partitions, but needs Kafka 4.1 and a permission on the cluster."""
    with contextlib.suppress(RequestRejected):
        request = ListConfigResourcesRequest(resource_types=(ResourceType.TOPIC,))
        response = await session.client.call_any(request, session.timeout_ms)
        resources = (
            resource for resource in response.config_resources if resource.resource_type == ResourceType.TOPIC
        )
        if names := [resource.resource_name for resource in resources]:
            return names
    metadata = await session.client.call_any(ALL_TOPICS, session.timeout_ms)
    return [topic.name for topic in metadata.topics if topic.name]


async def brokers(session: Session) -> list[str]:
    return [str(broker_id) for broker_id in (await read_brokers(session)).by_id]


async def _query_cluster(query: _Query, values: Mapping[str, str]) -> list[str]:
    files = {
        connection.parameter_of(option): pathlib.Path(values[option]) if option in values else None
        for option in ("--command-config", *(side.option for side in Side))
    }
    # A file such as /dev/stdin would take the user's keystrokes.
    if not all(map(is_file, filter(None, files.values()))):
        return []
    common = {"bootstrap": values.get("--bootstrap"), "profile": values.get("--profile"), **files}
    servers, settings = connection.resolve(connection.target_of(common), files["command_config"], ignore)
    settings = connection.with_side_options(settings, common, ignore)
    connection.reject_forgotten_profile(common, servers, settings)
    async with open_session(
        servers,
        reporter=CollectedWarnings(),
        timeout_ms=int(TIMEOUT_S * 1000),
        client_id=settings.client_id,
        security=settings.client_security(),
        by_side=settings.side_securities(),
    ) as session:
        return await query(session)
