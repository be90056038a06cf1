"""Times and request ids, from the real clock even while a test has frozen or moved the time."""

import os
import sys
import time
from collections.abc import Callable
from functools import lru_cache, partial


def _real(name: str) -> Callable[[], int]:
    """Return a function of the module time in a wrapper, since freezegun replaces the bare function in every module."""
    return partial(getattr(sys.modules.get("freezegun.api"), f"real_{name}", getattr(time, name)))


_time_ns = _real("time_ns")
_monotonic_ns = _real("monotonic_ns")


def _now_ns() -> int:
    """time-machine changes the function itself. Another thread may begin or end its travel at any moment."""
    machine = sys.modules.get("time_machine")
    if machine is None or not hasattr(machine, "escape_hatch"):
        return _time_ns()
    while True:
        try:
            return int(machine.escape_hatch.time.time_ns())
        except ValueError:  # it does not travel
            nanos = _time_ns()
        if not machine.escape_hatch.is_travelling():
            return nanos
        time.sleep(0)


def now() -> float:
    """Return the seconds since 1970."""
    return _now_ns() / 1e9


def monotonic() -> float:
    """Return the seconds of a clock that nobody sets."""
    return _monotonic_ns() / 1e9


def loop_clock_is_fake() -> bool:
    """Say whether a test has replaced the clock that ends the timeouts of asyncio."""
    return getattr(time.monotonic, "__module__", None) != "time"


@lru_cache(maxsize=1)
def _format(second: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))


def timestamp() -> str:
    """Return the time in RFC 3339, with microseconds."""
    second, micros = divmod(_now_ns() // 1000, 1_000_000)
    return f"{_format(second)}.{micros:06}Z"


def uuid7() -> str:
    """Return a UUIDv7. It carries its time, so Spex never mistakes a very late retry for a new step."""
    digits = ((_now_ns() // 1_000_000).to_bytes(6, "big") + os.urandom(9)).hex()
    return f"{digits[:8]}-{digits[8:12]}-7{digits[12:15]}-8{digits[15:18]}-{digits[18:]}"
