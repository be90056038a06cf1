"""The client."""

from __future__ import annotations

import asyncio
import atexit
import logging
import os
import time
from collections.abc import Callable, Mapping
from concurrent import futures
from multiprocessing import util as process_hooks
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._clock import uuid7
from ._context import sender_of, with_cause
from ._delivery import Delivery
from ._encoding import encode, text
from ._missing import name_of
from ._queue import Entry, Queue
from ._transport import Endpoints
from ._types import BeginOptions, Id, SpexError, Stats, StepOptions, Verdict
from ._verify import faults_of

if TYPE_CHECKING:
    from typing_extensions import Unpack

WAIT = 5.0
NO_VERDICT = "Spex has not answered in time, and the step stays in the queue"

_log = logging.getLogger("spex")
_open_clients: set[Spex] = set()


class Spex:
    """Reports steps to Spex. One client serves all threads, event loops and forked children of a process.

    The constructor raises for wrong options or an unusable directory, but does not need Spex to be available.

    Args:
        url: The HTTP addresses of nodes, separated by commas. Default: SPEX_URL, or http://127.0.0.1:7380.
        namespace: Default: SPEX_NAMESPACE, or "default".
        directory: Keeps the steps until Spex has them. Processes may share it. Default: SPEX_QUEUE_DIR, or none.
        max_bytes: Steps are dropped while so many bytes of JSON wait.
        token: Default: the content of SPEX_TOKEN_FILE, or SPEX_TOKEN.
        ca, cert, key: PEM files for TLS. Default: SPEX_CA, SPEX_CERT and SPEX_KEY.
        service, release, replica: Who takes the steps. Default: from OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES.
        on_error: Hears of outages, and of refused and dropped steps, in the client's thread. Default: a warning of
            the logger "spex" for each reason, once a minute.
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
        self._endpoints = Endpoints(url, token, ca, cert, key)
        self._namespace = namespace or os.getenv("SPEX_NAMESPACE") or "default"
        self._sender = sender_of(service, release, replica)
        self._max_bytes = max_bytes
        self._on_error = on_error
        self._warned_at: dict[str, float] = {}
        if directory is None:
            directory = os.getenv("SPEX_QUEUE_DIR")
        self._directory = Path(directory).absolute() if directory else None
        if self._directory:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            if not os.access(self._directory, os.W_OK):
                raise PermissionError(f"cannot write to {self._directory}: give Spex another directory")
        self._reset()
        with self._queue.lock:
            self._queue.recover(at_start=True)
            self._delivery.wake()
        _open_clients.add(self)

    def begin(self, spec: str, id: Id, **options: Unpack[BeginOptions]) -> str:
        """Report that an instance begins, and return the request id. It neither waits nor raises."""
        return self._add(id, {"spec": spec, "begins": True}, options)

    def step(self, id: Id, action: str, **options: Unpack[StepOptions]) -> str:
        """Report a step, and return its request id. It neither waits nor raises."""
        return self._add(id, {"action": action}, options)

    def check(self, id: Id, action: str, *, timeout: float = WAIT, **options: Unpack[StepOptions]) -> Verdict:
        """Report a step, and wait for its verdict. Spex stores a forbidden step too.

        Raises SpexError if the step is refused or dropped. After "TIMEOUT" it is still queued: do not report it again.
        """
        try:
            return self._ask(id, action, options).result(timeout)
        except futures.TimeoutError:
            raise SpexError("TIMEOUT", NO_VERDICT) from None

    async def acheck(self, id: Id, action: str, *, timeout: float = WAIT, **options: Unpack[StepOptions]) -> Verdict:
        """Do the same as `check`, without blocking the event loop."""
        try:
            return await asyncio.wait_for(asyncio.wrap_future(self._ask(id, action, options)), timeout)
        except asyncio.TimeoutError:
            raise SpexError("TIMEOUT", NO_VERDICT) from None

    def verify(self, id: Id, *more: Id) -> None:
        """For tests: raise AssertionError unless each instance exists, was checked and has no deviation."""
        __tracebackhide__ = True  # pytest shows the caller instead
        lines = [] if self.flush() else ["steps have not reached Spex: run the tests under 'spex dev'"]
        with self._queue.lock:
            gave_up = self._queue.dropped + self._queue.refused > 0
        for name in map(text, (id, *more)):
            faults = faults_of(self._delivery.new_transport(), self._namespace, name, gave_up)
            lines += [f"{name}: {fault}" for fault in faults]
        if lines:
            raise AssertionError("\n".join(lines))

    def baggage(self, id: Id, request_id: str, incoming: str = "") -> str:
        """Return the `baggage` header for a message that follows from a step, with the rest of an incoming header."""
        return with_cause(incoming, self._namespace, text(id), request_id)

    @property
    def stats(self) -> Stats:
        """The numbers to monitor."""
        with self._queue.lock:
            return Stats(waiting=len(self._queue.entries), dropped=self._queue.dropped)

    def flush(self, timeout: float = WAIT) -> bool:
        """Wait until Spex has answered for all steps so far. Return False if the seconds run out."""
        return self._delivery.flush(timeout)

    def close(self, timeout: float = WAIT) -> bool:
        """Flush, and stop the client. The end of the process does this too. Unsent steps stay in the directory."""
        flushed = self.flush(timeout)
        _open_clients.discard(self)
        with self._queue.lock:
            self._delivery.stopped.set()
            self._queue.seal()
            lost = sum(not entry.segment for entry in self._queue.entries if not entry.is_name)
        self._delivery.report_errors()
        if lost:
            self._report(SpexError("TIMEOUT", f"{lost} unsent steps are lost: give the client a directory"))
        return flushed

    def __enter__(self) -> Spex:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _reset(self) -> None:
        """Make what belongs to one process. After a fork, the parent sends the steps that were waiting."""
        self._queue = Queue(self._namespace, self._directory, self._max_bytes)
        self._delivery = Delivery(self._queue, self._endpoints, self._report)

    def _ask(self, id: Id, action: str, options: StepOptions) -> futures.Future[Verdict]:
        verdict: futures.Future[Verdict] = futures.Future()
        verdict.set_running_or_notify_cancel()  # a caller that gives up does not cancel the step
        self._add(id, {"action": action}, options, verdict)
        return verdict

    def _add(
        self, id: Id, step: dict[str, Any], options: Mapping[str, Any], verdict: futures.Future[Verdict] | None = None
    ) -> str:
        step["request_id"] = uuid7()
        step["namespace"] = self._namespace
        if self._sender:
            step["sender"] = self._sender
        entry = Entry("", b"", verdict)
        closed = self._delivery.stopped.is_set()
        fault = "the client is closed" if closed else None
        try:
            if id is None:
                raise TypeError("its id is None")
            step["id"] = text(id)
            entry.instance = f"{self._namespace}/{step['id']}"
            entry.line = encode(step, options)
        except Exception as error:
            fault = f"it cannot be encoded: {error!r}"
        queue = self._queue
        with queue.lock:
            fault = fault or queue.add(entry)
            if fault:
                queue.note_missing(name_of(step, options))
                queue.drop(entry, fault)
            self._delivery.wake(verdict is not None)
        if closed:
            self._delivery.tell_after_close()
            self._delivery.report_errors()
        return str(step["request_id"])

    def _report(self, error: SpexError) -> None:
        try:
            if self._on_error:
                self._on_error(error)
            elif time.time() - self._warned_at.get(error.reason, 0) >= 60:
                self._warned_at[error.reason] = time.time()
                _log.warning("spex: %s", error)
        except Exception:
            _log.exception("on_error has failed for: %s", error)


@atexit.register
def _close_all() -> None:
    for client in list(_open_clients):
        client.close()


def _reset_all() -> None:
    for client in _open_clients:
        client._reset()


def _close_with_worker(_: object = None) -> None:
    """The workers of multiprocessing end without atexit."""
    process_hooks.Finalize(None, _close_all, exitpriority=0)


_close_with_worker()
process_hooks.register_after_fork(Spex, _close_with_worker)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_all)
