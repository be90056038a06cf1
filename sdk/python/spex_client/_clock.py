"""Times and request ids."""

import os
import time
from functools import lru_cache


@lru_cache(maxsize=1)
def _format(second: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))


def timestamp() -> str:
    """Return the time in RFC 3339, with microseconds."""
    second, micros = divmod(time.time_ns() // 1000, 1_000_000)
    return f"{_format(second)}.{micros:06}Z"


def uuid7() -> str:
    """Return a UUIDv7. It carries its time, so Spex never mistakes a very late retry for a new step."""
    digits = ((time.time_ns() // 1_000_000).to_bytes(6, "big") + os.urandom(9)).hex()
    return f"{digits[:8]}-{digits[8:12]}-7{digits[12:15]}-8{digits[15:18]}-{digits[18:]}"
