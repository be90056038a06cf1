"""The files that other processes have left in the directory, by the rules in sdk/README.md."""

import hashlib
import json
import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from ._clock import monotonic, now
from ._signals import reraise_if_from_signal
from ._spool import STEPS, Segment, Spool
from ._types import SpexError

ABANDONED_AFTER = 5.0
SCAN_EVERY = 1.0


class Backlog:
    """Hands out one file at a time: the steps, the oldest first, and then the names. It needs the lock of the queue."""

    def __init__(self, spools: list[Spool], namespace: str, report: Callable[[SpexError], None]) -> None:
        self._spools = spools
        self._namespace = namespace
        self._report = report
        self._files: deque[tuple[Spool, str]] = deque()
        self._next_scan = 0.0
        self._unreadable: set[Path] = set()

    @property
    def next_name(self) -> str | None:
        """The name of the next file, which begins with its time."""
        return self._files[0][1] if self._files else None

    def scan(self, also_young: bool) -> None:
        """List the abandoned files, or also the files whose writers may be alive."""
        self._files.clear()
        self._next_scan = monotonic() + SCAN_EVERY
        for spool in self._spools:
            try:
                names = spool.foreign_names()
            except OSError as error:
                self._skip(spool.directory, error)
                continue
            if not also_young:
                names = _abandoned(spool.directory, names)
            self._files.extend((spool, name) for name in names)

    def scan_if_due(self) -> None:
        if not self._files and monotonic() >= self._next_scan:
            self.scan(also_young=False)

    def take(self) -> tuple[Spool, Segment, list[bytes]] | None:
        """Read the next file, unless it has nothing to send. The caller releases the segment."""
        spool, name = self._files.popleft()
        path = spool.directory / name
        try:
            abandoned = now() - path.stat().st_mtime > ABANDONED_AFTER
            content = path.read_bytes()
        except FileNotFoundError:
            return None
        except OSError as error:
            # A file of names needs no count: its steps were counted when they were dropped.
            needs_count = name.endswith(STEPS) and path not in self._unreadable
            self._skip(path, error)
            return (spool, spool.hold(path, deletable=False), [self._count_for(name)]) if needs_count else None
        if abandoned:
            with suppress(OSError):  # the file of another user is at worst sent twice
                os.utime(path)  # the other processes leave it alone for a while
        return spool, spool.hold(path, deletable=abandoned), content.split(b"\n")[:-1]

    def _count_for(self, name: str) -> bytes:
        """Stand in for an unreadable file with a count of one dropped step, so that Spex lists it as not checked.

        All clients derive the same run from the name, so Spex counts the file once.
        """
        run = int.from_bytes(hashlib.sha256(os.fsencode(name)).digest()[:6], "big")
        return json.dumps({"namespace": self._namespace, "run": run, "count": 1}).encode()

    def _skip(self, path: Path, error: OSError) -> None:
        reraise_if_from_signal(error)
        if path not in self._unreadable:
            self._unreadable.add(path)
            self._report(SpexError("DIRECTORY", f"the steps in {path} wait until this user can read them: {error}"))


def _abandoned(directory: Path, names: list[str]) -> list[str]:
    """Stop at the first young file: another process is sending it, and later files must not overtake it."""
    abandoned: list[str] = []
    for name in names:
        try:
            age = now() - (directory / name).stat().st_mtime
        except OSError:
            continue
        if age > ABANDONED_AFTER:
            abandoned.append(name)
        elif age > -ABANDONED_AFTER:  # a file from the future would hold up the others for long
            break
    return abandoned
