"""One-line bugs that the histories must catch. Each replaces a piece of one function's source while it is planted."""

import contextlib
import inspect
import textwrap
from collections.abc import Callable

import attrs

from quorate.controller.handlers import (
    decisions,
    eligible_leaders,
    heartbeats,
    isr,
    partition_change,
    registration,
)
from quorate.metadata.image import rows


@attrs.frozen
class Bug:
    function: Callable
    right: str
    wrong: str
    seed: int
    """Of a history that catches it. The test tries it first, and then all those of the gate."""

    @contextlib.contextmanager
    def planted(self):
        source, namespace = textwrap.dedent(inspect.getsource(self.function)), {}
        assert source.count(self.right) == 1, f"{self.function.__qualname__} has changed: plant its bug anew"
        exec(source.replace(self.right, self.wrong), self.function.__globals__, namespace)
        code, self.function.__code__ = self.function.__code__, namespace[self.function.__name__].__code__
        try:
            yield
        finally:
            self.function.__code__ = code


BUGS = {
    "the index drops a key that a changed row keeps": Bug(
        rows.with_isrs,
        "not has_key(changed, key)",
        "key not in index_keys_of(row for slot, row in enumerate(split_chunk(chunk)) if slot not in changes)",
        53,
    ),
    "the index gains no keys from a run": Bug(rows.with_isrs, "gained.update(keys[0])", "pass", 0),
    "the search for a broker skips the next row": Bug(
        rows._slots_naming,
        "at = find(wanted, end + HEAD_BYTES)",
        "at = find(wanted, end + 3 * HEAD_BYTES)",
        0,
    ),
    "topics with different min.insync.replicas share decisions": Bug(
        decisions.Decisions._mode, "overrides.get(MIN_ISR), ", "", 19
    ),
    "a pattern ignores the order of the ISR": Bug(
        decisions.Decisions._by_pattern, "*map(position, members)", "*sorted(map(position, members))", 60
    ),
    "a pattern ignores the roles of the replicas": Bug(decisions.Decisions._by_pattern, "*roles, ", "", 0),
    "a slice skips the partition after it": Bug(isr._limited, "at + size,", "at + size + 1,", 6),
    "the first slice overlooks one more partition": Bug(isr._first, "room < 0", "room < -1", 2),
    "a chunk with a leader skips its followers": Bug(
        isr.find_partitions, "if follows:", "if follows and not leads:", 0
    ),
    "a new controller does not finish the slices": Bug(
        isr.brokers_with_pending_changes, "*stopping, *pending", "*stopping", 61
    ),
    "a crashed broker stays eligible beyond the first slice": Bug(
        isr.remove_unclean_incarnation, "None if has_more else ", "", 2
    ),
    "the wrong broker is the last member of an ISR": Bug(
        partition_change._last_member, "max(staying", "min(staying", 105
    ),
    "a crash is forgotten while the feature is disabled": Bug(
        registration._former_process_removed, "may_be_eligible and", "context.keeps_eligible_leaders and", 19
    ),
    "eligible replicas outlast min.insync.replicas while the feature is disabled": Bug(
        eligible_leaders.clear_records, "context.image.topics.has_key(HAS_ELR)", "False", 127
    ),
    "a broker is unfenced before its directory is known to have failed": Bug(
        heartbeats.assess, "not isr.newly_offline(broker, request.offline_log_dirs)", "True", 10
    ),
}
