"""The plain variant of each shortcut, as patches. A patch that no longer applies raises an error.

Targets are given by name, because two variants must be in place before a node imports its modules.
"""

import gc
import inspect
import os
import textwrap
from array import array
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from pkgutil import resolve_name
from typing import Any, Final, TypeAlias
from unittest.mock import patch

SHIPPED: Final = "shipped"
_CODECS: Final = "benchmarks.shortcuts.plain_codecs"
_Patch: TypeAlias = AbstractContextManager[Any]


@contextmanager
def applied(name: str) -> Iterator[None]:
    with ExitStack() as stack:
        for one in [] if name == SHIPPED else VARIANTS[name]():
            stack.enter_context(one)
        yield


def _replaced(target: str, value: object) -> _Patch:
    return patch(f"quorate.{target}", value)


def _returns(target: str, result: object) -> _Patch:
    return _replaced(target, lambda *_: result)


def edited(target: str, old: str, new: str) -> _Patch:
    """Replaces a piece of a function's source. A wrapper would add the cost of a call to the plain variant."""
    function = resolve_name(f"quorate.{target}")
    source = textwrap.dedent(inspect.getsource(function))
    if source.count(old) != 1:
        raise LookupError(f"{target} has {old!r} {source.count(old)} times, not once")
    scope: dict[str, Any] = {}
    exec(source.replace(old, new), function.__globals__, scope)
    return _with_code(function, scope[function.__name__].__code__)


@contextmanager
def _with_code(function: Any, code: object) -> Iterator[None]:
    """Also reaches the modules that have imported the function."""
    shipped, function.__code__ = function.__code__, code
    try:
        yield
    finally:
        function.__code__ = shipped


def _default_thresholds() -> list[_Patch]:
    set_threshold, default = gc.set_threshold, gc.get_threshold()[:2]
    return [patch("gc.set_threshold", lambda *wanted: set_threshold(*default, *wanted[2:]))]


@contextmanager
def _without_memos() -> Iterator[None]:
    memo = resolve_name("quorate.metadata.memo.Memo")
    kept = [(one, dict(one)) for one in gc.get_objects() if type(one) is memo]
    for one, _ in kept:
        one.clear()
    # A property, so that a lookup calls the function with no frame in between.
    with patch.object(memo, "__missing__", property(memo._function.__get__)):
        yield
    for one, entries in kept:
        one.update(entries)


VARIANTS: Final[dict[str, Callable[[], list[_Patch]]]] = {
    "values": lambda: [patch.dict(os.environ, QUORATE_FROZEN_VALUES="1")],
    "poller": lambda: [_returns("metadata.network.poller.Poller.of_this_run", None)],
    "direct-writes": lambda: [_returns("metadata.network.direct_socket.DirectSocket.write", 0)],
    "tls-stream": lambda: [
        _replaced(f"metadata.network.security.tls_stream.TlsStream.{name}", None)
        for name in ("write", "feed")
    ],
    "message-codecs": lambda: [
        _replaced(
            "metadata.protocol.reading._struct_reader", partial(partial, resolve_name(_CODECS).read_struct)
        ),
        _replaced(
            "metadata.protocol.writing._struct_writer", partial(partial, resolve_name(_CODECS).write_struct)
        ),
    ],
    "record-codecs": lambda: [
        patch.dict("quorate.metadata.records.cbor_rows.FORMS", resolve_name(_CODECS).record_forms())
    ],
    "fetch-codec": lambda: [
        _replaced(
            "metadata.raft.fetch_codec.RequestReader.decode",
            staticmethod(resolve_name("quorate.metadata.protocol.table.decode_request")),
        ),
        _returns("metadata.raft.fetch_codec.ResponseWriter.write", None),
        _returns("metadata.raft.fetch_codec.FetchCodec._new_template", None),
        _returns("metadata.raft.fetch_codec._response_template", None),
    ],
    "idle-turn": lambda: [
        edited("metadata.raft.node.RaftNode.turn_soon", "resting is None or self.flushes.running", "True")
    ],
    "flush-wait": lambda: [
        edited("metadata.raft.disk.flush_thread.FlushThread.start", "self._skip_inline == 0", "False")
    ],
    "log-tail": lambda: [_returns("metadata.raft.log.batch_run.BatchRun.append", None)],
    "pacing": lambda: [
        edited("metadata.raft.core.replication.is_paced", "request.max_wait_ms > pacing.STEP_MS", "False")
    ],
    "kafka-cache": lambda: [
        edited("metadata.server.kafka_brokers.fetch.KafkaBatches.bytes_of", "key not in self._kept", "True")
    ],
    "run-expressions": lambda: [patch.dict("quorate.metadata.image.runs._TAILS", clear=True)],
    "run-templates": lambda: [edited("metadata.image.runs.encode_run", "run.flats[0][0] == CHANGE", "True")],
    "decisions": lambda: [
        edited("controller.handlers.decisions.Decisions.decide", "len(pattern.others) > 1", "True")
    ],
    "kafka-runs": lambda: [edited("metadata.image.kafka_runs.kafka_values", "shortcut(flat) or ", "")],
    "recent-batches": lambda: [_returns("metadata.image.kafka_runs.RecentBatches.add", None)],
    "malloc-arena": lambda: [_returns("metadata.system.use_one_malloc_arena", None)],
    "memos": lambda: [_without_memos()],
    "snapshot-pages": lambda: [
        _replaced(
            "metadata.image.writer.packed_snapshot_records",
            resolve_name("quorate.metadata.image.writer.snapshot_records"),
        )
    ],
    "old-objects": lambda: [_returns("metadata.server.old_objects._is_large", False)],
    "read-cache": lambda: [_returns("metadata.server.queries.read_scheduler._Key.of", None)],
    "broker-counts": lambda: [edited("metadata.image.table.count_brokers", "alike != ids", "True")],
    "arrays": lambda: [
        edited("metadata.image.table.int_array", 'pack(f"{len(numbers)}i", *numbers)', "numbers"),
        _replaced(
            "metadata.image.table.shifted", lambda starts, by: array("i", [one + by for one in starts])
        ),
    ],
    "repeated": lambda: [_replaced("controller.handlers.topics.Repeated", tuple)],
    "gc-thresholds": _default_thresholds,
}
