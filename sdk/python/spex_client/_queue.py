"""The entries that wait, within a bound, and the count and the names of the steps that were dropped."""

import json
import secrets
import threading
from collections import OrderedDict, deque
from concurrent.futures import Future
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path

from ._backlog import Backlog
from ._encoding import BEGINNING, MAX_STEP_BYTES
from ._missing import Name
from ._signals import reraise_if_from_signal
from ._spool import STEPS, Segment, Spool
from ._types import SpexError, Verdict

MAX_EXACT_NAMES = 10_000
MAX_BROAD_NAMES = 20_000
NAME_FILE_BYTES = 32 << 20
MAX_RECOVERED_BYTES = 32 << 20  # only entries that must be repeated add up to this
MAX_ERRORS = 1000


@dataclass(eq=False, slots=True)
class Entry:
    """A step, the name of a dropped step or a count of dropped steps that Spex has not confirmed."""

    instance: str  # "NAMESPACE/ID" for a step or a name, and empty for a count
    line: bytes
    verdict: Future[Verdict] | None = None  # is set if a caller waits
    segment: Segment | None = None
    is_name: bool = False
    recovered: bool = False  # whether it comes from the file of another process

    @property
    def is_step(self) -> bool:
        return bool(self.instance) and not self.is_name


class Queue:
    """Callers hold `lock`, which guards all fields. No method raises, unless a signal handler does."""

    def __init__(self, namespace: str, directory: Path | None, max_bytes: int) -> None:
        self.lock = threading.RLock()  # reentrant, since a signal handler may report a step
        self.entries: dict[Entry, None] = {}  # the oldest comes first
        self.errors: deque[SpexError] = deque(maxlen=MAX_ERRORS)  # for the handler, which runs without the lock
        self.dropped = 0
        self.dropped_fields = 0
        self.directory = directory
        self._namespace = namespace
        self._max_bytes = max_bytes
        self._bytes = 0
        self._recovered_bytes = 0
        self._spool = Spool(directory, STEPS, 2 * max_bytes) if directory else None
        self._name_spool = Spool(directory, ".missing", NAME_FILE_BYTES) if directory else None
        self._names = 0
        # Each of these names also stands for the drops that follow it, until a step of its instance is queued.
        self._broad: OrderedDict[Entry, None] = OrderedDict()
        self._covering: dict[str, Entry] = {}  # by instance: the broad name that no step has followed
        self._run = secrets.randbits(47)
        self._noted_count = 0
        self._note: Entry | None = None
        spools = [spool for spool in (self._spool, self._name_spool) if spool]
        self.backlog = Backlog(spools, namespace, self.errors.append)
        self.backlog.scan(also_young=True)

    def add(self, entry: Entry) -> str | None:
        """Queue a step, or return why it must be dropped."""
        size = len(entry.line)
        if size > MAX_STEP_BYTES:
            return f"it has {size} bytes: send less data"
        if self._bytes + size > self._max_bytes:
            return "the queue is full: check Spex, or raise max_bytes"
        self._covering.pop(entry.instance, None)
        self._keep(entry)
        return None

    def drop(self, entry: Entry, why: str) -> None:
        self.dropped += 1
        if self._note not in self.entries:
            self.note_dropped()
        self.remove(entry)
        error = SpexError("DROPPED", f"a step of {entry.instance!r} was dropped, since {why}")
        self.errors.append(error)
        if entry.verdict:
            entry.verdict.set_exception(error)

    def note_missing(self, name: Name) -> None:
        """Queue a name. A long outage keeps its first and its last names, whose instances have other steps in Spex."""
        instance = f"{name['namespace']}/{name['id']}"
        broad = self._names >= MAX_EXACT_NAMES
        covered = broad and instance in self._covering and "has_negative" not in name
        if not name["id"] or covered:
            return
        if broad and name["action"] != BEGINNING:
            name = {**name, "action": "", "request_id": ""}
        entry = Entry(instance, json.dumps(name, separators=(",", ":")).encode(), is_name=True)
        self._keep(entry)
        if broad:
            self._broad[entry] = None
            self._covering[instance] = entry
        if len(self._broad) > MAX_BROAD_NAMES:
            self._forget_instance(next(iter(self._broad)))

    def _forget_instance(self, entry: Entry) -> None:
        """Remove a name. One name without an id stands for all such steps, from the first until Spex has that name."""
        self.remove(entry)
        name = json.loads(entry.line)
        instance = f"{name['namespace']}/"
        if instance not in self._covering:
            line = json.dumps({"namespace": name["namespace"], "event_time": name["event_time"]})
            self._covering[instance] = Entry(instance, line.encode(), is_name=True)
            self._keep(self._covering[instance])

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
        if entry.recovered:
            self._recovered_bytes -= len(entry.line)
        elif entry.is_name:
            self._names -= 1
            self._broad.pop(entry, None)
            if self._covering.get(entry.instance) is entry:
                del self._covering[entry.instance]
        else:
            self._bytes -= len(entry.line)
        spool = self._spool_of(entry)
        try:
            if spool and entry.segment:
                spool.release(entry.segment)
        except OSError as error:
            self._disk_failed(error)

    @property
    def can_recover(self) -> bool:
        return self.backlog.next_name is not None and self._recovered_bytes < MAX_RECOVERED_BYTES

    def due(self, excluded: set[str]) -> list[Entry]:
        """Return the entries to send next, without those of some instances.

        The files of this process and of others go in the order of their times. A step that overtook the earlier steps
        of its instance would look forbidden for a while. Only steps that could otherwise be lost do not wait.
        """
        self.backlog.scan_if_due()
        entries = [entry for entry in list(self.entries) if entry.instance not in excluded]
        own = [entry for entry in entries if not entry.recovered]
        recovered = [entry for entry in entries if entry.recovered]
        while not any(entry.is_step for entry in recovered):
            if not self.can_recover:
                return recovered + own
            older = list(takewhile(self._precedes_backlog, own))
            if any(entry.is_step for entry in older):
                return recovered + older
            recovered += [entry for entry in self._recover_file() if entry.instance not in excluded]
        can_wait = self._bytes < self._max_bytes // 2 and all(entry.segment for entry in own)
        return recovered if can_wait else recovered + own

    def _precedes_backlog(self, entry: Entry) -> bool:
        return entry.segment is not None and entry.segment.path.name < (self.backlog.next_name or "")

    def _recover_file(self) -> list[Entry]:
        file = self.backlog.take()
        if file is None:
            return []
        spool, segment, lines = file
        segment.holds += len(lines)
        entries: list[Entry] = []
        for line in lines:
            entry = Entry("", line, segment=segment, is_name=spool is self._name_spool, recovered=True)
            self._keep(entry)
            try:
                fields = json.loads(line.decode())
                entry.instance = "" if "run" in fields else f"{fields['namespace']}/{fields['id']}"
                entries.append(entry)
            except (ValueError, TypeError, KeyError):
                self.drop(entry, f"{segment.path} is damaged")
        try:
            spool.release(segment)
        except OSError as error:
            self._disk_failed(error)
        return entries

    def seal(self, only_if_due: bool = False) -> None:
        """Note the dropped steps, and end the files that are being written."""
        self.note_dropped()
        try:
            for spool in filter(None, (self._spool, self._name_spool)):
                spool.seal(only_if_due)
        except OSError as error:
            self._disk_failed(error)

    def _keep(self, entry: Entry) -> None:
        self.entries[entry] = None
        if entry.recovered:
            self._recovered_bytes += len(entry.line)
        elif entry.is_name:
            self._names += 1
        else:
            self._bytes += len(entry.line)
        spool = self._spool_of(entry)
        try:
            if spool and not entry.segment:
                entry.segment = spool.append(entry.line)
        except OSError as error:
            self._disk_failed(error)

    def _spool_of(self, entry: Entry) -> Spool | None:
        return self._name_spool if entry.is_name else self._spool

    def _disk_failed(self, error: OSError) -> None:
        reraise_if_from_signal(error)  # a TimeoutError is an OSError
        self.errors.append(SpexError("DIRECTORY", f"the directory fails, so a kill may lose steps: {error}"))
