"""Sends a queue in two lanes, each a thread with one batch at a time. An instance is in one lane, and so in order.

An instance whose step must be repeated moves to the retry lane, which tries one node after the other. The main lane
follows it to a node that takes such a step. So the client leaves a node that is cut off, but not for a dead shard.
"""

import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from typing import Any

from ._context import this_process
from ._missing import name_of_refused, request_of
from ._queue import Entry, Queue
from ._transport import Endpoints, Transport, error_of
from ._types import SpexError, Verdict

LINGER = 0.02
MAX_PAUSE = 1.0
BATCH_PATH = "/v1/transitions:batch"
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
        self._changed = threading.Condition(queue.lock)  # guards the next five fields
        self._unstarted = [self._run, self._run_retries]
        self._retrying: set[str] = set()  # the instances of the retry lane
        self._idle = False
        self._urgent = False
        self._telling = False  # whether the thread of tell_after_close runs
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
            self._queue.note_dropped()
            # A refusal may have added a name.
            return self._wait_for([entry for entry in self._queue.entries if not entry.is_step], end)

    def tell_after_close(self) -> None:
        """Try once to tell Spex of the dropped steps. The end of the process waits for that."""
        with self._changed, suppress(RuntimeError):  # the interpreter ends, or has too many threads
            self._queue.note_dropped()
            if not self._telling:
                threading.Thread(target=self._run_after_close, name="spex", daemon=False).start()
                self._telling = True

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
            failed = True
            try:
                self._round(self._await_entries(), may_hurry=pause == LINGER)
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

    def _round(self, entries: list[Entry], may_hurry: bool) -> None:
        """Try each entry of the main lane once. A name goes between the earlier and the later steps of its instance."""
        blocked: set[str] = set()

        def send(steps: list[Entry]) -> None:
            for batch in self._batches(steps, blocked):
                # The batch may have a new instance of a dead shard, for which the others must not wait long.
                self._send(self._transport, batch, blocked, hurried=may_hurry and bool(self._retrying))
                if blocked:
                    self._hand_over({entry.instance for entry in batch} & blocked)

        earlier, notes, later = _split(entries)
        send(earlier)
        try:
            self._tell(self._transport, [note for note in notes if note.instance not in blocked])
        finally:
            send(later)

    def _run_after_close(self) -> None:
        failed = False
        while True:
            with self._changed:
                self._queue.seal()
                notes = [entry for entry in self._queue.entries if not entry.is_step]
                if failed or not notes:
                    self._telling = False
                    return
            try:
                with closing(self.new_transport()) as transport:
                    self._tell(transport, notes)
            except Exception:  # the handler has heard of the drop
                failed = True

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
        earlier, _, _ = _split(entries)  # the main lane sends the rest
        for batch in self._batches(earlier, blocked):
            self._send(transport, batch, blocked, hurried=False)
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
        """Yield the steps of instances that are not blocked."""
        batch: list[Entry] = []
        size = 0
        for entry in entries:
            if batch and entry.segment is not batch[-1].segment and _process_of(entry) != _process_of(batch[-1]):
                yield batch  # a request names one process
                batch = []
                size = 0
            if entry.instance in blocked or entry not in self._queue.entries:
                continue
            batch.append(entry)
            size += len(entry.line)
            if len(batch) >= BATCH_STEPS or size >= BATCH_BYTES:
                yield batch
                batch = []
                size = 0
        if batch:
            yield batch

    def _tell(self, transport: Transport, notes: list[Entry]) -> None:
        """Send counts and names, apart from the steps, which must not fail with them."""
        for count in (note for note in notes if not note.is_name):
            _post(transport, b'{"dropped":[%b]}' % count.line, [count])
            self._remove([count])
        for names in self._batches([note for note in notes if note.is_name], set()):
            try:
                _post(transport, request_of(name.line for name in names), names)
            except SpexError as error:
                if error.reason not in FINAL:
                    raise
                self._report(SpexError(error.reason, f"Spex takes no names of dropped steps, so upgrade it: {error}"))
            self._remove(names)

    def _remove(self, entries: list[Entry]) -> None:
        with self._changed:
            for entry in entries:
                self._queue.remove(entry)
            self._changed.notify_all()

    def _send(self, transport: Transport, batch: list[Entry], blocked: set[str], hurried: bool) -> None:
        """Send steps, and add to `blocked` the instances that must be tried again later."""
        request = batch
        while request:
            self._attempt(transport, request, blocked, hurried)
            batch = [entry for entry in batch if entry in self._queue.entries and entry.instance not in blocked]
            # Spex counts each skipped step as refused. With one step of each instance, it skips none again.
            firsts = {entry.instance: entry for entry in reversed(batch)}
            request = list(firsts.values())

    def _attempt(self, transport: Transport, batch: list[Entry], blocked: set[str], hurried: bool) -> None:
        """Make one request. The steps that Spex has skipped behind a refused one stay in the queue."""
        brief = b"false" if any(entry.verdict for entry in batch) else b"true"
        body = b'{"brief":%b,"transitions":[%b]}' % (brief, b",".join(entry.line for entry in batch))
        results = _post(transport, body, batch, hurried)
        refused: set[str] = set()
        with self._changed:
            for entry, result in zip(batch, results, strict=True):
                if "error" in result and entry.instance in refused:
                    continue
                if "error" in result:
                    error = error_of(result["error"], f"{entry.instance!r}: ")
                    self._queue.errors.append(error)
                    if error.reason not in FINAL:
                        blocked.add(entry.instance)
                        continue
                    refused.add(entry.instance)
                    self._note_refused(entry, error)
                elif entry.verdict:
                    entry.verdict.set_result(_verdict_of(result["response"]))
                self._queue.remove(entry)
            self._changed.notify_all()

    def _note_refused(self, entry: Entry, error: SpexError) -> None:
        self._queue.refused += 1
        name = name_of_refused(entry.line, error.reason)
        if name:
            self._queue.note_missing(name)
        if entry.verdict:
            entry.verdict.set_exception(error)


