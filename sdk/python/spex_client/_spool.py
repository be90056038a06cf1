"""Keeps lines in a directory that processes share without locks, by the rules in sdk/README.md."""

import os
import re
from dataclasses import dataclass
from io import FileIO
from pathlib import Path

from ._clock import now, timestamp, uuid7
from ._context import this_process

STEPS = ".steps"
WRITTEN_FOR = 1.0
MAX_LINES = 500


@dataclass(slots=True)
class Segment:
    """A file that is deleted once nothing holds it. Each waiting line holds it, and so does its writer."""

    path: Path
    size: int
    deletable: bool  # False if another process may still append to it
    process: str  # the one that wrote it
    holds: int = 1


@dataclass(slots=True)
class _Writer:
    until: float
    file: FileIO
    segment: Segment
    lines: int = 0


class Spool:
    """The files of one process. Its methods may raise OSError, and need the lock of the queue."""

    def __init__(self, directory: Path, suffix: str, max_bytes: int) -> None:
        self._suffix = suffix
        self.directory = directory
        self._room = max_bytes
        self._held: set[str] = set()
        self._writer: _Writer | None = None

    def append(self, line: bytes) -> Segment:
        """Write a line, and return the segment to release for it."""
        self.seal(only_if_due=True)
        if self._room < 0:
            raise OSError("its files are too large")
        if self._writer is None:
            until = now() + WRITTEN_FOR
            path = self.directory / f"{re.sub('[^0-9]', '', timestamp())}-{uuid7()}-{this_process()}{self._suffix}"
            file = FileIO(path, "x", opener=lambda name, flags: os.open(name, flags, 0o600))
            self._writer = _Writer(until, file, self.hold(path, deletable=True))
        writer = self._writer
        written = writer.file.write(line + b"\n")
        if written <= len(line):
            self.seal()  # nothing may follow half a line
            raise OSError("its disk is full")
        writer.lines += 1
        writer.segment.holds += 1
        writer.segment.size += written
        self._room -= written
        return writer.segment

    def seal(self, only_if_due: bool = False) -> None:
        """End the file that is being written."""
        writer = self._writer
        if writer is None:
            return
        if only_if_due and writer.lines < MAX_LINES and now() < writer.until:
            return
        self._writer = None
        writer.file.close()
        self.release(writer.segment)

    def release(self, segment: Segment) -> None:
        segment.holds -= 1
        if segment.holds > 0:
            return
        self._room += segment.size
        if segment.deletable:
            segment.path.unlink(missing_ok=True)
        self._held.discard(segment.path.name)

    def foreign_names(self) -> list[str]:
        """Return the files that this spool does not hold, the oldest first."""
        names = os.listdir(self.directory)
        return sorted(name for name in names if name.endswith(self._suffix) and name not in self._held)

    def hold(self, path: Path, deletable: bool) -> Segment:
        """Return the segment of a file. Only the lines that this spool appends take up its room."""
        self._held.add(path.name)
        # This also reads stored data: a file whose name ends with its UUID counts as a process of its own.
        return Segment(path, 0, deletable, re.sub("[^0-9a-f]", "", path.stem[-8:]))
