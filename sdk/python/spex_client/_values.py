"""Turns single values into the text that Spex takes. The functions raise for a value that Spex would refuse."""

import hashlib
import re
from datetime import datetime, timezone
from decimal import Decimal
from enum import Enum
from types import CoroutineType, FunctionType, GeneratorType, MethodType

from ._signals import reraise_if_from_signal

MAX_ID_BYTES = 512
MAX_NAME_BYTES = 256
MAX_REQUEST_ID_BYTES = 128
MAX_DECIMAL_EXPONENT = 64 << 10  # no step has room for more digits
MAX_UNIX_SECONDS = (1 << 63) / 1e9

_REPRS_WITH_ADDRESS = [kind.__repr__ for kind in (object, CoroutineType, FunctionType, GeneratorType, MethodType)]
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f]")
_TIME = re.compile(r"(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:(\.\d{1,9})\d*)?(Z|[+-]\d\d:[0-5]\d)?", re.ASCII)


def text(value: object) -> str:
    """Return a value as Spex reads it."""
    if type(value) is str:
        return value
    if type(value) is int:
        return str(value)
    match value:
        case Enum():
            return text(value.value)
        case bool():
            return "true" if value else "false"
        case datetime():
            return value.astimezone().isoformat()
        case Decimal():
            if abs(value.adjusted()) > MAX_DECIMAL_EXPONENT:
                raise ValueError("the number has too many digits")
            return f"{value:f}"
    return str(value)


def own_text(value: object) -> str:
    """Like `text`, but raise for an address in memory, which differs for equal values and repeats for others."""
    if type(value) is str:
        return value
    kind = type(value)
    if kind.__str__ is object.__str__ and kind.__repr__ in _REPRS_WITH_ADDRESS:
        raise TypeError(f"a value of the type {kind.__name__} has no text")
    return text(value)


def utf8(value: str) -> bytes:
    """Return the bytes that Spex reads. JSON joins a pair of surrogates, but a lone surrogate is no text."""
    try:
        return value.encode()
    except UnicodeError:
        return value.encode("utf-16", "surrogatepass").decode("utf-16").encode()


def is_name(value: str, max_bytes: int = MAX_NAME_BYTES) -> bool:
    """Say whether Spex takes a text as an identifier or a name."""
    try:
        return 0 < len(utf8(value)) <= max_bytes and not _CONTROL.search(value)
    except UnicodeError:
        return False


def request_id_of(value: object) -> str:
    """Return a request id, or its hash if Spex would refuse it, so that a repeated step still counts once."""
    request = own_text(value)
    if not request or is_name(request, MAX_REQUEST_ID_BYTES):
        return request
    return hash_of(request)


def hash_of(value: str) -> str:
    return "sha256:" + hashlib.sha256(value.encode(errors="surrogatepass")).hexdigest()


def version_of(value: object) -> str:
    number = int(text(value))
    if not 0 <= number < 1 << 64:
        raise ValueError(f"{number} is negative or has more than 64 bits")
    return str(number)


def time_of(value: object) -> str:
    """Return a datetime, or its text, in RFC 3339. A time without a zone is local."""
    if isinstance(value, datetime) and 1980 < value.year < 2200:
        return text(value)
    written = text(value).upper()
    if isinstance(value, datetime) and not _TIME.fullmatch(written):  # the offsets of old zones have seconds
        written = value.astimezone(timezone.utc).isoformat()
    match = _TIME.fullmatch(written)
    if not match:
        raise ValueError("give a datetime, or text in RFC 3339")
    day, clock, fraction, zone = match.groups("")
    second = datetime.fromisoformat(f"{day}T{clock}{zone.replace('Z', '+00:00')}")
    if abs(second.timestamp() + float(fraction or 0)) >= MAX_UNIX_SECONDS:
        raise ValueError("give a time from 1678 to 2261")
    if not zone:
        return f"{second.astimezone(timezone.utc):%Y-%m-%dT%H:%M:%S}{fraction}Z"
    return f"{day}T{clock}{fraction}{zone}"


def is_epoch(time: str) -> bool:
    """Say whether a result of `time_of` is the first instant of 1970."""
    match = _TIME.fullmatch(time) if time.startswith(("1969", "1970")) else None
    if not match:
        return False
    day, clock, fraction, zone = match.groups("")
    second = datetime.fromisoformat(f"{day}T{clock}{zone.replace('Z', '+00:00')}")
    return second.timestamp() == 0 and float(fraction or 0) == 0


def text_or_empty(value: object) -> str:
    """Return the text of a value, or "" for None and for a value without valid text."""
    try:
        return "" if value is None else utf8(text(value)).decode()
    except Exception as error:
        reraise_if_from_signal(error)
        return ""
