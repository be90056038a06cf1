"""The client."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping
from concurrent import futures
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._clock import loop_clock_is_fake, timestamp, uuid7
from ._context import header_text, sender_of, this_thread, with_cause
from ._courier import Courier
from ._encoding import BEGINNING, add_options, to_json
from ._hosts import runtime
from ._log import ErrorLog
from ._queue import Entry, Queue
from ._scopes import Scopes
from ._signals import reraise_if_from_signal
from ._transport import Endpoints
from ._types import BeginOptions, HeaderValue, Id, SpexError, Stats, StepOptions, Verdict
from ._values import request_id_of, text_or_empty
from ._verify import faults_of

if TYPE_CHECKING:
    from typing_extensions import Unpack

WAIT = 5.0
NO_VERDICT = "Spex has not answered in time, and the step stays in the queue"
DISABLED = "nothing was checked, since SPEX_DISABLED is set"


class Spex:
    """Reports steps to Spex. One client serves all threads, event loops and forked children of a process.

    The constructor raises for wrong options or an unusable directory, but does not need Spex to be available.
    If SPEX_DISABLED is 1 or true, the client reports nothing.

    Args:
        url: The HTTP addresses of nodes, separated by commas. Default: SPEX_URL, or http://127.0.0.1:7380.
        namespace: Default: SPEX_NAMESPACE, or "default".
        directory: Keeps the steps until Spex has them. A step is written before its call returns, but is not synced.
            Processes on one machine may share the directory if they use the same cluster and token. Celery needs
            one, because its pool may terminate a worker. Default: SPEX_QUEUE_DIR, or none.
        max_bytes: New steps are given up while so many bytes of JSON wait. The files of other processes do not
            count, so with recycled workers the directory grows as long as an outage lasts.
        token: Beyond loopback, it needs https or SPEX_TOKEN_PLAIN=1. Default: the content of SPEX_TOKEN_FILE, which
            is read for each request, or SPEX_TOKEN.
        ca, cert, key: PEM files for TLS, read at the start. Default: SPEX_CA, SPEX_CERT and SPEX_KEY.
        service, release, replica: Who takes the steps. Default: from OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES.
        on_error: Hears of outages, of refused and dropped steps, and of dropped fields, in any thread. Default: a
            warning of the logger "spex" for each reason, once a minute.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        namespace: str | None = None,
        directory: str | os.PathLike[str] | None = None,
        max_bytes: int = 32 << 20,
        token: str | None = None,
        ca: str | None = None,
        cert: str | None = None,
        key: str | None = None,
        service: str | None = None,
        release: str | None = None,
        replica: str | None = None,
        on_error: Callable[[SpexError], object] | None = None,
    ) -> None:
        self._namespace = namespace or os.getenv("SPEX_NAMESPACE") or "default"
        self._sender = sender_of(service, release, replica)
        self._max_bytes = max_bytes
        self._errors = ErrorLog(on_error)
        self._scopes = Scopes()
        self._couriers: dict[tuple[int, object], Courier] = {}  # by runtime
        self._disabled = os.getenv("SPEX_DISABLED", "").lower() in ("1", "true")
        if self._disabled:
            return
        self._endpoints = Endpoints(url, token, ca, cert, key)
        if directory is None:
            directory = os.getenv("SPEX_QUEUE_DIR")
        self._directory = Path(directory).absolute() if directory else None
        if self._directory:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            if not os.access(self._directory, os.W_OK):
                raise PermissionError(f"cannot write to {self._directory}: give Spex another directory")
            self._courier()  # it sends what earlier processes have left

    def begin(self, spec: str, id: Id, **options: Unpack[BeginOptions]) -> str:
        """Report that an instance begins, and return the request id. It neither waits nor raises.

        A second beginning changes nothing, unless it names a state.
        """
        return self._add(id, {"spec": spec, "begins": True}, options)

    def step(self, id: Id, action: str, **options: Unpack[StepOptions]) -> str:
        """Report a step, and return its request id. It neither waits nor raises."""
        return self._add(id, {"action": action}, options)

    def check(self, id: Id, action: str, *, timeout: float = WAIT, **options: Unpack[StepOptions]) -> Verdict:
        """Report a step, and wait for its verdict. Spex stores a forbidden step too.

        Raises SpexError if the step is refused or dropped. After "TIMEOUT" it is still queued: do not report it again.
        """
        return self._result(self._ask(id, action, options), timeout)

    async def acheck(self, id: Id, action: str, *, timeout: float = WAIT, **options: Unpack[StepOptions]) -> Verdict:
        """Do the same as `check`, without blocking the event loop."""
        verdict = self._ask(id, action, options)
        if self._disabled:
            return verdict.result()
        if loop_clock_is_fake() or self._courier().delivery.lacks_thread:
            return await asyncio.to_thread(self._result, verdict, timeout)
        try:
            return await asyncio.wait_for(asyncio.wrap_future(verdict), timeout)
        except asyncio.TimeoutError:
            raise SpexError("TIMEOUT", NO_VERDICT) from None

    def verify(self, id: Id, *more: Id) -> None:
        """For tests: raise AssertionError unless each instance exists, was checked and has no deviation.

        While a model learns, every step passes that the model takes for correct.
        """
        __tracebackhide__ = True  # pytest shows the caller instead
        if self._disabled:
            raise AssertionError(f"{DISABLED}: unset it, and run the tests under 'spex dev'")
        names = [self._scopes.apply(text_or_empty(each)) for each in (id, *more)]
        if "" in names:
            raise AssertionError("an id is unusable: give a text or a number")
        courier = self._courier()
        lines = [] if self.flush() else ["steps have not reached Spex: run the tests under 'spex dev'"]
        for name in names:
            faults = faults_of(courier.delivery.new_transport(), self._namespace, name)
            lines += [f"{name}: {fault}" for fault in faults]
        if lines:
            raise AssertionError("\n".join(lines))

    def baggage(self, id: Id, request_id: Id, incoming: HeaderValue = "") -> str:
        """Return the `baggage` header for a message that follows from a step, with the rest of an incoming header."""
        try:
            request = request_id_of(request_id)
        except Exception as error:  # the step has got a fresh id, so this one names no cause
            reraise_if_from_signal(error)
            request = ""
        return with_cause(header_text(incoming), self._namespace, self._scopes.apply(text_or_empty(id)), request)

    def scope(self, name: str = "") -> AbstractContextManager[None]:
        """For a test whose ids repeat those of other tests: give the ids of all threads a unique suffix meanwhile.

        The suffix has the name, so that a deviation shows its test. With unittest or Django, override `TestCase.run`
        to open the scope, and begin instances in `setUp`, not in `setUpTestData`.
        """
        return self._scopes.open(name)

    @property
    def stats(self) -> Stats:
        """The numbers to monitor."""
        courier = self._couriers.get(runtime())
        if courier is None:
            return Stats(waiting=0, dropped=0)
        queue = courier.queue
        with queue.lock:
            return Stats(waiting=len(queue.entries), dropped=queue.dropped, dropped_fields=queue.dropped_fields)

    def flush(self, timeout: float = WAIT) -> bool:
        """Wait until Spex has answered for all steps so far. Return False if the seconds run out."""
        return self._disabled or self._courier().delivery.flush(timeout)

    def close(self, timeout: float = WAIT) -> bool:
        """Flush, and stop the client. The end of the process does this too. Unsent steps stay in the directory.

        A later step starts the client again.
        """
        courier = self._couriers.get(runtime())
        return courier is None or courier.close(timeout)

    def __enter__(self) -> Spex:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _courier(self) -> Courier:
        """Return the courier of this process.

        A hook for forks could not make it: uWSGI runs no hooks, and gevent replaces locks and threads after them.
        """
        key = runtime()
        courier = self._couriers.get(key)
        if courier is not None:
            return courier
        new = Courier(Queue(self._namespace, self._directory, self._max_bytes), self._endpoints, self._errors.report)
        courier = self._couriers.setdefault(key, new)  # another thread may have been faster
        if courier is new:
            self._couriers = {key: courier}  # a child may get the id of an ancestor that has ended
            courier.start()
        return courier

    def _result(self, verdict: futures.Future[Verdict], timeout: float) -> Verdict:
        if not verdict.done() and self._courier().delivery.lacks_thread:
            self.flush(timeout)
            timeout = 0
        try:
            return verdict.result(timeout)
        except futures.TimeoutError:
            raise SpexError("TIMEOUT", NO_VERDICT) from None

    def _ask(self, id: Id, action: str, options: StepOptions) -> futures.Future[Verdict]:
        verdict: futures.Future[Verdict] = futures.Future()
        verdict.set_running_or_notify_cancel()  # a caller that gives up does not cancel the step
        self._add(id, {"action": action}, options, verdict)
        return verdict

    def _add(
        self, id: Id, step: dict[str, Any], options: Mapping[str, Any], verdict: futures.Future[Verdict] | None = None
    ) -> str:
        step["request_id"] = uuid7()
        step["event_time"] = timestamp()
        step["namespace"] = self._namespace
        step["process"] = this_thread()
        if self._sender:
            step["sender"] = self._sender
        entry = Entry("", b"", verdict)
        fault = None
        failure = None
        losses: list[str] = []
        try:
            if id is None:
                raise TypeError("its id is None")
            step["id"] = self._scopes.apply(id)
            entry.instance = f"{self._namespace}/{step['id']}"
            losses = add_options(step, options, self._namespace)
            if "spec" not in step and "after" not in step:
                step["after"] = [BEGINNING]
            entry.line = to_json(step).encode()
        except Exception as error:
            failure = error
            fault = f"it cannot be encoded: {type(error).__name__}: {text_or_empty(error)}"
        if not self._disabled:
            courier = self._courier()
            if losses:
                self._count_losses(courier.queue, entry, losses)
            courier.add(entry, fault, step)
        elif verdict:
            verdict.set_result(Verdict("unchecked", DISABLED, state="", revisable=False, unchecked_rules=[]))
        if failure is not None:
            # Only now, so that Spex learns of the step. Encoding it again could hang in the value that was too slow.
            reraise_if_from_signal(failure)
        return str(step["request_id"])

    def _count_losses(self, queue: Queue, entry: Entry, losses: list[str]) -> None:
        with queue.lock:
            queue.dropped_fields += len(losses)
            error = self._errors.error_for_losses(entry.instance, losses)
            if error:
                queue.errors.append(error)
