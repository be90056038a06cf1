"""The entries that wait, within a bound, and the count of the steps that were dropped."""

import json
import secrets
import threading
from collections import OrderedDict, deque
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path

from ._spool import Segment, Spool
from ._types import SpexError, Verdict

MAX_STEP_BYTES = 64 << 10
MAX_GAPS = 10_000
MAX_ERRORS = 1000


@dataclass(eq=False, slots=True)
class Entry:
    """A step or a count of dropped steps that Spex has not confirmed."""

    instance: str  # "NAMESPACE/ID" for a step, and empty for a count
    line: bytes
    verdict: Future[Verdict] | None = None  # is set if a caller waits
    segment: Segment | None = None


class Queue:
    """Callers hold `lock`, which guards all fields. No method raises."""

    def __init__(self, namespace: str, directory: Path | None, max_bytes: int) -> None:
        self.lock = threading.RLock()  # reentrant, since a signal handler may report a step
        self.entries: dict[Entry, None] = {}  # the oldest comes first
        # Why instances lack a step. Their later steps are dropped, since Spex would take them for deviations.
        self.gaps: OrderedDict[str, str] = OrderedDict()
        self.errors: deque[SpexError] = deque(maxlen=MAX_ERRORS)  # for the handler, which runs without the lock
        self.dropped = 0
        self._namespace = namespace
        self._max_bytes = max_bytes
        self._bytes = 0
        self._spool = Spool(directory, 2 * max_bytes) if directory else None
        self._run = secrets.randbits(47)
        self._noted_count = 0
        self._note: Entry | None = None

    def add(self, entry: Entry) -> None:
        """Queue a step, or drop it."""
        size = len(entry.line)
        if entry.instance in self.gaps:
            self.drop(entry, f"an earlier step is missing: {self.gaps[entry.instance]}")
        elif size > MAX_STEP_BYTES:
            self.drop(entry, f"it has {size} bytes: send less data")
        elif self._bytes + size > self._max_bytes:
            self.drop(entry, "the queue is full: check Spex, or raise max_bytes")
        else:
            self._keep(entry)

    def drop(self, entry: Entry, why: str) -> None:
        self.dropped += 1
        self.note_gap(entry.instance, why)
        if self._note not in self.entries:
            self.note_dropped()
        self.remove(entry)
        error = SpexError("DROPPED", f"a step of {entry.instance!r} was dropped, since {why}")
        self.errors.append(error)
        if entry.verdict:
            entry.verdict.set_exception(error)

    def note_gap(self, instance: str, why: str) -> None:
        self.gaps.setdefault(instance, why)
        if len(self.gaps) > MAX_GAPS:
            self.gaps.popitem(last=False)

    def note_dropped(self) -> None:
        """Queue the count of dropped steps in place of the last count, if it has changed."""
        if self.dropped == self._noted_count:
            return
        last = self._note
        line = json.dumps({"namespace": self._namespace, "run": self._run, "count": self.dropped})
        self._noted_count = self.dropped
        self._note = Entry("", line.encode())
        self._keep(self._note)
        if last:
            self.remove(last)

    def remove(self, entry: Entry) -> None:
        if entry not in self.entries:
            return
        del self.entries[entry]
        self._bytes -= len(entry.line)
        try:
            if self._spool and entry.segment:
                self._spool.release(entry.segment)
        except OSError as error:
            self._disk_failed(error)

    def recover(self, at_start: bool) -> None:
        """Take over what other processes have left. After the start, half of the queue stays free for new steps."""
        if self._spool is None:
            return
        room = self._max_bytes if at_start else self._max_bytes // 2 - self._bytes
        try:
            for line, segment in self._spool.recover(room, also_fresh=at_start):
                entry = Entry("", line, segment=segment)
                self._keep(entry)
                try:
                    fields = json.loads(line.decode())
                    entry.instance = "" if "run" in fields else f"{fields['namespace']}/{fields['id']}"
                except (ValueError, TypeError, KeyError):
                    self.drop(entry, f"{segment.path} is damaged")
        except OSError as error:
            self._disk_failed(error)

    def seal(self, only_if_due: bool = False) -> None:
        """Note the dropped steps, and end the file that is being written."""
        self.note_dropped()
        try:
            if self._spool:
                self._spool.seal(only_if_due)
        except OSError as error:
            self._disk_failed(error)

    def _keep(self, entry: Entry) -> None:
        self.entries[entry] = None
        self._bytes += len(entry.line)
        try:
            if self._spool and not entry.segment:
                entry.segment = self._spool.append(entry.line)
        except OSError as error:
            self._disk_failed(error)

    def _disk_failed(self, error: OSError) -> None:
        self.errors.append(SpexError("DIRECTORY", f"the directory fails, so a kill may lose steps: {error}"))
