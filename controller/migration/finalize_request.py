"""An operator's request to finalize the migration, while it waits for the driver (shell)."""

import attrs
import trio


@attrs.define(eq=False)
class FinalizeRequest:
    """A request to finalize, which is irreversible: it is not in the log, and valid only while the operator repeats
    it."""

    asked_ms: int
    done: trio.Event = attrs.Factory(trio.Event)
    refusal: str | None = None

    def refuse(self, why: str) -> None:
        self.refusal = why
        self.done.set()
