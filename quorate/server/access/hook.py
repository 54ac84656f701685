"""Runs a custom Python authorizer in dedicated threads, so that it cannot stall the node (shell).

A call waits here before it enters any queue that it would share with super users. Python cannot kill a thread, so
one that times out keeps its slot until it returns, and its decisions are discarded.

No principal gets all threads, or more of the queue than it leaves free. If the queue has no room for a call, or the
authorizer fails, the whole call is rejected with a retriable error.

One principal can occupy six of the eight threads. The forwarded requests of super users can still wait in a broker's
queue, unless they connect directly to a controller.
"""

import contextvars
import reprlib
import traceback
from collections.abc import Callable, Hashable, Sequence
from typing import Final, cast

import attrs
import trio

from quorate.metadata.acls.authorizers import Action, Authorizer, RequestContext
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.acls.verdicts import Verdicts
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.sizes import LARGE_REQUEST_BYTES
from quorate.metadata.protocol.table import APIS
from quorate.network.accepting import RateLimitedWarnings
from quorate.network.call import Call
from quorate.network.intake import BUDGET_BYTES, MAX_CHARGE_BYTES
from quorate.network.workers import FREQUENT_SWITCHES
from quorate.server.access.actions import COLLECTORS_BY_REQUEST, DecisionCollector

THREADS: Final = 8
THREADS_PER_PRINCIPAL: Final = 6
MAX_WAITING: Final = 1_000
MAX_WAITING_BYTES: Final = BUDGET_BYTES // 2
"""The limit for large waiting requests. It leaves half of the listener's memory budget for super users."""
_MAX_TRACE_CHARACTERS: Final = 4_000


@attrs.frozen
class _Failure:
    why: str
    remedy: str
    trace: str = ""


_TIMED_OUT: Final = _Failure(
    "the authorizer timed out", "check what it waits for, or raise quorate.authorizer.timeout.ms"
)
_HANGS: Final = _Failure(
    "all threads of the authorizer hang", "give its calls a timeout; restart the node if they never return"
)
_OVERLOADED: Final = _Failure(
    "too many requests wait for the authorizer", "make it faster, for example with a cache"
)
_NO_THREAD: Final = _Failure("no thread can be started for the authorizer", "raise the process limit")


@attrs.define(eq=False)
class _Job:
    """The authorization of one call, which runs in a thread."""

    authorizer: Authorizer
    call: Call
    required: Operation | None
    has_thread: bool = False
    is_overdue: bool = False

    def run(self, image: MetadataImage) -> Verdicts:
        collector, request = DecisionCollector(self._decide, image), self.call.request
        if (self.required is None or collector.on_cluster(self.required)) and type(
            request
        ) in COLLECTORS_BY_REQUEST:
            COLLECTORS_BY_REQUEST[type(request)](collector, request)
        return collector.verdicts

    def _decide(self, actions: Sequence[Action]) -> Sequence[bool]:
        if self.is_overdue:
            raise TimeoutError
        context = RequestContext(
            principal=str(self.call.principal),
            client_address=self.call.client_host,
            client_id=self.call.client_id,
            api=APIS[self.call.api_key].name,
        )
        allowed: object = self.authorizer.authorize(context, actions)
        # Require real booleans, because "DENIED" and {"allow": False} are truthy.
        if isinstance(allowed, Sequence) and len(allowed) == len(actions) and {*map(type, allowed)} == {bool}:
            return allowed
        raise TypeError(
            f"authorize returned {reprlib.repr(allowed)}; return a list with one bool for each action ({len(actions)})"
        )


@attrs.define(eq=False)
class _Usage:
    """The threads and queue space in use by one principal, or by all together."""

    threads: trio.CapacityLimiter
    calls: int = 0
    size_bytes: int = 0


@attrs.frozen
class _ThreadPermit:
    """The limiter of one job for `trio.to_thread`, which releases it only when the thread has returned.

    A job takes its principal's token first, so only a few jobs of each principal are in line for a thread.
    """

    per_principal: trio.CapacityLimiter
    shared: trio.CapacityLimiter
    on_acquired: Callable[[], None]
    on_released: Callable[[], None]

    async def acquire_on_behalf_of(self, borrower: object) -> None:
        await self.per_principal.acquire_on_behalf_of(borrower)
        try:
            await self.shared.acquire_on_behalf_of(borrower)
        except trio.Cancelled:
            self.per_principal.release_on_behalf_of(borrower)
            raise
        self.on_acquired()

    def release_on_behalf_of(self, borrower: object) -> None:
        self.shared.release_on_behalf_of(borrower)
        self.per_principal.release_on_behalf_of(borrower)
        self.on_released()


