"""Makes the JSON of a step."""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from ._context import MAX_CAUSES, active_trace, causes_of, header_of, trace_of
from ._fields import DATA, META, fields_of
from ._signals import reraise_if_from_signal
from ._values import is_epoch, is_name, request_id_of, text, text_or_empty, time_of, utf8, version_of

# With this cause, Spex holds a step until another replica has sent the beginning.
BEGINNING = "__initialisation__"
INTERNAL = "__internal__"
MAX_STEP_BYTES = 64 << 10

to_json = json.JSONEncoder(separators=(",", ":"), check_circular=False, allow_nan=False, default=text).encode


def add_options(step: dict[str, Any], options: Mapping[str, Any], namespace: str) -> list[str]:
    """Add the options of a call and the trace to a step. Return a text for each field that was left out."""
    losses: list[str] = []
    default_time = step.get("event_time")
    trace = active_trace()
    if trace:
        step["trace_id"] = trace
    for name, value in options.items():
        if value is None:
            continue
        try:
            match name:
                case "data":
                    step["data"] = fields_of(value, DATA, losses)
                case "meta":
                    step["meta"] = fields_of(value, META, losses)
                case "state":
                    step["to_state"] = _state_of(value)
                case "time":
                    step["event_time"] = time_of(value)
                case "version":
                    step["version"] = version_of(value)
                case "adopt":
                    step.update(adopt=True, spec=_specification_of(value))
                case "after":
                    step["after"] = _requests_of(value)
                case "headers":
                    _add_headers(step, value, namespace)
                case "request_id":
                    _set_unless_empty(step, name, request_id_of(value))
                case "trace_id":
                    _set_unless_empty(step, name, _trace_id_of(value))
                case _:
                    raise TypeError("there is no such option")
        except Exception as error:
            reraise_if_from_signal(error)
            losses.append(f"the option {name}: {text_or_empty(error)}")
    if "version" in step and is_epoch(step.get("event_time", "")):
        losses.append("the option time: Spex takes the beginning of 1970 for no time, so give the time of the step")
        del step["event_time"]
        _set_unless_empty(step, "event_time", default_time)
    if "after" in step:
        _fit_causes(step, losses)
    return losses


def _set_unless_empty(step: dict[str, Any], name: str, value: object) -> None:
    if value:
        step[name] = value


def _state_of(value: object) -> str:
    state = text(value)
    if state in (BEGINNING, INTERNAL) or (state and not is_name(state)):
        raise ValueError("give the name of a state")
    return state


def _specification_of(value: object) -> str:
    name = text(value)
    is_path = name.startswith(".") or "/" in name or "\\" in name
    if isinstance(value, bool) or is_path or not is_name(name):
        raise ValueError("give the name of a specification")
    return name


def _trace_id_of(value: object) -> str:
    trace = utf8(text(value)).decode()
    if len(to_json(trace)) > MAX_STEP_BYTES // 2:
        raise ValueError("it is too long")
    return trace


def _requests_of(value: object) -> list[str]:
    if isinstance(value, str | bytes | bytearray | memoryview) or not isinstance(value, Iterable):
        return [request_id_of(value)]
    return [request_id_of(request) for request in value]


def _add_headers(step: dict[str, Any], headers: object, namespace: str) -> None:
    if "trace_id" not in step:
        _set_unless_empty(step, "trace_id", trace_of(header_of(headers, "traceparent")))
    if "after" not in step:
        step["after"] = causes_of(header_of(headers, "baggage"), namespace, step["id"])


def _fit_causes(step: dict[str, Any], losses: list[str]) -> None:
    """Remove the causes for which Spex would refuse the step. An empty id and the step's own id name no cause."""
    causes = [cause for cause in step.pop("after") if cause and cause != step.get("request_id")]
    if len(causes) > MAX_CAUSES:
        causes = list(dict.fromkeys(causes))
    if len(causes) > MAX_CAUSES:
        losses.append(f"the first causes in after: name at most {MAX_CAUSES}")
    _set_unless_empty(step, "after", causes[-MAX_CAUSES:])
