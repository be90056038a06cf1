"""Tells the user of errors."""

import logging
import math
from collections.abc import Callable

from ._clock import monotonic
from ._signals import reraise_if_from_signal
from ._types import SpexError

QUIET_FOR = 60.0

_log = logging.getLogger("spex")


class ErrorLog:
    """Gives errors to a handler, or else logs each reason once a minute."""

    def __init__(self, on_error: Callable[[SpexError], object] | None = None) -> None:
        self._on_error = on_error
        self._told_at: dict[str, float] = {}

    def report(self, error: SpexError) -> None:
        try:
            if self._on_error:
                self._on_error(error)
            elif self._is_due(error.reason):
                _log.warning("spex: %s", error)
        except Exception as failure:
            reraise_if_from_signal(failure)
            _log.exception("on_error has failed for: %s", error)

    def error_for_losses(self, id: object, losses: list[str]) -> SpexError | None:
        """Return the error for fields that were left out, once a minute, since every step may have the same fault."""
        if not self._is_due("losses"):
            return None
        return SpexError("DROPPED_FIELD", f"a step of {id!r} goes without {'; '.join(losses[:5])}")

    def _is_due(self, subject: str) -> bool:
        if monotonic() - self._told_at.get(subject, -math.inf) < QUIET_FOR:
            return False
        self._told_at[subject] = monotonic()
        return True
