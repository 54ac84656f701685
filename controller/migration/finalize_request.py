"""Holds an operator's request to finalize the migration from ZooKeeper, until the driver handles it (shell)."""

import attrs
import trio


@attrs.define(eq=False)
class FinalizeRequest:
    """A request to finalize, which is irreversible: it is not in the log, and valid only while the operator repeats
    it."""

    requested_ms: int
    done: trio.Event = attrs.Factory(trio.Event)
    rejection: str | None = None

    def reject(self, why: str) -> None:
        self.rejection = why
        self.done.set()