class AuthorizerHook:
    """The authorizer of one node, with its threads and the calls that wait for them."""

    def __init__(self, authorizer: Authorizer, timeout_ms: int) -> None:
        self._authorizer = authorizer
        self._timeout_s = timeout_ms / 1000
        self._running: set[_Job] = set()
        self._total = _Usage(trio.CapacityLimiter(THREADS))
        self._by_principal: dict[str, _Usage] = {}
        self._last_resumed: dict[Hashable, trio.Event] = {}
        """The event of each client's latest call. The next waits for it, so pipelined writes keep their order."""
        self._warnings: dict[str, RateLimitedWarnings] = {}

    def start_authorization(
        self,
        call: Call,
        required: Operation | None,
        image: Callable[[], MetadataImage | None],
        resume: Callable[[Call], None],
    ) -> bool:
        """Starts authorizing a call. Returns False if `call.verdicts` is set at once.

        True means that the hook rejects the call, or sets the verdicts later and then calls `resume`.

        `required`: the operation on the cluster that the whole API needs.
        """
        if required is None and type(call.request) not in COLLECTORS_BY_REQUEST:
            call.verdicts = Verdicts()
        elif sum(job.is_overdue for job in self._running.copy()) == THREADS:
            self._reject(call, _HANGS)
        elif not self._has_room_for(call):
            self._reject(call, _OVERLOADED)
        else:
            self._enqueue(_Job(self._authorizer, call, required), image, resume)
        return call.verdicts is None

    def _has_room_for(self, call: Call) -> bool:
        usage, size = self._by_principal.get(call.principal), _budget_bytes(call)
        calls_left = MAX_WAITING - self._total.calls - 1
        bytes_left = MAX_WAITING_BYTES - self._total.size_bytes - size
        if calls_left < 0 or bytes_left < 0:
            return False
        if usage is None:
            return True
        is_further_large_call = size > 0 and usage.size_bytes > 0
        if is_further_large_call and usage.size_bytes + size > bytes_left:
            return False
        return usage.calls + 1 <= calls_left

    def _update_usage(self, call: Call, change: int) -> None:
        """Updates the queue usage. `change` is 1 when the call enters the queue, and -1 when it leaves."""
        if call.principal not in self._by_principal:
            self._by_principal[call.principal] = _Usage(trio.CapacityLimiter(THREADS_PER_PRINCIPAL))
        for usage in (self._total, self._by_principal[call.principal]):
            usage.calls += change
            usage.size_bytes += change * _budget_bytes(call)
        self._forget_if_idle(call.principal)

    def _forget_if_idle(self, principal: str) -> None:
        usage = self._by_principal[principal]
        if usage.calls == 0 and usage.threads.borrowed_tokens == 0:
            del self._by_principal[principal]

    def _enqueue(
        self, job: _Job, image: Callable[[], MetadataImage | None], resume: Callable[[Call], None]
    ) -> None:
        call, deadline = job.call, trio.current_time() + self._timeout_s
        client = call.listener_name, call.connection_id, call.principal, call.client_host
        previous = self._last_resumed.get(client)
        resumed = self._last_resumed[client] = trio.Event()
        self._update_usage(call, 1)

        async def run() -> None:
            try:
                if previous is not None:
                    await previous.wait()
                if not call.connected():
                    return
                result = await self._run_job(job, image() or MetadataImage.EMPTY, deadline)
                if isinstance(result, _Failure):
                    self._reject(call, result)
                elif call.connected():
                    call.verdicts = result
                    resume(call)
            except Exception as error:  # noqa: BLE001  `fail` decides
                call.fail(error)
            finally:
                self._update_usage(call, -1)
                resumed.set()
                if self._last_resumed.get(client) is resumed:
                    del self._last_resumed[client]

        trio.lowlevel.spawn_system_task(run, context=contextvars.copy_context())

    async def _run_job(self, job: _Job, image: MetadataImage, deadline: float) -> Verdicts | _Failure:
        """Runs the job in a thread. `deadline` limits the wait for one; the authorizer then gets its full timeout."""
        scope, principal = trio.move_on_at(deadline), job.call.principal

        def restart_timeout() -> None:
            job.has_thread = True
            scope.deadline = trio.current_time() + self._timeout_s

        permit = _ThreadPermit(
            per_principal=self._by_principal[principal].threads,
            shared=self._total.threads,
            on_acquired=restart_timeout,
            on_released=lambda: self._forget_if_idle(principal),
        )
        with scope:
            try:
                return await trio.to_thread.run_sync(
                    self._in_thread,
                    job,
                    image,
                    limiter=cast(trio.CapacityLimiter, permit),
                    abandon_on_cancel=True,
                )
            except RuntimeError:
                return _NO_THREAD
        job.is_overdue = True
        return _TIMED_OUT if job.has_thread else _OVERLOADED

    def _in_thread(self, job: _Job, image: MetadataImage) -> Verdicts | _Failure:
        self._running.add(job)
        FREQUENT_SWITCHES.hold()
        try:
            return job.run(image)
        except BaseException:  # noqa: BLE001  not even its sys.exit() may end the node
            return _Failure(
                "the authorizer failed", "see its trace", traceback.format_exc()[-_MAX_TRACE_CHARACTERS:]
            )
        finally:
            FREQUENT_SWITCHES.release()
            self._running.remove(job)

    def _reject(self, call: Call, failure: _Failure) -> None:
        warnings = self._warnings.setdefault(call.listener_name, RateLimitedWarnings(call.listener_name))
        warnings.warn(
            f"{failure.why}, so a client is told to try again",
            principal=call.principal,
            api=APIS[call.api_key].name,
            remedy=failure.remedy,
            **({"trace": failure.trace} if failure.trace else {}),
        )
        call.reject_as_retriable(failure.why)


def _budget_bytes(call: Call) -> int:
    """Returns how many bytes a call counts against `MAX_WAITING_BYTES`. A small request counts nothing."""
    size = len(call.frame)
    return min(size, MAX_CHARGE_BYTES) if size > LARGE_REQUEST_BYTES else 0
