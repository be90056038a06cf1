"""Sends a queue in two lanes, each a thread with one batch at a time. An instance is in one lane, and so in order.

An instance whose step must be repeated moves to the retry lane, which tries one node after the other. The main lane
follows it to a node that takes such a step. So the client leaves a node that is cut off, but not for a dead shard.
"""

import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from ._context import this_process
from ._queue import Entry, Queue
from ._transport import Endpoints, Transport, error_of
from ._types import SpexError, Verdict

LINGER = 0.02
MAX_PAUSE = 1.0
BATCH_STEPS = 500
BATCH_BYTES = 512 << 10

# The reasons that no retry mends.
FINAL = {
    "INVALID_ARGUMENT",
    "LIMIT_EXCEEDED",
    "RESERVED_NAME",
    "REQUEST_ID_REUSED",
    "OUTCOME_UNKNOWN",
    "MODEL_LIMIT",
    "INSTANCE_IDENTIFIER_NOT_FOUND",
    "INSTANCE_IDENTIFIER_ALREADY_IN_USE",
    "SPECIFICATION_NOT_FOUND",
    "IMPL_MODEL_NOT_FOUND",
}


class Delivery:
    """The threads of one process."""

    def __init__(self, queue: Queue, endpoints: Endpoints, report: Callable[[SpexError], None]) -> None:
        self._queue = queue
        self._endpoints = endpoints
        self._transport = Transport(endpoints)
        self._report = report
        self._changed = threading.Condition(queue.lock)  # guards the next four fields
        self._unstarted = [self._run, self._run_retries]
        self._retrying: set[str] = set()  # the instances of the retry lane
        self._idle = False
        self._urgent = False
        self._has_retries = threading.Condition(queue.lock)
        self.stopped = threading.Event()

    def new_transport(self) -> Transport:
        """Return a transport for another thread, which begins at the node that takes the steps."""
        return Transport(self._endpoints, self._transport.node)

    def wake(self, urgent: bool = False) -> None:
        """Have new entries sent soon, or at once. The caller holds the lock of the queue."""
        if self._unstarted:
            with suppress(RuntimeError):  # the interpreter ends, or has too many threads
                while self._unstarted:
                    threading.Thread(target=self._unstarted[0], name="spex", daemon=True).start()
                    del self._unstarted[0]
        if urgent or self._idle:
            self._urgent |= urgent
            self._idle = False
            self._changed.notify_all()

    def flush(self, timeout: float) -> bool:
        end = time.monotonic() + timeout
        with self._changed:
            if not self._wait_for(list(self._queue.entries), end):
                return False
            self._queue.note_dropped()  # a refusal may have dropped further steps
            return self._wait_for([entry for entry in self._queue.entries if not entry.instance], end)

    def report_errors(self) -> None:
        with self._changed:
            errors = list(self._queue.errors)
            self._queue.errors.clear()
        for error in errors:
            self._report(error)

    def _wait_for(self, entries: list[Entry], end: float) -> bool:
        if entries:
            self.wake(urgent=True)
        while entries:
            if entries[-1] not in self._queue.entries:
                entries.pop()
            elif self.stopped.is_set() or not self._changed.wait(end - time.monotonic()):
                return False
        return True

    def _run(self) -> None:
        pause = LINGER
        next_recovery = 0.0
        while not self.stopped.is_set():
            blocked: set[str] = set()
            failed = True
            try:
                for batch in self._batches(self._await_entries(), blocked):
                    # The batch may have a new instance of a dead shard, for which the others must not wait long.
                    hurried = bool(self._retrying) and pause == LINGER
                    unserved = self._send(self._transport, batch, hurried)
                    blocked |= unserved
                    self._hand_over(unserved)
                failed = False
                if time.monotonic() > next_recovery:
                    next_recovery = time.monotonic() + MAX_PAUSE
                    with self._changed:
                        self._queue.recover(at_start=False)
            except Exception as error:  # the thread must outlive any response
                self._report(_as_spex_error(error))
            self.report_errors()
            pause = min(2 * pause, MAX_PAUSE) if failed else LINGER
            if failed:
                self._rest(pause)
        self._transport.close()

    def _hand_over(self, instances: set[str]) -> None:
        if instances:
            with self._changed:
                self._retrying |= instances
                self._has_retries.notify()

    def _run_retries(self) -> None:
        while not self.stopped.is_set():
            with self._changed:
                self._has_retries.wait_for(lambda: self._retrying, MAX_PAUSE)
            transport = Transport(self._endpoints, self._transport.node + 1)
            pause = 2 * LINGER
            while self._retrying and self._rest(pause):
                try:
                    self._retry(transport)
                except Exception as error:  # the thread must outlive any response
                    with self._changed:
                        self._queue.errors.append(_as_spex_error(error))
                pause = min(2 * pause, MAX_PAUSE)
            transport.close()

    def _retry(self, transport: Transport) -> None:
        """Try each step of the retry lane once, and return the instances that got through to the main lane."""
        with self._changed:
            instances = set(self._retrying)
            entries = [entry for entry in self._queue.entries if entry.instance in instances]
        blocked: set[str] = set()
        for batch in self._batches(entries, blocked):
            blocked |= self._send(transport, batch, hurried=False)
            if any(entry.instance not in blocked for entry in batch):
                self._transport.node = transport.node
        if blocked:
            transport.node += 1
        with self._changed:
            self._retrying -= instances - blocked
            self.wake()

    def _rest(self, pause: float) -> bool:
        """Wait for about so many seconds. Return False if the client was closed."""
        return not self.stopped.wait(pause * random.SystemRandom().uniform(0.5, 1.5))

    def _await_entries(self) -> list[Entry]:
        with self._changed:
            self._idle = all(entry.instance in self._retrying for entry in list(self._queue.entries))
            self._changed.wait_for(lambda: not self._idle, MAX_PAUSE)
            self._changed.wait_for(lambda: self._urgent, LINGER)
            self._urgent = False
            self._queue.seal(only_if_due=True)
            return [entry for entry in list(self._queue.entries) if entry.instance not in self._retrying]

    def _batches(self, entries: list[Entry], blocked: set[str]) -> Iterator[list[Entry]]:
        """Yield the steps of instances that are not blocked. Each count follows alone, so that it holds up no step."""
        batch: list[Entry] = []
        size = 0
        for entry in entries:
            if batch and entry.segment is not batch[-1].segment and _process_of(entry) != _process_of(batch[-1]):
                yield batch  # a request names one process
                batch = []
                size = 0
            if not entry.instance or entry.instance in blocked or entry not in self._queue.entries:
                continue
            batch.append(entry)
            size += len(entry.line)
            if len(batch) >= BATCH_STEPS or size >= BATCH_BYTES:
                yield batch
                batch = []
                size = 0
        if batch:
            yield batch
        yield from ([entry] for entry in entries if not entry.instance)

    def _send(self, transport: Transport, batch: list[Entry], hurried: bool) -> set[str]:
        """Return the instances whose steps must be sent again."""
        is_count = not batch[0].instance
        field = b"dropped" if is_count else b"transitions"
        brief = b"false" if any(entry.verdict for entry in batch) else b"true"
        body = b'{"brief":%b,"%b":[%b]}' % (brief, field, b",".join(entry.line for entry in batch))
        results = transport.request("/v1/transitions:batch", body, hurried, _process_of(batch[0])).get("results")
        if results is None or len(results) != (0 if is_count else len(batch)):
            raise SpexError("UNAVAILABLE", "the response is not from Spex: check the URL")
        blocked: set[str] = set()
        refused: set[str] = set()
        with self._changed:
            for entry, result in zip(batch, results or [{}], strict=True):
                if "error" in result:
                    error = error_of(result["error"], f"{entry.instance!r}: ")
                    self._queue.errors.append(error)
                    if error.reason not in FINAL:
                        blocked.add(entry.instance)
                        continue
                    if error.reason != "OUTCOME_UNKNOWN":
                        refused.add(entry.instance)
                        self._queue.note_gap(entry.instance, result["error"]["message"])
                    if entry.verdict:
                        entry.verdict.set_exception(error)
                elif entry.verdict:
                    entry.verdict.set_result(_verdict_of(result["response"]))
                self._queue.remove(entry)
            if refused:
                for entry in [entry for entry in self._queue.entries if entry.instance in refused]:
                    self._queue.drop(entry, "Spex has refused an earlier step")
            self._changed.notify_all()
        return blocked


def _process_of(entry: Entry) -> str:
    return entry.segment.process if entry.segment else this_process()


def _as_spex_error(error: Exception) -> SpexError:
    return error if isinstance(error, SpexError) else SpexError("INTERNAL", repr(error))


def _verdict_of(response: dict[str, Any]) -> Verdict:
    skipped = not response["conformance"] or response["effect"] in ("EFFECT_SKIPPED", "EFFECT_OUT_OF_ORDER")
    return Verdict(
        conformance="unchecked" if skipped else response["conformance"],
        explanation=response["explanation"],
        state=response["state"],
        revisable=response["revisable"],
        unchecked_rules=response["unchecked_rules"],
    )
