"""Lets Spex defer a batch for which nobody waits, so that the batches of many processes share a write to the disk."""

import json
from contextlib import suppress
from urllib.parse import quote

from ._clock import monotonic
from ._queue import Entry
from ._transport import Transport
from ._types import SpexError

# For so many seconds after the start or a wait, no batch is deferrable. A program that waits often needs no flushes.
CALM = 2.0
FLUSH_TIMEOUT = 0.5


class Deferral:
    """Knows the batch that Spex may have deferred. Callers hold the lock of the queue."""

    def __init__(self) -> None:
        self._awaited_at = monotonic()
        self._under_way: list[Entry] = []
        self.to_flush: list[Entry] = []

    def begin(self, batch: list[Entry]) -> bool:
        """Return whether a batch that is about to be sent is deferrable."""
        is_calm = monotonic() - self._awaited_at >= CALM
        if is_calm and not any(entry.verdict or entry.recovered for entry in batch):
            self._under_way = batch
            return True
        return False

    def end(self) -> None:
        """Note that the deferrable batch has its response."""
        self._under_way = []
        self.to_flush = []

    def note_wait(self) -> bool:
        """Note that a caller or a backlog waits. Return whether a batch must be flushed."""
        self._awaited_at = monotonic()
        self.to_flush += self._under_way
        self._under_way = []
        return bool(self.to_flush)


def flush_steps(transport: Transport, batch: list[Entry]) -> None:
    """Ask Spex to store a deferred batch at once, and close the transport."""
    namespace = batch[0].instance.partition("/")[0]
    body = json.dumps({"ids": [entry.instance.partition("/")[2] for entry in batch]}).encode()
    transport.deadline = monotonic() + FLUSH_TIMEOUT
    with suppress(SpexError):  # the batch is stored within 100 ms anyway, and an earlier release defers nothing
        transport.request(f"/v1/namespaces/{quote(namespace, safe='')}/transitions:flush", body)
    transport.close()
