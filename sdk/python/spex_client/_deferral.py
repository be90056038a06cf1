"""Lets Spex defer batches for which nobody waits, so that the batches of many processes share a write to the disk.

No step may stay in the client behind a deferred batch: the steps that other processes take afterwards would overtake
it. So several such batches are under way at a time, with different instances. Anything else flushes them first.
"""

import json
from contextlib import suppress
from urllib.parse import quote

from ._clock import monotonic
from ._queue import Entry
from ._transport import Endpoints, Transport
from ._types import SpexError

# For so many seconds after the start, a wait or a failure, no batch is deferrable.
CALM = 2.0
MAX_BATCHES = 8
FLUSH_TIMEOUT = 0.5


class Deferral:
    """Knows the deferrable batches that are under way. Callers hold the lock of the queue."""

    def __init__(self, endpoints: Endpoints) -> None:
        self.batches: list[list[Entry]] = []
        self._endpoints = endpoints
        self._suspended_at = monotonic()
        self._spare: list[Transport] = []

    def entries(self) -> set[Entry]:
        return {entry for batch in self.batches for entry in batch}

    def suspend(self) -> None:
        """Note that a caller waits, or that a batch has failed."""
        self._suspended_at = monotonic()

    def admits(self, batch: list[Entry]) -> bool:
        """Return whether a batch may be deferred beside the others."""
        if monotonic() - self._suspended_at < CALM or len(self.batches) == MAX_BATCHES:
            return False
        if any(entry.verdict or entry.recovered or not entry.is_step for entry in batch):
            return False
        return {entry.instance for entry in self.entries()}.isdisjoint(entry.instance for entry in batch)

    def borrow(self, node: int) -> Transport:
        """Return a transport to a node, with the connection that was used last."""
        transport = self._spare.pop() if self._spare else Transport(self._endpoints)
        transport.node = node
        return transport

    def give_back(self, transport: Transport) -> None:
        self._spare.append(transport)

    def close(self) -> None:
        while self._spare:
            self._spare.pop().close()


def flush_steps(transport: Transport, entries: list[Entry]) -> None:
    """Ask Spex to store deferred steps at once. If that fails, Spex stores them within 100 ms anyway."""
    namespace = entries[0].instance.partition("/")[0]
    body = json.dumps({"ids": [entry.instance.partition("/")[2] for entry in entries]}).encode()
    deadline = transport.deadline
    transport.deadline = monotonic() + FLUSH_TIMEOUT
    with suppress(SpexError):
        transport.request(f"/v1/namespaces/{quote(namespace, safe='')}/transitions:flush", body)
    transport.deadline = deadline
