"""The part of a client that belongs to one process, from its first call to the end of that process."""

import atexit
import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from multiprocessing import util as process_hooks
from pathlib import Path
from typing import Any

from . import _hosts
from ._clock import monotonic
from ._delivery import Delivery
from ._missing import name_of
from ._queue import Entry, Queue
from ._transport import Endpoints
from ._types import SpexError

EXIT_WAIT = 5.0
EXIT_WAIT_ON_DISK = 1.0

# Where no thread runs, a step waits so long for Spex. If that fails, the steps of the next seconds do not wait.
STEP_WAIT = 0.25
STEP_WAIT_PAUSE = 5.0

_open: set["Courier"] = set()
_ending: set[int] = set()  # has the id of this process once its handler for the exit has run


class Courier:
    """A queue and its delivery. After a fork, the parent's courier sends the steps that were waiting."""

    def __init__(self, queue: Queue, endpoints: Endpoints, report: Callable[[SpexError], None]) -> None:
        self.queue = queue
        self.delivery = Delivery(queue, endpoints, report)
        self.pid = os.getpid()
        self._report = report
        self._endpoints = endpoints
        self._has_steps = False
        self._waits_from = 0.0

    def start(self) -> None:
        """Begin to send, at first what earlier processes have left."""
        _open.add(self)
        if self.queue.directory and self._endpoints.urls[0].geturl() == os.getenv("SPEX_URL"):
            _name_directory(self.queue.directory)
        _hosts.before_work_horse_ends(lambda: self.finish(patient=False))
        with self.queue.lock:
            self.delivery.wake()

    def add(self, entry: Entry, fault: str | None, step: Mapping[str, Any]) -> None:
        """Queue a step, or drop and name it if it has a fault or finds no room. A closed courier opens again."""
        queue = self.queue
        with queue.lock:
            fault = fault or queue.add(entry)
            if fault:
                queue.note_missing(name_of(step))
                queue.drop(entry, fault)
            if self.delivery.stopped.is_set():
                self.delivery.stopped.clear()
                _open.add(self)
            self.delivery.wake(entry.verdict is not None)
        if not self._has_steps:
            self._has_steps = True
            warning = _hosts.warning_for_host(queue.directory is not None)
            if warning:
                self._report(SpexError("PROCESS", warning))
        if self.pid in _ending or self.delivery.lacks_thread:
            self._send_now()

    def close(self, timeout: float, patient: bool = True) -> bool:
        """Flush, and stop the threads. Unless patient, give up once Spex is known to be unreachable."""
        flushed = self.delivery.flush(timeout, patient)
        with self.queue.lock:
            self.queue.seal()
            lost = sum(not entry.segment for entry in self.queue.entries if not entry.is_name)
            # Another thread may have reported a step since the flush.
            overtaken = flushed and any(entry.is_step and not entry.recovered for entry in self.queue.entries)
            if not overtaken:
                _open.discard(self)
                self.delivery.stopped.set()
        self.delivery.report_errors()
        if lost and not overtaken:
            self._report(SpexError("TIMEOUT", f"{lost} unsent steps are lost: give the client a directory"))
        return flushed

    def finish(self, patient: bool) -> None:
        """Close because the process ends. Only steps that the end would lose are worth a long wait."""
        if self not in _open:
            return
        with self.queue.lock:
            on_disk = self.queue.directory is not None and all(entry.segment for entry in self.queue.entries)
            if _hosts.may_have_ended_workers():
                self.queue.backlog.scan(also_young=True)
        if not on_disk:
            self.close(EXIT_WAIT, patient)
        elif not self.close(EXIT_WAIT_ON_DISK, patient=False):
            self._report(SpexError("TIMEOUT", "unsent steps stay in the directory until another client sends them"))

    def _send_now(self) -> None:
        """Deliver during the call, since nothing can do it afterwards."""
        if monotonic() < self._waits_from:
            return
        if self.pid in _ending:
            self.finish(patient=False)
        else:
            self.delivery.flush(STEP_WAIT, patient=False)
        if self.queue.entries:
            self._waits_from = monotonic() + STEP_WAIT_PAUSE


def _name_directory(directory: Path) -> None:
    """Have spex dev send what a killed worker leaves in a directory of the program's own choice."""
    usual = os.getenv("SPEX_QUEUE_DIR")
    if not usual or Path(usual).absolute() == directory:
        return
    with suppress(OSError):  # only spex dev creates the file
        descriptor = os.open(Path(usual, "directories"), os.O_WRONLY | os.O_APPEND)
        with open(descriptor, "wb") as file:
            file.write(os.fsencode(directory) + b"\n")


@atexit.register
def _finish_all() -> None:
    _ending.add(os.getpid())
    for courier in list(_open):
        if courier.pid == os.getpid():
            courier.finish(patient=True)


def _finish_with_worker(_: object = None) -> None:
    """The workers of multiprocessing end without atexit."""
    process_hooks.Finalize(None, _finish_all, exitpriority=0)


_finish_with_worker()
process_hooks.register_after_fork(Courier, _finish_with_worker)
