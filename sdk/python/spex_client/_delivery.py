"""Sends a queue in two lanes, each a thread with one batch at a time. An instance is in one lane, and so in order.

An instance whose step must be repeated moves to the retry lane, which tries one node after the other. The main lane
follows it to a node that takes such a step. So the client leaves a node that is cut off, but not for a dead shard.
Where no thread can run, the caller of `flush` does the work of both lanes. A deferrable batch has a thread of its own.
"""

import json
import math
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from ._clock import monotonic
from ._context import this_process
from ._deferral import Deferral, flush_steps
from ._hosts import may_start_threads
from ._missing import name_of, name_of_refused, request_of
from ._queue import Entry, Queue
from ._signals import reraise_if_from_signal
from ._transport import TOO_LARGE, Endpoints, Transport, error_of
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
        self._pid = os.getpid()
        self._batch_bytes = BATCH_BYTES  # status 413 lowers it
        self._changed = threading.Condition(queue.lock)  # guards the next seven fields
        self._unstarted = [self._run, self._run_retries]
        self._retrying: set[str] = set()  # the instances of the retry lane
        self._deferral = Deferral(endpoints)
        self._idle = False
        self._urgent = False
        self._failures = 0  # the rounds of the main lane that have failed in a row
        self.lacks_thread = True  # whether the main lane has none
        self._has_work = threading.Condition(queue.lock)
        self._has_retries = threading.Condition(queue.lock)
        self.stopped = threading.Event()

    def new_transport(self) -> Transport:
        """Return a transport for another thread, which begins at the node that takes the steps."""
        return Transport(self._endpoints, self._transport.node)

    def wake(self, urgent: bool = False) -> None:
        """Have new entries sent soon, or at once. The caller holds the lock of the queue."""
        if self._unstarted and not self.stopped.is_set() and may_start_threads():
            self._start_threads()
        if urgent:
            self._deferral.suspend()
        if urgent or self._idle:
            self._urgent |= urgent
            self._idle = False
            self._has_work.notify()

    def flush(self, timeout: float, patient: bool = True) -> bool:
        """Wait for the entries so far, and for the backlog. Unless patient, give up once Spex is unreachable."""
        end = monotonic() + timeout
        queue = self._queue
        with self._changed:
            if self.lacks_thread:
                self._failures = 0  # nothing has tried since the last call
            entries = list(queue.entries)
            if queue.backlog.next_name:
                self.wake(urgent=True)
            while queue.backlog.next_name:
                if not self._wait(end, patient):
                    return False
            entries += [entry for entry in queue.entries if entry.recovered]
            if not self._wait_for(entries, end, patient):
                return False
            queue.note_dropped()
            # A refusal may have added a name.
            return self._wait_for([entry for entry in queue.entries if not entry.is_step], end, patient)

    def report_errors(self) -> None:
        with self._changed:
            errors = list(self._queue.errors)
            self._queue.errors.clear()
        for error in errors:
            self._report(error)

    def _wait_for(self, entries: list[Entry], end: float, patient: bool) -> bool:
        if entries:
            self.wake(urgent=True)
        while entries:
            if entries[-1] not in self._queue.entries:
                entries.pop()
            elif not self._wait(end, patient):
                return False
        return True

    def _wait(self, end: float, patient: bool) -> bool:
        """Wait for a change, or return False if there is no point in that. The caller holds the lock of the queue."""
        # Each node gets a try, after one failure that may come from an old connection.
        unreachable = self._failures > len(self._endpoints.urls)
        hopeless = self.stopped.is_set() or (unreachable and not patient)
        if hopeless or monotonic() >= end:
            return False
        self._deferral.suspend()
        if self.lacks_thread:
            self._work_in_caller(end)
        else:
            # gevent loses the notifications of a thread that began before its patch.
            self._changed.wait(min(end - monotonic(), 5 * LINGER))
        return True

    def _work_in_caller(self, end: float) -> None:
        if self._failures or self._retrying:
            self._changed.wait(min(LINGER * (1 + self._failures), end - monotonic()))
        if self._retrying:
            self._retrying.clear()
            self._transport.node += 1
        self._transport.deadline = end
        try:
            self._work()
        finally:
            self._transport.deadline = math.inf
            self._transport.close()  # a forked child must not inherit the connection
        if not self._queue.entries:
            self._queue.seal()

    def _start_threads(self) -> None:
        while self._unstarted:
            lane = self._unstarted.pop(0)
            self.lacks_thread = self._run in self._unstarted  # a signal handler may report a step during the start
            try:
                threading.Thread(target=lane, name="spex", daemon=True).start()
            except RuntimeError:  # the interpreter ends, or has too many threads
                self._unstarted.insert(0, lane)
                self.lacks_thread = self._run in self._unstarted
                return

    def _goes_on(self, lane: Callable[[], None]) -> bool:
        """Say whether the thread of a lane is still needed. If not, the next step starts a new thread."""
        self._halt_if_inherited()
        with self._changed:
            if not self.stopped.is_set():
                return True
            if lane == self._run:
                self._transport.close()
                self._deferral.close()
                self.lacks_thread = True
            self._unstarted.append(lane)
            return False

    def _halt_if_inherited(self) -> None:
        """The threads of gevent survive a fork. In the child, they must leave the parent's files and sockets alone.

        They must not end either: newer Pythons then print a KeyError.
        """
        while os.getpid() != self._pid:
            time.sleep(3600)

    def _run(self) -> None:
        pause = LINGER
        while self._goes_on(self._run):
            self._await_entries()
            self._halt_if_inherited()
            if self.stopped.is_set():
                continue
            self._work()
            pause = min(2 * pause, MAX_PAUSE) if self._failures else LINGER
            if self._failures:
                self._rest(pause)

    def _work(self) -> None:
        """Make one round of the main lane."""
        failures = 0
        try:
            with self._changed:
                self._queue.seal(only_if_due=True)
                entries = self._queue.due(self._retrying)
                deferred = self._defer(entries)
            if not deferred:
                self._round(self._after_deferred(entries), may_hurry=not self._failures)
        except Exception as error:  # the thread must outlive any response
            reraise_if_from_signal(error)
            self._halt_if_inherited()
            failures = self._failures + 1
            self._report(_as_spex_error(error))
        self.report_errors()
        with self._changed:
            self._failures = failures
            self._changed.notify_all()

    def _defer(self, entries: list[Entry]) -> bool:
        """Send the new entries as a deferrable batch, or return False. The caller holds the lock of the queue."""
        has_trouble = self._unstarted or self._retrying or self._failures
        has_backlog = len(entries) >= BATCH_STEPS or self._queue.backlog.next_name
        if has_trouble or has_backlog:
            return False
        under_way = self._deferral.entries()
        batch = [entry for entry in entries if entry not in under_way]
        if not self._deferral.admits(batch) or sum(len(entry.line) for entry in batch) > self._batch_bytes:
            return False
        if batch:
            self._deferral.batches.append(batch)
            try:
                threading.Thread(target=self._send_deferrable, args=[batch], name="spex", daemon=True).start()
            except RuntimeError:  # the interpreter ends, or has too many threads
                self._deferral.batches.remove(batch)
                return False
        return True

    def _send_deferrable(self, batch: list[Entry]) -> None:
        """Try a batch once. The lanes take over what is left of it."""
        self._halt_if_inherited()
        with self._changed:
            transport = self._deferral.borrow(self._transport.node)
        blocked: set[str] = set()
        try:
            self._send(transport, batch, blocked, hurried=False)
        except Exception as error:  # the batch must end, whatever the response
            self._halt_if_inherited()
            with self._changed:
                self._transport.node = transport.node
                self._queue.errors.append(_as_spex_error(error))
                self._deferral.suspend()
        with self._changed:
            self._hand_over(blocked)
            self._deferral.batches.remove(batch)
            self._deferral.give_back(transport)
            if self.stopped.is_set():
                self._deferral.close()
            if self._queue.errors or any(entry in self._queue.entries for entry in batch):
                self.wake()
            self._changed.notify_all()

    def _after_deferred(self, entries: list[Entry]) -> list[Entry]:
        """Flush the deferrable batches and wait for them. Return the entries that are still of the main lane."""
        with self._changed:
            deferred = list(self._deferral.entries())
            transport = self._deferral.borrow(self._transport.node) if deferred else None
        if transport:
            flush_steps(transport, deferred)
        with self._changed:
            if transport:
                self._deferral.give_back(transport)
            while self._deferral.batches:
                self._changed.wait(LINGER)
            return [entry for entry in entries if entry.instance not in self._retrying]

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

    def _hand_over(self, instances: set[str]) -> None:
        if instances:
            with self._changed:
                self._retrying |= instances
                self._has_retries.notify()

    def _run_retries(self) -> None:
        while self._goes_on(self._run_retries):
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
        entries.sort(key=lambda entry: not entry.recovered)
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

    def _await_entries(self) -> None:
        with self._changed:
            if self._queue.can_recover:
                return
            deferred = self._deferral.entries()
            entries = list(self._queue.entries)
            self._idle = all(entry in deferred or entry.instance in self._retrying for entry in entries)
            if self._idle and not self._urgent:
                self._has_work.wait(MAX_PAUSE)
            if not self._urgent:
                self._has_work.wait(LINGER)
            self._urgent = False

    def _batches(self, entries: list[Entry], blocked: set[str]) -> Iterator[list[Entry]]:
        """Yield the steps of instances that are not blocked."""
        batch: list[Entry] = []
        size = 0
        for entry in entries:
            if batch and (size + len(entry.line) > self._batch_bytes or _differ_in_process(entry, batch[-1])):
                yield batch
                batch = []
                size = 0
            if entry.instance in blocked or entry not in self._queue.entries:
                continue
            batch.append(entry)
            size += len(entry.line)
            if len(batch) >= BATCH_STEPS:
                yield batch
                batch = []
                size = 0
        if batch:
            yield batch

    def _tell(self, transport: Transport, notes: list[Entry]) -> None:
        """Send counts and names, apart from the steps, which must not fail with them."""
        for count in (note for note in notes if not note.is_name):
            self._post(transport, b'{"dropped":[%b]}' % count.line, [count])
            self._remove([count])
        for names in self._batches([note for note in notes if note.is_name], set()):
            try:
                self._post(transport, request_of(name.line for name in names), names)
            except SpexError as error:
                if error.reason == TOO_LARGE and len(names) > 1:
                    self._tell(transport, names)
                elif error.reason == TOO_LARGE:
                    self._report(SpexError("DROPPED", f"the name of a dropped step is lost, since {error}"))
                elif error.reason in FINAL:
                    self._report(SpexError(error.reason, f"Spex has refused the names of dropped steps: {error}"))
                else:
                    raise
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
        try:
            results = self._post(transport, body, batch, hurried)
        except SpexError as failure:
            if failure.reason != TOO_LARGE:
                raise
            if len(batch) == 1:
                with self._changed:
                    self._queue.note_missing(name_of(json.loads(batch[0].line)))
                    self._queue.drop(batch[0], f"{failure}: raise the limit of the proxy")
            for part in self._batches(batch, blocked):
                self._send(transport, part, blocked, hurried)
            return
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

    def _post(
        self, transport: Transport, body: bytes, batch: list[Entry], hurried: bool = False
    ) -> list[dict[str, Any]]:
        """Return a result for each step of a batch. Status 413 halves the next batches, which grow again slowly."""
        self._halt_if_inherited()
        with self._changed:
            deferrable = any(batch is first_try for first_try in self._deferral.batches)
        try:
            results = transport.request(BATCH_PATH, body, hurried, _process_of(batch[0]), deferrable).get("results")
        except SpexError as error:
            if error.reason == TOO_LARGE:
                self._batch_bytes = sum(len(entry.line) for entry in batch) // 2
            raise
        self._halt_if_inherited()
        if not isinstance(results, list) or len(results) != (len(batch) if batch[0].is_step else 0):
            raise SpexError("UNAVAILABLE", "the response is not from Spex: check the URL")
        self._batch_bytes = min(self._batch_bytes + self._batch_bytes // 64 + 1, BATCH_BYTES)
        self._failures = 0
        return results

    def _note_refused(self, entry: Entry, error: SpexError) -> None:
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


def _differ_in_process(one: Entry, other: Entry) -> bool:
    """A request names one process."""
    return one.segment is not other.segment and _process_of(one) != _process_of(other)


def _process_of(entry: Entry) -> str:
    return entry.segment.process if entry.segment else this_process()


def _as_spex_error(error: Exception) -> SpexError:
    return error if isinstance(error, SpexError) else SpexError("INTERNAL", repr(error))


def _verdict_of(response: dict[str, Any]) -> Verdict:
    return Verdict(
        conformance=response["conformance"] or "unchecked",
        explanation=response["explanation"],
        state=response["state"],
        revisable=response["revisable"],
        unchecked_rules=response["unchecked_rules"],
    )
