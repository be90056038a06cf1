"""Makes the JSON of a step."""

import json
from collections.abc import Mapping
from datetime import datetime
from decimal import Decimal
from enum import Enum
from typing import Any

from ._clock import timestamp
from ._context import causes_of, trace_of

# With this cause, Spex holds a step until another replica has sent the beginning.
BEGINNING = "__initialisation__"


def text(value: object) -> str:
    """Return a value as Spex reads it."""
    if type(value) in (str, int):
        return str(value)
    match value:
        case Enum():
            return text(value.value)
        case bool():
            return "true" if value else "false"
        case datetime():
            return value.astimezone().isoformat()
        case Decimal():
            return f"{value:f}"
    return str(value)


def _version(value: object) -> str:
    """Return a version as text. Spex would refuse the whole batch for a malformed one."""
    number = int(text(value))
    if not 0 <= number < 1 << 64:
        raise ValueError(f"the version {number} is negative or has more than 64 bits")
    return str(number)


_to_json = json.JSONEncoder(separators=(",", ":"), check_circular=False, allow_nan=False, default=text).encode


def encode(step: dict[str, Any], options: Mapping[str, Any]) -> bytes:
    """Add the options of a call to a step, and return its line."""
    step["event_time"] = timestamp()
    for name, value in options.items():
        if value is None:
            continue
        match name:
            case "data" | "meta":
                step[name] = {key: text(item) for key, item in value.items() if item is not None}
            case "state":
                step["to_state"] = text(value)
            case "time":
                step["event_time"] = text(value)
            case "version":
                step["version"] = _version(value)
            case "adopt":
                step.update(adopt=True, spec=value)
            case "after":
                step["after"] = [value] if isinstance(value, str) else [text(cause) for cause in value]
            case "headers":
                causes = causes_of(value, step["namespace"], step["id"])
                step.setdefault("after", [cause for cause in causes if cause != step["request_id"]])
            case "request_id" | "trace_id":
                step[name] = text(value) or step.get(name)
            case _:
                raise TypeError(f"there is no option {name!r}")
    if "spec" not in step and not step.get("after"):
        step["after"] = [BEGINNING]
    trace = trace_of(options.get("headers"))
    if trace:
        step.setdefault("trace_id", trace)
    return _to_json(step).encode()