def _split(entries: list[Entry]) -> tuple[list[Entry], list[Entry], list[Entry]]:
    """Return the steps that follow no name of their instance, the counts and names, and the other steps."""
    earlier: list[Entry] = []
    notes: list[Entry] = []
    later: list[Entry] = []
    named: set[str] = set()
    for entry in entries:
        if not entry.is_step:
            notes.append(entry)
            named.add(entry.instance)
        elif entry.instance in named:
            later.append(entry)
        else:
            earlier.append(entry)
    return earlier, notes, later


def _post(transport: Transport, body: bytes, batch: list[Entry], hurried: bool = False) -> list[dict[str, Any]]:
    """Return a result for each step of a batch."""
    results = transport.request(BATCH_PATH, body, hurried, _process_of(batch[0])).get("results")
    if not isinstance(results, list) or len(results) != (len(batch) if batch[0].is_step else 0):
        raise SpexError("UNAVAILABLE", "the response is not from Spex: check the URL")
    return results


def _process_of(entry: Entry) -> str:
    return entry.segment.process if entry.segment else this_process()


def _as_spex_error(error: Exception) -> SpexError:
    return error if isinstance(error, SpexError) else SpexError("INTERNAL", repr(error))


def _verdict_of(response: dict[str, Any]) -> Verdict:
    skipped = not response["conformance"] or response["effect"] in ("EFFECT_SKIPPED", "EFFECT_OUT_OF_ORDER")
    excused = response["conformance"] == "ok" and any(
        finding["reason"] == "UNCHECKED_REASON_MISSING_STEP" and not finding["rule"] for finding in response["findings"]
    )
    return Verdict(
        conformance="unchecked" if skipped or excused else response["conformance"],
        explanation=response["explanation"],
        state=response["state"],
        revisable=response["revisable"],
        unchecked_rules=response["unchecked_rules"],
    )
