"""Defines the web console's HTTP routes: its status, the views of current and past metadata, and, if changes are
allowed, their preview and execution.
"""

import pathlib
import shlex
from collections.abc import Callable, Sequence
from typing import Any, Final

import trio

from quorate.admin.client.quorum_health import DISPLAY_NAMES
from quorate.console import config_views, history_views, partition_list, state_views
from quorate.console.actions import Actions
from quorate.console.connection_options import ConnectionOptions
from quorate.console.query import Document, Query
from quorate.console.sources import HistorySource
from quorate.history.subjects import KINDS
from quorate.metadata.command_errors import WrongUsage
from quorate.web.site import Handler, Site

_MAX_CONCURRENT_VIEWS: Final = 4
"""The most views that are computed at once. Each needs memory and a thread. Replay threads have another limiter."""


def console_site(
    sources: Sequence[HistorySource], actions: Actions | None, connection: ConnectionOptions | None = None
) -> Site:
    """Builds the console's site. Without `actions`, it has no route that changes anything.

    The options of `connection` end each printed command. Files have none, so the reader must name the cluster.
    """
    limiter = trio.CapacityLimiter(_MAX_CONCURRENT_VIEWS)
    by_number = {str(number): source for number, source in enumerate(sources)}
    constants = {
        "sources": [source.name for source in sources],
        "allow_changes": actions is not None,
        "words": DISPLAY_NAMES,
    }

    def source_of(parameters: dict[str, Any]) -> HistorySource:
        if source := by_number.get(parameters.get("source", "0")):
            return source
        raise WrongUsage("The address names a directory that this console has not opened.")

    async def status(parameters: dict[str, Any]) -> Document:
        source = source_of(parameters)
        if parameters.get("seen") == str(source.version):
            await source.wait_for_change()
        options = connection.latest if connection else ["--bootstrap=HOST:PORT"]
        return source.status() | constants | {"cluster_options": shlex.join(options)}

    async def samples(parameters: dict[str, Any]) -> object:
        return list(source_of(parameters).samples)

    async def disks(parameters: dict[str, Any]) -> Document:
        source = source_of(parameters)
        broker = Query(source.history.ends(), parameters).number("broker")
        return {"disks": None if broker is None else await source.disks(broker)}

    def in_thread(view: Callable[[Query], Document]) -> Handler:
        async def handler(parameters: dict[str, Any]) -> Document:
            source = source_of(parameters)
            history, settings, log_start = source.history, source.settings, source.log_start
            return await trio.to_thread.run_sync(
                lambda: view(Query(history.window(), parameters, settings, log_start)),
                limiter=limiter,
                abandon_on_cancel=True,
            )

        return handler

    return Site(
        name="console",
        folder=pathlib.Path(__file__).parent / "page",
        template="console.html",
        context={"kinds": sorted(KINDS)},
        reads={
            "status": status,
            "samples": samples,
            "disks": disks,
            **{name: in_thread(view) for name, view in _views().items()},
        },
        changes=_changes(actions, sources[0]) if actions else {},
    )


def _views() -> dict[str, Callable[[Query], Document]]:
    search = state_views.Search()
    return {
        "overview": state_views.overview,
        "topic": state_views.topic,
        "broker": state_views.broker,
        "partitions": partition_list.partitions,
        "keys": config_views.editable_keys,
        "topics": search.topics,
        "table": search.table,
        "history": history_views.history,
        "compare": history_views.compare,
        "find": history_views.find,
        "timeline": history_views.timeline,
        "quorum": history_views.quorum,
    }


def _changes(actions: Actions, source: HistorySource) -> dict[str, Handler]:
    async def preview(values: dict[str, Any]) -> object:
        return await actions.preview(values, await source.current_image())

    async def apply(values: dict[str, Any]) -> object:
        return await actions.apply(values, await source.current_image())

    return {"preview": preview, "apply": apply}
