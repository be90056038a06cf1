"""Reports the steps of a service to Spex."""

from ._client import Spex
from ._outbox import outbox_row
from ._types import SpexError, Stats, Verdict

__all__ = ["Spex", "SpexError", "Stats", "Verdict", "outbox_row"]
